package sse

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// maxExtractedJSONValueLength is the length in bytes of the longest value that findField returns.
const maxExtractedJSONValueLength = 128

// ErrorWriter produces the events that end a partially sent stream with an error. In the
// Responses API those events must repeat the response's ID and continue its sequence numbers, so
// the ErrorWriter observes everything that is sent to the client.
//
// An ErrorWriter is ready for use once Format and Request are set. It is not safe for
// concurrent use.
type ErrorWriter struct {
	Format  bulkhead.APIFormat
	Request bulkhead.RequestID

	responseID   string // empty until a response.created event has been observed
	model        string // model name from the response.created event
	createdAt    int64  // creation time of the response in Unix seconds
	nextSequence int64  // sequence number of the next event
}

// Observe inspects the next bytes that are sent to the client, which may be complete events or
// part of a large event. It searches for a few fields instead of parsing JSON, because the
// supervisor calls it and must not parse a tenant's data.
func (w *ErrorWriter) Observe(sent []byte) {
	if w.Format != bulkhead.OpenAIResponses {
		return
	}

	if w.model == "" {
		// These fields are in the first event, response.created.
		_, response, _ := bytes.Cut(sent, []byte(`"response"`))
		w.responseID = cmp.Or(w.responseID, findField(response, `"id"`))
		w.createdAt = cmp.Or(w.createdAt, findInteger(response, `"created_at"`))
		w.model = findField(response, `"model"`)
	}

	const sequenceKey = `"sequence_number"`
	for {
		at := bytes.Index(sent, []byte(sequenceKey))
		if at < 0 {
			return
		}
		w.nextSequence = findInteger(sent[at:], sequenceKey) + 1
		sent = sent[at+len(sequenceKey):]
	}
}

// findField returns the string or number that follows the first occurrence of quotedKey in data.
// It returns "" if the value is missing, null, truncated or longer than maxExtractedJSONValueLength. Text
// inside a JSON string cannot match the key, because its quotes are escaped.
func findField(data []byte, quotedKey string) string {
	_, value, _ := bytes.Cut(data, []byte(quotedKey))
	value = bytes.TrimPrefix(bytes.TrimLeft(value, ": "), []byte(`"`))
	end := bytes.IndexAny(value[:min(len(value), maxExtractedJSONValueLength+1)], "\",} \r\n")
	if end < 0 || string(value[:end]) == "null" {
		return ""
	}
	return string(value[:end])
}

// findInteger is like findField for an integer. It returns 0 if there is none.
func findInteger(data []byte, quotedKey string) int64 {
	n, _ := strconv.ParseInt(findField(data, quotedKey), 10, 64)
	return n
}

// ErrorEvents returns the events that end the stream with failure, in the stream's API format.
//
// A stream of the Responses API ends with two events, because clients disagree on which of them
// to read. Codex reads only response.failed and expects OpenAI's codes there. LangChain and the
// SDKs read only the error event and raise its "error" field. This was observed with Codex 0.169,
// openai 6.49 for Node, openai-go 3.52, @langchain/openai 1.6 and ai 7.
func (w *ErrorWriter) ErrorEvents(failure *bulkhead.Error) []byte {
	switch w.Format {
	case bulkhead.Anthropic:
		return formatEvent("error", failure.Body(bulkhead.Anthropic, w.Request))
	case bulkhead.OpenAIResponses:
		return w.responsesErrorEvents(failure)
	}
	return formatEvent("", failure.Body(bulkhead.OpenAI, w.Request))
}

// responsesErrorEvents implements ErrorEvents for the Responses API.
func (w *ErrorWriter) responsesErrorEvents(failure *bulkhead.Error) []byte {
	response := responseObject{
		ID:        w.responseID,
		Object:    "response",
		CreatedAt: cmp.Or(w.createdAt, time.Now().Unix()),
		Status:    "in_progress",
		Model:     w.model,
		Output:    []struct{}{},
	}

	var created []byte
	if response.ID == "" {
		// The SDKs reject response.failed unless response.created came first, so send that event too.
		response.ID = "resp_" + strings.TrimPrefix(string(w.Request), "req_")
		created = formatJSONEvent("response.created", responseEvent{"response.created", w.nextSequence, response})
		w.nextSequence++
	}

	response.Status = "failed"
	response.Error = &responseError{Code: failure.ResponsesCode(), Message: failure.Message}
	if failure.Kind == bulkhead.RateLimited && failure.RetryAfter > 0 {
		// Codex parses the delay from this exact wording.
		response.Error.Message += " Try again in " + strconv.FormatFloat(failure.RetryAfter.Seconds(), 'f', -1, 64) + "s."
	}
	failed := formatJSONEvent("response.failed", responseEvent{"response.failed", w.nextSequence, response})

	detail := failure.OpenAIDetail(w.Request)
	last := formatJSONEvent("error", errorEvent{
		Type:     "error",
		Sequence: w.nextSequence + 1,
		Code:     detail.Code,
		Message:  failure.Message,
		Param:    detail.Param,
		Error:    detail,
	})
	return slices.Concat(created, failed, last)
}

// formatEvent returns a server-sent event with a single data line. An empty name omits the
// "event:" line.
func formatEvent(name string, data []byte) []byte {
	if name != "" {
		name = "event: " + name + "\n"
	}
	return slices.Concat([]byte(name), []byte("data: "), data, []byte("\n\n"))
}

// formatJSONEvent returns a server-sent event whose data is the JSON encoding of payload.
func formatJSONEvent(name string, payload any) []byte {
	data, err := json.Marshal(payload)
	if err != nil {
		panic("internal error: encode error event: " + err.Error())
	}
	return formatEvent(name, data)
}

// responseEvent is an event of the Responses API that carries the response object.
type responseEvent struct {
	Type     string         `json:"type"`
	Sequence int64          `json:"sequence_number"`
	Response responseObject `json:"response"`
}

// responseObject has the fields that typed clients require in every object of the Responses API.
type responseObject struct {
	ID                string         `json:"id"`
	Object            string         `json:"object"`
	CreatedAt         int64          `json:"created_at"`
	Status            string         `json:"status"`
	Error             *responseError `json:"error"`
	IncompleteDetails *struct{}      `json:"incomplete_details"`
	Model             string         `json:"model"`
	Output            []struct{}     `json:"output"`
	Usage             *struct{}      `json:"usage"`
}

// responseError is the "error" field of a failed response.
type responseError struct {
	Code    bulkhead.Code `json:"code"`
	Message string        `json:"message"`
}

// errorEvent is the "error" event of the Responses API.
type errorEvent struct {
	Type     string                     `json:"type"`
	Sequence int64                      `json:"sequence_number"`
	Code     *bulkhead.Code             `json:"code"`
	Message  string                     `json:"message"`
	Param    *string                    `json:"param"`
	Error    bulkhead.OpenAIErrorDetail `json:"error"`
}
