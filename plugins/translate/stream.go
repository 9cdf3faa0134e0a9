package translate

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead/plugins/normalize"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

// ProviderError wraps a failure that the provider reported, so that a callback can return it as an error.
type ProviderError struct{ *provider.Failure }

// Error returns the failure's code.
func (f *ProviderError) Error() string { return "provider: " + string(f.Code) }

// BuildResponse calls write with a Writer and returns the non-streaming response that it wrote, in
// the client's API. If write returns a *ProviderError, the response carries that failure. Any other
// error marks the provider's response as invalid.
func BuildResponse(c *provider.Call, write func(*Writer) error) (*provider.Response, error) {
	w := newWriter(c)
	w.nonStreaming = true
	if err := write(w); err != nil {
		w.abort(err)
	}
	w.Done()

	response := &provider.Response{Usage: w.usage, UsageInvalid: w.usageInvalid, Tier: w.usageReports.Tier(), Err: w.failure}
	if w.failure == nil {
		response.Body = []byte(w.expandTemplate(w.templates.responseBody, new(block), ""))
	}
	return response, nil
}

// NewStream returns a Stream that translates the provider's events to the client's API. It calls
// read for each event that has data. Errors of read are handled as in BuildResponse.
func NewStream(_ context.Context, c *provider.Call, read func(*sse.Event, *Writer) error) provider.Stream {
	return &stream{newWriter(c), read}
}

// stream implements provider.Stream by passing each upstream event to an adapter's callback.
type stream struct {
	*Writer
	readEvent func(*sse.Event, *Writer) error
}

// Close implements provider.Stream.
func (*stream) Close() {}

// Translate implements provider.Stream.
func (s *stream) Translate(events []byte) (provider.Delta, error) {
	s.data.Reset()
	s.finalEventData.Reset()
	if len(events) == 0 && s.hasFinishReason {
		s.Done()
	}
	for len(events) > 0 && !s.done && s.failure == nil {
		var one []byte
		one, events = sse.CutEvent(events)
		if e := sse.ParseEvent(one); e.HasData {
			if err := s.readEvent(&e, s.Writer); err != nil {
				s.abort(err)
			}
		}
	}
	return provider.Delta{
		Data:         s.data.Bytes(),
		Terminal:     s.finalEventData.Bytes(),
		Usage:        s.usage,
		UsageInvalid: s.usageInvalid,
		Tier:         s.usageReports.Tier(),
		Output:       s.outputTokenEstimator.Output(),
		Done:         s.done,
		Err:          s.failure,
	}, nil
}

// newWriter returns a Writer for the API of c's endpoint.
func newWriter(c *provider.Call) *Writer {
	w := &Writer{
		ID:                   strings.ToLower(rand.Text()),
		Created:              time.Now().Unix(),
		call:                 c,
		templates:            templatesByEndpoint[c.Endpoint],
		templateVars:         map[string]string{"model": requestedModelNameJSON(c)},
		allowOnlyOneToolCall: disablesParallelCalls(c.Body),
		usageReports:         normalize.UsageReports{Endpoint: c.Endpoint},
		outputTokenEstimator: provider.NewOutputEstimator(c),
	}
	if c.IncludeUsage {
		w.templateVars["nullUsage"] = `,"usage":null`
	}
	return w
}

// requestedModelNameJSON returns the model name that the client requested, as a JSON string.
func requestedModelNameJSON(c *provider.Call) string {
	return cmp.Or(string(rawjson.Find(c.Body, "model")), rawjson.Quote(c.Model))
}

// disablesParallelCalls reports whether the request body allows at most one tool call per response.
func disablesParallelCalls(body []byte) bool {
	return string(rawjson.Find(body, "parallel_tool_calls")) == "false" ||
		string(rawjson.Find(rawjson.Find(body, "tool_choice"), "disable_parallel_tool_use")) == "true"
}

// abort ends the response with the failure in err, or as an invalid response if err is nil or not
// a *ProviderError. Output that the provider has already generated is charged.
func (w *Writer) abort(err error) {
	f := &ProviderError{normalize.InvalidResponse()}
	errors.As(err, &f)
	if w.failure == nil {
		w.failure = f.Failure
		w.failure.NotCharged = w.outputTokenEstimator.Bytes() == 0 && (w.usage == nil || w.usage.Total() == 0)
	}
}

// lengthWithoutTrailingPartialRune returns the length of text without an incomplete UTF-8 sequence at its end.
func lengthWithoutTrailingPartialRune(text []byte) int {
	for n := max(len(text)-utf8.UTFMax, 0); n < len(text); n++ {
		if !utf8.FullRune(text[n:]) {
			return n
		}
	}
	return len(text)
}
