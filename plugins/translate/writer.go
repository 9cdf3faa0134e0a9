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

// The reasons.
const (
	Stopped   FinishReason = iota // it was done, or came to a stop sequence
	Length                        // the ceiling of output tokens, or the end of the context
	ToolCalls                     // it waits for results
	Filtered                      // the provider's filter, or the model's refusal
	Paused                        // the client must send the turn back to go on

	atSequence // Stopped, with the sequence known
)

// state returns completed, or incomplete if the answer is not whole.
func (f FinishReason) state() string {
	if f == Length || f == Filtered || f == Paused {
		return "incomplete"
	}
	return "completed"
}

// Writer writes an answer in the client's API. Its methods are called in the order of the
// provider's answer. What was begun is ended by the next call of another kind: Anthropic's
// clients want one block at a time, so calls of tools that come side by side follow each
// other. A Writer belongs to one goroutine.
type Writer struct {
	ID      string // of the answer, without the API's prefix; random unless it is set before all else
	Created int64  // Unix time in seconds that the answer names; likewise

	call   *provider.Call
	api    *api
	plain  bool              // no events are written
	single bool              // calls after the first one are left out: few providers know how to make one only
	values map[string]string // of names in templates

	blocks []*block
	open   int // place of the open block; those behind it are calls that wait for its end
	calls  int
	blank  string // that has come behind the last block

	why      FinishReason
	finished bool // the provider has said why, and nothing came after it
	done     bool
	fail     *provider.Failure
	usage    *bulkhead.Usage // nil = none reported
	suspect  bool
	reports  normalize.UsageReports
	meter    provider.OutputEstimator
	number   int // of the next event

	data, tail bytes.Buffer // events of this batch: see provider.Delta
}

const (
	maxBlank  = 1 << 10 // bytes
	maxBlocks = 1 << 12 // of an answer
)

// kind says what a block is.
type kind uint8

const (
	text kind = iota
	thinking
	call
	textCall // a call of a tool that takes a text: see isCustom
	kinds
)

// block is a part of an answer.
type block struct {
	kind   kind
	index  int // among all blocks
	key    string
	id     string
	text   []byte            // arguments of a call
	sent   int               // bytes of text that the client has
	values map[string]string // of names in templates
}

// Text adds a piece of text. A few blanks alone, which some models write before a call, are
// none: Anthropic would refuse them in the next turn.
func (w *Writer) Text(piece string) {
	if w.fail != nil {
		return
	}
	if w.open == len(w.blocks) || w.blocks[w.open].kind != text {
		if w.blank += piece; len(w.blank) < maxBlank && strings.TrimSpace(w.blank) == "" {
			return
		}
		piece = w.blank
	}
	w.add(w.at(text), piece)
}

// Thinking adds a piece of what the model thinks, as far as the provider shows it.
func (w *Writer) Thinking(piece string) {
	if piece != "" && w.fail == nil {
		w.add(w.at(thinking), piece)
	}
}

// Signature ends the thinking with the provider's signature. Without any thinking before, the
// signature stands for thinking that the provider hides.
func (w *Writer) Signature(signature string) {
	if w.fail != nil {
		return
	}
	b := w.at(thinking)
	b.values["signature"] = rawjson.Quote(signature)
	b.values["sealed"] = b.values["signature"]
	w.next()
}

// ToolCall begins a call of a tool. key tells it from calls that are under way at the same time;
// id may be "", then the Writer makes one.
func (w *Writer) ToolCall(key, id, name string) {
	if w.fail != nil || w.single && w.calls > 0 {
		return
	}
	if w.open == len(w.blocks)-1 && (w.blocks[w.open].kind < call || isObject(w.blocks[w.open].text)) {
		w.next()
	}
	if id == "" || slices.ContainsFunc(w.blocks, func(b *block) bool { return b.id == id }) {
		id = w.api.call + w.ID + strconv.Itoa(w.calls)
	}
	b := &block{kind: call, key: key, id: id, values: map[string]string{"n": strconv.Itoa(w.calls), "call": rawjson.Quote(id), "name": rawjson.Quote(name)}}
	if w.isCustom(name) {
		b.kind = textCall
	}
	if space, inner, ok := strings.Cut(name, inNamespace); ok && w.call.Endpoint == bulkhead.Responses {
		b.values["name"] = rawjson.Quote(inner) + `,"namespace":` + rawjson.Quote(space)
	}
	w.begin(b)
	w.calls++
}

// Arguments adds a piece of the JSON text of a call's arguments.
func (w *Writer) Arguments(key, piece string) {
	for _, b := range slices.Backward(w.blocks[w.open:]) {
		if b.kind >= call && b.key == key {
			if len(b.text) > 0 || piece != "null" {
				w.add(b, piece)
			}
			return
		}
	}
	if !w.single && strings.TrimSpace(piece) != "" {
		w.refuse(nil)
	}
}

// Finish says why the model stopped. sequence is the stop sequence that it came to, if the
// provider tells.
func (w *Writer) Finish(why FinishReason, sequence string) {
	w.start()
	w.values["sequence"] = "null"
	switch {
	case why == Stopped && w.calls > 0:
		why = ToolCalls // else agents do not run them
	case why == ToolCalls && w.calls == 0:
		why = Stopped
	case why == Stopped && sequence != "":
		why, w.values["sequence"] = atSequence, rawjson.Quote(sequence)
	}
	w.why, w.values["why"], w.values["state"] = why, w.api.why[why], why.state()
	w.finished = true
	for w.open < len(w.blocks) {
		w.next()
	}
	w.put(w.api.stop, new(block), "")
}

