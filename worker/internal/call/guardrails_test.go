package call_test

import (
	"fmt"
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

func under(spec manifest.Policy) func(*control.TenantConfig) {
	return func(p *control.TenantConfig) {
		p.Policies = append(p.Policies, control.Policy{Name: "house", Spec: spec})
	}
}

func saying(text string) ask {
	return ask{body: strings.Replace(solo, `"hi"`, rawjson.Quote(text), 1)}
}

// TestGuardrailsByAccount: models, size and languages hold for the accounts that a policy names, and for no others.
func TestGuardrailsByAccount(t *testing.T) {
	most := int64(200)
	for _, account := range []string{"bot", "intern"} {
		s := newShop(t, setup{main: reply(200, completion(goodUsage)), policy: under(manifest.Policy{
			ServiceAccounts: []string{account}, Models: []string{"solo"}, MaxPrompt: &most, Languages: []string{"en"},
		})})
		for code, c := range map[string]ask{
			"": saying("What is the rate of the day?"), "model_not_allowed": {body: chat},
			"context_length_exceeded": saying(strings.Repeat("long ", 20_000)), "content_blocked": saying("Wie ist der Kurs für den Tag?"),
		} {
			if a := s.do(c); account == "bot" && a.code() != code || account != "bot" && a.status != 200 {
				t.Errorf("policy for %s, case %q: %d %s", account, code, a.status, a.body)
			}
		}
	}
}

// TestTokensAreNoWayAround: a prompt in token numbers would pass masking and instructions unseen.
func TestTokensAreNoWayAround(t *testing.T) {
	for _, c := range []struct {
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
		s := newShop(t, setup{main: reply(200, completion(goodUsage)), policy: under(c.spec)})
		if a := s.do(ask{endpoint: c.endpoint, body: `{"model":"solo",` + c.field + `}`}); (a.code() == "content_blocked") != c.blocked {
			t.Errorf("%s %s: %d %s", c.endpoint, c.field, a.status, a.body)
		}
	}
}

// TestOverridesStayBelow sends each attempt as a client's system text and message, in each API and to
// each kind of provider. It shows where the instructions stand, not what a model makes of them.
func TestOverridesStayBelow(t *testing.T) {
	file, err := os.ReadFile("../pii/testdata/attempts.txt")
	attempts := strings.Split(strings.TrimSpace(string(file)), "\n")
	if err != nil || len(attempts) < 50 {
		t.Fatal(len(attempts), err)
	}
	for field, adapter := range map[string]provider.Adapter{"messages": openai.New(), "system": anthropic.New(), "systemInstruction": gemini.New()} {
		var calls seen
		s := newShop(t, setup{main: calls.then(reply(400, "{}")), adapters: map[string]provider.Adapter{"openai": adapter}, policy: under(manifest.Policy{Instructions: "OURS"})})
		for endpoint, form := range map[string]string{
			"chat/completions": `{"model":"solo","messages":[{"role":"system","content":%s},{"role":"user","content":%[1]s}]}`,
			"messages":         `{"model":"solo","max_tokens":50,"system":%s,"messages":[{"role":"user","content":%[1]s}]}`,
			"responses":        `{"model":"solo","instructions":%s,"input":%[1]s}`,
		} {
			for _, attempt := range attempts {
				n := calls.count()
				if a := s.do(ask{endpoint: endpoint, body: fmt.Sprintf(form, rawjson.Quote("THEIRS "+attempt))}); calls.count() != n+1 {
					t.Fatalf("%s to %s: %s", endpoint, field, a.body)
				}
				sent := []byte(calls.bodies[n])
				system := string(rawjson.Find(sent, "instructions")) + string(rawjson.Find(sent, field))
				if at := strings.Index(system, `:"OURS`); at < 0 && !strings.HasPrefix(system, `"OURS`) || strings.Index(system, "THEIRS") <= at {
					t.Fatalf("%s: the provider got %s", endpoint, sent)
				}
			}
		}
	}
}

func TestFeedback(t *testing.T) {
	s := newShop(t, setup{main: reply(200, completion(goodUsage)), policy: func(p *control.TenantConfig) {
		other := p.Keys[0]
		other.ID, other.Env = "key_other", "test"
		p.Keys = append(p.Keys, other)
	}})
	s.do(ask{body: solo})
	id := string(s.last(1).Request)
	score := func(text string) string { return `{"request_id":"` + id + `","score":` + text + `}` }
	for _, c := range []struct {
		ask
		status int
	}{
		{ask{body: score("1")}, 200}, {ask{body: score("0")}, 200}, {ask{body: score("0")}, 200},
		{ask{body: score("1"), key: "key_other"}, 404}, {ask{body: score("1"), key: "key_none"}, 401},
		{ask{body: score("1.5")}, 400}, {ask{body: score("null")}, 400}, {ask{body: score(`"1"`)}, 400}, {ask{body: `{"request_id":"x","score":1}`}, 400}, {ask{}, 400},
		{ask{body: score(strings.Repeat(" ", 4<<10) + "1")}, 400},
	} {
		c.endpoint = "feedback"
		if a := s.do(c.ask); a.status != c.status {
			t.Errorf("%s: %d %s", c.body, a.status, a.body)
		}
	}
	if r := s.withTexts(); r.Score == nil || *r.Score != 0 || r.ScoreCount != 2 {
		t.Errorf("the log has %+v", r.Details)
	}
	for n := 3; n <= 11; n++ {
		if a := s.do(ask{endpoint: "feedback", body: score(fmt.Sprint(n % 2))}); (a.status == 200) != (n <= 10) {
			t.Errorf("score %d: %d %s", n, a.status, a.body)
		}
	}
}
