// Command bulkhead-worker serves the requests of one tenant. Only the supervisor starts it, and it needs the
// inherited file descriptors that package worker/control describes.
//
// The first argument can select one of three helper roles instead:
//
//   - control.PluginCommand enters a sandbox and executes a provider plugin.
//   - control.InitCommand runs as the init process of a model server's sandbox.
//   - control.ProbeCommand reports which sandbox layers work on this host.
package main

import (
	"fmt"
	"os"

	_ "time/tzdata" // the sandbox has no zoneinfo files, but daily and monthly limits need time zones

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/daemon"
	"github.com/bulkhead-ai/bulkhead/worker/internal/sandbox"
)

func main() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "bulkhead-worker: this program is started by the supervisor; run `bulkhead dev` instead")
		os.Exit(2)
	}
	switch os.Args[1] {
	case control.PluginCommand:
		err := sandbox.ExecPlugin() // returns only if it fails
		fmt.Fprintln(os.Stderr, "bulkhead-worker: plugin:", err)
		os.Exit(1)
	case control.InitCommand:
		os.Exit(sandbox.RunInit())
	case control.ProbeCommand:
		if err := sandbox.Probe(os.Args[2:], os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	default:
		os.Exit(daemon.Run())
	}
}
