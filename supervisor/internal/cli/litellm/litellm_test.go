package litellm

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
)

var updateGolden = flag.Bool("update", false, "write the golden files")

// The conversion of each sample LiteLLM configuration must match its golden file, and also be deterministic, contain
// no secret, and pass validation.
func TestConvertedLiteLLMConfigsMatchGoldenFiles(t *testing.T) {
	names, err := filepath.Glob("testdata/*.golden")
	if err != nil || len(names) < 8 {
		t.Fatal(names, err)
	}
	for _, name := range names {
		name = strings.TrimSuffix(name, ".golden")
		t.Run(filepath.Base(name), func(t *testing.T) {
			got := convertSample(t, name)
			if again := convertSample(t, name); again != got {
				t.Errorf("the second conversion differs:\n%s", again)
			}
			golden := name + ".golden"
			if *updateGolden {
				if err := os.WriteFile(golden, []byte(got), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			want, err := os.ReadFile(golden)
			if err != nil || got != string(want) {
				t.Errorf("%v; got\n%s", err, got)
			}
			if strings.Contains(strings.ToLower(got), "canary") {
				t.Error("it holds a secret")
			}
		})
	}
}

func convertSample(t *testing.T, name string) string {
	t.Helper()
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	parsed, err := documents.Parse(name, f, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	from := Source{}
	if from.Config, err = parsed.Docs()[0].Value(); err != nil {
		t.Fatal(err)
	}
	if strings.HasSuffix(name, ".json") {
		all := asMap(from.Config)
		from = Source{Models: asList(all["models"]), Teams: asList(all["teams"]), Keys: asList(all["keys"])}
	}
	done := Convert(from,
		Target{Tenant: "support", Owner: "o@bank.example", CostCenter: "CC-1", Now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC),
			Getenv: func(name string) string { return map[string]string{"LAB_MODEL": "hosted_vllm/qwen3"}[name] }})
	var out bytes.Buffer
	if err := documents.Write(&out, done.Objects); err != nil {
		t.Fatal(err)
	}
	objects, err := documents.Objects(name, bytes.NewReader(out.Bytes()))
	if err != nil {
		t.Errorf("the generated manifest cannot be read: %v", err)
	}
	for _, o := range objects {
		if p, ok := o.Spec.(*manifest.Provider); ok && p.Credential != nil {
			p.Credential.Sealed = []byte{1}
		}
	}
	for _, p := range append(manifest.Check(objects), providers.Check(objects)...) {
		t.Errorf("a node would reject %s", p)
	}
	for _, k := range done.Keys {
		if err := json.NewEncoder(&out).Encode(k); err != nil {
			t.Fatal(err)
		}
	}
	for _, note := range done.Notes {
		out.WriteString("# " + note + "\n")
	}
	return out.String()
}
