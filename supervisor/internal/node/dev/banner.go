package dev

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/daemon"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// gettingStartedFormat is the format of the first commands to try. Its arguments are the path of dev.env
// and that of this program.
const gettingStartedFormat = `
  . %[1]s
  curl -s $BULKHEAD_URL/v1/chat/completions -H "Authorization: Bearer $ACME_PROD_KEY" ` +
	`-H 'Content-Type: application/json' -d '{"model":"echo","messages":[{"role":"user","content":"hello"}]}'

  then try:
  %[2]s top                  # live view of tenants, rates, spend and limits
  %[2]s logs --tenant acme   # the request log
  %[2]s dev --demo           # instead of this node: a node with weeks of simulated usage

`

// localURL returns the HTTP URL at which programs on this host reach a listener on addr.
func localURL(addr string) string { return "http://" + daemon.LocalDialAddr(addr) }

// printConsoleLink prints the single-use link that signs in to the console.
func printConsoleLink(out io.Writer, link string) {
	fmt.Fprintf(out, "  console: %s (works once; `bulkhead console` prints another)\n", link)
}

// printGettingStarted prints which sandbox layers are active, and the commands for a first request.
func printGettingStarted(out io.Writer, layers []control.Layer, dataDir string) {
	active, inactive := summarizeSandboxLayers(layers)
	if len(active) > 0 {
		fmt.Fprintf(out, "  tenants are isolated by %s\n", strings.Join(active, ", "))
	}
	if len(inactive) > 0 {
		fmt.Fprintf(out, "  isolation layers unavailable on this host: %s\n", strings.Join(inactive, "; "))
	}
	fmt.Fprintf(out, gettingStartedFormat, shellQuote(filepath.Join(dataDir, "dev.env")), shellQuote(os.Args[0]))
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

// plainShellWord matches strings that need no quotes in a POSIX shell.
var plainShellWord = regexp.MustCompile(`^[a-zA-Z0-9/._+,:@%-]+$`)

// shellQuote returns s as one word of a POSIX shell.
func shellQuote(s string) string {
	if plainShellWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
