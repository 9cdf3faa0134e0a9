package call_test

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/call"
	"github.com/bulkhead-ai/bulkhead/worker/internal/idempotency"
	"github.com/bulkhead-ai/bulkhead/worker/internal/requestlog"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

func keyed(c ask, key string) ask {
	c.header = map[string]string{"Idempotency-Key": key}
	return c
}

// TestRetryIsChargedOnce: of several requests with one key the first is charged, and the
// others get its answer, byte for byte.
func TestRetryIsChargedOnce(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 300<<10) // several records of the journal
	for name, c := range map[string]struct {
		request  ask
		provider http.HandlerFunc
	}{
		"plain":             {ask{body: solo}, reply(200, completion(goodUsage))},
		"plain, long":       {ask{body: solo}, reply(200, strings.Replace(completion(goodUsage), "hello", long, 1))},
		"streamed":          {ask{body: streamed}, events(piece("a"), piece("b"), finish, usage, done)},
		"streamed, long":    {ask{body: streamed}, events(piece("a"), piece(long), finish, usage, done)},
		"streamed, no DONE": {ask{body: streamed}, events(piece("a"), finish, usage)},
		"without usage":     {ask{body: solo}, reply(200, completion(""))},
		"another endpoint":  {ask{endpoint: "embeddings", body: `{"model":"solo","input":"x"}`}, reply(200, `{"object":"list","data":[],"usage":{"prompt_tokens":12,"total_tokens":12}}`)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var asked seen
			s := newShop(t, setup{main: asked.then(c.provider)})
			first := s.do(keyed(c.request, "k1"))
			if first.status != 200 || first.header.Get("Idempotent-Replayed") != "" {
				t.Fatalf("status %d, %v: %.200s", first.status, first.header, first.body)
			}
			for range 2 {
				again := s.do(keyed(c.request, "k1"))
				if again.status != 200 || again.body != first.body || again.header.Get("Content-Type") != first.header.Get("Content-Type") {
					t.Errorf("status %d, %v\n%.200s\nwant\n%.200s", again.status, again.header, again.body, first.body)
				}
				if again.header.Get("Idempotent-Replayed") != "true" {
					t.Errorf("headers %v do not tell that the answer is an earlier one", again.header)
				}
			}
			all := s.ended(3)
			for _, r := range all[len(all)-2:] {
				if r.Outcome != bulkhead.Served || r.Status != 200 || r.Cost != 0 || r.Usage.Total() != 0 || r.Attempt != 0 || r.Provider != "" {
					t.Errorf("receipt of a retry: %s, cost %d", describe(r), r.Cost)
				}
			}
			if n := asked.count(); n != 1 {
				t.Errorf("the provider was asked %d times", n)
			}
			err := s.books.Query(t.Context(), requestlog.Filter{}, func(raw []byte) error {
				var r receipt.Record
				err := json.Unmarshal(raw, &r)
				if (r.Request == all[0].Request) != (r.ReplayOf == "") || r.ReplayOf != "" && r.ReplayOf != all[0].Request {
					t.Errorf("request %s is logged as a retry of %q, the first is %s", r.Request, r.ReplayOf, all[0].Request)
				}
				return err
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
}

// TestRetryWithoutAnswer: where there is no answer to repeat, the client is told why, and
// whether to ask again. Only what was certainly not charged is carried out again.
func TestRetryWithoutAnswer(t *testing.T) {
	t.Parallel()
	other := strings.Replace(solo, "hi", "ho", 1)
	good := reply(200, completion(goodUsage))
	usageOnly := func(p *control.TenantConfig) {
		p.Projects["app"].Environments["prod"] = manifest.Environment{Log: manifest.LogUsage}
	}
	others := func(p *control.TenantConfig) {
		p.Accounts = append(p.Accounts, control.Account{Project: "app", Name: "two", Spec: p.Accounts[0].Spec})
		for id, change := range map[bulkhead.KeyID]func(k *control.Key){
			"key_two":    func(k *control.Key) { k.Account = "two" },
			"key_narrow": func(k *control.Key) { k.Models = []string{"fast"} },
			"key_ann":    func(k *control.Key) { k.Env, k.Personal = "test", true },
			"key_bob":    func(k *control.Key) { k.Env, k.Personal = "test", true },
		} {
			k := p.Keys[0]
			change(&k)
			k.ID = id
			p.Keys = append(p.Keys, k)
		}
	}
	for name, c := range map[string]struct {
		first, second ask
		provider      http.HandlerFunc // nil = nobody listens
		policy        func(*control.TenantConfig)
		code          string // of the second answer; "" = it is carried out
	}{
		"another body":         {keyed(ask{body: solo}, "k"), keyed(ask{body: other}, "k"), good, nil, "idempotency_key_reused"},
		"another endpoint":     {keyed(ask{body: solo}, "k"), keyed(ask{endpoint: "completions", body: solo}, "k"), good, nil, "idempotency_key_reused"},
		"another key":          {keyed(ask{body: solo}, "k"), keyed(ask{body: solo}, "l"), good, nil, ""},
		"another environment":  {keyed(ask{body: solo}, "k"), keyed(ask{body: solo, key: "key_test"}, "k"), good, nil, ""},
		"another account":      {keyed(ask{body: solo}, "k"), keyed(ask{body: solo, key: "key_two"}, "k"), good, others, ""},
		"another person":       {keyed(ask{body: solo, key: "key_ann"}, "k"), keyed(ask{body: solo, key: "key_bob"}, "k"), good, others, ""},
		"no right to ask":      {keyed(ask{body: solo}, "k"), keyed(ask{body: solo, key: "key_narrow"}, "k"), good, others, "model_not_allowed"},
		"no key":               {ask{body: solo}, ask{body: solo}, good, nil, ""},
		"empty key":            {keyed(ask{body: solo}, ""), keyed(ask{body: solo}, ""), good, nil, ""},
		"too large":            {keyed(ask{body: solo}, "k"), keyed(ask{body: solo}, "k"), reply(200, strings.Replace(completion(goodUsage), "hello", strings.Repeat("x", 1<<20), 1)), nil, "idempotency_key_consumed"},
		"too large a stream":   {keyed(ask{body: streamed}, "k"), keyed(ask{body: streamed}, "k"), events(piece(strings.Repeat("x", 600<<10)), piece(strings.Repeat("x", 600<<10)), finish, usage, done), nil, "idempotency_key_consumed"},
		"nothing may be kept":  {keyed(ask{body: solo}, "k"), keyed(ask{body: solo}, "k"), good, usageOnly, "idempotency_key_consumed"},
		"broken off":           {keyed(ask{body: streamed}, "k"), keyed(ask{body: streamed}, "k"), events(piece("a")), nil, "idempotency_key_consumed"},
		"not reached":          {keyed(ask{body: solo}, "k"), keyed(ask{body: solo}, "k"), nil, nil, ""},
		"refused by provider":  {keyed(ask{body: solo}, "k"), keyed(ask{body: solo}, "k"), reply(429, `{"error":{"message":"slow down"}}`), nil, ""},
		"refused by a policy":  {keyed(ask{body: `{"model":"none"}`}, "k"), keyed(ask{body: solo}, "k"), good, nil, ""},
		"too long a key":       {ask{body: solo}, keyed(ask{body: solo}, strings.Repeat("k", 256)), good, nil, "invalid_value"},
		"its first was no key": {ask{body: solo}, keyed(ask{body: solo}, "k"), good, nil, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var asked seen
			o := setup{policy: c.policy}
			if c.provider != nil {
				o.main = asked.then(c.provider)
			}
			s := newShop(t, o)
			first := s.do(c.first)
			before := asked.count()
			second := s.do(c.second)
			if c.code == "" {
				if second.status != first.status && first.status != 404 || second.header.Get("Idempotent-Replayed") != "" || c.provider != nil && asked.count() != before+1 {
					t.Errorf("first %d, then %d %s; asked %d times", first.status, second.status, second.body, asked.count())
				}
				return
			}
			if second.code() != c.code || asked.count() != before {
				t.Errorf("status %d, %s; asked %d times", second.status, second.body, asked.count())
			}
			if second.status == 409 && (second.header.Get("X-Should-Retry") != "false" || second.header.Get("Retry-After") != "") {
				t.Errorf("the client is told to try again: %v", second.header)
			}
		})
	}
}

// nobody is a client that has left.
type nobody struct{}

func (nobody) WriteHeader(int, http.Header) {}
func (nobody) Write([]byte) (int, error)    { return 0, io.ErrClosedPipe }

// TestRetryWhileRunning: a client that comes back too early is told to wait. One that
// left gets the whole answer when it comes back, of a stream too, without the comments
// that kept it alive.
func TestRetryWhileRunning(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		body, want string
		provider   func(begun, goOn chan struct{}) http.HandlerFunc
	}{
		"plain": {solo, completion(goodUsage), func(begun, goOn chan struct{}) http.HandlerFunc {
			return func(w http.ResponseWriter, r *http.Request) {
				begun <- struct{}{}
				<-goOn
				reply(200, completion(goodUsage))(w, r)
			}
		}},
		"streamed": {streamed, piece("a") + piece("b") + finish + done, func(begun, goOn chan struct{}) http.HandlerFunc {
			return func(w http.ResponseWriter, r *http.Request) {
				events(piece("a"))(w, r)
				begun <- struct{}{}
				<-goOn
				events(piece("b"), finish, usage, done)(w, r)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			begun, goOn := make(chan struct{}), make(chan struct{})
			var asked seen
			s := newShop(t, setup{main: asked.then(c.provider(begun, goOn)), config: func(c *call.Config) { c.KeepAlive = time.Millisecond }})
			ctx, leave := context.WithCancel(t.Context())
			go s.calls.Do(ctx, requestOf("k", c.body), nobody{})
			<-begun
			a := s.do(keyed(ask{body: c.body}, "k"))
			if a.status != 409 || a.code() != "idempotency_key_in_use" || a.header.Get("Retry-After") != "1" || a.header.Get("X-Should-Retry") != "" {
				t.Errorf("status %d, %v, %s", a.status, a.header, a.body)
			}
			leave()
			close(goOn)
			all := s.ended(2)
			if r := all[len(all)-1]; r.Outcome != bulkhead.Served || r.Usage.Total() != 12 {
				t.Errorf("the request whose client left: %s", describe(r))
			}
			if a := s.do(keyed(ask{body: c.body}, "k")); a.status != 200 || a.body != c.want {
				t.Errorf("status %d, %s\nwant\n%s", a.status, a.body, c.want)
			}
			if n := asked.count(); n != 1 {
				t.Errorf("the provider was asked %d times", n)
			}
		})
	}
}

// TestRequestWithoutClientEnds: what goes on for a client that has left still ends with its
// API key, and with the worker.
func TestRequestWithoutClientEnds(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		end  func(s *shop)
		want bulkhead.Outcome
	}{
		"key revoked": {func(s *shop) { s.rekey(func(k *control.Key) { k.Revoked = true }) }, bulkhead.RefusedAuth},
		"worker ends": {func(s *shop) { s.calls.CancelAll() }, bulkhead.Canceled},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			begun, cut := make(chan struct{}), make(chan struct{}, 1)
			s := newShop(t, setup{main: func(w http.ResponseWriter, r *http.Request) {
				close(begun)
				endless(nil, cut)(w, r)
			}})
			ctx, leave := context.WithCancel(t.Context())
			go s.calls.Do(ctx, requestOf("k", streamed), nobody{})
			<-begun
			leave()
			c.end(s)
			<-cut
			if r := s.last(1); r.Outcome != c.want {
				t.Errorf("receipt %s", describe(r))
			}
		})
	}
}

