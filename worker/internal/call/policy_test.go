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

// platformPolicy returns a policy that the platform's operator has set, as opposed to a tenant.
func platformPolicy(name string, spec manifest.Policy) control.Policy {
	return control.Policy{Name: name, Spec: spec}
}

// changeEnv edits one environment of the project app.
func changeEnv(cfg *control.TenantConfig, env string, change func(*manifest.Environment)) {
	e := cfg.Projects["app"].Environments[env]
	change(&e)
	cfg.Projects["app"].Environments[env] = e
}

func TestPolicyViolationIsRefusedBeforeAnyQuotaIsReserved(t *testing.T) {
	both := map[string]string{control.HeaderFeature: "search", control.HeaderUser: "ann"}
	for name, tc := range map[string]struct {
		policy func(cfg *control.TenantConfig)
		ask    testRequest
		code   string // empty if the request is served
		says   string
	}{
		"nothing": {func(*control.TenantConfig) {}, testRequest{}, "", ""},
		"model": {func(cfg *control.TenantConfig) {
			cfg.Policies = []control.Policy{platformPolicy("cheap", manifest.Policy{Models: []string{"fast"}})}
		}, testRequest{}, "model_not_allowed", `Policy \"cheap\"`},
		"model of the tenant's own policy": {func(cfg *control.TenantConfig) {
			cfg.Policies = []control.Policy{platformPolicy("wide", manifest.Policy{Models: []string{"solo"}}), {Name: "narrow", Tenant: "acme", Spec: manifest.Policy{Models: []string{"fast"}}}}
		}, testRequest{}, "model_not_allowed", `Policy \"acme/narrow\"`},
		"model in another environment": {func(cfg *control.TenantConfig) {
			cfg.Policies = []control.Policy{platformPolicy("cheap", manifest.Policy{Models: []string{"fast"}, Environments: []string{"test"}})}
		}, testRequest{}, "", ""},
		"model in its environment": {func(cfg *control.TenantConfig) {
			cfg.Policies = []control.Policy{platformPolicy("cheap", manifest.Policy{Models: []string{"fast"}, Environments: []string{"test"}})}
		}, testRequest{key: "key_test"}, "model_not_allowed", `Policy \"cheap\"`},
		"model in an environment of the policy's class": {func(cfg *control.TenantConfig) {
			cfg.Projects["app"].Environments["live"] = manifest.Environment{Class: manifest.ClassProd}
			cfg.Keys = append(cfg.Keys, control.Key{ID: "key_live", Project: "app", Env: "live", Account: "bot", Owner: "dev@acme.example"})
			cfg.Policies = []control.Policy{platformPolicy("cheap", manifest.Policy{Models: []string{"fast"}, Environments: []string{"prod"}})}
		}, testRequest{key: "key_live"}, "model_not_allowed", "cheap"},
		"two lists without a common model": {func(cfg *control.TenantConfig) {
			cfg.Policies = []control.Policy{platformPolicy("a", manifest.Policy{Models: []string{"solo"}}), platformPolicy("b", manifest.Policy{Models: []string{"fast"}})}
		}, testRequest{}, "model_not_allowed", `Policy \"b\"`},
		"endpoint": {func(cfg *control.TenantConfig) {
			cfg.Policies = []control.Policy{platformPolicy("embed", manifest.Policy{Endpoints: []string{"embeddings"}})}
		}, testRequest{}, "endpoint_not_allowed", `Policy \"embed\"`},
		"endpoint among them": {func(cfg *control.TenantConfig) {
			cfg.Policies = []control.Policy{platformPolicy("talk", manifest.Policy{Endpoints: []string{"messages", "chat/completions"}})}
		}, testRequest{}, "", ""},
		"feature": {func(cfg *control.TenantConfig) {
			cfg.Policies = []control.Policy{platformPolicy("tags", manifest.Policy{RequiredTags: []string{"feature"}})}
		}, testRequest{header: map[string]string{control.HeaderUser: "ann"}}, "missing_tag", `tag \"feature\"`},
		"feature of blanks": {func(cfg *control.TenantConfig) {
			cfg.Policies = []control.Policy{platformPolicy("tags", manifest.Policy{RequiredTags: []string{"feature"}})}
		}, testRequest{header: map[string]string{control.HeaderFeature: "   "}}, "missing_tag", `tag \"feature\"`},
		"user of the environment": {func(cfg *control.TenantConfig) {
			changeEnv(cfg, "prod", func(e *manifest.Environment) { e.RequiredTags = []string{"user"} })
		}, testRequest{header: map[string]string{control.HeaderFeature: "search"}}, "missing_tag", `tag \"user\"`},
		"both tags are there": {func(cfg *control.TenantConfig) {
			cfg.Policies = []control.Policy{platformPolicy("tags", manifest.Policy{RequiredTags: []string{"feature", "user"}})}
		}, testRequest{header: both}, "", ""},
		"no cost center":              {func(cfg *control.TenantConfig) { cfg.Tenant.CostCenter = "" }, testRequest{}, "missing_tag", `tag \"cost_center\"`},
		"cost center of the project":  {withProjectCostCenter, testRequest{}, "", ""},
		"no owner":                    {func(cfg *control.TenantConfig) { cfg.Keys[0].Owner = "" }, testRequest{}, "missing_tag", `tag \"owner\"`},
		"no service":                  {func(cfg *control.TenantConfig) { cfg.Accounts = nil }, testRequest{}, "missing_tag", `tag \"service\"`},
		"service of the key":          {func(cfg *control.TenantConfig) { cfg.Accounts = nil; cfg.Keys[0].Service = "bot" }, testRequest{}, "", ""},
		"personal key in prod":        {func(cfg *control.TenantConfig) { cfg.Keys[0].Personal = true }, testRequest{}, "personal_key_not_allowed", "app/prod"},
		"personal key in test":        {func(cfg *control.TenantConfig) { cfg.Keys[1].Personal = true }, testRequest{key: "key_test"}, "", ""},
		"personal key, and no policy": {withPersonalTestKey(nil), testRequest{key: "key_test"}, "", ""},
		"personal key against a policy": {withPersonalTestKey(&manifest.Policy{PersonalKeys: new(false)}),
			testRequest{key: "key_test"}, "personal_key_not_allowed", "app/test"},
		"personal key, and a policy that allows nothing": {func(cfg *control.TenantConfig) {
			cfg.Keys[0].Personal = true
			cfg.Policies = []control.Policy{platformPolicy("x", manifest.Policy{PersonalKeys: new(true)})}
		}, testRequest{}, "personal_key_not_allowed", "app/prod"},
	} {
		t.Run(name, func(t *testing.T) {
			var asked requestRecorder
			limit := &manifest.Limits{RequestsPerMinute: new(int64(100))}
			f := newFixture(t, fixtureOptions{main: asked.wrap(providerReplying(200, chatCompletionJSON(validUsageJSON))), limits: limit, editTenant: tc.policy})
			before := f.accountant.LimitSummary(limits.Scope{Project: "app", Env: "prod", Account: "bot", Key: "key_bot"})
			tc.ask.body = chatBody
			resp := f.do(tc.ask)
			r := f.lastReceipt(1)
			if tc.code == "" {
				if resp.status != 200 || r.Outcome != bulkhead.Served {
					t.Errorf("%d %s, receipt %s", resp.status, resp.body, describeReceipt(r))
				}
				return
			}
			if resp.status != 403 || resp.errorCode() != tc.code || !strings.Contains(resp.body, tc.says) {
				t.Errorf("%d %s", resp.status, resp.body)
			}
			if r.Outcome != bulkhead.RefusedPolicy || r.Code != tc.code || r.Usage.Total() != 0 || r.Attempt != 0 || r.Project != "app" {
				t.Errorf("receipt %s", describeReceipt(r))
			}
			if asked.count() != 0 || f.accountant.LimitSummary(limits.Scope{Project: "app", Env: "prod", Account: "bot", Key: "key_bot"}) != before {
				t.Error("something was sent or reserved")
			}
		})
	}
}

