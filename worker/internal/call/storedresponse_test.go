package call_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// responseStoringProvider stores responses as described in platform.openai.com/docs/api-reference/responses.
type responseStoringProvider struct {
	mu                  sync.Mutex
	previousResponseIDs map[string]string // ID of the previous response, by response ID
	requestLines        []string          // method and URI of every request
	totalTokens         int               // total tokens that every response reports
}

func (v *responseStoringProvider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.requestLines = append(v.requestLines, r.Method+" "+r.URL.RequestURI())
	w.Header().Set("Content-Type", "application/json")
	id, rest, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/v1/responses/"), "/")
	if r.URL.Path == "/v1/responses" {
		v.create(w, r)
		return
	}
	before, ok := v.previousResponseIDs[id]
	switch {
	case !ok:
		w.WriteHeader(404)
		fmt.Fprintf(w, `{"error":{"message":"Response with id '%s' not found.","type":"invalid_request_error","param":null,"code":null}}`, id)
	case r.Method == "DELETE":
		delete(v.previousResponseIDs, id)
		fmt.Fprintf(w, `{"id":"%s","object":"response","deleted":true}`, id)
	case rest == "input_items":
		io.WriteString(w, `{"object":"list","data":[{"id":"msg_1","type":"message"}],"has_more":false}`)
	default:
		io.WriteString(w, v.response(id, before, "failed"))
	}
}

func (v *responseStoringProvider) create(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Previous string `json:"previous_response_id"`
		Stream   bool
	}
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
		panic(err)
	}
	if _, ok := v.previousResponseIDs[body.Previous]; !ok && body.Previous != "" {
		w.WriteHeader(400)
		io.WriteString(w, `{"error":{"message":"Previous response not found.","type":"invalid_request_error","param":"previous_response_id","code":"previous_response_not_found"}}`)
		return
	}
	id := fmt.Sprintf("resp_theirs%d", len(v.requestLines))
	v.previousResponseIDs[id] = body.Previous
	if !body.Stream {
		io.WriteString(w, v.response(id, body.Previous, "completed"))
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	begun := strings.Replace(v.response(id, body.Previous, "in_progress"), `"usage":{`, `"x":{`, 1)
	fmt.Fprintf(w, "data: {\"type\":\"response.created\",\"response\":%s}\n\ndata: {\"type\":\"response.output_text.delta\",\"delta\":\"a\"}\n\n", begun)
	fmt.Fprintf(w, "data: {\"type\":\"response.completed\",\"response\":%s}\n\n", v.response(id, body.Previous, "completed"))
}

func (v *responseStoringProvider) response(id, before, status string) string {
	previous, fault := "null", "null"
	if before != "" {
		previous = `"` + before + `"`
	}
	if status == "failed" {
		fault = `{"code":"server_error","message":"m"}`
	}
	return fmt.Sprintf(`{"id":"%s","object":"response","status":"%s","error":%s,"output":[],"previous_response_id":%s,"usage":{"input_tokens":%d,"output_tokens":1,"total_tokens":%d}}`,
		id, status, fault, previous, v.totalTokens-1, v.totalTokens)
}

func newStoringProvider() *responseStoringProvider {
	return &responseStoringProvider{previousResponseIDs: map[string]string{}, totalTokens: 12}
}

// responseField returns a string field of the last response object in text.
func responseField(t *testing.T, text, name string) string {
	t.Helper()
	text = text[strings.LastIndex(text, `{"id"`):]
	var v map[string]any
	if err := json.NewDecoder(strings.NewReader(text)).Decode(&v); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	s, _ := v[name].(string)
	return s
}