func requestOf(key, body string) call.Request {
	return call.Request{
		Meta:     control.RequestMeta{Request: bulkhead.NewRequestID(time.Now()), Key: "key_bot"},
		Endpoint: bulkhead.ChatCompletions, IdempotencyKey: key, Body: strings.NewReader(body), ContentLength: int64(len(body)),
	}
}

// TestRetryWithMaskedValues: a retry gets the same answer, with the client's values, which nobody can
// read in what is kept without the request.
func TestRetryWithMaskedValues(t *testing.T) {
	t.Parallel()
	const card = "4539148803436467"
	for _, stream := range []string{"false", "true"} {
		var asked seen
		s := newShop(t, setup{main: asked.then(events(piece("It is [CA"), piece("RD_1]."), finish, usage, done)), policy: masked(manifest.Masking{Profile: "pci"})})
		body := `{"model":"solo","stream":` + stream + `,"messages":[{"role":"user","content":"` + card + `"}]}`
		first, again := s.do(keyed(ask{body: body}, "k")), s.do(keyed(ask{body: body}, "k"))
		if first.status != 200 || !strings.Contains(first.body, card) || again.body != first.body || again.header.Get("Idempotent-Replayed") != "true" || asked.count() != 1 {
			t.Errorf("stream %s: %d %s\nthen %d %s after %d calls", stream, first.status, first.body, again.status, again.body, asked.count())
		}
		key, err := idempotency.NewKey("k", &s.policy.Keys[0], bulkhead.ChatCompletions, []byte(body))
		if err != nil {
			t.Fatal(err)
		}
		_, kept, err := s.books.ClaimIdempotencyKey(t.Context(), key, "req_x")
		if err != nil || kept == nil || len(kept.Body) < len(first.body) || strings.Contains(string(kept.Body), card) {
			t.Errorf("stream %s: kept is %+v, %v", stream, kept, err)
		}
	}
}
