package call_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// providerReportingUsage returns a provider that reports the token counts from next, in a stream if one is
// requested.
func providerReportingUsage(next func() (in, out int)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		in, out := next()
		report := fmt.Sprintf(`{"prompt_tokens":%d,"completion_tokens":%d,"total_tokens":%d}`, in, out, in+out)
		if strings.Contains(string(body), `"stream":true`) {
			streamEvents(textEvent("hello"), finishEvent, `data: {"choices":[],"usage":`+report+"}\n\n", doneEvent)(w, r)
		} else {
			providerReplying(200, chatCompletionJSON(report))(w, r)
		}
	}
}

// A provider may add a long prompt of its own. The cost must not depend on whether there are limits.
func TestUsageAboveTheTokensReservedInAdvanceIsChargedInFull(t *testing.T) {
	money := bulkhead.Money(1_000_000)
	for _, body := range []string{chatBody, streamBody, strings.Replace(chatBody, `"max_tokens":50`, `"temperature":0`, 1)} {
		for _, limits := range []*manifest.Limits{nil, tokensPerDay(1_000_000), {Monthly: &manifest.Window{Cost: &money}}} {
			f := newFixture(t, fixtureOptions{limits: limits, main: providerReportingUsage(func() (int, int) { return 12_000, 10 })})
			resp := f.do(testRequest{body: body})
			if r := f.lastReceipt(1); resp.status != 200 || r.Usage != (bulkhead.Usage{Input: 12_000, Output: 10}) || r.Cost != 12_020 || r.Suspect || r.Estimated {
				t.Errorf("%s, limits %v: client %d, receipt %s for %d", body, limits != nil, resp.status, describeReceipt(r), r.Cost)
			}
			<-f.caller.StatusChanged()
			// Without max_tokens, so many output tokens are reserved that they also cover the unexpectedly long
			// prompt.
			over := limits != nil && strings.Contains(body, "max_tokens")
			if status := f.caller.Status().Targets; len(status) != 1 || (status[0].Overruns == 1) != over {
				t.Errorf("%s, limits %v: operators see %+v", body, limits != nil, status)
			}
		}
	}
}

func TestUnexpectedlyExpensiveRequestsOvershootLimitByAtMostOneRequest(t *testing.T) {
	const limit, each = 60_000, 30_005
	for name, body := range map[string]string{
		"hosted tools": `{"model":"solo","messages":[{"role":"user","content":"hi"}],"max_tokens":50,"tools":[{"type":"web_search"}]}`,
		"file URL":     `{"model":"solo","messages":[{"role":"user","content":[{"type":"file","file":{"file_url":"https://example.com/a"}}]}],"max_tokens":50}`,
	} {
		var mu sync.Mutex
		calls := 0
		f := newFixture(t, fixtureOptions{editTenant: withRoutePermission("web_search", manifest.Allow), limits: tokensPerDay(limit), main: providerReportingUsage(func() (int, int) {
			mu.Lock()
			defer mu.Unlock()
			calls++
			// The provider reports few tokens for the first request, and many for later requests with the same
			// body.
			if calls == 1 {
				return 10, 5
			}
			return 30_000, 5
		})})
		if resp := f.do(testRequest{body: body}); resp.status != 200 {
			t.Fatalf("%s: %d %s", name, resp.status, resp.body)
		}
		var running sync.WaitGroup
		for range 20 {
			running.Go(func() {
				if resp := f.do(testRequest{body: body}); resp.status != 200 && resp.status != 429 {
					t.Errorf("%s: %d %s", name, resp.status, resp.body)
				}
			})
		}
		running.Wait()
		var recorded int64
		for _, r := range f.waitForReceipts(21) {
			recorded += r.Usage.Total()
		}
		if want := int64(15 + (calls-1)*each); recorded != want || recorded > limit+each {
			t.Errorf("%s: %d tokens recorded of %d that the provider charged for %d requests, limit %d", name, recorded, want, calls, limit)
		}
	}
}

func TestInterruptedStreamIsChargedAtLeastItsReportedUsage(t *testing.T) {
	report := func(input, output int) string {
		return fmt.Sprintf("data: {\"choices\":[],\"usage\":{\"prompt_tokens\":%d,\"completion_tokens\":%d}}\n\n", input, output)
	}
	long := strings.Repeat(textEvent("hello "), 100)
	for _, tc := range []struct {
		name   string
		events []string
		output int64
	}{
		{"before the text", []string{report(9000, 1), long}, 150},
		{"with the text", []string{long, report(9000, 90)}, 90},
	} {
		f := newFixture(t, fixtureOptions{limits: tokensPerDay(10_000), main: streamEvents(tc.events...)})
		f.do(testRequest{body: strings.Replace(streamBody, `"max_tokens":50`, `"max_tokens":600`, 1)})
		if r := f.lastReceipt(1); r.Outcome != bulkhead.Failed || !r.Estimated || r.Usage != (bulkhead.Usage{Input: 9000, Output: tc.output}) {
			t.Errorf("%s: receipt %s", tc.name, describeReceipt(r))
		}
		if resp := f.do(testRequest{body: strings.Replace(chatBody, `"max_tokens":50`, `"max_tokens":1000`, 1)}); resp.status != 429 {
			t.Errorf("%s: the next request got %d", tc.name, resp.status)
		}
	}
	f := newFixture(t, fixtureOptions{main: streamEvents(report(0, 0))})
	f.do(testRequest{body: streamBody})
	if r := f.lastReceipt(1); !r.Estimated || r.Usage.InputTokens() == 0 {
		t.Errorf("a placeholder before the text: receipt %s", describeReceipt(r))
	}
}
