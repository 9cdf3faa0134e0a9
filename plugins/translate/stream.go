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

// ProviderError is the error of a provider that reports a failure.
type ProviderError struct{ *provider.Failure }

func (f *ProviderError) Error() string { return "provider: " + string(f.Code) }

// BuildResponse returns the plain answer that write tells a Writer for the client's API of c. If
// write returns a *Failed, that is the answer's error; any other error says that the
// provider's answer cannot be understood.
func BuildResponse(c *provider.Call, write func(*Writer) error) (*provider.Response, error) {
	w := newWriter(c)
	w.plain = true
	if err := write(w); err != nil {
		w.refuse(err)
	}
	w.Done()
	if w.fail != nil {
		return &provider.Response{Usage: w.usage, UsageInvalid: w.suspect, Tier: w.reports.Tier(), Err: w.fail}, nil
	}
	return &provider.Response{Usage: w.usage, UsageInvalid: w.suspect, Tier: w.reports.Tier(), Body: []byte(w.fill(w.api.answer, new(block), ""))}, nil
}

// NewStream returns the translation of an event stream: read tells the Writer what an event that
// has data says. Its errors mean what those of Answer's write do.
func NewStream(_ context.Context, c *provider.Call, read func(*sse.Event, *Writer) error) provider.Stream {
	return &stream{newWriter(c), read}
}

type stream struct {
	*Writer
	read func(*sse.Event, *Writer) error
}

// Close implements provider.Stream.
func (*stream) Close() {}

// Translate implements provider.Stream.
func (s *stream) Translate(events []byte) (provider.Delta, error) {
	s.data.Reset()
	s.tail.Reset()
	if len(events) == 0 && s.finished {
		s.Done()
	}
	for len(events) > 0 && !s.done && s.fail == nil {
		var one []byte
		one, events = sse.CutEvent(events)
		if e := sse.ParseEvent(one); e.HasData {
			if err := s.read(&e, s.Writer); err != nil {
				s.refuse(err)
			}
		}
	}
	return provider.Delta{
		Data: s.data.Bytes(), Terminal: s.tail.Bytes(), Usage: s.usage, UsageInvalid: s.suspect, Tier: s.reports.Tier(),
		Output: s.meter.Output(), Done: s.done, Err: s.fail,
	}, nil
}

func newWriter(c *provider.Call) *Writer {
	w := &Writer{
		ID: strings.ToLower(rand.Text()), Created: time.Now().Unix(), call: c, api: apis[c.Endpoint], values: map[string]string{"model": clientModel(c)},
		single: takesOneCall(c.Body), reports: normalize.UsageReports{Endpoint: c.Endpoint}, meter: provider.NewOutputEstimator(c),
	}
	if c.IncludeUsage {
		w.values["later"] = `,"usage":null`
	}
	return w
}

// clientModel returns the client's name of the model, as JSON.
func clientModel(c *provider.Call) string {
	return cmp.Or(string(rawjson.Find(c.Body, "model")), rawjson.Quote(c.Model))
}

// takesOneCall reports whether a client wants to be asked for one call of a tool at a time.
func takesOneCall(body []byte) bool {
	return string(rawjson.Find(body, "parallel_tool_calls")) == "false" ||
		string(rawjson.Find(rawjson.Find(body, "tool_choice"), "disable_parallel_tool_use")) == "true"
}

// refuse ends the answer with the failure in err. Without one the provider's answer cannot be
// understood. What came before it is charged.
func (w *Writer) refuse(err error) {
	f := &ProviderError{normalize.InvalidResponse()}
	errors.As(err, &f)
	if w.fail == nil {
		w.fail = f.Failure
		w.fail.NotCharged = w.meter.Bytes() == 0 && (w.usage == nil || w.usage.Total() == 0)
	}
}

// wholeRunes returns the length of text without a character at its end that is cut.
func wholeRunes(text []byte) int {
	for n := max(len(text)-utf8.UTFMax, 0); n < len(text); n++ {
		if !utf8.FullRune(text[n:]) {
			return n
		}
	}
	return len(text)
}
