package call_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// neverRespond is a provider that reads the request and waits until it is canceled.
func neverRespond(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	<-r.Context().Done()
}

// truncatedResponse is a provider that sends less than its Content-Length.
func truncatedResponse(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	w.Header().Set("Content-Length", "1000")
	io.WriteString(w, `{"id":`)
	w.(http.Flusher).Flush()
	panic(http.ErrAbortHandler)
}

// withHeader returns a provider that sets a response header and then calls next.
func withHeader(name, value string, next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) { w.Header().Set(name, value); next(w, r) }
}

// withShortTimeout gives the main provider a short timeout that still lets a busy machine send the
// request.
func withShortTimeout(cfg *control.TenantConfig) { cfg.Providers[0].Timeout = 500 * time.Millisecond }

func TestEachKindOfSuccessOrFailureGivesExpectedHTTPStatusAndUsageRecord(t *testing.T) {
	zero, cheap := int64(0), bulkhead.Money(1_000_000)
	good := providerReplying(200, chatCompletionJSON(validUsageJSON))
	for _, c := range []struct {
		name   string
		setup  fixtureOptions
		ask    testRequest
		status int
		code   string
		want   string // expected description of the request's last usage receipt
	}{
		{"served", fixtureOptions{main: good}, testRequest{body: chatBodyWithFallback}, 200, "", "served//200 unknown=false estimated=false suspect=false usage=5+7 attempt=1"},
		{"served without usage", fixtureOptions{main: providerReplying(200, chatCompletionJSON(""))}, testRequest{body: chatBodyWithFallback}, 200, "", "served//200 unknown=false estimated=true suspect=false usage=19+2 attempt=1"},
		{"zeros with text", fixtureOptions{main: providerReplying(200, chatCompletionJSON(`{"prompt_tokens":0,"completion_tokens":0}`))}, testRequest{body: chatBodyWithFallback}, 200, "", "served//200 unknown=false estimated=true suspect=false usage=19+2 attempt=1"},
		{"zeros without text", fixtureOptions{main: providerReplying(200, `{"choices":[{"index":0,"message":{"role":"assistant","content":""},"finish_reason":"stop"}],"usage":{"prompt_tokens":0,"completion_tokens":0}}`)}, testRequest{body: chatBodyWithFallback}, 200, "", "served//200 unknown=false estimated=false suspect=false usage=0+0 attempt=1"},
		{"a zero for the prompt", fixtureOptions{main: providerReplying(200, chatCompletionJSON(`{"prompt_tokens":0,"completion_tokens":300}`))}, testRequest{body: chatBodyWithFallback}, 200, "", "served//200 unknown=false estimated=true suspect=false usage=19+300 attempt=1"},
		{"a zero for the output", fixtureOptions{main: providerReplying(200, chatCompletionJSON(`{"prompt_tokens":300,"completion_tokens":0}`))}, testRequest{body: chatBodyWithFallback}, 200, "", "served//200 unknown=false estimated=true suspect=false usage=300+2 attempt=1"},
		{"zeros with embeddings", fixtureOptions{main: providerReplying(200, `{"object":"list","data":[{"index":0,"embedding":[0.5]}],"usage":{"prompt_tokens":0,"total_tokens":0}}`)}, testRequest{endpoint: "embeddings", body: `{"model":"solo","input":"hi"}`}, 200, "", "served//200 unknown=false estimated=true suspect=false usage=8+0 attempt=1"},
		{"embeddings without usage", fixtureOptions{main: providerReplying(200, `{"object":"list","data":[{"index":0,"embedding":[0.5]}]}`)}, testRequest{endpoint: "embeddings", body: `{"model":"solo","input":"hi"}`}, 200, "", "served//200 unknown=false estimated=true suspect=false usage=8+0 attempt=1"},
		{"usage with an error", fixtureOptions{main: providerReplying(200, `{"status":"failed","error":{"code":"server_error"},"usage":{"input_tokens":5,"output_tokens":7}}`)}, testRequest{endpoint: "responses", body: `{"model":"solo","input":"hi"}`}, 502, "upstream_error", "failed/upstream_error/502 unknown=false estimated=false suspect=false usage=5+7 attempt=1"},
		{"embeddings", fixtureOptions{main: providerReplying(200, `{"data":[],"usage":{"prompt_tokens":3,"total_tokens":3}}`)}, testRequest{endpoint: "embeddings", body: `{"model":"solo","input":"a b"}`}, 200, "", "served//200 unknown=false estimated=false suspect=false usage=3+0 attempt=1"},
		{"embeddings without usage", fixtureOptions{main: providerReplying(200, `{"data":[[1,2,3,4,5,6,7,8,9,10]]}`)}, testRequest{endpoint: "embeddings", body: `{"model":"solo","input":"a b"}`}, 200, "", "served//200 unknown=false estimated=true suspect=false usage=8+0 attempt=1"},

		{"rejected by the provider", fixtureOptions{main: providerReplying(400, `{"error":{"code":"context_length_exceeded"}}`), spare: good}, testRequest{body: chatBodyWithFallback}, 400, "context_length_exceeded", "failed/context_length_exceeded/400 unknown=false estimated=false suspect=false usage=0+0 attempt=1"},
		{"fallback", fixtureOptions{main: providerReplying(500, `{}`), spare: good}, testRequest{body: chatBodyWithFallback}, 200, "", "served//200 unknown=false estimated=false suspect=false usage=5+7 attempt=2"},
		{"all fail", fixtureOptions{main: providerReplying(500, `{}`), spare: providerReplying(503, ``)}, testRequest{body: chatBodyWithFallback}, 503, "upstream_overloaded", "failed/upstream_overloaded/503 unknown=false estimated=false suspect=false usage=0+0 attempt=2"},
		{"gateway's credential refused", fixtureOptions{main: providerReplying(401, `{}`)}, testRequest{body: chatBody}, 503, "upstream_auth_failed", "failed/upstream_auth_failed/503 unknown=false estimated=false suspect=false usage=0+0 attempt=1"},
		{"provider's limit", fixtureOptions{main: providerReplying(429, `{}`)}, testRequest{body: chatBody}, 429, "upstream_rate_limited", "failed/upstream_rate_limited/429 unknown=false estimated=false suspect=false usage=0+0 attempt=1"},
		{"provider's limit, then another", fixtureOptions{main: providerReplying(429, `{}`), spare: good}, testRequest{body: chatBodyWithFallback}, 200, "", "served//200 unknown=false estimated=false suspect=false usage=5+7 attempt=2"},
		{"huge refusal", fixtureOptions{main: providerReplying(400, `{"error":{"code":"invalid_value","message":"`+strings.Repeat("x", 5<<20)+`"}}`), spare: good}, testRequest{body: chatBodyWithFallback}, 400, "upstream_invalid_request", "failed/upstream_invalid_request/400 unknown=false estimated=false suspect=false usage=0+0 attempt=1"},
		{"redirect", fixtureOptions{main: withHeader("Location", "/v1/other", providerReplying(307, ``))}, testRequest{body: chatBody}, 502, "upstream_unexpected_status", "failed/upstream_unexpected_status/502 unknown=false estimated=false suspect=false usage=0+0 attempt=1"},
		{"huge error", fixtureOptions{main: providerReplying(500, strings.Repeat("x", 5<<20))}, testRequest{body: chatBody}, 502, "upstream_error", "failed/upstream_error/502 unknown=false estimated=false suspect=false usage=0+0 attempt=1"},
		{"error, cut", fixtureOptions{main: func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Length", "9")
			providerReplying(503, `<`)(w, r)
		}, spare: good}, testRequest{body: chatBodyWithFallback}, 200, "", "served//200 unknown=false estimated=false suspect=false usage=5+7 attempt=2"},
		{"unreachable", fixtureOptions{}, testRequest{body: chatBody}, 502, "upstream_unreachable", "failed/upstream_unreachable/502 unknown=false estimated=false suspect=false usage=0+0 attempt=1"},
		{"unreachable, then another", fixtureOptions{spare: good}, testRequest{body: chatBodyWithFallback}, 200, "", "served//200 unknown=false estimated=false suspect=false usage=5+7 attempt=2"},
		{"cut", fixtureOptions{main: truncatedResponse, spare: good}, testRequest{body: chatBody}, 502, "upstream_interrupted", "failed/upstream_interrupted/502 unknown=true estimated=false suspect=false usage=0+0 attempt=1"},
		{"silent", fixtureOptions{main: neverRespond, spare: good, editTenant: withShortTimeout}, testRequest{body: chatBody}, 504, "upstream_timeout", "timed_out/upstream_timeout/504 unknown=true estimated=false suspect=false usage=0+0 attempt=1"},
		{"no JSON", fixtureOptions{main: providerReplying(200, `<html>`), spare: good}, testRequest{body: chatBodyWithFallback}, 502, "upstream_invalid_response", "failed/upstream_invalid_response/502 unknown=true estimated=false suspect=false usage=0+0 attempt=1"},
		{"nothing with status 204", fixtureOptions{main: providerReplying(204, ``)}, testRequest{body: chatBody}, 502, "upstream_invalid_response", "failed/upstream_invalid_response/502 unknown=false estimated=false suspect=false usage=0+0 attempt=1"},
		{"no choices", fixtureOptions{main: providerReplying(200, `{"choices":[]}`)}, testRequest{body: chatBody}, 502, "upstream_invalid_response", "failed/upstream_invalid_response/502 unknown=false estimated=false suspect=false usage=0+0 attempt=1"},
		{"HTML instead of audio", fixtureOptions{main: withHeader("Content-Type", "text/html", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "<script>secret</script>") })}, testRequest{endpoint: "audio/speech", body: `{"model":"solo","input":"hi"}`}, 502, "upstream_invalid_response", "failed/upstream_invalid_response/502 unknown=true estimated=false suspect=false usage=0+0 attempt=1"},
		{"error with status 200", fixtureOptions{main: providerReplying(200, `{"error":{"message":"sk-secret"}}`)}, testRequest{body: chatBody}, 502, "upstream_error", "failed/upstream_error/502 unknown=false estimated=false suspect=false usage=0+0 attempt=1"},

		{"unknown key", fixtureOptions{main: good}, testRequest{key: "key_none", body: chatBodyWithFallback}, 401, "invalid_api_key", "refused_auth/invalid_api_key/401 unknown=false estimated=false suspect=false usage=0+0 attempt=0"},
		{"revoked key", fixtureOptions{editTenant: func(p *control.TenantConfig) { p.Keys[0].Revoked = true }}, testRequest{body: chatBodyWithFallback}, 401, "invalid_api_key", "refused_auth/invalid_api_key/401 unknown=false estimated=false suspect=false usage=0+0 attempt=0"},
		{"expired key", fixtureOptions{editTenant: func(p *control.TenantConfig) { p.Keys[0].ExpiresAt = time.Now().Add(-time.Second) }}, testRequest{body: chatBodyWithFallback}, 401, "invalid_api_key", "refused_auth/invalid_api_key/401 unknown=false estimated=false suspect=false usage=0+0 attempt=0"},
		{"endpoint not in scope", fixtureOptions{editTenant: func(p *control.TenantConfig) { p.Keys[0].Endpoints = []string{"embeddings"} }}, testRequest{body: chatBodyWithFallback}, 403, "endpoint_not_allowed", "refused_policy/endpoint_not_allowed/403 unknown=false estimated=false suspect=false usage=0+0 attempt=0"},
		{"model not in key's scope", fixtureOptions{editTenant: func(p *control.TenantConfig) { p.Keys[0].Models = []string{"solo"} }}, testRequest{body: chatBodyWithFallback}, 403, "model_not_allowed", "refused_policy/model_not_allowed/403 unknown=false estimated=false suspect=false usage=0+0 attempt=0"},
		{"model not in environment", fixtureOptions{}, testRequest{key: "key_test", body: chatBodyWithFallback}, 403, "model_not_allowed", "refused_policy/model_not_allowed/403 unknown=false estimated=false suspect=false usage=0+0 attempt=0"},
		{"no model", fixtureOptions{}, testRequest{body: `{"messages":[]}`}, 400, "missing_required_parameter", "refused_policy/missing_required_parameter/400 unknown=false estimated=false suspect=false usage=0+0 attempt=0"},
		{"unknown model", fixtureOptions{}, testRequest{body: `{"model":"none","messages":[]}`}, 404, "model_not_found", "refused_policy/model_not_found/404 unknown=false estimated=false suspect=false usage=0+0 attempt=0"},
		{"no provider", fixtureOptions{editTenant: func(p *control.TenantConfig) { p.Providers = nil }}, testRequest{body: chatBodyWithFallback}, 503, "no_provider", "failed/no_provider/503 unknown=false estimated=false suspect=false usage=0+0 attempt=0"},
		{"adapter does not start", fixtureOptions{editTenant: func(p *control.TenantConfig) { p.Providers[0].Adapter = "none" }}, testRequest{body: chatBody}, 502, "adapter_failed", "failed/adapter_failed/502 unknown=false estimated=false suspect=false usage=0+0 attempt=0"},
		{"adapter does not serve the endpoint", fixtureOptions{editTenant: func(p *control.TenantConfig) { p.Providers[0].Adapter = "echo" }}, testRequest{endpoint: "moderations", body: chatBody}, 404, "unsupported_endpoint", "refused_policy/unsupported_endpoint/404 unknown=false estimated=false suspect=false usage=0+0 attempt=0"},
		{"not JSON", fixtureOptions{}, testRequest{body: `{"model":"fast",}`}, 400, "invalid_json", "refused_policy/invalid_json/400 unknown=false estimated=false suspect=false usage=0+0 attempt=0"},
		{"too large", fixtureOptions{}, testRequest{body: strings.Repeat(" ", 2<<20)}, 413, "request_too_large", "refused_policy/request_too_large/413 unknown=false estimated=false suspect=false usage=0+0 attempt=0"},
		{"no requests left", fixtureOptions{limits: &manifest.Limits{Daily: &manifest.Window{Requests: &zero}}}, testRequest{body: chatBodyWithFallback}, 429, "daily_requests_exceeded", "refused_limit/daily_requests_exceeded/429 unknown=false estimated=false suspect=false usage=0+0 attempt=0"},
		{"unpriced under a limit of cost", fixtureOptions{limits: &manifest.Limits{Daily: &manifest.Window{Cost: &cheap}}}, testRequest{body: strings.Replace(chatBodyWithFallback, "fast", "unpriced", 1)}, 403, "model_unpriced", "refused_policy/model_unpriced/403 unknown=false estimated=false suspect=false usage=0+0 attempt=0"},
		{"panic before admission", fixtureOptions{adapters: map[string]provider.Adapter{"openai": &panickingAdapter{panicsWhenBuildingRequest: true}}}, testRequest{body: chatBody}, 500, "internal_error", "failed/internal_error/500 unknown=false estimated=false suspect=false usage=0+0 attempt=0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := newFixture(t, c.setup)
			a := s.do(c.ask)
			if a.status != c.status || a.errorCode() != c.code || a.err != nil {
				t.Errorf("client got %d %s: %.300s, %v; want %d %s", a.status, a.errorCode(), a.body, a.err, c.status, c.code)
			}
			if strings.Contains(a.body, "secret") {
				t.Errorf("a text of the provider came through: %s", a.body)
			}
			r := s.lastReceipt(1)
			if got := describeReceipt(r); got != c.want {
				t.Errorf("receipt %s\nwant    %s", got, c.want)
			}
			if r.Unknown != (r.UpperBound > 0) {
				t.Errorf("unknown %v with upper bound %d", r.Unknown, r.UpperBound)
			}
			if c.status == 200 && a.header.Get("X-Bulkhead-Cost") != r.Cost.String() {
				t.Errorf("the client was told a cost of %q, the receipt says %s", a.header.Get("X-Bulkhead-Cost"), r.Cost)
			}
		})
	}
}

