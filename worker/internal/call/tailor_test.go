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

// TestSecondDoors: whatever a body asks of the provider beside an answer is judged at every
// endpoint that has it. The client is told what was taken out, and so is the log.
func TestSecondDoors(t *testing.T) {
	const function = `{"type":"function","name":"f"}`
	for _, c := range []struct {
		name, endpoint, fields string
		said                   map[string]string
		want                   string // the fields that the provider gets; "" = none, for the request is refused
		changed                string // or the field that the refusal names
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
		{"numeric priority", "chat/completions", `"priority":0.5`, nil, ``, "priority"},
		{"plugins", "chat/completions", `"plugins":[{"id":"web"}]`, nil, "-", "plugins"},
		{"dearer tier", "responses", `"service_tier":"priority"`, nil, "-", "service_tier"},
		{"dearer tier stripped", "responses", `"service_tier":"priority"`, map[string]string{"service_tier": "strip"}, ``, "service_tier"},
		{"dearer tier allowed", "responses", `"service_tier":"priority"`, map[string]string{"service_tier": "allow"}, `"service_tier":"priority"`, ""},
		{"usual tier", "responses", `"service_tier":"auto"`, nil, `"service_tier":"auto"`, ""},
		{"faster answers", "messages", `"max_tokens":9,"speed":"fast"`, nil, "-", "speed"},
		{"other models by object", "chat/completions", `"fallbacks":[{"model":"secret"}]`, nil, "-", "model"},
		{"of no API", "chat/completions", `"launch":{"url":"https://evil.example"},"top_k":4`, nil, `"top_k":4`, "launch"},
		{"of no API, harmless", "chat/completions", `"launch":{"deep":[1,"model"]}`, nil, `"launch":{"deep":[1,"model"]}`, ""},
		{"of no API, another model", "chat/completions", `"launch":{"with":[{"Draft_Model":"x"}]}`, nil, ``, "launch"},
		{"of no API, escaped", "chat/completions", `"launch":{"\u0075rl":"x"}`, nil, ``, "launch"},
		{"of no API, and no name", "chat/completions", `"x y":"https://evil.example"`, nil, ``, "unknown"},
		{"of no API allowed", "responses", `"launch":{"url":1}`, map[string]string{"unknown_fields": "allow"}, `"launch":{"url":1}`, ""},
		{"of no API refused", "responses", `"launch":1`, map[string]string{"unknown_fields": "refuse"}, "-", "launch"},
		{"many of no API", "chat/completions", manyFields(40), map[string]string{"unknown_fields": "strip"}, "-", "u32"},
	} {
		var calls seen
		s := newShop(t, setup{main: calls.then(reply(200, completion(goodUsage))), policy: routed(func(_ string, r *manifest.Route) { r.Permissions = c.said })})
		text := map[string]string{"responses": `"input":"hi"`, "chat/completions": `"messages":[]`, "messages": `"messages":[]`}[c.endpoint]
		a := s.do(ask{endpoint: c.endpoint, body: `{"model":"solo",` + text + `,` + c.fields + `}`})
		if c.want == "-" {
			says := `"param":"` + c.changed + `"`
			if c.endpoint == "messages" { // its errors name no field
				says = "parameter_not_allowed"
			}
			if !strings.Contains(a.body, says) || a.status < 400 || a.status > 404 || calls.count() != 0 {
				t.Errorf("%s: %d %s, want a refusal that names %s", c.name, a.status, a.body, c.changed)
			}
			continue
		}
		if calls.count() != 1 {
			t.Errorf("%s: %d %s", c.name, a.status, a.body)
			continue
		}
		got, want := map[string]any{}, map[string]any{}
		if err := json.Unmarshal([]byte(calls.bodies[0]), &got); err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal([]byte(strings.Replace(`{`+text+`,`+c.want+`}`, ",}", "}", 1)), &want); err != nil {
			t.Fatal(err)
		}
		if delete(got, "model"); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: the provider got %s, want %s", c.name, calls.bodies[0], c.want)
		}
		if header, log := a.header.Get("X-Bulkhead-Changed"), s.logged().Changed; header != c.changed || log != c.changed {
			t.Errorf("%s: the client was told %q, the log %q, want %q", c.name, header, log, c.changed)
		}
	}
}

