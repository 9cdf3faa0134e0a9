package e2e_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const pluginGuidePath = repositoryRoot + "/docs/guides/plugins.md"

// The plugin guide compiles a plugin, so its commands run in a directory whose entries are links into this repository.
func TestPluginGuideCommandsWork(t *testing.T) {
	longParallelTest(t)
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); r.URL.Path != "/generate" || !strings.Contains(string(body), `"text":"Hi"`) {
			t.Errorf("the provider received %s %s", r.URL, body)
		}
		io.WriteString(w, `{"text":"Hello from my provider.","end":"done","usage":{"input_tokens":2,"output_tokens":5}}`)
	}))
	defer provider.Close()

	checkout := newCheckout(startDevNode(t))
	checkout.addresses = append(checkout.addresses, "http://127.0.0.1:9000", provider.URL)
	checkout.link(programPath("bulkhead"), "bin/bulkhead")
	for _, dir := range []string{"", "plugins"} {
		entries, err := os.ReadDir(filepath.Join(repositoryRoot, dir))
		requireNoError(t, err)
		for _, entry := range entries {
			path := filepath.Join(dir, entry.Name())
			if path != "plugins" && path != "bin" && path != "plugins/template" && entry.Name()[0] != '.' {
				checkout.link(filepath.Join(repositoryRoot, path), path)
			}
		}
	}
	template := os.DirFS(filepath.Join(repositoryRoot, "plugins/template"))
	requireNoError(t, os.CopyFS(filepath.Join(checkout.dir, "plugins/template"), template))

	readDocPage(t, pluginGuidePath).run(t, checkout)
}