func TestStoredResponsesAreAccessedThroughEncryptedIDs(t *testing.T) {
	for _, stream := range []string{"", `,"stream":true`} {
		v := newStoringProvider()
		f := newFixture(t, fixtureOptions{main: v.ServeHTTP})
		create := func(more string) string {
			resp := f.do(testRequest{endpoint: "responses", body: `{"model":"solo","input":"hi"` + stream + more + `}`})
			id := responseField(t, resp.body, "id")
			hasOnlySealedIDs := !strings.Contains(resp.body, "theirs") && encryptedResponseIDPattern.MatchString(id)
			if resp.status != 200 || !hasOnlySealedIDs || (stream != "" && strings.Count(resp.body, id) < 2) {
				t.Fatalf("%d %s", resp.status, resp.body)
			}
			if previous := responseField(t, resp.body, "previous_response_id"); previous != "" && !strings.Contains(more, previous) {
				t.Errorf("previous_response_id is %s, but the client sent %s", previous, more)
			}
			return id
		}
		first := create("")
		second := create(`,"previous_response_id" : "` + first + `"`)
		for _, tc := range []struct{ method, path, want, upstream string }{
			{"GET", "/", `"status":"failed"`, "GET /v1/responses/resp_theirs2?include%5B%5D=a"},
			{"HEAD", "/", "", "GET /v1/responses/resp_theirs2?include%5B%5D=a"},
			{"GET", "/input_items", `"id":"msg_1"`, "GET /v1/responses/resp_theirs2/input_items?include%5B%5D=a"},
			{"POST", "/cancel", `"id":"` + second, "POST /v1/responses/resp_theirs2/cancel?include%5B%5D=a"},
			{"DELETE", "/", `"deleted":true`, "DELETE /v1/responses/resp_theirs2?include%5B%5D=a"},
			{"GET", "/", "response_not_found", "GET /v1/responses/resp_theirs2?include%5B%5D=a"},
		} {
			resp := f.do(testRequest{method: tc.method, header: map[string]string{"Content-Type": "application/json"}, endpoint: "responses/" + second + strings.TrimSuffix(tc.path, "/") + "?include[]=a&api-version=1"})
			if resp.status >= 500 || !strings.Contains(resp.body, tc.want) || strings.Contains(resp.body, "theirs") || v.requestLines[len(v.requestLines)-1] != tc.upstream {
				t.Errorf("%s %s: %d %s, upstream saw %q", tc.method, tc.path, resp.status, resp.body, v.requestLines[len(v.requestLines)-1])
			}
		}
		if r := f.lastReceipt(8); r.Cost != 0 || r.Unpriced || r.Endpoint != "responses/{id}" || r.Usage != (bulkhead.Usage{}) {
			t.Errorf("receipt %+v", r)
		}
		if resp := f.do(testRequest{endpoint: "responses", body: `{"model":"solo","input":"hi","previous_response_id":"` + second + `"}`}); resp.status != 404 || resp.errorCode() != "response_not_found" {
			t.Errorf("continue a deleted response: %d %s", resp.status, resp.body)
		}
	}
}

func TestStoredResponseOfAnotherProjectOrEnvironmentLooksNonexistent(t *testing.T) {
	v := newStoringProvider()
	policy := func(cfg *control.TenantConfig) {
		cfg.Projects["other"] = manifest.Project{Environments: map[string]manifest.Environment{"prod": {}}}
		cfg.Accounts = append(cfg.Accounts, control.Account{Project: "other", Name: "bot"})
		cfg.Keys = append(cfg.Keys, control.Key{ID: "key_other", Project: "other", Env: "prod", Account: "bot", Owner: "o"},
			control.Key{ID: "key_same", Project: "app", Env: "prod", Account: "bot", Owner: "o"}, control.Key{ID: "key_revoked", Project: "app", Env: "prod", Account: "bot", Owner: "o", Revoked: true})
	}
	f := newFixture(t, fixtureOptions{main: v.ServeHTTP, editTenant: policy})
	id := responseField(t, f.do(testRequest{endpoint: "responses", body: `{"model":"solo","input":"hi"}`}).body, "id")
	later := newFixture(t, fixtureOptions{main: v.ServeHTTP, editTenant: policy}) // same data key, as after a restart or on another node
	if resp := later.do(testRequest{method: "GET", endpoint: "responses/" + id, key: "key_same"}); resp.status != 200 {
		t.Errorf("another key of the environment: %d %s", resp.status, resp.body)
	}
	asked := len(v.requestLines)
	requestID := regexp.MustCompile(`req_\w+`)
	for _, tc := range []struct{ method, path, body string }{
		{"GET", "responses/ID", ""}, {"DELETE", "responses/ID", ""}, {"POST", "responses/ID/cancel", ""}, {"GET", "responses/ID/input_items", ""},
		{"POST", "responses", `{"model":"solo","input":"hi","previous_response_id":"ID"}`},
		{"POST", "responses/input_tokens", `{"model":"solo","input":"hi","previous_response_id":"ID"}`},
	} {
		want := ""
		for _, who := range []struct {
			key bulkhead.KeyID
			id  string
		}{
			{"key_bot", "resp_never"}, {"key_bot", "resp_theirs1"}, {"key_bot", id[:len(id)-3] + "AAA"}, {"key_bot", id + "A"}, {"key_bot", strings.Repeat("a", 400)},
			{"key_test", id}, {"key_other", id},
		} {
			resp := f.do(testRequest{method: tc.method, endpoint: strings.Replace(tc.path, "ID", who.id, 1), key: who.key, body: strings.Replace(tc.body, "ID", who.id, 1)})
			got := fmt.Sprint(resp.status, requestID.ReplaceAllString(resp.body, ""))
			if want == "" {
				want = got
			}
			if resp.status != 404 || got != want {
				t.Errorf("%s %s as %s: %s\nwant %s", tc.method, tc.path, who.key, got, want)
			}
		}
		if resp := f.do(testRequest{method: tc.method, endpoint: strings.Replace(tc.path, "ID", id, 1), key: "key_revoked", body: strings.Replace(tc.body, "ID", id, 1)}); resp.status != 401 {
			t.Errorf("revoked key: %d %s", resp.status, resp.body)
		}
	}
	if len(v.requestLines) != asked {
		t.Errorf("the provider received %q", v.requestLines[asked:])
	}
}