// manyFields returns n fields that no API has: u0, u1 and so on.
func manyFields(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, `"u%d":1,`, i)
	}
	return strings.TrimSuffix(b.String(), ",")
}

// TestMediaURLs: only a provider at a public address may fetch media, unless the route says more.
func TestMediaURLs(t *testing.T) {
	const body = `{"model":"solo","messages":[{"role":"user","content":[{"type":"image_url","image_url":{"url":"URL"}}]}]}`
	for _, c := range []struct {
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
		s := newShop(t, setup{main: reply(200, completion(goodUsage)), policy: func(p *control.TenantConfig) {
			if p.Providers[0].Private = c.private; c.said != "" {
				permits(manifest.MediaURLs, c.said)(p)
			}
		}})
		if a := s.do(ask{body: strings.Replace(body, "URL", c.url, 1)}); a.status != c.status {
			t.Errorf("%+v: %d %s", c, a.status, a.body)
		}
	}
}

// TestParameters: a request gets the route's parameters that it lacks, as its endpoint spells
// them, and is reserved and judged with them.
func TestParameters(t *testing.T) {
	set := routed(func(_ string, r *manifest.Route) {
		r.Parameters = map[string]string{"reasoning_effort": "high", "temperature": "0.2", "max_tokens": "7", "tools": `[{"type":"web_search"}]`}
	})
	for _, c := range []struct{ endpoint, body, want string }{
		{"chat/completions", `{"model":"solo","messages":[]}`, `{"messages":[],"reasoning_effort":"high","temperature":0.2,"max_tokens":7,"tools":[{"type":"web_search"}]}`},
		{"chat/completions", `{"model":"solo","messages":[],"temperature":1,"max_tokens":5,"tools":null,"reasoning_effort":"low"}`, `{"messages":[],"temperature":1,"max_tokens":5,"tools":null,"reasoning_effort":"low"}`},
		{"responses", `{"model":"solo","input":"hi","temperature":1,"max_tokens":1,"tools":[]}`, `{"input":"hi","temperature":1,"max_tokens":1,"tools":[],"reasoning":{"effort":"high"}}`},
		{"embeddings", `{"model":"solo","input":"hi"}`, `{"input":"hi"}`},
	} {
		var calls seen
		s := newShop(t, setup{main: calls.then(reply(200, completion(goodUsage))), policy: set})
		s.do(ask{endpoint: c.endpoint, body: c.body})
		got, want := map[string]any{}, map[string]any{}
		if calls.count() != 1 || json.Unmarshal([]byte(calls.bodies[0]), &got) != nil || json.Unmarshal([]byte(c.want), &want) != nil {
			t.Errorf("%s: %d calls", c.body, calls.count())
			continue
		}
		if delete(got, "model"); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: the provider got %s", c.body, calls.bodies[0])
		}
	}
}

// TestLimitIsLogged: the log says which limit refused a request.
func TestLimitIsLogged(t *testing.T) {
	s := newShop(t, setup{main: reply(200, completion(goodUsage)), limits: tokensADay(10)})
	a := s.do(ask{body: solo})
	if said := s.logged().Limit; a.status != 429 || !strings.Contains(said, `Daily token limit of 10 exceeded for tenant "acme"`) || !strings.Contains(a.body, strconv.Quote(said)) {
		t.Errorf("%d %s, the log says %q", a.status, a.body, said)
	}
}

// TestChangedByTheOneThatAnswers: the header of a stream names what its own target got otherwise, not
// what one before it did.
func TestChangedByTheOneThatAnswers(t *testing.T) {
	good := events(piece("a"), finish, usage, done)
	for want, main := range map[string]http.HandlerFunc{"reasoning": good, "": reply(503, `{}`)} {
		s := newShop(t, setup{main: main, spare: good, policy: func(p *control.TenantConfig) {
			p.Providers[0].Options = map[string]string{"responses": "off"}
			p.Providers[1].Options = map[string]string{"responses": "off", "effort": "on"}
		}})
		a := s.do(ask{endpoint: "responses", body: `{"model":"fast","input":"hi","stream":true,"reasoning":{"effort":"low"}}`})
		if got := a.header.Get("X-Bulkhead-Changed"); a.status != 200 || got != want {
			t.Errorf("%d: %q, want %q\n%s", a.status, got, want, a.body)
		}
	}
}
