package translate

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// templatesByEndpoint is a read-only table of the response templates of each client API.
var templatesByEndpoint = map[bulkhead.Endpoint]*apiTemplates{
	bulkhead.ChatCompletions: &chatTemplates,
	bulkhead.Completions:     &completionsTemplates,
	bulkhead.Messages:        &messagesTemplates,
	bulkhead.Responses:       &responsesTemplates,
}

// apiTemplates holds the templates that render a response in one client API. An empty template
// produces no output. Writer.expandTemplate replaces these variables:
//
//	$id, $created, $model   the response's ID, Unix time and quoted model name
//	$reason, $state         the finish reason, and "completed" or "incomplete"
//	$sequence, $usage       the stop sequence and the usage object
//	$nullUsage              a null usage field if the client asked for usage in the stream
//	$number                 the event's sequence number
//	$content, $items        all text as one JSON string, and all rendered blocks
//	$optionalFields         the reasoning_content and tool_calls fields of a chat message
//	$i, $n, $status         the block's index among all blocks and among tool calls, and its status
//	$raw, $text, $input     the block's text: unquoted, as a JSON string, and as a JSON object
//	$item, $part            the block's item and part templates
//	$call, $name            the tool call's quoted ID and tool name
//	$signature, $encrypted  the thinking's signature for the Messages and the Responses API
type apiTemplates struct {
	callIDPrefix  string                        // prefix of generated tool call IDs
	startEvents   string                        // events that begin a stream
	blocks        [numBlockKinds]blockTemplates // templates for each kind of content block
	stopEvents    string                        // events after the model has stopped; usage may still follow
	usageEvent    string                        // event that reports the usage, if the client asked for it
	finalEvents   string                        // events that end a stream
	responseBody  string                        // body of a non-streaming response
	usageFormat   string                        // Sprintf format of the usage object; see Writer.renderUsage
	finishReasons [stoppedAtSequence + 1]string // the API's name for each FinishReason
}

// blockTemplates holds the templates that render one kind of content block in one client API.
type blockTemplates struct {
	openEvents   string // events that open the block
	beforeText   string // events before the first text delta
	delta        string // events for one text delta
	afterText    string // events after the last text delta
	closeEvents  string // events that close the block
	completeItem string // the complete block as it appears in a response
	contentPart  string // template of the text part nested in completeItem; omitted if there is no text
}

// expandTemplate returns template with its variables replaced; apiTemplates lists them. s is the text of
// block b, or the delta of it that is being sent.
func (w *Writer) expandTemplate(template string, b *block, s string) string {
	return os.Expand(template, func(name string) string {
		switch name {
		case "number":
			w.nextSequence++
			return strconv.Itoa(w.nextSequence - 1)
		case "raw":
			return s
		case "text":
			return rawjson.Quote(s)
		case "input":
			if isJSONObject([]byte(s)) {
				return s
			}
			return "{}" // the arguments have not arrived yet, or were truncated
		case "part":
			if s == "" {
				return ""
			}
			return w.expandTemplate(w.templates.blocks[b.kind].contentPart, b, s)
		case "item":
			return w.expandTemplate(w.templates.blocks[b.kind].completeItem, b, s)
		case "items":
			return w.renderAndJoinBlocks(textBlock, customToolCallBlock, ",")
		case "content":
			return rawjson.Quote(w.renderAndJoinBlocks(textBlock, textBlock, ""))
		case "optionalFields":
			return w.renderReasoningAndToolCallFields()
		case "usage":
			return w.renderUsage()
		}
		return w.templateVars[name] + b.templateVars[name] // at most one of the maps has the name
	})
}

// renderAndJoinBlocks renders as JSON the response's content blocks (text, thinking, tool calls) whose kind is in
// the range from..to, and joins them with separator.
func (w *Writer) renderAndJoinBlocks(from, to blockKind, separator string) string {
	var items []string
	for _, b := range w.blocks {
		if from <= b.kind && b.kind <= to {
			items = append(items, w.expandTemplate(w.templates.blocks[b.kind].completeItem, b, string(b.text)))
		}
	}
	return strings.Join(items, separator)
}

// renderReasoningAndToolCallFields returns the reasoning_content and tool_calls fields of a chat message, each
// with a leading comma, if the response has such content.
func (w *Writer) renderReasoningAndToolCallFields() (members string) {
	if s := w.renderAndJoinBlocks(thinkingBlock, thinkingBlock, ""); s != "" {
		members = `,"reasoning_content":` + rawjson.Quote(s)
	}
	if w.toolCallCount > 0 {
		members += `,"tool_calls":[` + w.renderAndJoinBlocks(toolCallBlock, customToolCallBlock, ",") + "]"
	}
	return members
}

// renderUsage returns the usage object for the client. It estimates the counts that the provider
// has not reported.
func (w *Writer) renderUsage() string {
	var u bulkhead.Usage
	if w.usage != nil {
		u = *w.usage
	}
	if u.InputTokens() == 0 {
		u.Input = rawjson.TextBytes(w.call.Body)/4 + 1
	}
	if u.OutputTokens() == 0 {
		u.Output = w.outputTokenEstimator.Output()
	}
	if !w.hasFinishReason { // LangChain adds up the usage of the first and last events, so avoid double counting
		u.Output, u.Reasoning = 0, 0
	}
	written := u.CacheWrite + u.CacheWriteHour
	uncached := u.InputTokens() - u.CacheRead - written
	return fmt.Sprintf(w.templates.usageFormat, u.InputTokens(), uncached, u.CacheRead, written, u.OutputTokens(), u.Reasoning, u.Total())
}
