package bedrock

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"strings"

	"github.com/bulkhead-ai/bulkhead/plugins/anthropic"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

// isClaude reports whether the model ID of c names a Claude model.
func isClaude(c *provider.Call) bool { return strings.Contains(c.Model, "anthropic.claude") }

// supportedBetas lists the anthropic-beta values that Bedrock accepts. It rejects a request with any other.
const supportedBetas = "computer-use-2025-01-24,computer-use-2025-11-24,context-1m-2025-08-07," +
	"context-management-2025-06-27,effort-2025-11-24," +
	"fine-grained-tool-streaming-2025-05-14,interleaved-thinking-2025-05-14,tool-examples-2025-10-29,tool-search-tool-2025-10-19"

// invokeModelRequest returns the InvokeModel request for a Claude model. It is a Messages request
// with the API version and the beta features in the body instead of the headers:
// docs.aws.amazon.com/bedrock/latest/userguide/model-parameters-anthropic-claude-messages-request-response.html.
func invokeModelRequest(ctx context.Context, c *provider.Call) (*provider.Request, error) {
	claudeCall := *c
	claudeCall.Options = map[string]string{"betas": supportedBetas}
	maps.Copy(claudeCall.Options, c.Options)
	r, err := anthropic.New().Request(ctx, &claudeCall)
	if err != nil {
		return nil, err
	}
	body := rawjson.RemoveMember(rawjson.RemoveMember(r.Body, "model"), "stream")
	edits := []rawjson.Edit{rawjson.InsertMember(body, "anthropic_version", `"bedrock-2023-05-31"`)}
	if known := strings.FieldsFunc(r.Header["Anthropic-Beta"], func(r rune) bool { return r == ',' || r == ' ' }); known != nil {
		list, _ := json.Marshal(known) // strings always encode
		edits = append(edits, rawjson.InsertMember(body, "anthropic_beta", string(list)))
	}
	r.Path = operationPath(c, "invoke", "invoke-with-response-stream")
	r.Header = nil
	r.Body = rawjson.Splice(body, edits)
	return r, nil
}

// claudeStream unwraps the Messages events from Bedrock's "chunk" events and passes them to the
// Anthropic adapter's stream.
type claudeStream struct{ provider.Stream }

// Translate implements provider.Stream.
func (s claudeStream) Translate(frames []byte) (provider.Delta, error) {
	var events []byte
	for len(frames) > 0 {
		var one []byte
		one, frames = sse.CutEvent(frames)
		e := sse.ParseEvent(one)
		var chunk struct{ Bytes []byte }
		if string(e.Name) != "chunk" || json.Unmarshal(e.Data, &chunk) != nil { // an exception
			code := exceptionStatus(string(e.Name), 500)
			chunk.Bytes = fmt.Appendf(nil, `{"type":"error","error":{"code":%d,"message":%s}}`, code, rawjson.Quote(string(e.Data)))
		}
		kind, _ := rawjson.String(rawjson.Find(chunk.Bytes, "type"))
		events = fmt.Appendf(events, "event: %s\ndata: %s\n\n", kind, chunk.Bytes)
	}
	return s.Stream.Translate(events)
}
