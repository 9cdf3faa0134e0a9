// Package convert gives an answer the form that the client asked for, where the provider
// chose the other one: Events makes a stream of a plain answer, Plain a plain answer of
// a stream. Document finds the end of a plain answer while it comes.
//
// Nothing that a client reads is lost: texts, calls of tools, finish reasons and usage
// are the provider's. The package knows the client's API only, so it works after every
// adapter. What is no answer of the endpoint is an error.
package convert

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

var errForm = errors.New("it is no answer of this endpoint")

// ToStream returns the plain answer in body as a complete event stream of the endpoint.
// usage says whether the client asked for usage in the stream. It takes three times the
// answer's size of memory.
func ToStream(e bulkhead.Endpoint, body []byte, usage bool) ([]byte, error) {
	body = bytes.ReplaceAll(body, []byte("\n"), []byte(" ")) // an event's data is one line
	var s stream
	switch e {
	case bulkhead.ChatCompletions, bulkhead.Completions:
		s.chunks(body, usage)
	case bulkhead.Responses:
		s.response(body)
	default:
		return nil, errForm
	}
	if s.broken {
		return nil, errForm
	}
	return s.Bytes(), nil
}

// stream collects events.
type stream struct {
	bytes.Buffer
	number int  // of the next event of a response
	broken bool // an event is no JSON, because a part of the answer was not what it should be
}

// chunks writes the answer of a chat or completion: all of it in one chunk.
func (s *stream) chunks(answer []byte, usage bool) {
	var choices []byte
	each(answer, "choices", func(_ string, choice []byte) {
		if message := rawjson.Find(choice, "message"); message != nil { // else a completion, whose chunks have the same form
			var calls []byte
			each(message, "tool_calls", func(i string, call []byte) { calls = element(calls, set(call, "index", i)) })
			if calls != nil {
				message = set(message, "tool_calls", "["+string(calls)+"]")
			}
			choice = set(rawjson.RemoveMember(choice, "message"), "delta", string(message)) // openai-node trips over a message in a chunk
		}
		choices = element(choices, choice)
	})
	head := set(answer, "choices", "[]", "usage", "null")
	if string(rawjson.Find(answer, "object")) == `"chat.completion"` {
		head = set(head, "object", `"chat.completion.chunk"`)
	}
	s.data(set(head, "choices", "["+string(choices)+"]"))
	if used := rawjson.Find(answer, "usage"); usage && !rawjson.IsNull(used) {
		s.data(set(head, "usage", string(used)))
	}
	s.WriteString("data: [DONE]\n\n")
}

// response writes a response with the events that clients build their own copy from.
func (s *stream) response(answer []byte) {
	s.event("response.created", "response", string(set(answer, "status", `"in_progress"`, "output", "[]", "usage", "null")))
	each(answer, "output", func(i string, item []byte) {
		id, begun := string(rawjson.Find(item, "id")), set(item, "status", `"in_progress"`)
		arguments := rawjson.Find(item, "arguments")
		if arguments != nil {
			begun = set(begun, "arguments", `""`)
		} else if rawjson.Find(item, "content") != nil {
			begun = set(begun, "content", "[]")
		}
		s.event("response.output_item.added", "output_index", i, "item", string(begun))
		if arguments != nil {
			s.event("response.function_call_arguments.delta", "output_index", i, "item_id", id, "delta", string(arguments))
		}
		each(item, "content", func(j string, part []byte) {
			begun, text := part, rawjson.Find(part, "text")
			if text != nil {
				begun = set(part, "text", `""`)
			}
			s.event("response.content_part.added", "output_index", i, "item_id", id, "content_index", j, "part", string(begun))
			if text != nil {
				s.event("response.output_text.delta", "output_index", i, "item_id", id, "content_index", j, "delta", string(text), "logprobs", "[]")
			}
			s.event("response.content_part.done", "output_index", i, "item_id", id, "content_index", j, "part", string(part))
		})
		s.event("response.output_item.done", "output_index", i, "item", string(item))
	})
	last := "response.completed"
	if string(rawjson.Find(answer, "status")) == `"incomplete"` {
		last = "response.incomplete"
	}
	s.event(last, "response", string(answer))
}

// event writes an event of the Responses API with members as those of set.
func (s *stream) event(name string, members ...string) {
	s.WriteString("event: " + name + "\n")
	s.data(set([]byte(`{"type":"`+name+`","sequence_number":`+strconv.Itoa(s.number)+`}`), members...))
	s.number++
}

func (s *stream) data(raw []byte) {
	s.broken = s.broken || !json.Valid(raw)
	s.Grow(len(raw) + len("data: \n\n"))
	s.WriteString("data: ")
	s.Write(raw)
	s.WriteString("\n\n")
}

// each calls f with the place and the value of each element of an array, which is the
// member name of the JSON object in raw.
func each(raw []byte, name string, f func(i string, element []byte)) {
	n := 0
	// What is no array has no elements.
	_ = rawjson.EachElement(rawjson.Find(raw, name), func(v []byte) bool {
		f(strconv.Itoa(n), v)
		n++
		return true
	})
}

// element appends an element to those of a JSON array without its brackets.
func element(list, v []byte) []byte {
	if list != nil {
		list = append(list, ',')
	}
	return append(list, v...)
}

// set returns a copy of a JSON object, which has members, with others replaced or added:
// name, raw value, and so on.
func set(raw []byte, members ...string) []byte {
	var edits []rawjson.Edit
	for i := 0; i < len(members); i += 2 {
		e := rawjson.InsertMember(raw, members[i], members[i+1])
		// raw was read before.
		_ = rawjson.EachMember(raw, func(key []byte, start, end int) bool {
			if string(key) == members[i] {
				e = rawjson.Edit{Start: start, End: end, Text: members[i+1]}
			}
			return true
		})
		edits = append(edits, e)
	}
	return rawjson.Splice(raw, edits)
}
