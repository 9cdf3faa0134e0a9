package normalize

import (
	"math/rand/v2"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
)

func TestLaterUsageReportLowersTokenCountsOnlyIfItHasInputAndOutput(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	some := func() int64 { return max(0, r.Int64N(40)-10) }
	for range 5000 {
		a := bulkhead.Usage{Input: some(), CacheRead: some(), CacheWrite: some(), Output: some(), Reasoning: some()}
		b := bulkhead.Usage{Input: some(), CacheRead: some(), CacheWrite: some(), Output: some(), Reasoning: some()}
		got := mergeUsage(a, b, true, false)
		complete := b.InputTokens() > 0 && b.OutputTokens() > 0
		switch {
		case !got.Valid():
			t.Fatalf("%+v, then %+v: %+v", a, b, got)
		case complete && (got.InputTokens() != b.InputTokens() || got.OutputTokens() != b.OutputTokens()):
			t.Fatalf("%+v, then %+v: %+v is not the later report", a, b, got)
		case !complete && (got.InputTokens() < max(a.InputTokens(), b.InputTokens()) || got.OutputTokens() < max(a.OutputTokens(), b.OutputTokens())):
			t.Fatalf("%+v, then %+v: %+v has lost something", a, b, got)
		case mergeUsage(a, bulkhead.Usage{}, true, false) != a || mergeUsage(a, a, true, false) != a || mergeUsage(got, b, true, false) != got:
			t.Fatalf("%+v, then %+v: nothing new changes %+v", a, b, got)
		}
	}
}

func FuzzUsage(f *testing.F) {
	f.Add([]byte(`{"prompt_tokens":100,"completion_tokens":30,"total_tokens":130,"prompt_tokens_details":{"cached_tokens":64},"completion_tokens_details":{"reasoning_tokens":20}}`))
	f.Add([]byte(`{"input_tokens":1e99,"output_tokens":-1}`))
	f.Fuzz(func(t *testing.T, in []byte) {
		for _, e := range []bulkhead.Endpoint{bulkhead.ChatCompletions, bulkhead.Embeddings, bulkhead.Responses} {
			r := UsageReports{Endpoint: e}
			r.Add([]byte("usage"), in)
			if u, _ := r.Usage(); u != nil && !u.Valid() {
				t.Fatalf("%q: %+v", in, *u)
			}
		}
	})
}