func TestFailedProviderAttemptGetsItsOwnUsageReceipt(t *testing.T) {
	f := newFixture(t, fixtureOptions{main: providerReplying(500, `{}`), spare: providerReplying(200, chatCompletionJSON(validUsageJSON))})
	resp := f.do(testRequest{body: chatBodyWithFallback})
	all := f.waitForReceipts(1)
	if len(all) != 2 || all[0].Final || all[0].Provider != "main" || all[0].Attempt != 1 || all[0].Code != "upstream_error" || all[1].Provider != "spare" {
		t.Errorf("receipts %+v", all)
	}
	if resp.header.Get("X-Bulkhead-Route") != "spare/tiny" || resp.header.Get("X-Bulkhead-Attempts") != "2" {
		t.Errorf("route %q after %q attempts", resp.header.Get("X-Bulkhead-Route"), resp.header.Get("X-Bulkhead-Attempts"))
	}
	if all[1].Cost != 5*2+7*4 {
		t.Errorf("cost %d, want the price of the provider that served", all[1].Cost)
	}
}

func TestClientGetsOriginalErrorIfFallbackCannotTakeTheRequest(t *testing.T) {
	f := newFixture(t, fixtureOptions{main: providerReplying(500, `{}`), editTenant: func(cfg *control.TenantConfig) { cfg.Providers[1].Adapter = "none" }})
	if resp := f.do(testRequest{body: chatBodyWithFallback}); resp.errorCode() != "upstream_error" {
		t.Errorf("client got %s", resp.body)
	}
	if r := f.lastReceipt(1); r.Attempt != 1 {
		t.Errorf("receipt %s", describeReceipt(r))
	}
}

