// Package convert gives a response the form that the client requested when the provider has sent
// another. Some servers support only streaming or only unary responses, and some ignore a request
// for base64 embeddings.
//
// ToStream turns a unary response into events, FromStream merges events into a unary response, and
// Base64Encoder re-encodes embeddings. Document finds the end of a unary response as it arrives.
// Text, tool calls, finish reasons and usage are preserved. The package handles only the client's
// API, so it runs after any adapter.
package convert

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"strconv"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

var errInvalidResponse = errors.New("not a valid response of this endpoint")

// ToStream converts a unary response of the endpoint into a complete event stream. includeUsage
// tells whether the client asked for usage in the stream. It needs about three times the size of
// body in memory.
func ToStream(endpoint bulkhead.Endpoint, body []byte, includeUsage bool) ([]byte, error) {
	body = bytes.ReplaceAll(body, []byte("\n"), []byte(" ")) // the data of an event must be one line

	var w eventWriter
	switch endpoint {
	case bulkhead.ChatCompletions, bulkhead.Completions:
		w.writeCompletion(body, includeUsage)
	case bulkhead.Responses:
		w.writeResponse(body)
	default:
		return nil, errInvalidResponse
	}
	if w.hasInvalidEvent {
		return nil, errInvalidResponse
	}
	return w.buf.Bytes(), nil
}

// eventWriter builds an event stream.
type eventWriter struct {
	buf                bytes.Buffer
	nextSequenceNumber int  // sequence_number of the next event of the Responses API
	hasInvalidEvent    bool // an event is not valid JSON, because part of the response had the wrong type
}

// writeCompletion writes a chat or text completion as a single chunk, followed by its usage.
func (w *eventWriter) writeCompletion(completion []byte, includeUsage bool) {
	var choices [][]byte
	eachElement(completion, "choices", func(_ string, choice []byte) {
		choices = append(choices, toStreamingChoice(choice))
	})

	envelope := withMembers(completion, "choices", "[]", "usage", "null")
	if string(rawjson.Find(completion, "object")) == `"chat.completion"` {
		envelope = withMembers(envelope, "object", `"chat.completion.chunk"`)
	}

	w.writeData(withMembers(envelope, "choices", jsonArray(choices)))
	if usage := rawjson.Find(completion, "usage"); includeUsage && !rawjson.IsNull(usage) {
		w.writeData(withMembers(envelope, "usage", string(usage)))
	}
	w.buf.WriteString("data: [DONE]\n\n")
}

// toStreamingChoice turns the message of a chat choice into a delta. The choice of a text completion
// already has the form of a chunk.
func toStreamingChoice(choice []byte) []byte {
	message := rawjson.Find(choice, "message")
	if message == nil {
		return choice
	}

	var calls [][]byte
	eachElement(message, "tool_calls", func(index string, call []byte) {
		calls = append(calls, withMembers(call, "index", index))
	})
	if calls != nil {
		message = withMembers(message, "tool_calls", jsonArray(calls))
	}
	// openai-node fails on a chunk that still has a message.
	return withMembers(rawjson.RemoveMember(choice, "message"), "delta", string(message))
}

// writeResponse writes an object of the Responses API as the events from which clients rebuild it.
func (w *eventWriter) writeResponse(response []byte) {
	created := withMembers(response, "status", `"in_progress"`, "output", "[]", "usage", "null")
	w.writeEvent("response.created", "response", string(created))
	eachElement(response, "output", w.writeOutputItem)

	final := "response.completed"
	if string(rawjson.Find(response, "status")) == `"incomplete"` {
		final = "response.incomplete"
	}
	w.writeEvent(final, "response", string(response))
}

// writeOutputItem writes the events of the output item with the given index.
func (w *eventWriter) writeOutputItem(index string, item []byte) {
	id := string(rawjson.Find(item, "id"))
	arguments := rawjson.Find(item, "arguments")

	added := withMembers(item, "status", `"in_progress"`)
	if arguments != nil {
		added = withMembers(added, "arguments", `""`)
	} else if rawjson.Find(item, "content") != nil {
		added = withMembers(added, "content", "[]")
	}
	w.writeEvent("response.output_item.added", "output_index", index, "item", string(added))

	if arguments != nil {
		w.writeEvent("response.function_call_arguments.delta", "output_index", index, "item_id", id, "delta", string(arguments))
	}
	eachElement(item, "content", func(partIndex string, part []byte) {
		w.writeContentPart([]string{"output_index", index, "item_id", id, "content_index", partIndex}, part)
	})
	w.writeEvent("response.output_item.done", "output_index", index, "item", string(item))
}

// writeContentPart writes the events of a content part. position alternates the names and values of the JSON members
// that say which output item and part the events belong to.
func (w *eventWriter) writeContentPart(position []string, part []byte) {
	write := func(name string, members ...string) { w.writeEvent(name, slices.Concat(position, members)...) }
	if text := rawjson.Find(part, "text"); text != nil {
		write("response.content_part.added", "part", string(withMembers(part, "text", `""`)))
		write("response.output_text.delta", "delta", string(text), "logprobs", "[]")
	} else {
		write("response.content_part.added", "part", string(part))
	}
	write("response.content_part.done", "part", string(part))
}

// writeEvent writes an event of the Responses API. members alternates names and JSON values.
func (w *eventWriter) writeEvent(name string, members ...string) {
	envelope := `{"type":"` + name + `","sequence_number":` + strconv.Itoa(w.nextSequenceNumber) + `}`
	w.nextSequenceNumber++
	w.buf.WriteString("event: " + name + "\n")
	w.writeData(withMembers([]byte(envelope), members...))
}

// writeData writes the data line that ends an event.
func (w *eventWriter) writeData(data []byte) {
	w.hasInvalidEvent = w.hasInvalidEvent || !json.Valid(data)
	w.buf.Grow(len(data) + len("data: \n\n"))
	w.buf.WriteString("data: ")
	w.buf.Write(data)
	w.buf.WriteString("\n\n")
}

// eachElement calls fn with the decimal index and the value of each element of the named array in a
// JSON object. It does nothing if that member is not an array.
func eachElement(object []byte, name string, fn func(index string, element []byte)) {
	i := 0
	_ = rawjson.EachElement(rawjson.Find(object, name), func(element []byte) bool {
		fn(strconv.Itoa(i), element)
		i++
		return true
	})
}

func jsonArray(elements [][]byte) string {
	return "[" + string(bytes.Join(elements, []byte(","))) + "]"
}

// withMembers returns a copy of a non-empty JSON object with members replaced or added. members
// alternates names and JSON values.
func withMembers(object []byte, members ...string) []byte {
	var edits []rawjson.Edit
	for member := range slices.Chunk(members, 2) {
		name, value := member[0], member[1]
		edit := rawjson.InsertMember(object, name, value)
		_ = rawjson.EachMember(object, func(key []byte, start, end int) bool { // writeData detects invalid JSON
			if string(key) == name {
				edit = rawjson.Edit{Start: start, End: end, Text: value}
			}
			return true
		})
		edits = append(edits, edit)
	}
	return rawjson.Splice(object, edits)
}
