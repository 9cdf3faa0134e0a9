package anthropic

import (
	"cmp"
	"encoding/json"
	"strconv"

	"github.com/bulkhead-ai/bulkhead/plugins/normalize"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

// answer is a message, or the data of an event: platform.claude.com/docs/en/build-with-claude/streaming.
type answer struct {
	piece
	Index                 int
	Content               []piece
	Block                 piece `json:"content_block"`
	Delta                 piece
	Message, Usage, Error json.RawMessage
}

// piece is a block, or a piece of one or of the message.
type piece struct {
	Type, Text, Thinking, Signature, Data, ID, Name string

	Input        json.RawMessage
	Partial      string `json:"partial_json"`
	StopReason   string `json:"stop_reason"`
	StopSequence string `json:"stop_sequence"`
}

// finishes is a read-only table of why a model stopped. Any other reason means that it was done.
var finishes = map[string]translate.FinishReason{
	"tool_use": translate.ToolCalls, "max_tokens": translate.Length, "model_context_window_exceeded": translate.Length,
	"refusal": translate.Filtered, "pause_turn": translate.Paused,
}

// read tells w what a message says, or the data of an event.
func read(data []byte, w *translate.Writer) error {
	var a answer
	if err := json.Unmarshal(data, &a); err != nil {
		return err
	}
	if !rawjson.IsNull(a.Error) {
		return &translate.ProviderError{Failure: normalize.ParseInlineFailure(a.Error)}
	}
	w.AddUsageReport("message", a.Message)
	w.AddUsageReport("usage", a.Usage)
	for i := range a.Content {
		a.Content[i].tell(strconv.Itoa(i), w)
	}
	a.Block.tell(strconv.Itoa(a.Index), w)
	a.Delta.tell(strconv.Itoa(a.Index), w)
	if reason := cmp.Or(a.StopReason, a.Delta.StopReason); reason != "" {
		w.Finish(finishes[reason], cmp.Or(a.StopSequence, a.Delta.StopSequence))
	}
	if a.Type == "message_stop" {
		w.Done()
	}
	return nil
}

func (p *piece) tell(key string, w *translate.Writer) {
	w.Text(p.Text)
	w.Thinking(p.Thinking)
	if p.Signature != "" {
		w.Signature(signed + p.Signature)
	}
	if p.Data != "" {
		w.Signature(hidden + p.Data)
	}
	if p.Type == "tool_use" {
		w.ToolCall(key, p.ID, original(p.Name))
		if len(p.Input) > len("{}") { // at its start a stream has none
			p.Partial = string(p.Input)
		}
	}
	if p.Partial != "" {
		w.Arguments(key, p.Partial)
	}
}
