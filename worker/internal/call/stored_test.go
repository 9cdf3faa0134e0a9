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

// vault is a provider that stores responses, as platform.openai.com/docs/api-reference/responses
// describes it.
type vault struct {
	mu     sync.Mutex
	stored map[string]string // previous response by id
	lines  []string          // of all requests
	tokens int               // of every answer
}

func (v *vault) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.lines = append(v.lines, r.Method+" "+r.URL.RequestURI())
	w.Header().Set("Content-Type", "application/json")
	id, rest, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/v1/responses/"), "/")
	if r.URL.Path == "/v1/responses" {
		v.create(w, r)
		return
	}
	before, ok := v.stored[id]
	switch {
	case !ok:
		w.WriteHeader(404)
		fmt.Fprintf(w, `{"error":{"message":"Response with id '%s' not found.","type":"invalid_request_error","param":null,"code":null}}`, id)
	case r.Method == "DELETE":
		delete(v.stored, id)
		fmt.Fprintf(w, `{"id":"%s","object":"response","deleted":true}`, id)
	case rest == "input_items":
		io.WriteString(w, `{"object":"list","data":[{"id":"msg_1","type":"message"}],"has_more":false}`)
	default:
		io.WriteString(w, v.response(id, before, "failed"))
	}
}

func (v *vault) create(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Previous string `json:"previous_response_id"`
		Stream   bool
	}
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
		panic(err)
	}
	if _, ok := v.stored[body.Previous]; !ok && body.Previous != "" {
		w.WriteHeader(400)
		io.WriteString(w, `{"error":{"message":"Previous response not found.","type":"invalid_request_error","param":"previous_response_id","code":"previous_response_not_found"}}`)
		return
	}
	id := fmt.Sprintf("resp_theirs%d", len(v.lines))
	v.stored[id] = body.Previous
	if !body.Stream {
		io.WriteString(w, v.response(id, body.Previous, "completed"))
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	begun := strings.Replace(v.response(id, body.Previous, "in_progress"), `"usage":{`, `"x":{`, 1)
	fmt.Fprintf(w, "data: {\"type\":\"response.created\",\"response\":%s}\n\ndata: {\"type\":\"response.output_text.delta\",\"delta\":\"a\"}\n\n", begun)
	fmt.Fprintf(w, "data: {\"type\":\"response.completed\",\"response\":%s}\n\n", v.response(id, body.Previous, "completed"))
}

func (v *vault) response(id, before, status string) string {
	previous, fault := "null", "null"
	if before != "" {
		previous = `"` + before + `"`
	}
	if status == "failed" {
		fault = `{"code":"server_error","message":"m"}`
	}
	return fmt.Sprintf(`{"id":"%s","object":"response","status":"%s","error":%s,"output":[],"previous_response_id":%s,"usage":{"input_tokens":%d,"output_tokens":1,"total_tokens":%d}}`,
		id, status, fault, previous, v.tokens-1, v.tokens)
}

func newVault() *vault { return &vault{stored: map[string]string{}, tokens: 12} }

// member is a member of the JSON object in text, or of the last event in it.
func member(t *testing.T, text, name string) string {
	t.Helper()
	text = text[strings.LastIndex(text, `{"id"`):]
	var v map[string]any
	if err := json.NewDecoder(strings.NewReader(text)).Decode(&v); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	s, _ := v[name].(string)
	return s
}

