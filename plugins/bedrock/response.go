package bedrock

import (
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

// converseResponse decodes a complete Converse response or the data of one stream event.
type converseResponse struct {
	Output struct {
		Message struct{ Content []contentBlock }
	}
	Start, Delta      contentBlock
	ContentBlockIndex int
	StopReason        string
	Usage             json.RawMessage
	ServiceTier       json.RawMessage
}

// contentBlock decodes a content block or a block delta.
type contentBlock struct {
	Text    string
	ToolUse *struct {
		ToolUseID, Name string
		Input           json.RawMessage // an object, or in a stream a string that holds a fragment of its JSON
	}
	ReasoningContent struct {
		Text          string // reasoning text of a stream delta
		ReasoningText struct{ Text string }
	}
}

// finishReasons is a read-only table of the API's stop reasons. Any other reason is a failure.
var finishReasons = map[string]translate.FinishReason{
	"end_turn":                      translate.Stopped,
	"stop_sequence":                 translate.Stopped,
	"tool_use":                      translate.ToolCalls,
	"max_tokens":                    translate.Length,
	"model_context_window_exceeded": translate.Length,
	"guardrail_intervened":          translate.Filtered,
	"content_filtered":              translate.Filtered,
}

// readResponse passes a complete Converse response, or the data of one stream event, to w.
func readResponse(body []byte, w *translate.Writer) error {
	var a converseResponse
	if err := json.Unmarshal(body, &a); err != nil {
		return err
	}
	w.AddUsageReport("usage", a.Usage)
	w.AddUsageReport("serviceTier", a.ServiceTier)
	for i, b := range a.Output.Message.Content {
		b.writeTo(strconv.Itoa(i), w)
	}
	a.Start.writeTo(strconv.Itoa(a.ContentBlockIndex), w)
	a.Delta.writeTo(strconv.Itoa(a.ContentBlockIndex), w)
	if reason, ok := finishReasons[a.StopReason]; ok {
		w.Finish(reason, "")
	} else if a.StopReason != "" {
		return fmt.Errorf("stop reason %q", a.StopReason)
	}
	return nil
}

// writeTo writes the content of the block, or of a streamed fragment of it, to w, which renders it in the
// client's API. key identifies the block within the message.
func (b *contentBlock) writeTo(key string, w *translate.Writer) {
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
