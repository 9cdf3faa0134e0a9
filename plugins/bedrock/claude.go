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

// isClaude reports whether the id of the call's model says that it is Claude.
func isClaude(c *provider.Call) bool { return strings.Contains(c.Model, "anthropic.claude") }

// betas are the values of anthropic-beta that Amazon takes; it refuses requests with others.
const betas = "computer-use-2025-01-24,computer-use-2025-11-24,context-1m-2025-08-07,context-management-2025-06-27,effort-2025-11-24," +
	"fine-grained-tool-streaming-2025-05-14,interleaved-thinking-2025-05-14,tool-examples-2025-10-29,tool-search-tool-2025-10-19"

// invoke writes a request of Anthropic's API as InvokeModel wants it, with version and betas in the body:
// docs.aws.amazon.com/bedrock/latest/userguide/model-parameters-anthropic-claude-messages-request-response.html.
func invoke(ctx context.Context, c *provider.Call) (*provider.Request, error) {
	own := *c
	own.Options = map[string]string{"betas": betas}
	maps.Copy(own.Options, c.Options)
	r, err := anthropic.New().Request(ctx, &own)
	if err != nil {
		return nil, err
	}
	body := rawjson.RemoveMember(rawjson.RemoveMember(r.Body, "model"), "stream")
	edits := []rawjson.Edit{rawjson.InsertMember(body, "anthropic_version", `"bedrock-2023-05-31"`)}
	if known := strings.FieldsFunc(r.Header["Anthropic-Beta"], func(r rune) bool { return r == ',' || r == ' ' }); known != nil {
		list, _ := json.Marshal(known) // texts
		edits = append(edits, rawjson.InsertMember(body, "anthropic_beta", string(list)))
	}
	r.Path, r.Header, r.Body = path(c, "invoke", "invoke-with-response-stream"), nil, rawjson.Splice(body, edits)
	return r, nil
}

// chunks hands the events of Claude on as Anthropic sends them itself.
type chunks struct{ provider.Stream }

// Translate implements provider.Stream.
func (s chunks) Translate(frames []byte) (provider.Delta, error) {
	var events []byte
	for len(frames) > 0 {
		var one []byte
		one, frames = sse.CutEvent(frames)
		e := sse.ParseEvent(one)
		var chunk struct{ Bytes []byte }
		if string(e.Name) != "chunk" || json.Unmarshal(e.Data, &chunk) != nil { // an exception
			chunk.Bytes = fmt.Appendf(nil, `{"type":"error","error":{"code":%d,"message":%s}}`, status(string(e.Name), 500), rawjson.Quote(string(e.Data)))
		}
		kind, _ := rawjson.String(rawjson.Find(chunk.Bytes, "type"))
		events = fmt.Appendf(events, "event: %s\ndata: %s\n\n", kind, chunk.Bytes)
	}
	return s.Stream.Translate(events)
}