func withProjectCostCenter(cfg *control.TenantConfig) {
	cfg.Tenant.CostCenter = ""
	app := cfg.Projects["app"]
	app.CostCenter = "CC-2"
	cfg.Projects["app"] = app
}

// withPersonalTestKey turns the API key key_test into a person's key instead of a service's, and adds rules, if
// not nil, as a policy.
func withPersonalTestKey(rules *manifest.Policy) func(*control.TenantConfig) {
	return func(cfg *control.TenantConfig) {
		cfg.Keys[1].Personal = true
		if rules != nil {
			cfg.Policies = []control.Policy{platformPolicy("x", *rules)}
		}
	}
}

func TestPolicyErrorUsesAnthropicFormatOnMessagesEndpoint(t *testing.T) {
	f := newFixture(t, fixtureOptions{editTenant: func(cfg *control.TenantConfig) {
		cfg.Policies = []control.Policy{platformPolicy("tags", manifest.Policy{RequiredTags: []string{"feature"}})}
	}})
	resp := f.do(testRequest{endpoint: "messages", body: `{"model":"solo","messages":[],"max_tokens":1}`})
	var v struct {
		Type  string
		Error struct{ Type, Message string }
	}
	if err := json.Unmarshal([]byte(resp.body), &v); err != nil || resp.status != 403 || v.Type != "error" || v.Error.Type != "permission_error" || !strings.Contains(v.Error.Message, control.HeaderFeature) {
		t.Errorf("%d %s", resp.status, resp.body)
	}
	f.lastReceipt(1)
}

