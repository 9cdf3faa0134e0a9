package dev

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/daemon"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// gettingStartedFormat is the format of the first commands to try. Its arguments are the path of dev.env, a request
// with curl, and the path of this program.
const gettingStartedFormat = `
Send a request from another terminal:

  . %[1]s
  %[2]s

Then try:

  %[3]s provider add --help   # connect OpenAI, Anthropic, Ollama or another provider
  %[3]s models --tenant acme  # callable models and their prices
  %[3]s status                # health, tenants, providers and today's usage
  %[3]s logs --tenant acme    # the request log

`

// localURL returns the HTTP URL at which programs on this host reach a listener on addr.
func localURL(addr string) string { return "http://" + daemon.LocalDialAddr(addr) }

// printConsoleLink prints the single-use link that signs in to the console.
func printConsoleLink(out io.Writer, link string) {
	fmt.Fprintf(out, "  Console: %s (works once; `bulkhead console` prints another)\n", link)
}

// printIsolation prints which sandbox layers are active.
func printIsolation(out io.Writer, layers []control.Layer) {
	active, inactive := summarizeSandboxLayers(layers)
	if len(active) > 0 {
		fmt.Fprintf(out, "  Tenant isolation: %s\n", strings.Join(active, ", "))
	}
	if len(inactive) > 0 {
		fmt.Fprintf(out, "  Isolation features unavailable: %s\n", strings.Join(inactive, "; "))
	}
}

// printGettingStarted prints the commands for a first request to model, or to the echo model if that is empty.
func printGettingStarted(opts Options, model string) {
	request := output.ChatCurl("$BULKHEAD_URL/v1", "$ACME_PROD_KEY", cmp.Or(model, "echo"))
	envFile := filepath.Join(opts.Data, "dev.env")
	fmt.Fprintf(opts.Out, gettingStartedFormat, output.ShellQuote(envFile), request, output.ShellQuote(os.Args[0]))
}

// summarizeSandboxLayers returns the names of the active layers, and those of the inactive layers with the
// reason. Namespaces are listed as one layer, because a host allows all of them or none.
func summarizeSandboxLayers(layers []control.Layer) (active, inactive []string) {
	for _, layer := range layers {
		name := layer.Name
		if control.IsNamespace(name) {
			name = "namespaces"
		}
		if layer.On {
			active = append(active, name)
		} else {
			inactive = append(inactive, fmt.Sprintf("%s (%s)", name, layer.Detail))
		}
	}
	return slices.Compact(active), slices.Compact(inactive)
}