// Usage says what the provider has counted so far, in whole: the last call rules.
func (w *Writer) Usage(u bulkhead.Usage) { w.usage = &u }

// AddUsageReport takes a member of the provider's answer that may report usage, in the provider's words.
func (w *Writer) AddUsageReport(name string, value []byte) {
	w.reports.Add([]byte(name), value)
	u, suspect := w.reports.Usage()
	if u != nil {
		w.usage = u
	}
	w.suspect = w.suspect || suspect
}

// MarkUsageInvalid says that a part of the provider's usage was not believable.
func (w *Writer) MarkUsageInvalid() { w.suspect = true }

// Done says that the provider has ended the answer properly: nothing that counts follows.
func (w *Writer) Done() {
	switch {
	case w.done || w.fail != nil:
		return
	case !w.finished && len(w.blocks) == 0 && (w.usage == nil || w.usage.OutputTokens() == 0):
		w.refuse(nil) // an empty answer
	case !w.finished:
		w.Finish(Stopped, "")
	}
	if w.done = w.fail == nil; w.call.IncludeUsage {
		w.put(w.api.shown, new(block), "")
	}
	w.put(w.api.done, new(block), "")
}

// start begins the answer, once.
func (w *Writer) start() {
	if w.values["id"] == "" {
		id := rawjson.Quote(w.ID)
		w.values["id"], w.values["created"] = id[1:len(id)-1], strconv.FormatInt(w.Created, 10)
		w.put(w.api.start, new(block), "")
	}
}

// at returns the open block if it is of the kind, else a new one.
func (w *Writer) at(k kind) *block {
	if w.open == len(w.blocks) || w.blocks[w.open].kind != k {
		for w.open < len(w.blocks) {
			w.next()
		}
		// OpenAI looks up thinking that comes back to it without a content, so other providers' has one.
		w.begin(&block{kind: k, values: map[string]string{"signature": `""`, "sealed": `"unsigned"`}})
	}
	return w.blocks[w.open]
}

func (w *Writer) begin(b *block) {
	w.start()
	w.finished, w.why, w.blank = false, Stopped, ""
	if b.index = len(w.blocks); b.index >= maxBlocks {
		w.refuse(nil)
	}
	b.values["i"], b.values["status"] = strconv.Itoa(b.index), "in_progress"
	if w.blocks = append(w.blocks, b); w.open == b.index {
		w.put(w.api.blocks[b.kind].begin, b, "")
	}
}

func (w *Writer) add(b *block, piece string) {
	if w.meter.Add(int64(len(piece))); w.meter.Bytes() > sse.MaxEventSize {
		w.refuse(nil)
		return
	}
	b.text = append(b.text, piece...)
	if b.index == w.open && b.kind != textCall {
		w.flush(b, wholeRunes(b.text))
	}
}

// flush sends the text of the open block up to the given length.
func (w *Writer) flush(b *block, end int) {
	if end <= b.sent {
		return
	}
	if b.sent == 0 {
		w.put(w.api.blocks[b.kind].first, b, "")
	}
	w.put(w.api.blocks[b.kind].piece, b, string(b.text[b.sent:end]))
	b.sent = end
}

// next ends the open block and begins the one that waits for it.
func (w *Writer) next() {
	b := w.blocks[w.open]
	b.values["status"] = w.why.state()
	if b.kind >= call {
		w.check(b)
	}
	w.flush(b, len(b.text))
	if b.sent > 0 {
		w.put(w.api.blocks[b.kind].last, b, string(b.text))
	}
	w.put(w.api.blocks[b.kind].end, b, string(b.text))
	if w.open++; w.open < len(w.blocks) {
		b = w.blocks[w.open]
		w.put(w.api.blocks[b.kind].begin, b, "")
		w.add(b, "")
	}
}

// check takes the arguments of a call that has ended. They may be cut if the answer is.
func (w *Writer) check(b *block) {
	if len(bytes.TrimSpace(b.text)) == 0 {
		b.text = append(b.text, "{}"...)
	}
	if !isObject(b.text) && w.why.state() == "completed" {
		w.refuse(nil)
	}
	if b.kind == textCall {
		var in struct{ Input string }
		_ = json.Unmarshal(b.text, &in) // without a whole text it is empty
		b.text = []byte(in.Input)
	}
}

// put writes the events of a template: see fill.
func (w *Writer) put(template string, b *block, s string) {
	switch {
	case w.plain || w.fail != nil || template == "":
	case w.finished:
		w.tail.WriteString(w.fill(template, b, s))
	default:
		w.data.WriteString(w.fill(template, b, s))
	}
}

func isObject(text []byte) bool {
	text = bytes.TrimSpace(text)
	return len(text) > 0 && text[0] == '{' && json.Valid(text)
}

// isCustom reports whether the client's tool takes a text instead of arguments. Read gives such
// a tool one argument, input.
func (w *Writer) isCustom(name string) bool {
	var tools []struct {
		Type, Name string
		Custom     struct{ Name string } // Chat Completions have the name here
	}
	_ = json.Unmarshal(rawjson.Find(w.call.Body, "tools"), &tools) // what is no list has none
	for _, t := range tools {
		if t.Type == "custom" && t.Name+t.Custom.Name == name {
			return w.call.Endpoint != bulkhead.Messages // where custom means the client's own
		}
	}
	return false
}