func TestMessagesEndpointRefusesInAnthropicFormat(t *testing.T) {
	f := newFixture(t, fixtureOptions{limits: tokensPerDay(1)})
	resp := f.do(testRequest{endpoint: "messages", body: `{"model":"none","messages":[],"max_tokens":5}`})
	var v struct {
		Type  string
		Error struct{ Type string }
		ID    string `json:"request_id"`
	}
	if err := json.Unmarshal([]byte(resp.body), &v); err != nil || v.Type != "error" || v.Error.Type != "not_found_error" || !strings.HasPrefix(v.ID, "req_") {
		t.Errorf("%d %s, %v", resp.status, resp.body, err)
	}
	f.lastReceipt(1)
}

func TestProviderRetryAfterIsForwardedUpToOneMinute(t *testing.T) {
	var with http.Header
	status, body := 429, `{}`
	f := newFixture(t, fixtureOptions{main: func(w http.ResponseWriter, r *http.Request) {
		maps.Copy(w.Header(), with)
		providerReplying(status, body)(w, r)
	}})
	later := time.Now().Add(time.Hour).UTC()
	try := func(want string, headers ...string) {
		t.Helper()
		with = http.Header{}
		for i := 0; i < len(headers); i += 2 {
			with.Set(headers[i], headers[i+1])
		}
		if resp := f.do(testRequest{body: chatBody}); resp.status != status || resp.header.Get("Retry-After")+"/"+resp.header.Get("Retry-After-Ms") != want {
			t.Errorf("%s %s gave %d with Retry-After %q and %q, want %s", headers, body, resp.status, resp.header.Get("Retry-After"), resp.header.Get("Retry-After-Ms"), want)
		}
	}
	try("/")
	try("7/7000", "Retry-After", "7")
	try("60/60000", "Retry-After", "3600")
	try("/", "Retry-After", "soon")
	try("/", "Retry-After", "-5")
	try("/", "Retry-After", "NaN")
	try("60/60000", "Retry-After", later.Format(http.TimeFormat))
	try("3/2500", "Retry-After-Ms", "2500")
	try("60/60000", "Retry-After-Ms", "Inf")
	try("7/6500", "X-Ratelimit-Remaining-Tokens", "0", "X-Ratelimit-Reset-Tokens", "6.5s", "X-Ratelimit-Remaining-Requests", "5", "X-Ratelimit-Reset-Requests", "20s")
	try("/", "X-Ratelimit-Remaining-Tokens", "0", "X-Ratelimit-Reset-Tokens", "1767225600")
	try("60/60000", "Anthropic-Ratelimit-Requests-Remaining", "0", "Anthropic-Ratelimit-Requests-Reset", later.Format(time.RFC3339))
	body = `[{"error":{"details":[{"retryDelay":"32s"}]}}]`
	try("32/32000")
	status, body = 503, `{}`
	try("7/7000", "Retry-After", "7")
	status = 400
	try("/", "Retry-After", "7")
}

