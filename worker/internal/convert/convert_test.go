package convert

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

func wantJSON(t *testing.T, got []byte, want string) {
	t.Helper()
	var g, w any
	if err := json.Unmarshal(got, &g); err != nil {
		t.Fatalf("%v in %s", err, got)
	}
	if err := json.Unmarshal([]byte(want), &w); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(g, w) {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func event(data string) string { return "data: " + data + "\n\n" }

const doneEvent = "data: [DONE]\n\n"

func TestStreamedChunksAreMergedIntoOneResponse(t *testing.T) {
	const head = `"id":"c1","object":"chat.completion.chunk","created":1,"model":"m"`
	for _, tc := range []struct {
		endpoint     bulkhead.Endpoint
		events, want string
	}{
		{
			bulkhead.ChatCompletions,
			": hi\n\n" + event(`{`+head+`,"choices":[{"index":0,"delta":{"role":"assistant","content":"H\u00e9 "},"finish_reason":null,"logprobs":{"content":[{"token":"a"}]}}],"usage":null}`) +
				event(`{`+head+`,"choices":[{"index":1,"delta":{"role":"assistant","content":"B"}}]}`) +
				event(`{`+head+`,"choices":[{"index":0,"delta":{"content":"\"<x>\""},"finish_reason":"stop","logprobs":{"content":[{"token":"b"}]}},{"index":1,"delta":{},"finish_reason":"length"}]}`) +
				event(`{`+head+`,"choices":[],"usage":{"total_tokens":3}}`) + doneEvent,
			`{"id":"c1","object":"chat.completion","created":1,"model":"m","usage":{"total_tokens":3},"choices":[
				{"index":0,"message":{"role":"assistant","content":"Hé \"<x>\""},"finish_reason":"stop","logprobs":{"content":[{"token":"a"},{"token":"b"}]}},
				{"index":1,"message":{"role":"assistant","content":"B"},"finish_reason":"length"}]}`,
		},
		{
			bulkhead.ChatCompletions,
			event(`{"choices":[{"index":0,"delta":{"role":"assistant","content":null,"tool_calls":[{"index":0,"id":"a","type":"function","function":{"name":"f","arguments":""}}]}}]}`) +
				event(`{"choices":[{"index":0,"delta":{"tool_calls":[{"index":1,"id":"b","type":"function","function":{"name":"g","arguments":"{}"}}]}}]}`) +
				event(`{"choices":[{"index":0,"delta":{"tool_calls":[{"index":0,"function":{"arguments":"{\"x\":"}}]}}]}`) +
				event(`{"choices":[{"index":0,"delta":{"tool_calls":[{"index":0,"function":{"arguments":"1}"}}]},"finish_reason":"tool_calls"}]}`) + doneEvent,
			`{"object":"chat.completion","choices":[{"index":0,"message":{"role":"assistant","content":null,"tool_calls":[
				{"index":0,"id":"a","type":"function","function":{"name":"f","arguments":"{\"x\":1}"}},
				{"index":1,"id":"b","type":"function","function":{"name":"g","arguments":"{}"}}]},"finish_reason":"tool_calls"}]}`,
		},
		{
			bulkhead.Completions,
			event(`{"object":"text_completion","choices":[{"index":0,"text":"a"}]}`) + event(`{"choices":[{"text":"b","finish_reason":"stop"}]}`) + doneEvent,
			`{"object":"text_completion","choices":[{"index":0,"text":"ab","finish_reason":"stop"}]}`,
		},
		{bulkhead.Responses, "event: x\n" + event(`{"type":"response.created","response":{}}`) + event(`{"type":"response.incomplete","response":{"id":"r"}}`), `{"id":"r"}`},
	} {
		got, err := FromStream(tc.endpoint, []byte(tc.events))
		if err != nil {
			t.Fatal(err)
		}
		wantJSON(t, got, tc.want)
	}
	for _, e := range []bulkhead.Endpoint{bulkhead.ChatCompletions, bulkhead.Responses, bulkhead.Embeddings} {
		if got, err := FromStream(e, []byte(event(`{"type":"x"}`))); err == nil {
			t.Errorf("%s: an empty stream became %s", e, got)
		}
	}
}

func TestStreamRoundTripPreservesResponse(t *testing.T) {
	for _, tc := range []struct {
		endpoint bulkhead.Endpoint
		response string
	}{
		{bulkhead.ChatCompletions, `{"id":"c1","object":"chat.completion","choices":[
			{"index":0,"message":{"role":"assistant","content":"a\nb"},"finish_reason":"stop"},
			{"index":1,"message":{"role":"assistant","content":null,"tool_calls":[{"index":0,"id":"a","type":"function","function":{"name":"f","arguments":"{}"}}]},"finish_reason":"tool_calls"}],
			"usage":{"total_tokens":3}}`},
		{bulkhead.Completions, `{"id":"c1","object":"text_completion","choices":[{"index":0,"text":"a","finish_reason":"stop"}],"usage":{"total_tokens":3}}`},
		{bulkhead.Responses, `{"id":"r","object":"response","status":"completed","output":[
			{"type":"reasoning","id":"i1","summary":[]},
			{"type":"function_call","id":"i2","call_id":"a","name":"f","arguments":"{}","status":"completed"},
			{"type":"message","id":"i3","role":"assistant","status":"completed","content":[{"type":"output_text","text":"hi","annotations":[]},{"type":"refusal","refusal":"no"}]}],
			"usage":{"total_tokens":3}}`},
	} {
		events, err := ToStream(tc.endpoint, []byte(tc.response), true)
		if err != nil {
			t.Fatal(err)
		}
		back, err := FromStream(tc.endpoint, events)
		if err != nil {
			t.Fatal(err)
		}
		wantJSON(t, back, tc.response)
		if tc.endpoint == bulkhead.Responses {
			wantResponseEvents(t, events, tc.response)
		} else if hidden, _ := ToStream(tc.endpoint, []byte(tc.response), false); bytes.Contains(hidden, []byte("total_tokens")) || bytes.Contains(hidden, []byte("message")) || !bytes.HasSuffix(hidden, []byte(doneEvent)) {
			t.Errorf("unrequested usage, or a message beside the delta: %s", hidden)
		}
	}
}

// wantResponseEvents checks the order of the events, and that the output items in them match the response.
func wantResponseEvents(t *testing.T, events []byte, response string) {
	t.Helper()
	var names []string
	var output []any
	for len(events) > 0 {
		var one []byte
		one, events = sse.CutEvent(events)
		var e struct {
			Type           string
			SequenceNumber int `json:"sequence_number"`
			Item           any
			Part, Text     any
			Delta          string
		}
		raw := sse.ParseEvent(one)
		if err := json.Unmarshal(raw.Data, &e); err != nil || e.Type != string(raw.Name) || e.SequenceNumber != len(names) {
			t.Fatalf("event %d: %v in %s", len(names), err, one)
		}
		names = append(names, strings.TrimPrefix(e.Type, "response."))
		if e.Type == "response.output_item.done" {
			output = append(output, e.Item)
		}
	}
	want := "created" +
		" output_item.added output_item.done" +
		" output_item.added function_call_arguments.delta output_item.done" +
		" output_item.added content_part.added output_text.delta content_part.done content_part.added content_part.done output_item.done" +
		" completed"
	if got := strings.Join(names, " "); got != want {
		t.Errorf("events\n%s, want\n%s", got, want)
	}
	raw, err := json.Marshal(output)
	if err != nil {
		t.Fatal(err)
	}
	wantJSON(t, raw, string(rawjson.Find([]byte(response), "output")))
}

func TestConvertingInvalidResponseFails(t *testing.T) {
	for body, e := range map[string]bulkhead.Endpoint{
		`{}`:                    bulkhead.Responses,
		`{"output":[1,"x"]}`:    bulkhead.Responses,
		`{"output":[{}, null]}`: bulkhead.Responses,
		`{"choices":[{"message":{"tool_calls":[1]}}]}`: bulkhead.ChatCompletions,
		`{"data":[]}`: bulkhead.Embeddings,
	} {
		if got, err := ToStream(e, []byte(body), true); err == nil {
			t.Errorf("%s becomes %s", body, got)
		}
	}
	if got, err := FromStream(bulkhead.Responses, []byte(event(`{"type":"response.completed"}`))); err == nil {
		t.Errorf("an event without a response becomes %q", got)
	}
}

func TestJSONDocumentEndDetectionAndShorteningAreIndependentOfChunkSize(t *testing.T) {
	long := strings.Repeat(`\\\"x`, 2000)
	list := strings.Repeat(`{"embedding":[0.1,-2e-5],"s":"],"},`, 4000)
	for _, tc := range []struct{ in, outline string }{
		{`{"a":"}\\","b":[{"c":"\""}]}`, `{"a":"}\\","b":[{"c":"\""}]}`},
		{`["{",{}]`, `["{",{}]`},
		{`{"s":"` + long + `","usage":{"n":1}}`, ""},
		{`{"data":[` + list + `{}],"usage":{"n":1}}`, ""},
	} {
		for _, size := range []int{1, 2, 3, 1000, 1 << 20} {
			d := Document{KeepOutline: true}
			in := tc.in + " \n{}"
			n, complete := 0, false
			for at := 0; !complete && at < len(in); at += size {
				var more int
				more, complete = d.Feed([]byte(in[at:min(at+size, len(in))]))
				n += more
			}
			if !complete || n != len(tc.in) {
				t.Errorf("chunks of %d: %d bytes of %d, complete %v", size, n, len(tc.in), complete)
			}
			short := d.Outline()
			if (tc.outline != "" && string(short) != tc.outline) || len(short) > maxAbridgedStringBytes+abridgeArraysAboveBytes+1000 {
				t.Errorf("chunks of %d: outline of %d bytes: %.200s", size, len(short), short)
			}
			if tc.outline == "" && string(rawjson.Find(short, "usage")) != `{"n":1}` {
				t.Errorf("chunks of %d: usage is lost: %s", size, short[max(0, len(short)-100):])
			}
		}
	}
	var d Document
	if n, complete := d.Feed([]byte(`<html>"`)); complete || n != 7 {
		t.Errorf("no document ends after %d bytes", n)
	}
}
