package bedrock_test

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/bedrock"
	"github.com/bulkhead-ai/bulkhead/plugins/plugintest"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

const claudeModel = "eu.anthropic.claude-opus-4-5-v1:0"

func TestMessagesRequestIsWrappedForInvokeModel(t *testing.T) {
	c := provider.Call{
		Endpoint: bulkhead.Messages, Model: claudeModel, Stream: true, Header: map[string]string{"Anthropic-Beta": "claude-code-20250219, effort-2025-11-24, context-1m-2025-08-07"},
		Body: []byte(`{"model":"alias","max_tokens":9, "messages":[{"role":"user","content":[{"type":"unheard_of","x":1.50}]}],"stream":true}`),
	}
	r, err := bedrock.New().Request(t.Context(), &c)
	want := `{"anthropic_version":"bedrock-2023-05-31","anthropic_beta":["effort-2025-11-24","context-1m-2025-08-07"],"max_tokens":9,"messages":[{"role":"user","content":[{"type":"unheard_of","x":1.50}]}]}`
	if err != nil || string(r.Body) != want || len(r.Header) > 0 || r.Path != "/model/eu.anthropic.claude-opus-4-5-v1%3A0/invoke-with-response-stream" || len(r.Changed) != 1 {
		t.Errorf("%+v, %v: %s, want %s", r, err, r.Body, want)
	}
}

func TestBetaHeaderCannotInjectJSON(t *testing.T) {
	c := provider.Call{Endpoint: bulkhead.Messages, Model: claudeModel, Header: map[string]string{"Anthropic-Beta": `x"],"model_id":["y`}, Options: map[string]string{"betas": ""}, Body: []byte(`{"max_tokens":9}`)}
	r, err := bedrock.New().Request(t.Context(), &c)
	if err != nil || rawjson.Find(r.Body, "model_id") != nil || !strings.Contains(string(r.Body), `"anthropic_beta":["x\"]","\"model_id\":[\"y"]`) {
		t.Errorf("%s, %v", r.Body, err)
	}
}

// claudeExchanges returns InvokeModel and InvokeModelWithResponseStream responses that follow
// docs.aws.amazon.com/bedrock/latest/APIReference.
func claudeExchanges() (list []plugintest.Exchange) {
	for _, e := range []bulkhead.Endpoint{bulkhead.ChatCompletions, bulkhead.Responses, bulkhead.Messages} {
		plain, stream := plugintest.Sample(e, false), plugintest.Sample(e, true)
		plain.Model, stream.Model = claudeModel, claudeModel
		list = append(list, plugintest.Exchange{
			Name: "claude " + string(e[:4]) + " plain", Call: plain,
			Upstream: `{"id":"msg_bdrk_1","type":"message","role":"assistant","content":[{"type":"text","text":"Hello there."}],"stop_reason":"end_turn","usage":{"input_tokens":11,"output_tokens":5}}`,
			Usage:    &bulkhead.Usage{Input: 11, Output: 5},
		}, plugintest.Exchange{
			Name: "claude " + string(e[:4]) + " stream", Call: stream, Secret: `"bytes"`,
			Upstream: chunkEvents(
				`{"type":"message_start","message":{"id":"msg_bdrk_2","type":"message","role":"assistant","content":[],"usage":{"input_tokens":11,"output_tokens":1}}}`,
				`{"type":"content_block_start","index":0,"content_block":{"type":"text","text":""}}`,
				`{"type":"content_block_delta","index":0,"delta":{"type":"text_delta","text":"Hello there, how are you?"}}`,
				`{"type":"content_block_stop","index":0}`,
				`{"type":"message_delta","delta":{"stop_reason":"end_turn"},"usage":{"output_tokens":5}}`,
				`{"type":"message_stop","amazon-bedrock-invocationMetrics":{"inputTokenCount":11,"outputTokenCount":5}}`),
			Usage: &bulkhead.Usage{Input: 11, Output: 5},
		})
	}
	return list
}

// chunkEvents wraps payloads in chunk events, padded as Bedrock does.
func chunkEvents(payloads ...string) (out string) {
	for _, p := range payloads {
		out += formatEvents("chunk", `{"bytes":"`+base64.StdEncoding.EncodeToString([]byte(p))+`","p":"abcdefgh"}`)
	}
	return out
}

func TestExceptionInClaudeStreamBecomesFailure(t *testing.T) {
	for _, e := range []bulkhead.Endpoint{bulkhead.ChatCompletions, bulkhead.Messages} {
		c := plugintest.Sample(e, true)
		c.Model = claudeModel
		s, err := bedrock.New().Stream(t.Context(), &c)
		if err != nil {
			t.Fatal(err)
		}
		d, err := s.Translate([]byte(formatEvents("throttlingException", `{"message":"Too many tokens, at 10.0.0.1"}`)))
		if err != nil || d.Err == nil || d.Err.Code != "upstream_rate_limited" || !d.Err.NotCharged || strings.Contains(d.Err.Message, "10.0.0.1") {
			t.Errorf("%s: %+v, %+v, %v", e, d, d.Err, err)
		}
		s.Close()
	}
}
