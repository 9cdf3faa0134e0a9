package bulkhead

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Started is an event stream that a client has begun to receive. It notes what the
// events must repeat that end the stream with an error. A Started with Shape and Request
// set is ready; its methods must not be called concurrently.
type Started struct {
	Format  APIFormat
	Request RequestID

	response string // id of the running response; "" = none was announced
	model    string
	created  int64 // Unix time in seconds
	next     int64 // sequence number of the next event
}

// Sent notes the next bytes that the client gets: whole events, or a part of a long
// one. It looks for a few members of OpenAIResponses and parses nothing.
func (s *Started) Sent(p []byte) {
	if s.Format != OpenAIResponses {
		return
	}
	if s.model == "" { // members of the first event, response.created
		_, response, _ := bytes.Cut(p, []byte(`"response"`))
		s.response = cmp.Or(s.response, member(response, `"id"`))
		s.created = cmp.Or(s.created, number(member(response, `"created_at"`)))
		s.model = member(response, `"model"`)
	}
	for key := []byte(`"sequence_number"`); ; {
		at := bytes.Index(p, key)
		if at < 0 {
			return
		}
		s.next = number(member(p[at:], string(key))) + 1
		p = p[at+len(key):]
	}
}

// member returns the text or number of the first member in p with the name, which is
// quoted; "" if it is missing, null, not whole, or longer than 128 bytes. Text within a
// string cannot be taken for a member: its quotes are escaped.
func member(p []byte, name string) string {
	_, p, _ = bytes.Cut(p, []byte(name))
	p = bytes.TrimPrefix(bytes.TrimLeft(p, ": "), []byte(`"`))
	end := bytes.IndexAny(p[:min(len(p), 129)], "\",} \r\n")
	if end < 0 || string(p[:end]) == "null" {
		return ""
	}
	return string(p[:end])
}

func number(s string) int64 {
	n, _ := strconv.ParseInt(s, 10, 64) // not a number: 0
	return n
}

// Fail returns the events that end the stream with e, in the form of its API.
//
// A stream of the Responses API ends with two, because each is overlooked by some:
// Codex reads response.failed only, with OpenAI's own codes; LangChain and the SDKs the
// error only, and they raise it for its member "error". (Tried with Codex 0.169, openai
// 6.49 for Node, openai-go 3.52, @langchain/openai 1.6 and ai 7.)
func (s *Started) Fail(e *Error) []byte {
	switch s.Format {
	case Anthropic:
		return event("error", e.Body(Anthropic, s.Request))
	case OpenAIResponses:
		return s.failResponse(e)
	}
	return event("", e.Body(OpenAI, s.Request))
}

func event(name string, data []byte) []byte {
	if name != "" {
		name = "event: " + name + "\n"
	}
	return slices.Concat([]byte(name), []byte("data: "), data, []byte("\n\n"))
}

func (s *Started) failResponse(e *Error) []byte {
	r := response{
		ID: s.response, Object: "response", CreatedAt: cmp.Or(s.created, time.Now().Unix()), Status: "in_progress", Model: s.model, Output: []struct{}{},
	}
	var out []byte
	if r.ID == "" { // SDKs want a response to begin before it fails
		r.ID = "resp_" + strings.TrimPrefix(string(s.Request), "req_")
		out = event("response.created", mustJSON(responseEvent{"response.created", s.next, r}))
		s.next++
	}
	r.Status, r.Error = "failed", &responseFault{e.responsesCode(), e.Message}
	if e.Kind == RateLimited && e.RetryAfter > 0 { // Codex reads the wait from these words
		r.Error.Message += " Try again in " + strconv.FormatFloat(e.RetryAfter.Seconds(), 'f', -1, 64) + "s."
	}
	detail := e.openAIDetail(s.Request)
	return slices.Concat(out,
		event("response.failed", mustJSON(responseEvent{"response.failed", s.next, r})),
		event("error", mustJSON(errorEvent{"error", s.next + 1, e.Code, e.Message, detail.Param, detail})))
}

type responseEvent struct {
	Type     string   `json:"type"`
	Sequence int64    `json:"sequence_number"`
	Response response `json:"response"`
}

// response has the members of a response that typed clients want in every one.
type response struct {
	ID                string         `json:"id"`
	Object            string         `json:"object"`
	CreatedAt         int64          `json:"created_at"`
	Status            string         `json:"status"`
	Error             *responseFault `json:"error"`
	IncompleteDetails *struct{}      `json:"incomplete_details"`
	Model             string         `json:"model"`
	Output            []struct{}     `json:"output"`
	Usage             *struct{}      `json:"usage"`
}

type responseFault struct {
	Code    Code   `json:"code"`
	Message string `json:"message"`
}

type errorEvent struct {
	Type     string       `json:"type"`
	Sequence int64        `json:"sequence_number"`
	Code     Code         `json:"code"`
	Message  string       `json:"message"`
	Param    *string      `json:"param"`
	Error    openAIDetail `json:"error"`
}

// overloaded is the code with which Codex ends and advises to take another model.
const overloaded Code = "server_is_overloaded"

// responsesCode returns e's code in the words of OpenAI's Responses API. Agents act on
// them: Codex asks again after server_error and rate_limit_exceeded, and ends with the
// others (codex-rs/codex-api/src/sse/responses_error.rs).
func (e *Error) responsesCode() Code {
	switch e.Kind {
	case RateLimited:
		return "rate_limit_exceeded"
	case QuotaExhausted:
		return "insufficient_quota"
	case UpstreamRefused:
		if e.Code == CodeUpstreamQuotaExhausted {
			return "insufficient_quota"
		}
		return overloaded
	case Internal, Upstream, Unavailable, UpstreamTimeout:
		if e.Code == CodeUpstreamOverloaded {
			return overloaded
		}
		return "server_error"
	case InvalidRequest:
		if s := string(e.Code); e.Code == CodeContextLengthExceeded || strings.Contains(s, "image") || strings.HasSuffix(s, "_policy") {
			return e.Code // one of the API's own
		}
	}
	return "invalid_prompt"
}
