package e2e_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The commands of docs/guides/plugins.md run verbatim in a temporary directory whose entries are links into this repository.
func TestPluginGuideCommandsWork(t *testing.T) {
	longParallelTest(t)
	n := startDevNode(t)
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); r.URL.Path != "/generate" || !strings.Contains(string(body), `"text":"Hi"`) {
			t.Errorf("the provider received %s %s", r.URL, body)
		}
		io.WriteString(w, `{"text":"Hello from my provider.","end":"done","usage":{"input_tokens":2,"output_tokens":5}}`)
	}))
	defer provider.Close()

	root, err := filepath.Abs("../..")
	requireNoError(t, err)
	checkout := filepath.Join(n.Dir, "checkout")
	link := func(from, to string) {
		t.Helper()
		requireNoError(t, os.MkdirAll(filepath.Dir(filepath.Join(checkout, to)), 0o700))
		requireNoError(t, os.Symlink(from, filepath.Join(checkout, to)))
	}
	for _, dir := range []string{"", "plugins"} {
		entries, err := os.ReadDir(filepath.Join(root, dir))
		requireNoError(t, err)
		for _, e := range entries {
			path := filepath.Join(dir, e.Name())
			if path != "plugins" && path != "bin" && path != "plugins/template" && e.Name()[0] != '.' {
				link(filepath.Join(root, path), path)
			}
		}
	}
	requireNoError(t, os.CopyFS(filepath.Join(checkout, "plugins/template"), os.DirFS(filepath.Join(root, "plugins/template"))))
	link(programPath("bulkhead"), "bin/bulkhead")
	link(filepath.Join(n.DataDir, "dev.env"), ".bulkhead/dev.env")

	cmd := exec.Command("sh", "-c", shellBlocks(t, "docs/guides/plugins.md"))
	cmd.Dir, cmd.Env = checkout, append(os.Environ(), "PROVIDER_URL="+provider.URL, "PWD="+checkout, "GOFLAGS=-buildvcs=false")
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "Hello from my provider.") {
		t.Errorf("%v\n%s", err, out)
	}
}
