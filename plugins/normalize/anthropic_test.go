package normalize

import (
	"testing"

	"github.com/bulkhead-ai/bulkhead"
)

func TestAnthropicUsageEventsAreMergedIntoSeparateTokenCounts(t *testing.T) {
	type u = bulkhead.Usage
	for name, c := range map[string]struct {
		hour    bool
		reports []string
		want    u
	}{
		"cache by duration": {false, []string{`{"input_tokens":2,"cache_creation_input_tokens":248,"cache_read_input_tokens":1800,"cache_creation":{"ephemeral_5m_input_tokens":148,"ephemeral_1h_input_tokens":100},"output_tokens":503}`},
			u{Input: 2, CacheRead: 1800, CacheWrite: 148, CacheWriteHour: 100, Output: 503}},
		"sum alone":               {false, []string{`{"input_tokens":2,"cache_creation_input_tokens":248,"output_tokens":5}`}, u{Input: 2, CacheWrite: 248, Output: 5}},
		"sum alone, hour wanted":  {true, []string{`{"input_tokens":2,"cache_creation_input_tokens":248,"output_tokens":5}`, `{"cache_creation_input_tokens":248,"output_tokens":9}`}, u{Input: 2, CacheWriteHour: 248, Output: 9}},
		"durations, then the sum": {true, []string{`{"input_tokens":2,"cache_creation":{"ephemeral_5m_input_tokens":48,"ephemeral_1h_input_tokens":200}}`, `{"cache_creation_input_tokens":248,"output_tokens":9}`}, u{Input: 2, CacheWrite: 48, CacheWriteHour: 200, Output: 9}},
		"input repeated as 0":     {false, []string{`{"input_tokens":500}`, `{"input_tokens":0,"output_tokens":7}`}, u{Input: 500, Output: 7}},
		"input at the end":        {false, []string{`{"input_tokens":0}`, `{"input_tokens":500,"output_tokens":7}`}, u{Input: 500, Output: 7}},
		"an estimate first":       {false, []string{`{"input_tokens":600,"cache_read_input_tokens":10}`, `{"input_tokens":500,"output_tokens":7}`}, u{Input: 500, CacheRead: 10, Output: 7}},
		"thinking and searches":   {false, []string{`{"input_tokens":5,"output_tokens":90,"output_tokens_details":{"thinking_tokens":80},"server_tool_use":{"web_search_requests":3,"web_fetch_requests":1}}`}, u{Input: 5, Output: 10, Reasoning: 80, WebSearches: 3}},
		"compaction": {false, []string{`{"input_tokens":23000,"output_tokens":1000,"iterations":[{"type":"compaction","input_tokens":180000,"output_tokens":3500},{"type":"message","input_tokens":23000,"output_tokens":1000}]}`},
			u{Input: 203000, Output: 4500}},
	} {
		r := UsageReports{Endpoint: bulkhead.Messages, HourCache: c.hour}
		for _, report := range c.reports {
			r.Add([]byte("usage"), []byte(report))
		}
		if got, invalid := r.Usage(); got == nil || *got != c.want || invalid {
			t.Errorf("%s: %+v, suspect %v; want %+v", name, got, invalid, c.want)
		}
	}
}
