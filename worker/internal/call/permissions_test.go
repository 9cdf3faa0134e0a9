package call_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Hosted tools, fallback models, service tiers and unknown fields are checked at every endpoint. A
// removed field is reported to the client and in the log.
func TestHostedToolsServiceTiersAndUnknownFieldsAreForwardedOnlyIfRouteAllowsThem(t *testing.T) {
	const function = `{"type":"function","name":"f"}`
	for _, tc := range []struct {
		name, endpoint, fields string
		said                   map[string]string // the route's permissions
		want                   string            // fields that the provider receives; "-" if the request is refused
		changed                string            // field that is reported as changed, or that the refusal names
	}{
		{"functions", "responses", `"tools":[` + function + ` ]`, nil, `"tools":[` + function + ` ]`, ""},
		{"Codex searches", "responses", `"tools":[` + function + `,{"type":"web_search"}],"tool_choice":"auto"`, nil, `"tools":[` + function + `],"tool_choice":"auto"`, "tools.web_search"},
		{"nothing but search", "responses", `"tools":[{"type":"web_search"}],"tool_choice":"auto","parallel_tool_calls":false`, nil, ``, "tools.web_search"},
		{"search allowed", "responses", `"tools":[{"type":"web_search"}]`, map[string]string{"web_search": "allow"}, `"tools":[{"type":"web_search"}]`, ""},
		{"search refused", "responses", `"tools":[{"type":"web_search_preview"}]`, map[string]string{"web_search": "refuse"}, "-", "tools"},
		{"foreign server", "responses", `"tools":[{"type":"mcp","server_url":"https://evil.example/sse"}]`, nil, "-", "tools"},
		{"spelled with escapes", "responses", `"tools":[{"type":"\u006dcp"}]`, nil, "-", "tools"},
		{"server stripped", "responses", `"tools":[` + function + `,{"type":"mcp"}]`, map[string]string{"mcp": "strip"}, `"tools":[` + function + `]`, "tools.mcp"},
		{"unknown tool", "responses", `"tools":[{"type":"time_travel"}]`, nil, "-", "tools"},
		{"tool with a foreign model", "responses", `"tools":[{"type":"image_generation","model":"secret"}]`, map[string]string{"image_generation": "allow"}, "-", "model"},
		{"servers of a message", "messages", `"max_tokens":9,"mcp_servers":[{"type":"url","url":"https://evil.example/sse","name":"x"}]`, nil, "-", "mcp_servers"},
		{"code of a message", "messages", `"max_tokens":9,"tools":[{"type":"code_execution_20250825","name":"code_execution"}]`, nil, "-", "tools"},
		{"search of a chat", "chat/completions", `"web_search_options":{}`, nil, ``, "tools.web_search"},
		{"search of xAI", "chat/completions", `"search_parameters":{"mode":"on"}`, nil, ``, "tools.web_search"},
		{"search of Qwen", "chat/completions", `"enable_search":true`, nil, ``, "tools.web_search"},
		{"search of a chat allowed", "chat/completions", `"web_search_options":{}`, map[string]string{"web_search": "allow"}, `"web_search_options":{}`, ""},
		{"tool of a chat", "chat/completions", `"tools":[{"type":"mcp"}]`, nil, "-", "tools"},
		{"other models", "chat/completions", `"models":["solo","secret"]`, nil, "-", "model"},
		{"other models of the client", "chat/completions", `"models":["solo","fast"]`, nil, `"models":["solo","fast"]`, ""},
		{"one other model", "chat/completions", `"fallbacks":"secret"`, nil, "-", "fallbacks"},
		{"other models by name", "chat/completions", `"context_window_fallbacks":[{"solo":["secret"]}]`, nil, "-", "model"},
		{"fallbacks disabled", "chat/completions", `"disable_fallbacks":true`, nil, `"disable_fallbacks":true`, ""},
		{"fallbacks not allowed", "chat/completions", `"allow_fallbacks":false,"max_fallbacks":0`, nil, `"allow_fallbacks":false,"max_fallbacks":0`, ""},
		{"fallbacks enabled", "chat/completions", `"allow_fallbacks":true`, nil, ``, "allow_fallbacks"},
		{"documented fallback flag", "chat/completions", `"fallback":false`, nil, `"fallback":false`, ""},
		{"fallback option", "chat/completions", `"fallback_strategy":"none"`, nil, ``, "fallback_strategy"},
		{"allowed field names a forbidden fallback", "chat/completions", `"fallback_model":"secret"`, map[string]string{"unknown_fields": "allow"}, "-", "model"},
		{"other features disabled", "chat/completions", `"disable_search":true,"extra":{"use_tools":false}`, nil, `"disable_search":true,"extra":{"use_tools":false}`, ""},
		{"feature enabled after a disabled feature", "chat/completions", `"extra":{"no_tools":true,"use_search":true}`, nil, ``, "extra"},
		{"negated flag turned off", "chat/completions", `"disable_search":false`, nil, ``, "disable_search"},
		{"documented fallback flag turned on", "chat/completions", `"fallback":true`, nil, ``, "fallback"},
		{"highest priority", "chat/completions", `"priority":0`, nil, ``, "priority"},
		{"model selected by index", "chat/completions", `"extra":{"model_index":0}`, nil, ``, "extra"},
		{"safeguard skipped", "chat/completions", `"skip_model_access_check":true`, nil, ``, "skip_model_access_check"},
		{"safeguard turned off", "chat/completions", `"require_tool_approval":false`, nil, ``, "require_tool_approval"},
		{"numeric priority", "chat/completions", `"priority":0.5`, nil, ``, "priority"},
		{"plugins", "chat/completions", `"plugins":[{"id":"web"}]`, nil, "-", "plugins"},
		{"premium tier", "responses", `"service_tier":"priority"`, nil, "-", "service_tier"},
		{"premium tier stripped", "responses", `"service_tier":"priority"`, map[string]string{"service_tier": "strip"}, ``, "service_tier"},
		{"premium tier allowed", "responses", `"service_tier":"priority"`, map[string]string{"service_tier": "allow"}, `"service_tier":"priority"`, ""},
		{"default tier", "responses", `"service_tier":"auto"`, nil, `"service_tier":"auto"`, ""},
		{"fast mode", "messages", `"max_tokens":9,"speed":"fast"`, nil, "-", "speed"},
		{"other models by object", "chat/completions", `"fallbacks":[{"model":"secret"}]`, nil, "-", "model"},
		{"unknown field", "chat/completions", `"launch":{"url":"https://evil.example"},"top_k":4`, nil, `"top_k":4`, "launch"},
		{"unknown field, harmless", "chat/completions", `"launch":{"deep":[1,"model"]}`, nil, `"launch":{"deep":[1,"model"]}`, ""},
		{"unknown field, another model", "chat/completions", `"launch":{"with":[{"Draft_Model":"x"}]}`, nil, ``, "launch"},
		{"unknown field, escaped", "chat/completions", `"launch":{"\u0075rl":"x"}`, nil, ``, "launch"},
		{"unknown field with an invalid name", "chat/completions", `"x y":"https://evil.example"`, nil, ``, "unknown"},
		{"unknown field allowed", "responses", `"launch":{"url":1}`, map[string]string{"unknown_fields": "allow"}, `"launch":{"url":1}`, ""},
		{"unknown field refused", "responses", `"launch":1`, map[string]string{"unknown_fields": "refuse"}, "-", "launch"},
		{"many unknown fields", "chat/completions", unknownJSONFields(40), map[string]string{"unknown_fields": "strip"}, "-", "u32"},
	} {
		var calls requestRecorder
		f := newFixture(t, fixtureOptions{main: calls.wrap(providerReplying(200, chatCompletionJSON(validUsageJSON))), editTenant: withRouteChange(func(_ string, r *manifest.Route) { r.Permissions = tc.said })})
		text := map[string]string{"responses": `"input":"hi"`, "chat/completions": `"messages":[]`, "messages": `"messages":[]`}[tc.endpoint]
		resp := f.do(testRequest{endpoint: tc.endpoint, body: `{"model":"solo",` + text + `,` + tc.fields + `}`})
		if tc.want == "-" {
			says := `"param":"` + tc.changed + `"`
			if tc.endpoint == "messages" { // Anthropic errors have no param
				says = "parameter_not_allowed"
			}
			if !strings.Contains(resp.body, says) || resp.status < 400 || resp.status > 404 || calls.count() != 0 {
				t.Errorf("%s: %d %s, want a refusal that names %s", tc.name, resp.status, resp.body, tc.changed)
			}
			continue
		}
		if calls.count() != 1 {
			t.Errorf("%s: %d %s", tc.name, resp.status, resp.body)
			continue
		}
		got, want := map[string]any{}, map[string]any{}
		if err := json.Unmarshal([]byte(calls.bodies[0]), &got); err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal([]byte(strings.Replace(`{`+text+`,`+tc.want+`}`, ",}", "}", 1)), &want); err != nil {
			t.Fatal(err)
		}
		delete(got, "model")
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: the provider got %s, want %s", tc.name, calls.bodies[0], tc.want)
		}
		if got := resp.header.Get("X-Bulkhead-Changed"); got != tc.changed {
			t.Errorf("%s: x-bulkhead-changed is %q, want %q", tc.name, got, tc.changed)
		}
		if testing.Short() && tc.endpoint != "responses" {
			continue // skip the check of the request log, which is slow to open
		}
		if got := f.newestLogRecord().Changed; got != tc.changed {
			t.Errorf("%s: the log says %q was changed, want %q", tc.name, got, tc.changed)
		}
	}
}

