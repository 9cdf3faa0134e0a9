package bulkhead_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
)

// tenants are those that the examples name.
const tenants = "kind: Tenant\nmetadata: {name: support}\nspec: {owner: o@bank.example, cost_center: CC-1}\n---\n" +
	"kind: Tenant\nmetadata: {name: acme}\nspec: {owner: o@bank.example, cost_center: CC-1}\n---\n"

// TestExamplesOfMovesApply: a node takes the desired state that the pages for users of other
// gateways, docs/routes.md, docs/policies.md and OPERATIONS.md show.
func TestExamplesOfMovesApply(t *testing.T) {
	pages, err := filepath.Glob("docs/from-*.md")
	if err != nil || len(pages) < 5 {
		t.Fatal(pages, err)
	}
	for _, page := range append(pages, "docs/routes.md", "docs/policies.md", "OPERATIONS.md") {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		found := strings.HasSuffix(page, "litellm.md") // its commands are the story TestMove
		kinds, base := "Provider|Route", tenants
		if page == "OPERATIONS.md" || page == "docs/policies.md" { // its routes go on from objects of the reader's
			kinds = "AlertRule|Policy"
			base += "kind: Project\nmetadata: {name: app, tenant: acme}\nspec: {environments: {prod: {}}}\n---\n"
		}
		for _, block := range regexp.MustCompile("(?s)```yaml\n(kind: (?:"+kinds+")\n.*?)```").FindAllSubmatch(text, -1) {
			found = true
			objects, err := documents.Objects(page, strings.NewReader(base+string(block[1])))
			if err != nil {
				t.Errorf("%v", err)
				continue
			}
			for _, o := range objects {
				if s, ok := o.Spec.(manifest.CredentialHolder); ok && s.Secret() != nil {
					s.Secret().Sealed = []byte{1}
				}
			}
			for _, p := range append(manifest.Check(objects), providers.Check(objects)...) {
				t.Errorf("%s: %s", page, p)
			}
		}
		if !found {
			t.Errorf("%s shows nothing to apply", page)
		}
	}
}

// TestTheNightPageIsComplete: each code that is the platform's trouble, and each exit status, has a
// row in OPERATIONS that says what to do.
func TestTheNightPageIsComplete(t *testing.T) {
	text, err := os.ReadFile("OPERATIONS.md")
	if err != nil {
		t.Fatal(err)
	}
	_, page, _ := strings.Cut(string(text), "## Three in the morning\n")
	page, _, _ = strings.Cut(page, "\n## ")
	for _, c := range bulkhead.Codes() {
		if ours := c.Kind == bulkhead.Unavailable || c.Kind == bulkhead.Internal; ours && !strings.Contains(page, "`"+string(c.Code)+"`") {
			t.Errorf("%s (%s) has no row", c.Code, c.Message)
		}
	}
	for _, m := range regexp.MustCompile("`([a-z]+_[a-z_]+)`").FindAllStringSubmatch(page, -1) {
		if bulkhead.Code(m[1]).Kind() == bulkhead.Internal && m[1] != "internal_error" && !strings.Contains("upstream_ replica_lag under_replicated", m[1]) {
			t.Errorf("%s is no code", m[1])
		}
	}
	exits := regexp.MustCompile(`(?m)^\s+exit\w+\s+= (\d)`).FindAllStringSubmatch(read(t, "supervisor/internal/node/daemon/clustered.go"), -1)
	if len(exits) < 3 {
		t.Fatal("found no exit statuses")
	}
	for _, e := range exits {
		if !strings.Contains(string(text), "\n| "+e[1]+" | ") || !strings.Contains(page, e[1]) {
			t.Errorf("exit status %s has no row", e[1])
		}
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
