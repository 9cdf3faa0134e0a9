package translate

import (
	"bytes"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/normalize"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

// FinishReason says why a model stopped.
type FinishReason uint8

// The finish reasons.
const (
	Stopped   FinishReason = iota // the model finished or produced a stop sequence
	Length                        // the output limit or the context window was reached
	ToolCalls                     // the model is waiting for tool results
	Filtered                      // a content filter intervened, or the model refused
	Paused                        // the client must send the response back to continue

	stoppedAtSequence // like Stopped, and the provider reported which stop sequence matched
)

// status returns the status of a response that finished for this reason: "completed" or "incomplete".
func (f FinishReason) status() string {
	if f == Length || f == Filtered || f == Paused {
		return "incomplete"
	}
	return "completed"
}

// Writer renders a response in the client's API. An adapter calls its methods in the order of the
// provider's response. A content block stays open until content of another kind arrives.
// Anthropic's SDKs accept only one open block, so interleaved tool calls are buffered and sent one
// after the other. A Writer is not safe for concurrent use.
type Writer struct {
	// ID is the response's ID without the API's prefix, and Created is its time in Unix seconds.
	// They default to a random ID and the current time, and may be set before the first method call.
	ID      string
	Created int64

	call                 *provider.Call
	templates            *apiTemplates
	nonStreaming         bool              // the response is one JSON document, so no events are written
	allowOnlyOneToolCall bool              // drop tool calls after the first, because few providers can disable parallel calls
	templateVars         map[string]string // values of response-wide placeholders, such as $model, in the templates

	blocks            []*block
	openBlockIndex    int    // index of the block being streamed; later blocks are buffered tool calls
	toolCallCount     int    // number of tool calls so far
	pendingWhitespace string // whitespace that has arrived after the last block and has not been sent

	finishReason         FinishReason
	hasFinishReason      bool // a finish reason has arrived and no content has followed it
	done                 bool // the response has ended successfully
	failure              *provider.Failure
	usage                *bulkhead.Usage // nil until the provider reports usage
	usageInvalid         bool            // part of a usage report was implausible
	usageReports         normalize.UsageReports
	outputTokenEstimator provider.OutputEstimator
	nextSequence         int // sequence number of the next event

	data, finalEventData bytes.Buffer // pending output: events to send now, and events that end the response
}

const (
	maxPendingWhitespaceBytes = 1 << 10 // bytes of leading whitespace that are held back before a text block opens
	maxContentBlocks          = 1 << 12 // maximum number of content blocks in one response
)

// blockKind identifies the type of a content block. The kinds of tool calls sort last.
type blockKind uint8

const (
	textBlock blockKind = iota
	thinkingBlock
	toolCallBlock
	customToolCallBlock // a call of a custom tool, whose input is free-form text
	numBlockKinds
)

// block is a content block of a response: text, thinking or a tool call.
type block struct {
	kind         blockKind
	index        int               // position in Writer.blocks
	toolCallKey  string            // identifies the tool call in calls of Writer.Arguments
	id           string            // the tool call's ID as the client sees it
	text         []byte            // the text, or the arguments of the tool call
	sentBytes    int               // number of bytes of text that have been sent to the client
	templateVars map[string]string // values of this block's placeholders, such as $name, in the templates
}

// Text appends a piece of text. Whitespace alone, which some models produce before a tool call,
// does not open a block, because Anthropic would reject that block in the next request.
func (w *Writer) Text(piece string) {
	if w.failure != nil {
		return
	}
	if w.openBlockIndex == len(w.blocks) || w.blocks[w.openBlockIndex].kind != textBlock {
		w.pendingWhitespace += piece
		if len(w.pendingWhitespace) < maxPendingWhitespaceBytes && strings.TrimSpace(w.pendingWhitespace) == "" {
			return
		}
		piece = w.pendingWhitespace
	}
	w.appendText(w.ensureOpenBlock(textBlock), piece)
}

// Thinking appends a piece of the model's visible reasoning.
func (w *Writer) Thinking(piece string) {
	if piece != "" && w.failure == nil {
		w.appendText(w.ensureOpenBlock(thinkingBlock), piece)
	}
}

// Signature closes the thinking block with the provider's signature. If no thinking block is open,
// it writes one without text, which represents redacted thinking.
func (w *Writer) Signature(signature string) {
	if w.failure != nil {
		return
	}
	b := w.ensureOpenBlock(thinkingBlock)
	b.templateVars["signature"] = rawjson.Quote(signature)
	b.templateVars["encrypted"] = b.templateVars["signature"]
	w.closeBlock()
}

// ToolCall begins a tool call. key distinguishes it from other calls that are in progress, and is
// passed to Arguments. If id is empty or was already used, the Writer generates an ID.
func (w *Writer) ToolCall(key, id, name string) {
	exceedsCallLimit := w.allowOnlyOneToolCall && w.toolCallCount > 0
	if w.failure != nil || exceedsCallLimit {
		return
	}
	if w.openBlockIndex == len(w.blocks)-1 &&
		(w.blocks[w.openBlockIndex].kind < toolCallBlock || isJSONObject(w.blocks[w.openBlockIndex].text)) {
		w.closeBlock()
	}
	if id == "" || slices.ContainsFunc(w.blocks, func(b *block) bool { return b.id == id }) {
		id = w.templates.callIDPrefix + w.ID + strconv.Itoa(w.toolCallCount)
	}

	values := map[string]string{"n": strconv.Itoa(w.toolCallCount), "call": rawjson.Quote(id), "name": rawjson.Quote(name)}
	b := &block{kind: toolCallBlock, toolCallKey: key, id: id, templateVars: values}
	if w.isCustomTool(name) {
		b.kind = customToolCallBlock
	}
	if space, inner, ok := strings.Cut(name, namespaceSeparator); ok && w.call.Endpoint == bulkhead.Responses {
		b.templateVars["name"] = rawjson.Quote(inner) + `,"namespace":` + rawjson.Quote(space)
	}
	w.appendBlock(b)
	w.toolCallCount++
}

// Arguments appends a piece of JSON text to the arguments of the tool call with the given key.
func (w *Writer) Arguments(key, piece string) {
	for _, b := range slices.Backward(w.blocks[w.openBlockIndex:]) {
		if b.kind >= toolCallBlock && b.toolCallKey == key {
			if len(b.text) > 0 || piece != "null" {
				w.appendText(b, piece)
			}
			return
		}
	}
	if !w.allowOnlyOneToolCall && strings.TrimSpace(piece) != "" {
		w.abort(nil)
	}
}

// Finish records why the model stopped and closes all blocks. sequence is the stop sequence that
// matched, or empty if the provider did not report one.
func (w *Writer) Finish(reason FinishReason, sequence string) {
	w.ensureStarted()
	w.templateVars["sequence"] = "null"
	switch {
	case reason == Stopped && w.toolCallCount > 0:
		reason = ToolCalls // coding agents run the tools only if the finish reason says so
	case reason == ToolCalls && w.toolCallCount == 0:
		reason = Stopped
	case reason == Stopped && sequence != "":
		reason, w.templateVars["sequence"] = stoppedAtSequence, rawjson.Quote(sequence)
	}

	w.finishReason = reason
	w.templateVars["reason"] = w.templates.finishReasons[reason]
	w.templateVars["state"] = reason.status()
	w.hasFinishReason = true
	for w.openBlockIndex < len(w.blocks) {
		w.closeBlock()
	}
	w.emitEvents(w.templates.stopEvents, new(block), "")
}

// Usage sets the total usage so far, replacing any earlier value.
func (w *Writer) Usage(u bulkhead.Usage) { w.usage = &u }

// AddUsageReport passes a field of the provider's response to normalize.UsageReports.Add, which
// ignores fields that do not report usage.
func (w *Writer) AddUsageReport(name string, value []byte) {
	w.usageReports.Add([]byte(name), value)
	u, suspect := w.usageReports.Usage()
	if u != nil {
		w.usage = u
	}
	w.usageInvalid = w.usageInvalid || suspect
}

// MarkUsageInvalid records that part of the provider's usage report was implausible.
func (w *Writer) MarkUsageInvalid() { w.usageInvalid = true }

// Done ends the response after the provider has completed it. Later events are ignored.
func (w *Writer) Done() {
	switch {
	case w.done || w.failure != nil:
		return
	case !w.hasFinishReason && len(w.blocks) == 0 && (w.usage == nil || w.usage.OutputTokens() == 0):
		w.abort(nil) // the response is empty
	case !w.hasFinishReason:
		w.Finish(Stopped, "")
	}
	w.done = w.failure == nil
	if w.call.IncludeUsage {
		w.emitEvents(w.templates.usageEvent, new(block), "")
	}
	w.emitEvents(w.templates.finalEvents, new(block), "")
}

// ensureStarted writes the events that begin the response, unless that has been done.
func (w *Writer) ensureStarted() {
	if w.templateVars["id"] == "" {
		id := rawjson.Quote(w.ID)
		w.templateVars["id"], w.templateVars["created"] = id[1:len(id)-1], strconv.FormatInt(w.Created, 10)
		w.emitEvents(w.templates.startEvents, new(block), "")
	}
}

// ensureOpenBlock returns the open block if it has kind k. Otherwise it closes all blocks and opens a
// new one.
func (w *Writer) ensureOpenBlock(k blockKind) *block {
	if w.openBlockIndex == len(w.blocks) || w.blocks[w.openBlockIndex].kind != k {
		for w.openBlockIndex < len(w.blocks) {
			w.closeBlock()
		}
		// OpenAI tries to look up a reasoning item that has no encrypted_content, so thinking
		// from other providers gets a placeholder.
		w.appendBlock(&block{kind: k, templateVars: map[string]string{"signature": `""`, "encrypted": `"unsigned"`}})
	}
	return w.blocks[w.openBlockIndex]
}

// appendBlock adds b to the response, and opens it unless an earlier block is still open.
func (w *Writer) appendBlock(b *block) {
	w.ensureStarted()
	w.hasFinishReason = false
	w.finishReason = Stopped
	w.pendingWhitespace = ""

	b.index = len(w.blocks)
	if b.index >= maxContentBlocks {
		w.abort(nil)
	}
	b.templateVars["i"] = strconv.Itoa(b.index)
	b.templateVars["status"] = "in_progress"
	w.blocks = append(w.blocks, b)
	if w.openBlockIndex == b.index {
		w.emitEvents(w.templates.blocks[b.kind].openEvents, b, "")
	}
}

// appendText appends piece to the text of b and sends it if b is the open block.
func (w *Writer) appendText(b *block, piece string) {
	w.outputTokenEstimator.Add(int64(len(piece)))
	if w.outputTokenEstimator.Bytes() > sse.MaxEventSize {
		w.abort(nil)
		return
	}
	b.text = append(b.text, piece...)
	if b.index == w.openBlockIndex && b.kind != customToolCallBlock {
		w.flushText(b, lengthWithoutTrailingPartialRune(b.text))
	}
}

// flushText sends the unsent text of the open block b up to the offset end.
func (w *Writer) flushText(b *block, end int) {
	if end <= b.sentBytes {
		return
	}
	if b.sentBytes == 0 {
		w.emitEvents(w.templates.blocks[b.kind].beforeText, b, "")
	}
	w.emitEvents(w.templates.blocks[b.kind].delta, b, string(b.text[b.sentBytes:end]))
	b.sentBytes = end
}

// closeBlock ends the content block that is being streamed to the client, and starts the next buffered
// tool call, if any.
func (w *Writer) closeBlock() {
	b := w.blocks[w.openBlockIndex]
	b.templateVars["status"] = w.finishReason.status()
	if b.kind >= toolCallBlock {
		w.finishToolCallArguments(b)
	}
	w.flushText(b, len(b.text))
	if b.sentBytes > 0 {
		w.emitEvents(w.templates.blocks[b.kind].afterText, b, string(b.text))
	}
	w.emitEvents(w.templates.blocks[b.kind].closeEvents, b, string(b.text))

	w.openBlockIndex++
	if w.openBlockIndex < len(w.blocks) {
		b = w.blocks[w.openBlockIndex]
		w.emitEvents(w.templates.blocks[b.kind].openEvents, b, "")
		w.appendText(b, "")
	}
}

// finishToolCallArguments validates the arguments of a tool call that has ended, and unwraps the input of
// a custom tool. Incomplete JSON is accepted only in a truncated response.
func (w *Writer) finishToolCallArguments(b *block) {
	if len(bytes.TrimSpace(b.text)) == 0 {
		b.text = append(b.text, "{}"...)
	}
	if !isJSONObject(b.text) && w.finishReason.status() == "completed" {
		w.abort(nil)
	}
	if b.kind == customToolCallBlock {
		var in struct{ Input string }
		_ = json.Unmarshal(b.text, &in) // truncated arguments result in empty input
		b.text = []byte(in.Input)
	}
}

// emitEvents appends the events of a template to the current Delta. Events after the finish reason go to
// Delta.Terminal, where the worker holds them back until the usage is recorded.
func (w *Writer) emitEvents(template string, b *block, s string) {
	switch {
	case w.nonStreaming || w.failure != nil || template == "":
	case w.hasFinishReason:
		w.finalEventData.WriteString(w.expandTemplate(template, b, s))
	default:
		w.data.WriteString(w.expandTemplate(template, b, s))
	}
}

// isJSONObject reports whether text is a complete JSON object.
func isJSONObject(text []byte) bool {
	text = bytes.TrimSpace(text)
	return len(text) > 0 && text[0] == '{' && json.Valid(text)
}

// isCustomTool reports whether the client defined the named tool with free-form text input.
// ParseRequest presents such a tool to the provider as a function with the argument "input".
func (w *Writer) isCustomTool(name string) bool {
	var tools []struct {
		Type, Name string
		Custom     struct{ Name string } // Chat Completions nests the name here
	}
	_ = json.Unmarshal(rawjson.Find(w.call.Body, "tools"), &tools) // a missing or malformed list defines no custom tool
	for _, t := range tools {
		if t.Type == "custom" && t.Name+t.Custom.Name == name {
			return w.call.Endpoint != bulkhead.Messages // in the Messages API, "custom" means an ordinary function
		}
	}
	return false
}
