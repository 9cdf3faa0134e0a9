package translate

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// apis is a read-only table.
var apis = map[bulkhead.Endpoint]*api{bulkhead.ChatCompletions: &chat, bulkhead.Completions: &completions, bulkhead.Messages: &messages, bulkhead.Responses: &responses}

// api is how an API writes answers. Its texts are templates: Writer.fill says what stands for
// their names. Those without another word here are events.
type api struct {
	call   string // how ids of calls begin
	start  string
	blocks [kinds]form
	stop   string // when the model has stopped; more usage may follow
	shown  string // the usage, if the client asked for it
	done   string
	answer string                 // a plain answer
	usage  string                 // for Sprintf: see Writer.used
	why    [atSequence + 1]string // the words for Finish
}

// form is how an API writes a kind of blocks.
type form struct {
	begin string
	first string // before the first piece of text
	piece string
	last  string // behind the last one
	end   string
	item  string // the whole block, as it stands in the answer
	part  string // of the item, if the block has text
}

// fill returns a template with the values of its names. s is a piece of the text of the block
// b, or all of it.
func (w *Writer) fill(template string, b *block, s string) string {
	return os.Expand(template, func(name string) string {
		switch name {
		case "number": // of the event
			w.number++
			return strconv.Itoa(w.number - 1)
		case "raw":
			return s
		case "text":
			return rawjson.Quote(s)
		case "input":
			if isObject([]byte(s)) {
				return s
			}
			return "{}" // nothing has come yet, or the end of the answer has cut it
		case "part":
			if s == "" {
				return ""
			}
			return w.fill(w.api.blocks[b.kind].part, b, s)
		case "item":
			return w.fill(w.api.blocks[b.kind].item, b, s)
		case "items":
			return w.join(text, textCall, ",")
		case "content":
			return rawjson.Quote(w.join(text, text, ""))
		case "more":
			return w.more()
		case "usage":
			return w.used()
		}
		return w.values[name] + b.values[name] // one of them has it
	})
}

// join returns the items of the blocks of some kinds.
func (w *Writer) join(from, to kind, separator string) string {
	var items []string
	for _, b := range w.blocks {
		if from <= b.kind && b.kind <= to {
			items = append(items, w.fill(w.api.blocks[b.kind].item, b, string(b.text)))
		}
	}
	return strings.Join(items, separator)
}

// more returns the members of a chat's message that not every one has.
func (w *Writer) more() (members string) {
	if s := w.join(thinking, thinking, ""); s != "" {
		members = `,"reasoning_content":` + rawjson.Quote(s)
	}
	if w.calls > 0 {
		members += `,"tool_calls":[` + w.join(call, textCall, ",") + "]"
	}
	return members
}

// used returns the usage that the client is told. What the provider has not counted is
// estimated.
func (w *Writer) used() string {
	var u bulkhead.Usage
	if w.usage != nil {
		u = *w.usage
	}
	if u.InputTokens() == 0 {
		u.Input = rawjson.TextBytes(w.call.Body)/4 + 1
	}
	if u.OutputTokens() == 0 {
		u.Output = w.meter.Output()
	}
	if !w.finished { // LangChain adds the first count to the last
		u.Output, u.Reasoning = 0, 0
	}
	written := u.CacheWrite + u.CacheWriteHour
	return fmt.Sprintf(w.api.usage, u.InputTokens(), u.InputTokens()-u.CacheRead-written, u.CacheRead, written, u.OutputTokens(), u.Reasoning, u.Total())
}