func TestModelListShowsOnlyModelsThatEveryPolicyAllows(t *testing.T) {
	f := newFixture(t, fixtureOptions{editTenant: func(cfg *control.TenantConfig) {
		cfg.Policies = []control.Policy{platformPolicy("a", manifest.Policy{Models: []string{"solo", "fast"}}), platformPolicy("b", manifest.Policy{Models: []string{"fast", "unpriced"}})}
	}})
	resp := f.do(testRequest{endpoint: "models"})
	if resp.status != 200 || !strings.Contains(resp.body, `"fast"`) || strings.Contains(resp.body, "solo") || strings.Contains(resp.body, "unpriced") {
		t.Errorf("%d %s", resp.status, resp.body)
	}
}

// A request must still carry the tags that a policy requires, even though they are not logged.
func TestEnvironmentThatLogsOnlyUsageRecordsNoTagsOrClientAddress(t *testing.T) {
	f := newFixture(t, fixtureOptions{main: providerReplying(200, chatCompletionJSON(validUsageJSON)), editTenant: func(cfg *control.TenantConfig) {
		changeEnv(cfg, "test", func(e *manifest.Environment) { e.Log, e.RequiredTags = manifest.LogUsage, []string{"user"} })
		cfg.Keys = append(cfg.Keys, control.Key{ID: "key_old", Project: "app", Env: "test", Account: "bot", Owner: "dev@acme.example", Revoked: true})
	}})
	tags := map[string]string{
		control.HeaderFeature: "search", control.HeaderUser: "ann", control.HeaderClient: "192.0.2.7", "X-Stainless-Retry-Count": "2",
	}
	f.do(testRequest{key: "key_test", body: chatBody, header: tags})
	f.do(testRequest{key: "key_test", body: chatBodyWithFallback, header: tags}) // a model that the environment may not use
	f.do(testRequest{key: "key_test", body: chatBody})
	f.do(testRequest{key: "key_old", body: chatBody, header: tags})
	f.waitForReceipts(4)
	for i, want := range []string{"", "model_not_allowed", "missing_tag", "invalid_api_key"} {
		if r := f.committedReceipts[i]; r.User != "" || r.Feature != "" || r.Code != want || r.Env != "test" {
			t.Errorf("receipt %d: %q %q %s", i, r.User, r.Feature, describeReceipt(r))
		}
	}
	f.do(testRequest{key: "key_bot", body: chatBody, header: tags})
	if r := f.lastReceipt(5); r.User != "ann" || r.Feature != "search" {
		t.Errorf("prod: %q %q", r.User, r.Feature)
	}
	err := f.accountant.Query(t.Context(), requestlog.Filter{}, func(raw []byte) error {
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

func TestRequestLogListsFailedProviderAttempts(t *testing.T) {
	f := newFixture(t, fixtureOptions{main: providerReplying(500, `{}`), spare: providerReplying(200, chatCompletionJSON(validUsageJSON))})
	f.do(testRequest{body: chatBodyWithFallback})
	f.lastReceipt(1)
	var r receipt.Record
	err := f.accountant.Query(t.Context(), requestlog.Filter{Final: true}, func(raw []byte) error { return json.Unmarshal(raw, &r) })
	if err != nil || len(r.FailedAttempts) != 1 || r.FailedAttempts[0].Provider != "main" || r.FailedAttempts[0].Code != "upstream_error" || r.Provider != "spare" {
		t.Errorf("%v: %+v after %+v", err, r.Receipt, r.FailedAttempts)
	}
}

func TestEnvironmentsUnderOnePolicyShareItsLimitWithoutExceedingIt(t *testing.T) {
	const maxTokens = 20
	f := newFixture(t, fixtureOptions{main: providerReplying(200, chatCompletionJSON(validUsageJSON)), editTenant: func(cfg *control.TenantConfig) {
		n := int64(maxTokens)
		changeEnv(cfg, "test", func(e *manifest.Environment) { e.Models = nil })
		cfg.Projects["app"].Environments["sandbox"] = manifest.Environment{}
		cfg.Keys = append(cfg.Keys, control.Key{ID: "key_free", Project: "app", Env: "sandbox", Account: "bot", Owner: "dev@acme.example"})
		cfg.Policies = []control.Policy{platformPolicy("ceiling", manifest.Policy{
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
				resp := f.do(testRequest{key: bulkhead.KeyID(key), body: chatBody})
				mu.Lock()
				defer mu.Unlock()
				status[key][resp.status]++
				if resp.status == 429 && resp.errorCode() != "daily_requests_exceeded" {
					t.Errorf("refused with %s", resp.body)
				}
			})
		}
	}
	wg.Wait()
	if status["key_bot"][200]+status["key_test"][200] != maxTokens || status["key_free"][200] != each || status["key_bot"][429]+status["key_test"][429] != 2*each-maxTokens {
		t.Errorf("statuses %v", status)
	}
	served := 0
	for _, r := range f.waitForReceipts(3 * each) {
		if r.Outcome == bulkhead.Served && r.Env != "sandbox" {
			served++
		}
	}
	if served != maxTokens {
		t.Errorf("%d receipts of served requests", served)
	}
}

// Coding agents shorten their conversation when they get a context length error, so the refusal uses that code.
func TestPromptOverPolicyMaximumIsRefusedAsContextLengthError(t *testing.T) {
	var asked requestRecorder
	f := newFixture(t, fixtureOptions{main: asked.wrap(providerReplying(200, chatCompletionJSON(validUsageJSON))), editTenant: func(cfg *control.TenantConfig) {
		cfg.Policies = []control.Policy{platformPolicy("short", manifest.Policy{MaxPrompt: new(int64(100))})}
	}})
	body := func(words int) string {
		return `{"model":"solo","messages":[{"role":"user","content":"` + strings.Repeat("word ", words) + `"}]}`
	}
	if resp := f.do(testRequest{body: body(20)}); resp.status != 200 {
		t.Errorf("a short prompt: %d %s", resp.status, resp.body)
	}
	resp := f.do(testRequest{body: body(1000)})
	if resp.status != 400 || resp.errorCode() != "context_length_exceeded" || !strings.Contains(resp.body, `policy \"short\" allows 100`) || asked.count() != 1 {
		t.Errorf("a long prompt: %d %s, sent %d", resp.status, resp.body, asked.count())
	}
	if r := f.lastReceipt(2); r.Cost != 0 || r.Usage.Total() != 0 {
		t.Errorf("receipt %s", describeReceipt(r))
	}
}

// Client addresses in the same network count as one. Keys of an environment that does not log client addresses are
// not tracked.
func TestAPIKeyUsedFromSeveralIPNetworksIsReportedWithNetworkCount(t *testing.T) {
	f := newFixture(t, fixtureOptions{main: providerReplying(200, chatCompletionJSON(validUsageJSON)), editTenant: func(cfg *control.TenantConfig) {
		changeEnv(cfg, "test", func(e *manifest.Environment) { e.Log = manifest.LogUsage })
	}})
	from := func(key bulkhead.KeyID, client string) {
		f.do(testRequest{key: key, body: chatBody, header: map[string]string{control.HeaderClient: client}})
	}
	from("key_bot", "192.0.2.7")
	from("key_bot", "192.0.99.1")
	if got := f.accountant.ClientNetworks(); len(got) != 0 {
		t.Errorf("one network: %v", got)
	}
	from("key_bot", "198.51.100.1")
	from("key_test", "192.0.2.7")
	from("key_test", "198.51.100.1")
	if got := f.accountant.ClientNetworks(); len(got) != 1 || got["key_bot"] != 2 {
		t.Errorf("two networks: %v", got)
	}
}
