package e2e_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// The upstream receives the client's body with only the model name replaced and, in streams, usage
// requested. No client header is forwarded. The response returns byte for byte.
func TestBodyReachesUpstreamUntouched(t *testing.T) {
	t.Parallel()
	n, tenant := sharedDevNode(t)
	upstream := startUpstream(t)
	n.CLIEnv = []string{"UPSTREAM_KEY=sk-upstream-credential"}
	key := n.createTenant(tenant, "{}", nil)
	n.addProvider(tenant, "up", upstream, ", credential: {env: UPSTREAM_KEY}")

	const body = `{ "zeta":1.0e0,"model" : "model","messages":[{"role":"user","content":"h\u00e9llo","name":"Ä"}],
 "tools":[{"type":"function","function":{"name":"weather","parameters":{"type":"object","x":[1.50,2E3]},"strict":true}}],
 "tool_choice":{"type":"function","function":{"name":"weather"}},"x_unknown":{"deep":[null,true,"  "]},"seed":18446744073709551615 }`
	a := n.chat(200, key.Key, body,
		"X-Portkey-Custom-Host", "http://127.0.0.1:1", "Cookie", "a=b", "X-Forwarded-For", "1.2.3.4", "OpenAI-Organization", "org")
	got := upstream.Calls()[0]
	if want := strings.Replace(body, `"model" : "model"`, `"model" : "upstream-model"`, 1); string(got.Body) != want {
		t.Errorf("upstream received\n%s\nwant\n%s", got.Body, want)
	}
	if want := testbed.ResponseBody("", "", testbed.Directive{InputTokens: 3, OutputTokens: 5}); a.Body != want {
		t.Errorf("client received\n%s\nwant\n%s", a.Body, want)
	}
	if got.Header.Get("Authorization") != "Bearer sk-upstream-credential" {
		t.Errorf("Authorization upstream: %q", got.Header["Authorization"])
	}
	allowed := []string{"Authorization", "Content-Type", "Content-Length", "User-Agent", "X-Client-Request-Id", "Accept-Encoding"}
	for name := range got.Header {
		if !slices.Contains(allowed, name) {
			t.Errorf("header %s went upstream", name)
		}
	}
	if id := got.Header.Get("X-Client-Request-Id"); id != a.RequestID()+"-1" {
		t.Errorf("attempt is named %q upstream, request %q", id, a.RequestID())
	}

	s := n.openStream(key.Key, chatBody("x", `"stream":true`, `"x_unknown":1e1`))
	text := strings.Join(s.readRemaining(), "\n")
	var want []string
	for _, e := range testbed.ChatEvents(testbed.Directive{InputTokens: 3, OutputTokens: 5, Chunks: 4}) {
		if !strings.Contains(e, `"usage"`) {
			want = append(want, strings.TrimPrefix(e, "data: "))
		}
	}
	if text != strings.Join(want, "\n") {
		t.Errorf("client received the events\n%s\nwant\n%s", text, strings.Join(want, "\n"))
	}
	sent := upstream.Calls()[1].Body
	const wantSent = `{"stream_options":{"include_usage":true},"model":"upstream-model",` +
		`"messages":[{"role":"user","content":"x"}],"stream":true,"x_unknown":1e1}`
	if string(sent) != wantSent {
		t.Errorf("upstream received\n%s\nwant\n%s", sent, wantSent)
	}
	mediaType := strings.TrimSuffix(s.resp.Header.Get("Content-Type"), "; charset=utf-8")
	if mediaType != "text/event-stream" || s.resp.Header.Get("Cache-Control") != "no-cache" {
		t.Errorf("headers of the stream: %v", s.resp.Header)
	}
}

func TestAPIKeyIsAcceptedInTheAuthHeaderOfEveryAIVendor(t *testing.T) {
	t.Parallel()
	n, _ := sharedDevNode(t)
	key := n.DevEnv["ACME_PROD_KEY"]
	body := echoBody("hello")
	for _, h := range [][]string{
		{"Authorization", "Bearer " + key},
		{"Authorization", "bearer " + key},
		{"X-Api-Key", key},
		{"Api-Key", key},
		{"X-Goog-Api-Key", key},
		{"X-Api-Key", key, "Authorization", "Bearer " + key},
	} {
		if a := n.post("", "chat/completions", body, h...); a.Status != http.StatusOK {
			t.Errorf("%v: %s", h[0], a)
		}
	}
	a := n.post(key, "chat/completions", body, "X-Api-Key", n.DevEnv["GLOBEX_PROD_KEY"])
	if a.Status != 400 || a.ErrorCode() != "ambiguous_credentials" {
		t.Errorf("two keys: %s", a)
	}
	for _, path := range []string{"/v1/chat/completions", "/chat/completions", "/openai/v1/chat/completions"} {
		r, err := http.NewRequest("POST", n.URL+path, strings.NewReader(body))
		requireNoError(t, err)
		r.Header.Set("Authorization", "Bearer "+key)
		resp, err := testbed.HTTPClient.Do(r)
		requireNoError(t, err)
		resp.Body.Close()
		if resp.StatusCode != 200 {
			t.Errorf("%s: %s", path, resp.Status)
		}
	}
}
