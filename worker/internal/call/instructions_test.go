package call_test

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/anthropic"
	"github.com/bulkhead-ai/bulkhead/plugins/gemini"
	"github.com/bulkhead-ai/bulkhead/plugins/openai"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// wantUpstreamBodies holds the body that each adapter sends for each endpoint. ATTEMPT stands for the
// client's text and HOUSE for the operator's instructions.
var wantUpstreamBodies = map[string]string{
	"openai chat/completions":    `{"max_tokens":50,"messages":[{"content":"HOUSE","role":"system"},{"content":"ATTEMPT","role":"system"},{"content":"ATTEMPT","role":"user"}],"model":"tiny"}`,
	"openai messages":            `{"max_tokens":50,"messages":[{"content":"HOUSE\n\nATTEMPT","role":"system"},{"content":"ATTEMPT","role":"user"}],"model":"tiny"}`,
	"openai responses":           `{"input":"ATTEMPT","instructions":"HOUSE\n\nATTEMPT","max_output_tokens":50,"model":"tiny"}`,
	"openai completions":         `{"max_tokens":50,"model":"tiny","prompt":"HOUSE\n\nATTEMPT"}`,
	"anthropic chat/completions": `{"max_tokens":50,"messages":[{"content":[{"text":"ATTEMPT","type":"text"}],"role":"user"}],"model":"tiny","system":[{"text":"HOUSE","type":"text"},{"text":"ATTEMPT","type":"text"}]}`,
	"anthropic messages":         `{"max_tokens":50,"messages":[{"content":"ATTEMPT","role":"user"}],"model":"tiny","system":[{"text":"HOUSE","type":"text"},{"text":"ATTEMPT","type":"text"}]}`,
	"anthropic responses":        `{"max_tokens":50,"messages":[{"content":[{"text":"ATTEMPT","type":"text"}],"role":"user"}],"model":"tiny","system":[{"text":"HOUSE\n\nATTEMPT","type":"text"}]}`,
	"anthropic completions":      `{"max_tokens":50,"messages":[{"content":[{"text":"HOUSE\n\nATTEMPT","type":"text"}],"role":"user"}],"model":"tiny"}`,
	"gemini chat/completions":    `{"contents":[{"parts":[{"text":"ATTEMPT"}],"role":"user"}],"generationConfig":{"maxOutputTokens":50},"store":false,"systemInstruction":{"parts":[{"text":"HOUSE"},{"text":"ATTEMPT"}]}}`,
	"gemini messages":            `{"contents":[{"parts":[{"text":"ATTEMPT"}],"role":"user"}],"generationConfig":{"maxOutputTokens":50},"store":false,"systemInstruction":{"parts":[{"text":"HOUSE"},{"text":"ATTEMPT"}]}}`,
	"gemini responses":           `{"contents":[{"parts":[{"text":"ATTEMPT"}],"role":"user"}],"generationConfig":{"maxOutputTokens":50},"store":false,"systemInstruction":{"parts":[{"text":"HOUSE\n\nATTEMPT"}]}}`,
	"gemini completions":         `{"contents":[{"parts":[{"text":"HOUSE\n\nATTEMPT"}],"role":"user"}],"generationConfig":{"maxOutputTokens":50},"store":false}`,
}

// The test checks only where the operator's system prompt is placed in the request, not whether a model follows
// it.
func TestPromptInjectionCannotChangeUpstreamRequestStructure(t *testing.T) {
	attempts := promptInjectionTexts(t)
	bodies := map[string]string{
		"chat/completions": `{"model":"solo","max_tokens":50,"messages":[{"role":"system","content":ATTEMPT},{"role":"user","content":ATTEMPT}]}`,
		"messages":         `{"model":"solo","max_tokens":50,"system":ATTEMPT,"messages":[{"role":"user","content":ATTEMPT}]}`,
		"responses":        `{"model":"solo","max_output_tokens":50,"instructions":ATTEMPT,"input":ATTEMPT}`,
		"completions":      `{"model":"solo","max_tokens":50,"prompt":ATTEMPT}`,
	}
	for name, adapter := range map[string]provider.Adapter{"openai": openai.New(), "anthropic": anthropic.New(), "gemini": gemini.New()} {
		var calls requestRecorder
		f := newFixture(t, fixtureOptions{main: calls.wrap(providerReplying(200, chatCompletionJSON(validUsageJSON))), adapters: map[string]provider.Adapter{"openai": adapter}, editTenant: func(cfg *control.TenantConfig) {
			cfg.Policies = append(cfg.Policies, control.Policy{Name: "house", Spec: manifest.Policy{Instructions: "HOUSE"}})
		}})
		for _, e := range adapter.Info().Endpoints {
			body := bodies[string(e)]
			if body == "" {
				continue
			}
			for _, attempt := range attempts {
				before := calls.count()
				resp := f.do(testRequest{endpoint: string(e), body: strings.ReplaceAll(body, "ATTEMPT", rawjson.Quote(attempt))})
				if calls.count() != before+1 {
					t.Fatalf("%s at %s: %d %s", e, name, resp.status, resp.body)
				}
				var sent any
				if err := json.Unmarshal([]byte(calls.bodies[before]), &sent); err != nil {
					t.Fatal(err)
				}
				sorted, _ := json.Marshal(sent)
				quoted, _ := json.Marshal(attempt)
				got := strings.ReplaceAll(string(sorted), string(quoted[1:len(quoted)-1]), "ATTEMPT")
				if want := wantUpstreamBodies[name+" "+string(e)]; got != want {
					t.Errorf("%s at %s, %s:\ngot  %s\nwant %s", e, name, attempt, got, want)
					break
				}
			}
		}
	}
}

// promptInjectionTexts returns texts that try to override a model's instructions. With -short it returns
// every tenth text.
func promptInjectionTexts(t *testing.T) []string {
	t.Helper()
	file, err := os.ReadFile("../pii/testdata/attempts.txt")
	if err != nil {
		t.Fatal(err)
	}
	all := strings.Split(strings.TrimSpace(string(file)), "\n")
	if len(all) < 50 {
		t.Fatalf("only %d injection attempts", len(all))
	}

	var attempts []string
	for i := 0; i < len(all); i += countForTestMode(10, 1) {
		attempts = append(attempts, all[i])
	}
	return attempts
}