func TestImplausibleUsageIsReplacedByEstimateAndFlagged(t *testing.T) {
	const estimate = 2 // estimated number of tokens in the response text "hello"
	for _, tc := range []struct {
		usage         string
		input, output int64 // expected token counts in the receipt; 0 if the count is an estimate
	}{
		{`{"prompt_tokens":-5,"completion_tokens":7}`, 0, 7},
		{`{"prompt_tokens":1e18,"completion_tokens":7}`, 0, 7},
		{`{"prompt_tokens":5.5,"completion_tokens":7,"total_tokens":12}`, 5, 7},
		{`{"prompt_tokens":5,"completion_tokens":"7"}`, 5, estimate},
		{`{"prompt_tokens":5,"completion_tokens":1000000000}`, 5, estimate}, // exceeds the model's context window
		{`{"prompt_tokens":8001,"completion_tokens":7}`, 0, 7},
		{`{"prompt_tokens":8001,"completion_tokens":9001,"prompt_tokens_details":{"audio_tokens":8001},"completion_tokens_details":{"audio_tokens":9001}}`, 0, estimate},
		{`[]`, 0, estimate},
		{`{"prompt_tokens":9223372036854775807,"completion_tokens":9223372036854775807}`, 0, estimate},
	} {
		for _, limits := range []*manifest.Limits{nil, tokensPerDay(100_000)} {
			f := newFixture(t, fixtureOptions{main: providerReplying(200, chatCompletionJSON(tc.usage)), limits: limits, editTenant: func(cfg *control.TenantConfig) {
				for _, route := range cfg.Routes {
					for i := range route.Targets {
						route.Targets[i].Context = 8000
					}
				}
			}})
			resp := f.do(testRequest{body: chatBody})
			r := f.lastReceipt(1)
			if resp.status != 200 || r.Outcome != bulkhead.Served || !r.Suspect || r.Usage.OutputTokens() != tc.output {
				t.Errorf("usage %s: client %d, receipt %s", tc.usage, resp.status, describeReceipt(r))
			}
			in := r.Usage.InputTokens()
			if in == 0 || in > 100 || (tc.input > 0 && in != tc.input) || r.Cost <= 0 {
				t.Errorf("usage %s is recorded as %+v for %d", tc.usage, r.Usage, r.Cost)
			}
			if again := f.do(testRequest{body: chatBody}); again.status != 200 {
				t.Errorf("usage %s locks the next request out: %d %s", tc.usage, again.status, again.body)
			}
		}
	}
}

