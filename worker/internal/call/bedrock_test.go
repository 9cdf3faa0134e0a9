package call_test

import (
	"encoding/base64"
	"net/http"
	"strings"
	"testing"

	"github.com/aws/smithy-go/eventstream"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/bedrock"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// bedrockStream returns a provider that streams Amazon Bedrock's binary frames. list alternates event
// names and payloads. A name that ends in "Exception" is sent as an exception.
func bedrockStream(list ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/vnd.amazon.eventstream")
		for i := 0; i < len(list); i += 2 {
			kind := "event"
			if strings.HasSuffix(list[i], "Exception") {
				kind = "exception"
			}
			m := eventstream.Message{Payload: []byte(list[i+1])}
			m.Headers.Set(":message-type", eventstream.StringValue(kind))
			m.Headers.Set(":"+kind+"-type", eventstream.StringValue(list[i]))
			if eventstream.NewEncoder().Encode(w, m) != nil {
				return // the worker has disconnected
			}
			w.(http.Flusher).Flush()
		}
	}
}

// invokeModelChunks wraps Anthropic events as InvokeModel does, in the form that bedrockStream takes.
func invokeModelChunks(payloads ...string) (list []string) {
	for _, p := range payloads {
		list = append(list, "chunk", `{"bytes":"`+base64.StdEncoding.EncodeToString([]byte(p))+`","p":"abcd"}`)
	}
	return list
}

// Bedrock reports usage after the end of the message, and can fail in the middle of a stream.
func TestBedrockStreamsAreTranslatedAndBilled(t *testing.T) {
	converse := []string{"messageStart", `{"role":"assistant"}`, "contentBlockDelta", `{"contentBlockIndex":0,"delta":{"text":"hello"}}`, "contentBlockStop", `{"contentBlockIndex":0}`, "messageStop", `{"stopReason":"end_turn"}`}
	claude := invokeModelChunks(`{"type":"message_start","message":{"id":"m","type":"message","role":"assistant","content":[],"usage":{"input_tokens":5,"output_tokens":1}}}`,
		`{"type":"content_block_start","index":0,"content_block":{"type":"text","text":""}}`, `{"type":"content_block_delta","index":0,"delta":{"type":"text_delta","text":"hello"}}`, `{"type":"content_block_stop","index":0}`)
	const nova, opus = "amazon.nova-pro-v1:0", "eu.anthropic.claude-opus-4-5-v1:0"
	for _, tc := range []struct {
		name, model string
		frames      []string
		says, want  string // error code, or the receipt if the request is served
	}{
		{"usage after the end", nova, append(converse, "metadata", `{"usage":{"inputTokens":5,"outputTokens":7,"totalTokens":12}}`), "hello", "served//200 unknown=false estimated=false suspect=false usage=5+7 attempt=1"},
		{"Claude", opus, append(claude, invokeModelChunks(`{"type":"message_delta","delta":{"stop_reason":"end_turn"},"usage":{"output_tokens":7}}`, `{"type":"message_stop"}`)...), "hello", "served//200 unknown=false estimated=false suspect=false usage=5+7 attempt=1"},
		{"exception in a stream", nova, append(converse[:4:4], "throttlingException", `{"message":"sk-secret"}`), "upstream_rate_limited", ""},
		{"Claude exception", opus, append(claude[:6:6], "modelStreamErrorException", `{"message":"sk-secret"}`), "upstream_error", ""},
		{"unknown exception", opus, append(claude[:6:6], "tomorrowException", `{"message":"sk-secret"}`), "upstream_error", ""},
	} {
		for endpoint, text := range map[string]string{"chat/completions": `"messages":[{"role":"user","content":"hi"}]`, "messages": `"max_tokens":50,"messages":[{"role":"user","content":"hi"}]`, "responses": `"input":"hi"`} {
			f := newFixture(t, fixtureOptions{main: bedrockStream(tc.frames...), adapters: map[string]provider.Adapter{"openai": bedrock.New()}, editTenant: func(cfg *control.TenantConfig) {
				withRouteChange(func(_ string, r *manifest.Route) { r.Targets[0].Model = tc.model })(cfg)
			}})
			resp := f.do(testRequest{endpoint: endpoint, body: `{"model":"solo","stream":true,` + text + `}`})
			wrongCode := tc.want == "" && endpoint == "chat/completions" && resp.errorCode() != tc.says
			if resp.status != 200 || !strings.Contains(resp.body, "hello") || strings.Contains(resp.body, "secret") || wrongCode {
				t.Errorf("%s, %s: %d %s", tc.name, endpoint, resp.status, resp.body)
			}
			r := f.lastReceipt(1)
			ok := describeReceipt(r) == tc.want
			if tc.want == "" {
				ok = r.Code == tc.says && r.Usage.OutputTokens() > 0
			}
			if !ok {
				t.Errorf("%s, %s: receipt %s, want %s", tc.name, endpoint, describeReceipt(r), tc.want)
			}
		}
	}
}