func TestFollowUpToStoredResponseIsRefusedIfItsProviderWasRemovedFromRoute(t *testing.T) {
	v, spare := newStoringProvider(), new(requestRecorder)
	f := newFixture(t, fixtureOptions{main: v.ServeHTTP, spare: spare.wrap(providerReplying(200, `{}`))})
	id := responseField(t, f.do(testRequest{endpoint: "responses", body: `{"model":"fast","input":"hi"}`}).body, "id")
	p := *f.tenant
	p.Rev++
	p.Routes = map[string]manifest.Route{"fast": {Targets: []manifest.Target{{Provider: "spare", Model: "tiny"}}}}
	f.caller.SetTenantConfig(&p)
	resp := f.do(testRequest{endpoint: "responses", body: `{"model":"fast","input":"hi","previous_response_id":"` + id + `"}`})
	if resp.status != 403 || !strings.Contains(resp.body, `"param":"previous_response_id"`) || spare.count() != 0 {
		t.Errorf("%d %s", resp.status, resp.body)
	}
	if resp := f.do(testRequest{method: "DELETE", endpoint: "responses/" + id}); resp.status != 200 {
		t.Errorf("deleting a response at a provider that left the route: %d %s", resp.status, resp.body)
	}
}

func TestFollowUpToStoredResponseDoesNotRequireModelWithImageSupport(t *testing.T) {
	var calls requestRecorder
	f := newFixture(t, fixtureOptions{main: calls.wrap(newStoringProvider().ServeHTTP), editTenant: func(cfg *control.TenantConfig) {
		cfg.Routes["fast"] = manifest.Route{Targets: []manifest.Target{{Provider: "main", Model: "reads", Unsupported: []string{"vision"}}, {Provider: "main", Model: "sees"}}}
	}})
	id := responseField(t, f.do(testRequest{endpoint: "responses", body: `{"model":"fast","input":"hi"}`}).body, "id")
	resp := f.do(testRequest{endpoint: "responses", body: `{"model":"fast","input":"hi","previous_response_id":"` + id + `"}`})
	if resp.status != 200 || !strings.Contains(calls.bodies[1], `"reads"`) {
		t.Errorf("%d %s: %q", resp.status, resp.body, calls.bodies)
	}
}

func TestFollowUpToStoredResponseReservesTokensOfEarlierConversation(t *testing.T) {
	for _, stream := range []string{"", `,"stream":true`} {
		v := newStoringProvider()
		v.totalTokens = 60_000
		f := newFixture(t, fixtureOptions{main: v.ServeHTTP, limits: tokensPerDay(100_000)})
		resp := f.do(testRequest{endpoint: "responses", body: `{"model":"solo","input":"hi","max_output_tokens":50` + stream + `}`})
		id := responseField(t, resp.body, "id")
		// The next prompt has a different size, because the worker learns token estimates per prompt size, and the
		// first request raised the estimate for short prompts.
		next := `{"model":"solo","max_output_tokens":50,"input":"` + strings.Repeat("hi ", 1000) + `"`
		v.totalTokens = 12
		if resp := f.do(testRequest{endpoint: "responses", body: next + "}"}); resp.status != 200 {
			t.Fatalf("without the conversation: %d %s", resp.status, resp.body)
		}
		if resp := f.do(testRequest{endpoint: "responses", body: next + `,"previous_response_id":"` + id + `"}`}); resp.errorCode() != "daily_tokens_exceeded" {
			t.Errorf("%d %s", resp.status, resp.body)
		}
	}
}