// TestStoredResponses: clients see ids of the gateway's only, and reach with them what the
// provider has stored.
func TestStoredResponses(t *testing.T) {
	for _, stream := range []string{"", `,"stream":true`} {
		v := newVault()
		s := newShop(t, setup{main: v.ServeHTTP})
		create := func(more string) string {
			a := s.do(ask{endpoint: "responses", body: `{"model":"solo","input":"hi"` + stream + more + `}`})
			id := member(t, a.body, "id")
			if a.status != 200 || strings.Contains(a.body, "theirs") || !sealedID.MatchString(id) || strings.Contains(stream, "true") && strings.Count(a.body, id) < 2 {
				t.Fatalf("%d %s", a.status, a.body)
			}
			if previous := member(t, a.body, "previous_response_id"); previous != "" && !strings.Contains(more, previous) {
				t.Errorf("it continues %s, not what the client named: %s", previous, more)
			}
			return id
		}
		first := create("")
		second := create(`,"previous_response_id" : "` + first + `"`)
		for _, c := range []struct{ method, path, want, upstream string }{
			{"GET", "/", `"status":"failed"`, "GET /v1/responses/resp_theirs2?include%5B%5D=a"},
			{"HEAD", "/", "", "GET /v1/responses/resp_theirs2?include%5B%5D=a"},
			{"GET", "/input_items", `"id":"msg_1"`, "GET /v1/responses/resp_theirs2/input_items?include%5B%5D=a"},
			{"POST", "/cancel", `"id":"` + second, "POST /v1/responses/resp_theirs2/cancel?include%5B%5D=a"},
			{"DELETE", "/", `"deleted":true`, "DELETE /v1/responses/resp_theirs2?include%5B%5D=a"},
			{"GET", "/", "response_not_found", "GET /v1/responses/resp_theirs2?include%5B%5D=a"},
		} {
			a := s.do(ask{method: c.method, header: map[string]string{"Content-Type": "application/json"}, endpoint: "responses/" + second + strings.TrimSuffix(c.path, "/") + "?include[]=a&api-version=1"})
			if a.status >= 500 || !strings.Contains(a.body, c.want) || strings.Contains(a.body, "theirs") || v.lines[len(v.lines)-1] != c.upstream {
				t.Errorf("%s %s: %d %s, upstream saw %q", c.method, c.path, a.status, a.body, v.lines[len(v.lines)-1])
			}
		}
		if r := s.last(8); r.Cost != 0 || r.Unpriced || r.Endpoint != "responses/{id}" || r.Usage != (bulkhead.Usage{}) {
			t.Errorf("receipt %+v", r)
		}
		if a := s.do(ask{endpoint: "responses", body: `{"model":"solo","input":"hi","previous_response_id":"` + second + `"}`}); a.status != 404 || a.code() != "response_not_found" {
			t.Errorf("continue a deleted response: %d %s", a.status, a.body)
		}
	}
}

// TestForeignResponses: nobody learns from an answer whether a response of others exists, and
// no provider is asked.
func TestForeignResponses(t *testing.T) {
	v := newVault()
	policy := func(p *control.TenantConfig) {
		p.Projects["other"] = manifest.Project{Environments: map[string]manifest.Environment{"prod": {}}}
		p.Accounts = append(p.Accounts, control.Account{Project: "other", Name: "bot"})
		p.Keys = append(p.Keys, control.Key{ID: "key_other", Project: "other", Env: "prod", Account: "bot", Owner: "o"},
			control.Key{ID: "key_same", Project: "app", Env: "prod", Account: "bot", Owner: "o"}, control.Key{ID: "key_revoked", Project: "app", Env: "prod", Account: "bot", Owner: "o", Revoked: true})
	}
	s := newShop(t, setup{main: v.ServeHTTP, policy: policy})
	id := member(t, s.do(ask{endpoint: "responses", body: `{"model":"solo","input":"hi"}`}).body, "id")
	later := newShop(t, setup{main: v.ServeHTTP, policy: policy}) // with the same data key: after a restart, on another node
	if a := later.do(ask{method: "GET", endpoint: "responses/" + id, key: "key_same"}); a.status != 200 {
		t.Errorf("another key of the environment: %d %s", a.status, a.body)
	}
	asked := len(v.lines)
	requestID := regexp.MustCompile(`req_\w+`)
	for _, c := range []struct{ method, path, body string }{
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
			a := s.do(ask{method: c.method, endpoint: strings.Replace(c.path, "ID", who.id, 1), key: who.key, body: strings.Replace(c.body, "ID", who.id, 1)})
			got := fmt.Sprint(a.status, requestID.ReplaceAllString(a.body, ""))
			if want == "" {
				want = got
			}
			if a.status != 404 || got != want {
				t.Errorf("%s %s as %s: %s\nwant %s", c.method, c.path, who.key, got, want)
			}
		}
		if a := s.do(ask{method: c.method, endpoint: strings.Replace(c.path, "ID", id, 1), key: "key_revoked", body: strings.Replace(c.body, "ID", id, 1)}); a.status != 401 {
			t.Errorf("revoked key: %d %s", a.status, a.body)
		}
	}
	if len(v.lines) != asked {
		t.Errorf("the provider was asked: %q", v.lines[asked:])
	}
}