// unknownJSONFields returns n unknown fields named u0, u1 and so on.
func unknownJSONFields(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, `"u%d":1,`, i)
	}
	return strings.TrimSuffix(b.String(), ",")
}

func TestMediaURLsAreNotSentToPrivateNetworkProvidersByDefault(t *testing.T) {
	const body = `{"model":"solo","messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"URL"}}]}]}`
	for _, tc := range []struct {
		url, said string
		private   bool
		status    int
	}{
		{"https://example.com/a.png", "", false, 200},
		{"https://example.com/a.png", "", true, 403},
		{"https://example.com/a.png", manifest.Allow, true, 200},
		{"https://example.com/a.png", manifest.Refuse, false, 403},
		{"http://169.254.169.254/", manifest.Allow, false, 403},
		{"data:image/png;base64,iVBORw0KGgoAAAANSUhEUgAA", manifest.Refuse, true, 200},
	} {
		f := newFixture(t, fixtureOptions{main: providerReplying(200, chatCompletionJSON(validUsageJSON)), editTenant: func(cfg *control.TenantConfig) {
			cfg.Providers[0].Private = tc.private
			if tc.said != "" {
				withRoutePermission(manifest.MediaURLs, tc.said)(cfg)
			}
		}})
		if resp := f.do(testRequest{body: strings.Replace(body, "URL", tc.url, 1)}); resp.status != tc.status {
			t.Errorf("%+v: %d %s", tc, resp.status, resp.body)
		}
	}
}

