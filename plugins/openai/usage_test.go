package openai

import (
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

// parseUsage returns the usage that the adapter extracts from a response with the given JSON fields.
func parseUsage(t testing.TB, e bulkhead.Endpoint, members string) (*bulkhead.Usage, bool) {
	t.Helper()
	if !strings.Contains(members, `"choices"`) {
		members += `,"choices":[{}]` // a response without choices would be a failure
	}
	a, err := New().Response(t.Context(), &provider.Call{Endpoint: e}, &provider.UpstreamResponse{Status: 200, Body: []byte(`{` + members + `}`)})
	if err != nil || a.Err != nil {
		t.Fatal(err, a.Err)
	}
	return a.Usage, a.UsageInvalid
}

func TestInvalidTokenCountInUsageDoesNotAffectOtherCounts(t *testing.T) {
	type u = bulkhead.Usage
	for _, c := range []struct {
		in      string
		want    *u
		suspect bool
	}{
		{`null`, nil, false},
		{`{}`, nil, false},
		{`{"prompt_tokens":null,"completion_tokens":null}`, nil, false},
		{`{"prompt_tokens":0,"completion_tokens":0,"total_tokens":0}`, &u{}, false},
		{`{"prompt_tokens":5,"completion_tokens":2}`, &u{Input: 5, Output: 2}, false},
		{`{"prompt_tokens":5.0,"completion_tokens":2.0}`, &u{Input: 5, Output: 2}, false},
		{`{"prompt_tokens":5,"completion_tokens":2,"total_tokens":0,"prompt_tokens_details":null,"x":[1]}`, &u{Input: 5, Output: 2}, false},
		{`{"prompt_tokens":5,"completion_tokens":2,"total_tokens":3}`, &u{Input: 5, Output: 2}, false},
		// A missing prompt or output count is derived from the total.
		{`{"prompt_tokens":5}`, &u{Input: 5}, false},
		{`{"completion_tokens":5}`, &u{Output: 5}, false},
		{`{"total_tokens":5}`, &u{Input: 5}, false},
		{`{"prompt_tokens":5,"total_tokens":9}`, &u{Input: 5, Output: 4}, false},
		{`{"completion_tokens":4,"total_tokens":9}`, &u{Input: 5, Output: 4}, false},
		{`{"completion_tokens":4,"total_tokens":9,"completion_tokens_details":{"reasoning_tokens":3}}`, &u{Input: 5, Output: 1, Reasoning: 3}, false},
		// An invalid field does not affect the other counts.
		{`{"prompt_tokens":5,"completion_tokens":-2}`, &u{Input: 5}, true},
		{`{"prompt_tokens":"5","completion_tokens":2,"total_tokens":7}`, &u{Input: 5, Output: 2}, true},
		{`{"prompt_tokens":5,"completion_tokens":2.5,"total_tokens":7}`, &u{Input: 5, Output: 2}, true},
		{`{"prompt_tokens":5,"completion_tokens":2,"total_tokens":1e99}`, &u{Input: 5, Output: 2}, true},
		{`{"prompt_tokens":4000000000000,"completion_tokens":2,"total_tokens":7}`, &u{Input: 5, Output: 2}, true},
		{`{"prompt_tokens":5,"completion_tokens":2,"prompt_tokens_details":{"cached_tokens":"many"}}`, &u{Input: 5, Output: 2}, true},
		{`{"prompt_tokens":5,"completion_tokens":2,"prompt_tokens_details":[]}`, &u{Input: 5, Output: 2}, true},
		{`[1]`, nil, true},
		{`"12"`, nil, true},
		// Reasoning tokens may be included in the output, extra, or only in the total.
		{`{"prompt_tokens":5,"completion_tokens":4,"total_tokens":9,"completion_tokens_details":{"reasoning_tokens":4}}`, &u{Input: 5, Reasoning: 4}, false},
		{`{"prompt_tokens":5,"completion_tokens":2,"total_tokens":11,"completion_tokens_details":{"reasoning_tokens":4}}`, &u{Input: 5, Output: 2, Reasoning: 4}, false},
		{`{"prompt_tokens":5,"completion_tokens":2,"total_tokens":11}`, &u{Input: 5, Output: 2, Reasoning: 4}, false},
		{`{"prompt_tokens":5,"completion_tokens":2,"total_tokens":12,"completion_tokens_details":{"reasoning_tokens":4}}`, &u{Input: 5, Output: 2, Reasoning: 5}, true},
		{`{"prompt_tokens":5,"completion_tokens":2,"completion_tokens_details":{"reasoning_tokens":3}}`, &u{Input: 5, Reasoning: 3}, true},
		{`{"prompt_tokens":951,"completion_tokens":6000,"total_tokens":6952,"completion_tokens_details":{"reasoning_tokens":6001}}`, &u{Input: 951, Reasoning: 6001}, true},
		// Cache tokens are extra if they exceed the prompt or appear only in the total.
		{`{"prompt_tokens":50,"completion_tokens":20,"prompt_tokens_details":{"cached_tokens":2000}}`, &u{Input: 50, CacheRead: 2000, Output: 20}, false},
		{`{"prompt_tokens":50,"completion_tokens":20,"total_tokens":70,"prompt_tokens_details":{"cached_tokens":2000}}`, &u{Input: 50, CacheRead: 2000, Output: 20}, false},
		{`{"prompt_tokens":50,"completion_tokens":20,"total_tokens":110,"prompt_tokens_details":{"cached_tokens":40}}`, &u{Input: 50, CacheRead: 40, Output: 20}, false},
		{`{"prompt_tokens":9,"completion_tokens":2,"prompt_tokens_details":{"cached_tokens":3,"cache_write_tokens":4}}`, &u{Input: 2, CacheRead: 3, CacheWrite: 4, Output: 2}, false},
	} {
		got, usageInvalid := parseUsage(t, bulkhead.ChatCompletions, `"usage":`+c.in)
		if (got == nil) != (c.want == nil) || got != nil && *got != *c.want || usageInvalid != c.suspect {
			t.Errorf("%s: %+v, suspect %v; want %+v, %v", c.in, got, usageInvalid, c.want, c.suspect)
		}
	}
	for _, in := range []string{`{"prompt_tokens":5,"total_tokens":5}`, `{"total_tokens":5}`, `{"prompt_tokens":5}`} {
		if got, usageInvalid := parseUsage(t, bulkhead.Embeddings, `"usage":`+in); got == nil || *got != (u{Input: 5}) || usageInvalid {
			t.Errorf("embeddings, %s: %+v, %v", in, got, usageInvalid)
		}
	}
}
