package call_test

import (
	"encoding/json"
	"strings"
	"sync"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
	"github.com/bulkhead-ai/bulkhead/worker/internal/requestlog"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// rule is a policy of the platform.
func rule(name string, spec manifest.Policy) control.Policy {
	return control.Policy{Name: name, Spec: spec}
}

// inEnv changes one environment of the tenant.
func inEnv(p *control.TenantConfig, env string, change func(*manifest.Environment)) {
	e := p.Projects["app"].Environments[env]
	change(&e)
	p.Projects["app"].Environments[env] = e
}

// TestRulesRefuse: what a policy or an environment forbids is refused in the
// client's own shape, before anything is reserved or sent, and is on the books as
// refused by policy.
func TestRulesRefuse(t *testing.T) {
	both := map[string]string{control.HeaderFeature: "search", control.HeaderUser: "ann"}
	for name, c := range map[string]struct {
		policy func(p *control.TenantConfig)
		ask    ask
		code   string // "" = served
		says   string
	}{
		"nothing": {func(*control.TenantConfig) {}, ask{}, "", ""},
		"model": {func(p *control.TenantConfig) {
			p.Policies = []control.Policy{rule("cheap", manifest.Policy{Models: []string{"fast"}})}
		}, ask{}, "model_not_allowed", "policy cheap"},
		"model of the tenant's own policy": {func(p *control.TenantConfig) {
			p.Policies = []control.Policy{rule("wide", manifest.Policy{Models: []string{"solo"}}), {Name: "narrow", Tenant: "acme", Spec: manifest.Policy{Models: []string{"fast"}}}}
		}, ask{}, "model_not_allowed", "policy acme/narrow"},
		"model in another environment": {func(p *control.TenantConfig) {
			p.Policies = []control.Policy{rule("cheap", manifest.Policy{Models: []string{"fast"}, Environments: []string{"test"}})}
		}, ask{}, "", ""},
		"model in its environment": {func(p *control.TenantConfig) {
			p.Policies = []control.Policy{rule("cheap", manifest.Policy{Models: []string{"fast"}, Environments: []string{"test"}})}
		}, ask{key: "key_test"}, "model_not_allowed", "policy cheap"},
		"two lists without a common model": {func(p *control.TenantConfig) {
			p.Policies = []control.Policy{rule("a", manifest.Policy{Models: []string{"solo"}}), rule("b", manifest.Policy{Models: []string{"fast"}})}
		}, ask{}, "model_not_allowed", "policy b"},
		"endpoint": {func(p *control.TenantConfig) {
			p.Policies = []control.Policy{rule("embed", manifest.Policy{Endpoints: []string{"embeddings"}})}
		}, ask{}, "endpoint_not_allowed", "policy embed"},
		"endpoint among them": {func(p *control.TenantConfig) {
			p.Policies = []control.Policy{rule("talk", manifest.Policy{Endpoints: []string{"messages", "chat/completions"}})}
		}, ask{}, "", ""},
		"feature": {func(p *control.TenantConfig) {
			p.Policies = []control.Policy{rule("tags", manifest.Policy{RequiredTags: []string{"feature"}})}
		}, ask{header: map[string]string{control.HeaderUser: "ann"}}, "missing_tag", "tag feature"},
		"feature of blanks": {func(p *control.TenantConfig) {
			p.Policies = []control.Policy{rule("tags", manifest.Policy{RequiredTags: []string{"feature"}})}
		}, ask{header: map[string]string{control.HeaderFeature: "   "}}, "missing_tag", "tag feature"},
		"user of the environment": {func(p *control.TenantConfig) {
			inEnv(p, "prod", func(e *manifest.Environment) { e.RequiredTags = []string{"user"} })
		}, ask{header: map[string]string{control.HeaderFeature: "search"}}, "missing_tag", "tag user"},
		"both tags are there": {func(p *control.TenantConfig) {
			p.Policies = []control.Policy{rule("tags", manifest.Policy{RequiredTags: []string{"feature", "user"}})}
		}, ask{header: both}, "", ""},
		"no cost centre":              {func(p *control.TenantConfig) { p.Tenant.CostCenter = "" }, ask{}, "missing_tag", "tag cost_center"},
		"cost centre of the project":  {costCentreOfProject, ask{}, "", ""},
		"no owner":                    {func(p *control.TenantConfig) { p.Keys[0].Owner = "" }, ask{}, "missing_tag", "tag owner"},
		"no service":                  {func(p *control.TenantConfig) { p.Accounts = nil }, ask{}, "missing_tag", "tag service"},
		"service of the key":          {func(p *control.TenantConfig) { p.Accounts = nil; p.Keys[0].Service = "bot" }, ask{}, "", ""},
		"personal key in prod":        {func(p *control.TenantConfig) { p.Keys[0].Personal = true }, ask{}, "personal_key_not_allowed", "environment prod"},
		"personal key in test":        {func(p *control.TenantConfig) { p.Keys[1].Personal = true }, ask{key: "key_test"}, "", ""},
		"personal key, and no policy": {personalTest(nil), ask{key: "key_test"}, "", ""},
		"personal key against a policy": {personalTest(&manifest.Policy{PersonalKeys: new(false)}),
			ask{key: "key_test"}, "personal_key_not_allowed", "environment test"},
		"personal key, and a policy that allows nothing": {func(p *control.TenantConfig) {
			p.Keys[0].Personal = true
			p.Policies = []control.Policy{rule("x", manifest.Policy{PersonalKeys: new(true)})}
		}, ask{}, "personal_key_not_allowed", "environment prod"},
	} {
		t.Run(name, func(t *testing.T) {
			var asked seen
			limit := &manifest.Limits{RequestsPerMinute: new(int64(100))}
			s := newShop(t, setup{main: asked.then(reply(200, completion(goodUsage))), limits: limit, policy: c.policy})
			before := s.books.LimitSummary(limits.Scope{Project: "app", Env: "prod", Account: "bot", Key: "key_bot"})
			c.ask.body = solo
			a := s.do(c.ask)
			r := s.last(1)
			if c.code == "" {
				if a.status != 200 || r.Outcome != bulkhead.Served {
					t.Errorf("%d %s, receipt %s", a.status, a.body, describe(r))
				}
				return
			}
			if a.status != 403 || a.code() != c.code || !strings.Contains(a.body, c.says) {
				t.Errorf("%d %s", a.status, a.body)
			}
			if r.Outcome != bulkhead.RefusedPolicy || r.Code != c.code || r.Usage.Total() != 0 || r.Attempt != 0 || r.Project != "app" {
				t.Errorf("receipt %s", describe(r))
			}
			if asked.count() != 0 || s.books.LimitSummary(limits.Scope{Project: "app", Env: "prod", Account: "bot", Key: "key_bot"}) != before {
				t.Error("something was sent or reserved")
			}
		})
	}
}

func costCentreOfProject(p *control.TenantConfig) {
	p.Tenant.CostCenter = ""
	app := p.Projects["app"]
	app.CostCenter = "CC-2"
	p.Projects["app"] = app
}

func personalTest(rules *manifest.Policy) func(*control.TenantConfig) {
	return func(p *control.TenantConfig) {
		p.Keys[1].Personal = true
		if rules != nil {
			p.Policies = []control.Policy{rule("x", *rules)}
		}
	}
}

// TestRulesInTheOtherShape: a refusal is Anthropic's where the client speaks so.
func TestRulesInTheOtherShape(t *testing.T) {
	s := newShop(t, setup{policy: func(p *control.TenantConfig) {
		p.Policies = []control.Policy{rule("tags", manifest.Policy{RequiredTags: []string{"feature"}})}
	}})
	a := s.do(ask{endpoint: "messages", body: `{"model":"solo","messages":[],"max_tokens":1}`})
	var v struct {
		Type  string
		Error struct{ Type, Message string }
	}
	if err := json.Unmarshal([]byte(a.body), &v); err != nil || a.status != 403 || v.Type != "error" || v.Error.Type != "permission_error" || !strings.Contains(v.Error.Message, control.HeaderFeature) {
		t.Errorf("%d %s", a.status, a.body)
	}
	s.last(1)
}

// TestModelsOfPolicies: the list shows what may be called, and no more.
func TestModelsOfPolicies(t *testing.T) {
	s := newShop(t, setup{policy: func(p *control.TenantConfig) {
		p.Policies = []control.Policy{rule("a", manifest.Policy{Models: []string{"solo", "fast"}}), rule("b", manifest.Policy{Models: []string{"fast", "unpriced"}})}
	}})
	a := s.do(ask{endpoint: "models"})
	if a.status != 200 || !strings.Contains(a.body, `"fast"`) || strings.Contains(a.body, "solo") || strings.Contains(a.body, "unpriced") {
		t.Errorf("%d %s", a.status, a.body)
	}
}

// TestLogOfUsage: an environment that logs usage only has no user and no feature
// in its receipts, served or refused, and no client's address beside them. Its
// required tags are checked all the same.
func TestLogOfUsage(t *testing.T) {
	s := newShop(t, setup{main: reply(200, completion(goodUsage)), policy: func(p *control.TenantConfig) {
		inEnv(p, "test", func(e *manifest.Environment) { e.Log, e.RequiredTags = manifest.LogUsage, []string{"user"} })
		p.Keys = append(p.Keys, control.Key{ID: "key_old", Project: "app", Env: "test", Account: "bot", Owner: "dev@acme.example", Revoked: true})
	}})
	tags := map[string]string{
		control.HeaderFeature: "search", control.HeaderUser: "ann", control.HeaderClient: "192.0.2.7", "X-Stainless-Retry-Count": "2",
	}
	s.do(ask{key: "key_test", body: solo, header: tags})
	s.do(ask{key: "key_test", body: chat, header: tags}) // a model that test may not use
	s.do(ask{key: "key_test", body: solo})
	s.do(ask{key: "key_old", body: solo, header: tags})
	s.ended(4)
	for i, want := range []string{"", "model_not_allowed", "missing_tag", "invalid_api_key"} {
		if r := s.booked[i]; r.User != "" || r.Feature != "" || r.Code != want || r.Env != "test" {
			t.Errorf("receipt %d: %q %q %s", i, r.User, r.Feature, describe(r))
		}
	}
	s.do(ask{key: "key_bot", body: solo, header: tags})
	if r := s.last(5); r.User != "ann" || r.Feature != "search" {
		t.Errorf("prod: %q %q", r.User, r.Feature)
	}
	err := s.books.Query(t.Context(), requestlog.Filter{}, func(raw []byte) error {
		var r receipt.Record
		err := json.Unmarshal(raw, &r)
		if (r.Client == "192.0.2.7") != (r.Env == "prod") || (r.Retry == 2) != (r.Code != "missing_tag") {
			t.Errorf("details in %s: %+v", r.Env, r.Details)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

// TestTriedTargetsAreInTheLog: the record of a request names the targets that failed
// before the one that served it, and why.
func TestTriedTargetsAreInTheLog(t *testing.T) {
	s := newShop(t, setup{main: reply(500, `{}`), spare: reply(200, completion(goodUsage))})
	s.do(ask{body: chat})
	s.last(1)
	var r receipt.Record
	err := s.books.Query(t.Context(), requestlog.Filter{Final: true}, func(raw []byte) error { return json.Unmarshal(raw, &r) })
	if err != nil || len(r.FailedAttempts) != 1 || r.FailedAttempts[0].Provider != "main" || r.FailedAttempts[0].Code != "upstream_error" || r.Provider != "spare" {
		t.Errorf("%v: %+v after %+v", err, r.Receipt, r.FailedAttempts)
	}
}

// TestPolicyCeiling: the ceiling of a policy is exact over projects, environments
// and keys at once, and counts no request of another environment.
func TestPolicyCeiling(t *testing.T) {
	const ceiling = 20
	s := newShop(t, setup{main: reply(200, completion(goodUsage)), policy: func(p *control.TenantConfig) {
		n := int64(ceiling)
		inEnv(p, "test", func(e *manifest.Environment) { e.Models = nil })
		p.Projects["app"].Environments["sandbox"] = manifest.Environment{}
		p.Keys = append(p.Keys, control.Key{ID: "key_free", Project: "app", Env: "sandbox", Account: "bot", Owner: "dev@acme.example"})
		p.Policies = []control.Policy{rule("ceiling", manifest.Policy{
			Environments: []string{"prod", "test"}, Limits: &manifest.Limits{Daily: &manifest.Window{Requests: &n}},
		})}
	}})
	var mu sync.Mutex
	status := map[string]map[int]int{"key_bot": {}, "key_test": {}, "key_free": {}}
	var wg sync.WaitGroup
	const each = 30
	for key := range status {
		for range each {
			wg.Go(func() {
				a := s.do(ask{key: bulkhead.KeyID(key), body: solo})
				mu.Lock()
				defer mu.Unlock()
				status[key][a.status]++
				if a.status == 429 && a.code() != "daily_requests_exceeded" {
					t.Errorf("refused with %s", a.body)
				}
			})
		}
	}
	wg.Wait()
	if status["key_bot"][200]+status["key_test"][200] != ceiling || status["key_free"][200] != each || status["key_bot"][429]+status["key_test"][429] != 2*each-ceiling {
		t.Errorf("answers %v", status)
	}
	served := 0
	for _, r := range s.ended(3 * each) {
		if r.Outcome == bulkhead.Served && r.Env != "sandbox" {
			served++
		}
	}
	if served != ceiling {
		t.Errorf("%d receipts of served requests", served)
	}
}

// TestLongestPrompt: a prompt above what a policy allows is refused before anything is sent, in
// the words at which agents shorten their conversation.
func TestLongestPrompt(t *testing.T) {
	var asked seen
	s := newShop(t, setup{main: asked.then(reply(200, completion(goodUsage))), policy: func(p *control.TenantConfig) {
		p.Policies = []control.Policy{rule("short", manifest.Policy{MaxPrompt: new(int64(100))})}
	}})
	body := func(words int) string {
		return `{"model":"solo","messages":[{"role":"user","content":"` + strings.Repeat("word ", words) + `"}]}`
	}
	if a := s.do(ask{body: body(20)}); a.status != 200 {
		t.Errorf("a short prompt: %d %s", a.status, a.body)
	}
	a := s.do(ask{body: body(1000)})
	if a.status != 400 || a.code() != "context_length_exceeded" || !strings.Contains(a.body, "policy short allows 100") || asked.count() != 1 {
		t.Errorf("a long prompt: %d %s, sent %d", a.status, a.body, asked.count())
	}
	if r := s.last(2); r.Cost != 0 || r.Usage.Total() != 0 {
		t.Errorf("receipt %s", describe(r))
	}
}

// TestPlaces: a key that is used from several networks is told of, and addresses of one network are
// one place. An environment that keeps no addresses is not looked at.
func TestPlaces(t *testing.T) {
	s := newShop(t, setup{main: reply(200, completion(goodUsage)), policy: func(p *control.TenantConfig) {
		inEnv(p, "test", func(e *manifest.Environment) { e.Log = manifest.LogUsage })
	}})
	from := func(key bulkhead.KeyID, client string) {
		s.do(ask{key: key, body: solo, header: map[string]string{control.HeaderClient: client}})
	}
	from("key_bot", "192.0.2.7")
	from("key_bot", "192.0.99.1")
	if got := s.books.ClientNetworks(); len(got) != 0 {
		t.Errorf("one network: %v", got)
	}
	from("key_bot", "198.51.100.1")
	from("key_test", "192.0.2.7")
	from("key_test", "198.51.100.1")
	if got := s.books.ClientNetworks(); len(got) != 1 || got["key_bot"] != 2 {
		t.Errorf("two networks: %v", got)
	}
}