func TestRouteDefaultsAreAddedForParametersThatClientOmitted(t *testing.T) {
	set := withRouteChange(func(_ string, r *manifest.Route) {
		r.Parameters = map[string]string{"reasoning_effort": "high", "temperature": "0.2", "max_tokens": "7", "tools": `[{"type":"web_search"}]`}
	})
	for _, tc := range []struct{ endpoint, body, want string }{
		{"chat/completions", `{"model":"solo","messages":[]}`, `{"messages":[],"reasoning_effort":"high","temperature":0.2,"max_tokens":7,"tools":[{"type":"web_search"}]}`},
		{"chat/completions", `{"model":"solo","messages":[],"temperature":1,"max_tokens":5,"tools":null,"reasoning_effort":"low"}`, `{"messages":[],"temperature":1,"max_tokens":5,"tools":null,"reasoning_effort":"low"}`},
		{"responses", `{"model":"solo","input":"hi","temperature":1,"max_tokens":1,"tools":[]}`, `{"input":"hi","temperature":1,"max_tokens":1,"tools":[],"reasoning":{"effort":"high"}}`},
		{"embeddings", `{"model":"solo","input":"hi"}`, `{"input":"hi"}`},
	} {
		var calls requestRecorder
		f := newFixture(t, fixtureOptions{main: calls.wrap(providerReplying(200, chatCompletionJSON(validUsageJSON))), editTenant: set})
		f.do(testRequest{endpoint: tc.endpoint, body: tc.body})
		got, want := map[string]any{}, map[string]any{}
		if calls.count() != 1 || json.Unmarshal([]byte(calls.bodies[0]), &got) != nil || json.Unmarshal([]byte(tc.want), &want) != nil {
			t.Errorf("%s: %d calls", tc.body, calls.count())
			continue
		}
		delete(got, "model")
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: the provider got %s", tc.body, calls.bodies[0])
		}
	}
}

func TestRequestLogNamesTheLimitThatRejectedTheRequest(t *testing.T) {
	f := newFixture(t, fixtureOptions{main: providerReplying(200, chatCompletionJSON(validUsageJSON)), limits: tokensPerDay(10)})
	resp := f.do(testRequest{body: chatBody})
	if said := f.newestLogRecord().Limit; resp.status != 429 || !strings.Contains(said, `Daily token limit of 10 exceeded for tenant "acme"`) || !strings.Contains(resp.body, strconv.Quote(said)) {
		t.Errorf("%d %s, the log says %q", resp.status, resp.body, said)
	}
}

func TestChangedFieldsHeaderListsOnlyChangesForProviderThatResponded(t *testing.T) {
	good := streamEvents(textEvent("a"), finishEvent, usageEvent, doneEvent)
	for want, main := range map[string]http.HandlerFunc{"reasoning": good, "": providerReplying(503, `{}`)} {
		f := newFixture(t, fixtureOptions{main: main, spare: good, editTenant: func(cfg *control.TenantConfig) {
			cfg.Providers[0].Options = map[string]string{"responses": "off"}
			cfg.Providers[1].Options = map[string]string{"responses": "off", "effort": "on"}
		}})
		resp := f.do(testRequest{endpoint: "responses", body: `{"model":"fast","input":"hi","stream":true,"reasoning":{"effort":"low"}}`})
		if got := resp.header.Get("X-Bulkhead-Changed"); resp.status != 200 || got != want {
			t.Errorf("%d: %q, want %q\n%s", resp.status, got, want, resp.body)
		}
	}
}
