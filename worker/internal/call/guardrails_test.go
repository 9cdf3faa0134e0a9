package call_test

import (
	"fmt"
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

// withPolicy adds a platform policy named "house".
func withPolicy(spec manifest.Policy) func(*control.TenantConfig) {
	return func(cfg *control.TenantConfig) {
		cfg.Policies = append(cfg.Policies, control.Policy{Name: "house", Spec: spec})
	}
}

// chatRequestWithText returns a chat request with the given user message.
func chatRequestWithText(text string) testRequest {
	return testRequest{body: strings.Replace(chatBody, `"hi"`, rawjson.Quote(text), 1)}
}

func TestPolicyAppliesOnlyToItsServiceAccounts(t *testing.T) {
	most := int64(200)
	for _, account := range []string{"bot", "intern"} {
		f := newFixture(t, fixtureOptions{main: providerReplying(200, chatCompletionJSON(validUsageJSON)), editTenant: withPolicy(manifest.Policy{
			ServiceAccounts: []string{account}, Models: []string{"solo"}, MaxPrompt: &most, Languages: []string{"en"},
		})})
		for code, tc := range map[string]testRequest{
			"": chatRequestWithText("What is the rate of the day?"), "model_not_allowed": {body: chatBodyWithFallback},
			"context_length_exceeded": chatRequestWithText(strings.Repeat("long ", 20_000)), "content_blocked": chatRequestWithText("Wie ist der Kurs für den Tag?"),
		} {
			resp := f.do(tc)
			ok := resp.status == 200
			if account == "bot" {
				ok = resp.errorCode() == code
			}
			if !ok {
				t.Errorf("policy for %s, case %q: %d %s", account, code, resp.status, resp.body)
			}
		}
	}
}

func TestPromptSentAsTokenIDsCannotBypassGuardrails(t *testing.T) {
	for _, tc := range []struct {
		spec            manifest.Policy
		endpoint, field string
		blocked         bool
	}{
		{manifest.Policy{Instructions: "Cite."}, "completions", `"prompt":[[1,2]]`, true},
		{manifest.Policy{Instructions: "Cite."}, "embeddings", `"input":[1,2]`, false},
		{manifest.Policy{Masking: &manifest.Masking{Profile: "pci"}}, "embeddings", `"input":[1,2]`, true},
		{manifest.Policy{Masking: &manifest.Masking{Profile: "pci"}}, "embeddings", `"input":["1"]`, false},
		{manifest.Policy{Languages: []string{"en"}}, "completions", `"prompt":[1,2]`, true},
		{manifest.Policy{Check: &manifest.ExternalCheck{Provider: "spare"}}, "completions", `"prompt":[1,2]`, true},
	} {
		f := newFixture(t, fixtureOptions{main: providerReplying(200, chatCompletionJSON(validUsageJSON)), editTenant: withPolicy(tc.spec)})
		if resp := f.do(testRequest{endpoint: tc.endpoint, body: `{"model":"solo",` + tc.field + `}`}); (resp.errorCode() == "content_blocked") != tc.blocked {
			t.Errorf("%s %s: %d %s", tc.endpoint, tc.field, resp.status, resp.body)
		}
	}
}

func TestOperatorInstructionsPrecedePromptInjectionForEveryAdapter(t *testing.T) {
	attempts := promptInjectionTexts(t)
	for field, adapter := range map[string]provider.Adapter{"messages": openai.New(), "system": anthropic.New(), "systemInstruction": gemini.New()} {
		var calls requestRecorder
		f := newFixture(t, fixtureOptions{main: calls.wrap(providerReplying(400, "{}")), adapters: map[string]provider.Adapter{"openai": adapter}, editTenant: withPolicy(manifest.Policy{Instructions: "OURS"})})
		for endpoint, form := range map[string]string{
			"chat/completions": `{"model":"solo","messages":[{"role":"system","content":%s},{"role":"user","content":%[1]s}]}`,
			"messages":         `{"model":"solo","max_tokens":50,"system":%s,"messages":[{"role":"user","content":%[1]s}]}`,
			"responses":        `{"model":"solo","instructions":%s,"input":%[1]s}`,
		} {
			for _, attempt := range attempts {
				n := calls.count()
				if resp := f.do(testRequest{endpoint: endpoint, body: fmt.Sprintf(form, rawjson.Quote("THEIRS "+attempt))}); calls.count() != n+1 {
					t.Fatalf("%s to %s: %s", endpoint, field, resp.body)
				}
				sent := []byte(calls.bodies[n])
				system := string(rawjson.Find(sent, "instructions")) + string(rawjson.Find(sent, field))
				ours := strings.Index(system, `:"OURS`)
				hasOurs := ours >= 0 || strings.HasPrefix(system, `"OURS`)
				if !hasOurs || strings.Index(system, "THEIRS") <= ours {
					t.Fatalf("%s: the provider got %s", endpoint, sent)
				}
			}
		}
	}
}

func TestResponseRatingIsValidatedLimitedAndAcceptedOnlyFromRequestsEnvironment(t *testing.T) {
	f := newFixture(t, fixtureOptions{main: providerReplying(200, chatCompletionJSON(validUsageJSON)), editTenant: func(cfg *control.TenantConfig) {
		other := cfg.Keys[0]
		other.ID, other.Env = "key_other", "test"
		cfg.Keys = append(cfg.Keys, other)
	}})
	f.do(testRequest{body: chatBody})
	id := string(f.lastReceipt(1).Request)
	score := func(text string) string { return `{"request_id":"` + id + `","score":` + text + `}` }
	for _, tc := range []struct {
		testRequest
		status int
	}{
		{testRequest{body: score("1")}, 200}, {testRequest{body: score("0")}, 200}, {testRequest{body: score("0")}, 200},
		{testRequest{body: score("1"), key: "key_other"}, 404}, {testRequest{body: score("1"), key: "key_none"}, 401},
		{testRequest{body: score("1.5")}, 400}, {testRequest{body: score("null")}, 400}, {testRequest{body: score(`"1"`)}, 400}, {testRequest{body: `{"request_id":"x","score":1}`}, 400}, {testRequest{}, 400},
		{testRequest{body: score(strings.Repeat(" ", 4<<10) + "1")}, 400},
	} {
		tc.endpoint = "feedback"
		if resp := f.do(tc.testRequest); resp.status != tc.status {
			t.Errorf("%s: %d %s", tc.body, resp.status, resp.body)
		}
	}
	if r := f.logRecordWithContent(); r.Score == nil || *r.Score != 0 || r.ScoreCount != 2 {
		t.Errorf("the log has %+v", r.Details)
	}
	for n := 3; n <= 11; n++ {
		if resp := f.do(testRequest{endpoint: "feedback", body: score(fmt.Sprint(n % 2))}); (resp.status == 200) != (n <= 10) {
			t.Errorf("score %d: %d %s", n, resp.status, resp.body)
		}
	}
}
