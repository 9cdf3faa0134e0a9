package anthropic

import (
	"cmp"
	"encoding/json"
	"strconv"

	"github.com/bulkhead-ai/bulkhead/plugins/normalize"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

// messageOrEvent decodes either a complete message or the data of a stream event
// (platform.claude.com/docs/en/build-with-claude/streaming).
type messageOrEvent struct {
	contentBlock
	Index                 int
	Content               []contentBlock
	Block                 contentBlock `json:"content_block"`
	Delta                 contentBlock
	Message, Usage, Error json.RawMessage
}

// contentBlock has the fields of a content block, a block delta and a message delta.
type contentBlock struct {
	Type, Text, Thinking, Signature, Data, ID, Name string

	Input        json.RawMessage
	Partial      string `json:"partial_json"`
	StopReason   string `json:"stop_reason"`
	StopSequence string `json:"stop_sequence"`
}

// finishReasons is a read-only table of the API's stop reasons. Any other reason maps to
// translate.Stopped.
var finishReasons = map[string]translate.FinishReason{
	"tool_use":                      translate.ToolCalls,
	"max_tokens":                    translate.Length,
	"model_context_window_exceeded": translate.Length,
	"refusal":                       translate.Filtered,
	"pause_turn":                    translate.Paused,
}

// readResponse decodes a complete Anthropic message, or the data of one stream event, and writes its
// content to w, which renders it in the client's API.
func readResponse(data []byte, w *translate.Writer) error {
	var a messageOrEvent
	if err := json.Unmarshal(data, &a); err != nil {
		return err
	}
	if !rawjson.IsNull(a.Error) {
		return &translate.ProviderError{Failure: normalize.ParseInlineFailure(a.Error)}
	}
	w.AddUsageReport("message", a.Message)
	w.AddUsageReport("usage", a.Usage)
	for i := range a.Content {
		a.Content[i].writeTo(strconv.Itoa(i), w)
	}
	a.Block.writeTo(strconv.Itoa(a.Index), w)
	a.Delta.writeTo(strconv.Itoa(a.Index), w)
	if reason := cmp.Or(a.StopReason, a.Delta.StopReason); reason != "" {
		w.Finish(finishReasons[reason], cmp.Or(a.StopSequence, a.Delta.StopSequence))
	}
	if a.Type == "message_stop" {
		w.Done()
	}
	return nil
}

// writeTo writes the content of the block, or of a streamed fragment of it, to w, which renders it in the
// client's API. key identifies the block within the message.
func (p *contentBlock) writeTo(key string, w *translate.Writer) {
	w.Text(p.Text)
	w.Thinking(p.Thinking)
	if p.Signature != "" {
		w.Signature(thinkingSignaturePrefix + p.Signature)
	}
	if p.Data != "" {
		w.Signature(redactedThinkingPrefix + p.Data)
	}
	if p.Type == "tool_use" {
		w.ToolCall(key, p.ID, unescapeToolNameOrID(p.Name))
		if len(p.Input) > len("{}") { // in a stream the input starts as {} and follows in deltas
			p.Partial = string(p.Input)
		}
	}
	if p.Partial != "" {
		w.Arguments(key, p.Partial)
	}
}
