package sse_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

func TestErrorEventsUseClientAPIFormat(t *testing.T) {
	e := &bulkhead.Error{Kind: bulkhead.Upstream, Code: bulkhead.CodeUpstreamInterrupted, Message: "m"}
	for shape, want := range map[bulkhead.APIFormat]string{
		bulkhead.OpenAI:    `data: {"error":{"message":"m","type":"server_error","param":null,"code":"upstream_interrupted","request_id":"req_1"}}` + "\n\n",
		bulkhead.Anthropic: "event: error\n" + `data: {"type":"error","error":{"type":"api_error","message":"m","details":{"error_code":"upstream_interrupted"}},"request_id":"req_1"}` + "\n\n",
	} {
		s := sse.ErrorWriter{Format: shape, Request: "req_1"}
		s.Observe([]byte("data: {}\n\n"))
		if got := string(s.ErrorEvents(e)); got != want {
			t.Errorf("shape %d: %s", shape, got)
		}
	}
}

// responseEvent holds the fields that clients read from the events that end a response.
type responseEvent struct {
	Type     string
	Sequence int `json:"sequence_number"`
	Code     string
	Response struct {
		ID, Model, Status string
		Created           int `json:"created_at"`
		Output            []any
		Error             *struct{ Code, Message string }
	}
	Error struct{ Type, Code, Message string }
}

func parseResponseEvents(t *testing.T, events []byte) (out []responseEvent) {
	t.Helper()
	for event := range strings.SplitSeq(strings.TrimSuffix(string(events), "\n\n"), "\n\n") {
		name, data, ok := strings.Cut(event, "\ndata: ")
		var e responseEvent
		if err := json.Unmarshal([]byte(data), &e); !ok || err != nil || name != "event: "+e.Type {
			t.Fatalf("%q: %v", event, err)
		}
		out = append(out, e)
	}
	return out
}

func TestFailureEventKeepsResponseIDAndSequenceNumbersOfTheStream(t *testing.T) {
	e := &bulkhead.Error{Kind: bulkhead.InvalidRequest, Code: bulkhead.CodeContextLengthExceeded, Message: "m"}
	trap := `"delta":"\"sequence_number\":99,\"id\":\"x\""`
	for name, sent := range map[string][]string{
		"OpenAI": {
			"event: response.created\n", `data: {"type":"response.created","sequence_number":0,"response":{"id":"resp_1","object":"response","created_at":7,"instructions":"\"model\":\"no\"","model":"m1","tools":[{"id":"t"}]}}` + "\n\n",
			`data: {"type":"response.output_text.delta","sequence_number":1,"item_id":"msg_1",` + trap + "}\n\n" + `data: {"type":"x","sequence_number":2,"item_id":"msg_1"}` + "\n\n", ": keep-alive\n\n",
		},
		"sorted, with blanks": {
			`data: {"response": {"created_at": 7, "id": "resp_1", "model": "m1", "object": "response"}, "sequence_number": 0, "type": "response.created"}` + "\n\n",
			`data: {` + trap + `, "item_id": "msg_1", "sequence_number": 2, "type": "response.output_text.delta"}` + "\n\n",
		},
	} {
		s := sse.ErrorWriter{Format: bulkhead.OpenAIResponses, Request: "req_1"}
		for _, p := range sent {
			s.Observe([]byte(p))
		}
		got := parseResponseEvents(t, s.ErrorEvents(e))
		if len(got) != 2 || got[0].Type != "response.failed" || got[0].Sequence != 3 || got[1].Type != "error" || got[1].Sequence != 4 {
			t.Fatalf("%s: %+v", name, got)
		}
		r := got[0].Response
		if r.ID != "resp_1" || r.Model != "m1" || r.Created != 7 || r.Status != "failed" || r.Output == nil || r.Error.Code != "context_length_exceeded" || r.Error.Message != "m" {
			t.Errorf("%s: %+v", name, r)
		}
		if got[1].Code != string(e.Code) || got[1].Error.Code != r.Error.Code || got[1].Error.Type != "invalid_request_error" {
			t.Errorf("%s: %+v", name, got[1])
		}
	}
}

func TestResponseCreatedEventIsSentBeforeFailureEventIfStillMissing(t *testing.T) {
	s := sse.ErrorWriter{Format: bulkhead.OpenAIResponses, Request: "req_1"}
	s.Observe([]byte(": keep-alive\n\n"))
	got := parseResponseEvents(t, s.ErrorEvents(bulkhead.AsError(nil)))
	if len(got) != 3 || got[0].Type != "response.created" || got[0].Response.ID != "resp_1" || got[0].Response.Error != nil || got[1].Response.ID != "resp_1" || got[2].Sequence != 2 {
		t.Errorf("%+v", got)
	}
}

// Codex retries after server_error and rate_limit_exceeded, and stops after all other codes.
func TestFailedResponseUsesCodesOfResponsesAPI(t *testing.T) {
	for code, want := range map[bulkhead.Code]string{
		bulkhead.CodeUpstreamInterrupted:    "server_error",
		bulkhead.CodeUpstreamRateLimited:    "rate_limit_exceeded",
		bulkhead.CodeUpstreamOverloaded:     "server_is_overloaded",
		bulkhead.CodeUpstreamNotFound:       "server_is_overloaded",
		bulkhead.CodeUpstreamQuotaExhausted: "insufficient_quota",
		bulkhead.CodeLimitReached:           "insufficient_quota",
		bulkhead.CodeKeyRevoked:             "invalid_prompt",
		bulkhead.CodeUpstreamInvalidRequest: "invalid_prompt",
		bulkhead.CodeContextLengthExceeded:  "context_length_exceeded",
		bulkhead.CodeWorkerDraining:         "server_error",
	} {
		s := sse.ErrorWriter{Format: bulkhead.OpenAIResponses, Request: "req_1"}
		e := bulkhead.NewError(code, "m.")
		e.RetryAfter = 1500 * time.Millisecond
		got := parseResponseEvents(t, s.ErrorEvents(e))[1].Response.Error
		if got.Code != want || strings.HasSuffix(got.Message, " Try again in 1.5s.") != (want == "rate_limit_exceeded") {
			t.Errorf("%s: %+v, want %s", code, got, want)
		}
	}
}
