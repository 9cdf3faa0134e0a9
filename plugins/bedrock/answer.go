package bedrock

import (
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

// answer is a plain answer, or the data of an event.
type answer struct {
	Output            struct{ Message struct{ Content []block } }
	Start, Delta      block
	ContentBlockIndex int
	StopReason        string
	Usage             json.RawMessage
	ServiceTier       json.RawMessage
}

// block is a block, or a piece of one.
type block struct {
	Text    string
	ToolUse *struct {
		ToolUseID, Name string
		Input           json.RawMessage // an object; in a stream a text, a piece of its JSON
	}
	ReasoningContent struct {
		Text          string // in a stream
		ReasoningText struct{ Text string }
	}
}

// finishes is a read-only table of why an answer ended. Any other reason is a failure.
var finishes = map[string]translate.FinishReason{
	"end_turn": translate.Stopped, "stop_sequence": translate.Stopped, "tool_use": translate.ToolCalls,
	"max_tokens": translate.Length, "model_context_window_exceeded": translate.Length,
	"guardrail_intervened": translate.Filtered, "content_filtered": translate.Filtered,
}

// read tells a Writer what a plain answer says, or the data of an event.
func read(body []byte, w *translate.Writer) error {
	var a answer
	if err := json.Unmarshal(body, &a); err != nil {
		return err
	}
	w.AddUsageReport("usage", a.Usage)
	w.AddUsageReport("serviceTier", a.ServiceTier)
	for i, b := range a.Output.Message.Content {
		b.tell(strconv.Itoa(i), w)
	}
	a.Start.tell(strconv.Itoa(a.ContentBlockIndex), w)
	a.Delta.tell(strconv.Itoa(a.ContentBlockIndex), w)
	if why, ok := finishes[a.StopReason]; ok {
		w.Finish(why, "")
	} else if a.StopReason != "" {
		return fmt.Errorf("stop reason %q", a.StopReason)
	}
	return nil
}

func (b *block) tell(key string, w *translate.Writer) {
	w.Text(b.Text)
	if use := b.ToolUse; use != nil {
		if use.Name != "" {
			w.ToolCall(key, use.ToolUseID, use.Name)
		}
		piece, ok := rawjson.String(use.Input)
		if !ok {
			piece = string(use.Input)
		}
		w.Arguments(key, piece)
	}
	w.Thinking(b.ReasoningContent.Text + b.ReasoningContent.ReasoningText.Text)
}
