package openai

import (
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

// OpenRouter reports errors with status 200, also inside a choice. A failure after partial output may
// have been charged.
func TestErrorObjectInHTTP200ResponseIsReportedAsProviderError(t *testing.T) {
	for body, want := range map[string]bulkhead.Code{
		`{"error":{"message":"This model's maximum context length is 10 tokens","code":400}}`: bulkhead.CodeContextLengthExceeded,
		`{"error":{"message":"x","code":429}}`:                                                bulkhead.CodeUpstreamRateLimited,
		`{"error":{"message":"x","code":"503"}}`:                                              bulkhead.CodeUpstreamOverloaded,
		`{"error":{"message":"x","code":200}}`:                                                bulkhead.CodeUpstreamError,
		`{"error":"boom"}`:                                                                    bulkhead.CodeUpstreamError,
	} {
		inChoice := `{"choices":[{"index":0,"delta":{},"message":{},` + body[1:len(body)-1] + `}]}`
		if d := mustTranslate(t, openStream(t, `{"messages":[]}`, bulkhead.ChatCompletions, 0), "data: "+inChoice+"\n\n"); d.Err == nil || d.Err.Code != want || len(d.Data)+len(d.Terminal) > 0 {
			t.Errorf("%s in a stream: %+v", inChoice, d)
		}
		ans, err := New().Response(t.Context(), &provider.Call{Endpoint: bulkhead.ChatCompletions, Body: []byte(`{"messages":[]}`)}, &provider.UpstreamResponse{Status: 200, Body: []byte(inChoice)})
		if err != nil || ans.Err == nil || ans.Err.Code != want {
			t.Errorf("%s: %+v, %v", inChoice, ans.Err, err)
		}
		ans, err = New().Response(t.Context(), &provider.Call{Endpoint: bulkhead.ChatCompletions, Body: []byte(`{"messages":[]}`)}, &provider.UpstreamResponse{Status: 200, Body: []byte(body)})
		if err != nil || ans.Err == nil || ans.Err.Code != want || !ans.Err.NotCharged {
			t.Errorf("%s: %+v, %v", body, ans.Err, err)
		}
		body = `{"choices":[{"index":0}],` + body[1:]
		ans, err = New().Response(t.Context(), &provider.Call{Endpoint: bulkhead.ChatCompletions, Body: []byte(`{"messages":[]}`)}, &provider.UpstreamResponse{Status: 200, Body: []byte(body)})
		if err != nil || ans.Err == nil || ans.Err.Code != want || ans.Err.NotCharged {
			t.Errorf("%s: %+v, %v", body, ans.Err, err)
		}
	}
}