// TestContinuedElsewhere: a conversation stays at its provider, or is refused by name.
func TestContinuedElsewhere(t *testing.T) {
	v, spare := newVault(), new(seen)
	s := newShop(t, setup{main: v.ServeHTTP, spare: spare.then(reply(200, `{}`))})
	id := member(t, s.do(ask{endpoint: "responses", body: `{"model":"fast","input":"hi"}`}).body, "id")
	p := *s.policy
	p.Rev++
	p.Routes = map[string]manifest.Route{"fast": {Targets: []manifest.Target{{Provider: "spare", Model: "tiny"}}}}
	s.calls.SetTenantConfig(&p)
	a := s.do(ask{endpoint: "responses", body: `{"model":"fast","input":"hi","previous_response_id":"` + id + `"}`})
	if a.status != 403 || !strings.Contains(a.body, `"param":"previous_response_id"`) || spare.count() != 0 {
		t.Errorf("%d %s", a.status, a.body)
	}
	if a := s.do(ask{method: "DELETE", endpoint: "responses/" + id}); a.status != 200 {
		t.Errorf("what an earlier provider has stored cannot be deleted: %d %s", a.status, a.body)
	}
}

// TestContinuationSeesNothing: a conversation is no picture, so a model that reads only goes on with it.
func TestContinuationSeesNothing(t *testing.T) {
	var calls seen
	s := newShop(t, setup{main: calls.then(newVault().ServeHTTP), policy: func(p *control.TenantConfig) {
		p.Routes["fast"] = manifest.Route{Targets: []manifest.Target{{Provider: "main", Model: "reads", Unsupported: []string{"vision"}}, {Provider: "main", Model: "sees"}}}
	}})
	id := member(t, s.do(ask{endpoint: "responses", body: `{"model":"fast","input":"hi"}`}).body, "id")
	a := s.do(ask{endpoint: "responses", body: `{"model":"fast","input":"hi","previous_response_id":"` + id + `"}`})
	if a.status != 200 || !strings.Contains(calls.bodies[1], `"reads"`) {
		t.Errorf("%d %s: %q", a.status, a.body, calls.bodies)
	}
}

// TestContinuationIsReserved: what a provider adds from an earlier response counts before the
// call, after a stream too.
func TestContinuationIsReserved(t *testing.T) {
	for _, stream := range []string{"", `,"stream":true`} {
		v := newVault()
		v.tokens = 60_000
		s := newShop(t, setup{main: v.ServeHTTP, limits: tokensADay(100_000)})
		a := s.do(ask{endpoint: "responses", body: `{"model":"solo","input":"hi","max_output_tokens":50` + stream + `}`})
		id := member(t, a.body, "id")
		next := `{"model":"solo","max_output_tokens":50,"input":"` + strings.Repeat("hi ", 1000) + `"` // of another size: the first has taught the gateway what short ones cost
		v.tokens = 12
		if a := s.do(ask{endpoint: "responses", body: next + "}"}); a.status != 200 {
			t.Fatalf("without the conversation: %d %s", a.status, a.body)
		}
		if a := s.do(ask{endpoint: "responses", body: next + `,"previous_response_id":"` + id + `"}`}); a.code() != "daily_tokens_exceeded" {
			t.Errorf("%d %s", a.status, a.body)
		}
	}
}