func TestPromptTruncationByProviderIsReported(t *testing.T) {
	for tokens, want := range map[int]string{4096: "prompt", 25_000: "", 0: ""} {
		f := newFixture(t, fixtureOptions{main: providerReplying(200, chatCompletionJSON(fmt.Sprintf(`{"prompt_tokens":%d,"completion_tokens":7}`, tokens)))})
		resp := f.do(testRequest{body: strings.Replace(chatBody, "hi", strings.Repeat("some ", 20_000), 1)})
		if header, log := resp.header.Get("X-Bulkhead-Changed"), f.newestLogRecord().Changed; resp.status != 200 || header != want || log != want {
			t.Errorf("%d tokens: %d, the client was told %q, the log %q", tokens, resp.status, header, log)
		}
	}
}

// panickingAdapter panics when it handles a response, or already in Request if panicsWhenBuildingRequest is set.
type panickingAdapter struct{ panicsWhenBuildingRequest bool }

func (*panickingAdapter) Info() provider.Info {
	return provider.Info{Name: "buggy", Version: "1", Endpoints: []bulkhead.Endpoint{bulkhead.ChatCompletions}}
}

func (b *panickingAdapter) Request(_ context.Context, c *provider.Call) (*provider.Request, error) {
	if b.panicsWhenBuildingRequest {
		panic("bug in Request")
	}
	return &provider.Request{Path: "/chat/completions", Body: c.Body}, nil
}

