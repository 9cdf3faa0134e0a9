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

// withIdempotencyKey returns the request with an Idempotency-Key header.
func withIdempotencyKey(c testRequest, key string) testRequest {
	c.header = map[string]string{"Idempotency-Key": key}
	return c
}

func TestIdempotentRetryIsReplayedAndChargedOnce(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 300<<10) // spans several journal records
	for name, tc := range map[string]struct {
		request  testRequest
		provider http.HandlerFunc
	}{
		"plain":             {testRequest{body: chatBody}, providerReplying(200, chatCompletionJSON(validUsageJSON))},
		"plain, long":       {testRequest{body: chatBody}, providerReplying(200, strings.Replace(chatCompletionJSON(validUsageJSON), "hello", long, 1))},
		"streamed":          {testRequest{body: streamBody}, streamEvents(textEvent("a"), textEvent("b"), finishEvent, usageEvent, doneEvent)},
		"streamed, long":    {testRequest{body: streamBody}, streamEvents(textEvent("a"), textEvent(long), finishEvent, usageEvent, doneEvent)},
		"streamed, no DONE": {testRequest{body: streamBody}, streamEvents(textEvent("a"), finishEvent, usageEvent)},
		"without usage":     {testRequest{body: chatBody}, providerReplying(200, chatCompletionJSON(""))},
		"another endpoint":  {testRequest{endpoint: "embeddings", body: `{"model":"solo","input":"x"}`}, providerReplying(200, `{"object":"list","data":[],"usage":{"prompt_tokens":12,"total_tokens":12}}`)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var asked requestRecorder
			f := newFixture(t, fixtureOptions{main: asked.wrap(tc.provider)})
			first := f.do(withIdempotencyKey(tc.request, "k1"))
			if first.status != 200 || first.header.Get("Idempotent-Replayed") != "" {
				t.Fatalf("status %d, %v: %.200s", first.status, first.header, first.body)
			}
			for range 2 {
				again := f.do(withIdempotencyKey(tc.request, "k1"))
				if again.status != 200 || again.body != first.body || again.header.Get("Content-Type") != first.header.Get("Content-Type") {
					t.Errorf("status %d, %v\n%.200s\nwant\n%.200s", again.status, again.header, again.body, first.body)
				}
				if again.header.Get("Idempotent-Replayed") != "true" {
					t.Errorf("headers %v do not mark the response as replayed", again.header)
				}
			}
			all := f.waitForReceipts(3)
			for _, r := range all[len(all)-2:] {
				if r.Outcome != bulkhead.Served || r.Status != 200 || r.Cost != 0 || r.Usage.Total() != 0 || r.Attempt != 0 || r.Provider != "" {
					t.Errorf("receipt of a retry: %s, cost %d", describeReceipt(r), r.Cost)
				}
			}
			if n := asked.count(); n != 1 {
				t.Errorf("the provider was called %d times", n)
			}
			err := f.accountant.Query(t.Context(), requestlog.Filter{}, func(raw []byte) error {
				var r receipt.Record
				err := json.Unmarshal(raw, &r)
				want := all[0].Request
				if r.Request == all[0].Request {
					want = ""
				}
				if r.ReplayOf != want {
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

func TestIdempotentRetryWithoutStoredResponseRunsOnlyIfFirstTryWasNotCharged(t *testing.T) {
	t.Parallel()
	other := strings.Replace(chatBody, "hi", "ho", 1)
	good := providerReplying(200, chatCompletionJSON(validUsageJSON))
	usageOnly := func(cfg *control.TenantConfig) {
		cfg.Projects["app"].Environments["prod"] = manifest.Environment{Log: manifest.LogUsage}
	}
	others := func(cfg *control.TenantConfig) {
		cfg.Accounts = append(cfg.Accounts, control.Account{Project: "app", Name: "two", Spec: cfg.Accounts[0].Spec})
		for id, change := range map[bulkhead.KeyID]func(k *control.Key){
			"key_two":    func(k *control.Key) { k.Account = "two" },
			"key_narrow": func(k *control.Key) { k.Models = []string{"fast"} },
			"key_ann":    func(k *control.Key) { k.Env, k.Personal = "test", true },
			"key_bob":    func(k *control.Key) { k.Env, k.Personal = "test", true },
		} {
			k := cfg.Keys[0]
			change(&k)
			k.ID = id
			cfg.Keys = append(cfg.Keys, k)
		}
	}
	for name, tc := range map[string]struct {
		first, second testRequest
		provider      http.HandlerFunc // nil if the provider is unreachable
		policy        func(*control.TenantConfig)
		code          string // error code of the second response; empty if the request is executed
	}{
		"another body":                {withIdempotencyKey(testRequest{body: chatBody}, "k"), withIdempotencyKey(testRequest{body: other}, "k"), good, nil, "idempotency_key_reused"},
		"another endpoint":            {withIdempotencyKey(testRequest{body: chatBody}, "k"), withIdempotencyKey(testRequest{endpoint: "completions", body: chatBody}, "k"), good, nil, "idempotency_key_reused"},
		"another key":                 {withIdempotencyKey(testRequest{body: chatBody}, "k"), withIdempotencyKey(testRequest{body: chatBody}, "l"), good, nil, ""},
		"another environment":         {withIdempotencyKey(testRequest{body: chatBody}, "k"), withIdempotencyKey(testRequest{body: chatBody, key: "key_test"}, "k"), good, nil, ""},
		"another account":             {withIdempotencyKey(testRequest{body: chatBody}, "k"), withIdempotencyKey(testRequest{body: chatBody, key: "key_two"}, "k"), good, others, ""},
		"another user":                {withIdempotencyKey(testRequest{body: chatBody, key: "key_ann"}, "k"), withIdempotencyKey(testRequest{body: chatBody, key: "key_bob"}, "k"), good, others, ""},
		"model not allowed":           {withIdempotencyKey(testRequest{body: chatBody}, "k"), withIdempotencyKey(testRequest{body: chatBody, key: "key_narrow"}, "k"), good, others, "model_not_allowed"},
		"no key":                      {testRequest{body: chatBody}, testRequest{body: chatBody}, good, nil, ""},
		"empty key":                   {withIdempotencyKey(testRequest{body: chatBody}, ""), withIdempotencyKey(testRequest{body: chatBody}, ""), good, nil, ""},
		"too large":                   {withIdempotencyKey(testRequest{body: chatBody}, "k"), withIdempotencyKey(testRequest{body: chatBody}, "k"), providerReplying(200, strings.Replace(chatCompletionJSON(validUsageJSON), "hello", strings.Repeat("x", 1<<20), 1)), nil, "idempotency_key_consumed"},
		"stream too large":            {withIdempotencyKey(testRequest{body: streamBody}, "k"), withIdempotencyKey(testRequest{body: streamBody}, "k"), streamEvents(textEvent(strings.Repeat("x", 600<<10)), textEvent(strings.Repeat("x", 600<<10)), finishEvent, usageEvent, doneEvent), nil, "idempotency_key_consumed"},
		"usage-only logging":          {withIdempotencyKey(testRequest{body: chatBody}, "k"), withIdempotencyKey(testRequest{body: chatBody}, "k"), good, usageOnly, "idempotency_key_consumed"},
		"interrupted":                 {withIdempotencyKey(testRequest{body: streamBody}, "k"), withIdempotencyKey(testRequest{body: streamBody}, "k"), streamEvents(textEvent("a")), nil, "idempotency_key_consumed"},
		"not reached":                 {withIdempotencyKey(testRequest{body: chatBody}, "k"), withIdempotencyKey(testRequest{body: chatBody}, "k"), nil, nil, ""},
		"refused by provider":         {withIdempotencyKey(testRequest{body: chatBody}, "k"), withIdempotencyKey(testRequest{body: chatBody}, "k"), providerReplying(429, `{"error":{"message":"slow down"}}`), nil, ""},
		"refused by a policy":         {withIdempotencyKey(testRequest{body: `{"model":"none"}`}, "k"), withIdempotencyKey(testRequest{body: chatBody}, "k"), good, nil, ""},
		"key too long":                {testRequest{body: chatBody}, withIdempotencyKey(testRequest{body: chatBody}, strings.Repeat("k", 256)), good, nil, "invalid_value"},
		"first request without a key": {testRequest{body: chatBody}, withIdempotencyKey(testRequest{body: chatBody}, "k"), good, nil, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var asked requestRecorder
			opts := fixtureOptions{editTenant: tc.policy}
			if tc.provider != nil {
				opts.main = asked.wrap(tc.provider)
			}
			f := newFixture(t, opts)
			first := f.do(tc.first)
			before := asked.count()
			second := f.do(tc.second)
			if tc.code == "" {
				sameStatus := second.status == first.status || first.status == 404
				executed := tc.provider == nil || asked.count() == before+1
				if !sameStatus || second.header.Get("Idempotent-Replayed") != "" || !executed {
					t.Errorf("first %d, then %d %s; %d provider calls", first.status, second.status, second.body, asked.count())
				}
				return
			}
			if second.errorCode() != tc.code || asked.count() != before {
				t.Errorf("status %d, %s; %d provider calls", second.status, second.body, asked.count())
			}
			if second.status == 409 && (second.header.Get("X-Should-Retry") != "false" || second.header.Get("Retry-After") != "") {
				t.Errorf("the client is told to try again: %v", second.header)
			}
		})
	}
}

// disconnectedClient is a call.ResponseWriter whose writes fail.
type disconnectedClient struct{}

func (disconnectedClient) WriteHeader(int, http.Header) {}
func (disconnectedClient) Write([]byte) (int, error)    { return 0, io.ErrClosedPipe }

// The original request keeps running after its client disconnects. The stored response that the retry gets
// contains no keep-alive comments.
func TestIdempotentRetryGetsConflictWhileOriginalRunsAndItsResponseAfterwards(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		body, want string
		provider   func(begun, resume chan struct{}) http.HandlerFunc
	}{
		"plain": {chatBody, chatCompletionJSON(validUsageJSON), func(begun, resume chan struct{}) http.HandlerFunc {
			return func(w http.ResponseWriter, r *http.Request) {
				begun <- struct{}{}
				<-resume
				providerReplying(200, chatCompletionJSON(validUsageJSON))(w, r)
			}
		}},
		"streamed": {streamBody, textEvent("a") + textEvent("b") + finishEvent + doneEvent, func(begun, resume chan struct{}) http.HandlerFunc {
			return func(w http.ResponseWriter, r *http.Request) {
				streamEvents(textEvent("a"))(w, r)
				begun <- struct{}{}
				<-resume
				streamEvents(textEvent("b"), finishEvent, usageEvent, doneEvent)(w, r)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			begun, resume := make(chan struct{}), make(chan struct{})
			var asked requestRecorder
			f := newFixture(t, fixtureOptions{main: asked.wrap(c.provider(begun, resume)), editConfig: func(c *call.Config) { c.KeepAlive = time.Millisecond }})
			ctx, disconnect := context.WithCancel(t.Context())
			go f.caller.Do(ctx, idempotentRequest("k", c.body), disconnectedClient{})
			<-begun
			resp := f.do(withIdempotencyKey(testRequest{body: c.body}, "k"))
			if resp.status != 409 || resp.errorCode() != "idempotency_key_in_use" || resp.header.Get("Retry-After") != "1" || resp.header.Get("X-Should-Retry") != "" {
				t.Errorf("status %d, %v, %s", resp.status, resp.header, resp.body)
			}
			disconnect()
			close(resume)
			all := f.waitForReceipts(2)
			if r := all[len(all)-1]; r.Outcome != bulkhead.Served || r.Usage.Total() != 12 {
				t.Errorf("the request whose client left: %s", describeReceipt(r))
			}
			if resp := f.do(withIdempotencyKey(testRequest{body: c.body}, "k")); resp.status != 200 || resp.body != c.want {
				t.Errorf("status %d, %s\nwant\n%s", resp.status, resp.body, c.want)
			}
			if n := asked.count(); n != 1 {
				t.Errorf("the provider was called %d times", n)
			}
		})
	}
}

func TestIdempotentRequestContinuingAfterDisconnectEndsOnKeyRevocationOrShutdown(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		end  func(f *fixture)
		want bulkhead.Outcome
	}{
		"key revoked": {func(f *fixture) { f.updateKey(func(k *control.Key) { k.Revoked = true }) }, bulkhead.RefusedAuth},
		"worker ends": {func(f *fixture) { f.caller.CancelAll() }, bulkhead.Canceled},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			begun, cut := make(chan struct{}), make(chan struct{}, 1)
			f := newFixture(t, fixtureOptions{main: func(w http.ResponseWriter, r *http.Request) {
				close(begun)
				pausedStream(nil, cut)(w, r)
			}})
			ctx, disconnect := context.WithCancel(t.Context())
			go f.caller.Do(ctx, idempotentRequest("k", streamBody), disconnectedClient{})
			<-begun
			disconnect()
			tc.end(f)
			<-cut
			if r := f.lastReceipt(1); r.Outcome != tc.want {
				t.Errorf("receipt %s", describeReceipt(r))
			}
		})
	}
}

// idempotentRequest returns a chat request with the given idempotency key.
func idempotentRequest(key, body string) call.Request {
	return call.Request{
		Meta:     control.RequestMeta{Request: bulkhead.NewRequestID(time.Now()), Key: "key_bot"},
		Endpoint: bulkhead.ChatCompletions, IdempotencyKey: key, Body: strings.NewReader(body), ContentLength: int64(len(body)),
	}
}

func TestResponseStoredForIdempotentRetryIsEncryptedIfItHasSensitiveValues(t *testing.T) {
	t.Parallel()
	const card = "4539148803436467"
	for _, stream := range []string{"false", "true"} {
		var asked requestRecorder
		f := newFixture(t, fixtureOptions{main: asked.wrap(streamEvents(textEvent("It is [CA"), textEvent("RD_1]."), finishEvent, usageEvent, doneEvent)), editTenant: withMasking(manifest.Masking{Profile: "pci"})})
		body := `{"model":"solo","stream":` + stream + `,"messages":[{"role":"user","content":"` + card + `"}]}`
		first, again := f.do(withIdempotencyKey(testRequest{body: body}, "k")), f.do(withIdempotencyKey(testRequest{body: body}, "k"))
		if first.status != 200 || !strings.Contains(first.body, card) || again.body != first.body || again.header.Get("Idempotent-Replayed") != "true" || asked.count() != 1 {
			t.Errorf("stream %s: %d %s\nthen %d %s after %d calls", stream, first.status, first.body, again.status, again.body, asked.count())
		}
		key, err := idempotency.NewKey("k", &f.tenant.Keys[0], bulkhead.ChatCompletions, []byte(body))
		if err != nil {
			t.Fatal(err)
		}
		_, kept, err := f.accountant.ClaimIdempotencyKey(t.Context(), key, "req_x")
		if err != nil || kept == nil || len(kept.Body) < len(first.body) || strings.Contains(string(kept.Body), card) {
			t.Errorf("stream %s: stored response %+v, %v", stream, kept, err)
		}
	}
}

func TestResponseIsNotReplayedAfterKeyLosesAccessToTheModel(t *testing.T) {
	t.Parallel()
	f := newFixture(t, fixtureOptions{main: providerReplying(200, chatCompletionJSON(validUsageJSON))})
	request := withIdempotencyKey(testRequest{body: chatBody}, "k1")
	if first := f.do(request); first.status != 200 {
		t.Fatalf("%d %s", first.status, first.body)
	}

	f.updateKey(func(k *control.Key) { k.Models = []string{"fast"} })
	if retry := f.do(request); retry.status == 200 {
		t.Errorf("the response was replayed: %s", retry.body)
	}
}