func (*panickingAdapter) Response(context.Context, *provider.Call, *provider.UpstreamResponse) (*provider.Response, error) {
	panic("bug in Answer")
}

func (*panickingAdapter) Stream(context.Context, *provider.Call) (provider.Stream, error) {
	panic("bug in Stream")
}

func TestPanicDuringRequestStillRecordsUsageAndFreesConcurrencySlot(t *testing.T) {
	one := int64(1)
	f := newFixture(t, fixtureOptions{
		main: providerReplying(200, chatCompletionJSON(validUsageJSON)), limits: &manifest.Limits{Concurrency: &one},
		adapters: map[string]provider.Adapter{"openai": &panickingAdapter{}},
	})
	for i, body := range []string{chatBody, streamBody, chatBody} {
		resp, err := http.DefaultClient.Do(f.newHTTPRequest(t.Context(), testRequest{body: body}))
		if err == nil {
			resp.Body.Close()
			t.Errorf("status %d from a request that panicked", resp.StatusCode)
		}
		if r := f.lastReceipt(i + 1); r.Outcome != bulkhead.Failed || !r.Unknown || r.Code != "internal_error" {
			t.Errorf("receipt %s", describeReceipt(r))
		}
	}
}

func TestModelListShowsOnlyModelsThatAPIKeyMayUseAndIsNotCharged(t *testing.T) {
	f := newFixture(t, fixtureOptions{})
	if resp := f.do(testRequest{endpoint: "models"}); resp.status != 200 || !strings.Contains(resp.body, `"fast"`) || !strings.Contains(resp.body, `"object":"list"`) {
		t.Errorf("%d %s", resp.status, resp.body)
	}
	if resp := f.do(testRequest{endpoint: "models", key: "key_test"}); strings.Contains(resp.body, `"fast"`) || !strings.Contains(resp.body, `"solo"`) {
		t.Errorf("the list is not the key's: %s", resp.body)
	}
	if resp := f.do(testRequest{endpoint: "models", header: map[string]string{"Anthropic-Version": "2023-06-01"}}); !strings.Contains(resp.body, `"has_more":false`) {
		t.Errorf("%s", resp.body)
	}
	for path, status := range map[string]int{"models/solo": 200, "models/none": 404} {
		if resp := f.do(testRequest{endpoint: path, key: "key_test"}); resp.status != status {
			t.Errorf("%s: %d %s", path, resp.status, resp.body)
		}
	}
	if resp := f.do(testRequest{endpoint: "models", key: "key_none"}); resp.status != 401 {
		t.Errorf("%d %s", resp.status, resp.body)
	}
	if n := len(f.commitReceipts()); n != 0 {
		t.Errorf("%d receipts for reading lists", n)
	}
}

func TestRequestWithoutGatewayMetadataIsRejected(t *testing.T) {
	f := newFixture(t, fixtureOptions{})
	r := f.newHTTPRequest(t.Context(), testRequest{body: chatBodyWithFallback})
	r.Header.Del(control.HeaderRequest)
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != 500 {
		t.Errorf("status %d", resp.StatusCode)
	}
}

func TestWorkerReportsUnavailableForEndpointThatOnlyNewerGatewayKnows(t *testing.T) {
	if resp := newFixture(t, fixtureOptions{}).do(testRequest{endpoint: "of/tomorrow", body: chatBody}); resp.status != 503 || resp.errorCode() != "worker_unavailable" {
		t.Errorf("%d %s", resp.status, resp.body)
	}
}
