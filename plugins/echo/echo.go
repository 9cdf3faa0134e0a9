// Package echo is the adapter that answers by itself: with the last user message
// of the request. It is the fixture of tests and demonstrations.
//
// It guarantees: the same request gets the same bytes, without clock or chance;
// usage is exact, a token being a word (CountTokens), and InputBound is exactly
// what is charged; the ceiling of output tokens is kept. Answers have the format that the
// request wants, with the message as its first string; fields it does not know are ignored.
//
// How it answers can be switched, by options of the provider (see Info) and, where the
// option directives is "true", by a directive inside the prompt, which wins over
// the options, is not echoed, and counts as prompt tokens like any other words:
//
//	[[echo latency=50ms chunks=10 delay=5ms tokens=100]]
package echo

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/normalize"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

// Version is the adapter's version, bumped with its behaviour.
const Version = "2.0.0"

// CountTokens is the tokenizer: the number of words separated by white space.
func CountTokens(s string) int64 { return int64(len(strings.Fields(s))) }

// Adapter answers by itself. It has no state and is safe for concurrent use.
type Adapter struct{}

// New returns the adapter.
func New() *Adapter { return &Adapter{} }

// Info implements provider.Adapter.
func (*Adapter) Info() provider.Info {
	return provider.Info{
		Name: "echo", Version: Version, Local: true,
		Endpoints: []bulkhead.Endpoint{bulkhead.ChatCompletions, bulkhead.Completions, bulkhead.Embeddings, bulkhead.Responses, bulkhead.Messages},
		Options: []provider.Option{
			{Name: "directives", Doc: "Take directives out of prompts.", Values: []string{"true", "false"}},
			{Name: "latency", Doc: "Wait before the first byte, at most 1h."},
			{Name: "delay", Doc: "Wait before every chunk of text but the first, at most 1h."},
			{Name: "chunks", Doc: "Pieces of text in a stream; default one a word."},
			{Name: "tokens", Doc: "Answer with that many words instead of the message."},
			{Name: "fail", Doc: "Answer with this HTTP status, 400 to 599."},
			{Name: "cut", Doc: "Break off after so many pieces of a stream, or before a plain answer."},
			{Name: "hang", Doc: "Like cut, but wait until the caller gives up."},
			{Name: "tool", Doc: "Answer with a call of the first tool of the request, unless that ends with a result."},
		},
	}
}

// Request implements provider.Adapter. The body stays as it is: Respond reads it again.
func (*Adapter) Request(_ context.Context, c *provider.Call) (*provider.Request, error) {
	q, err := parse(c)
	if err != nil {
		return nil, err
	}
	return &provider.Request{Path: "/" + string(c.Endpoint), Body: c.Body, InputBound: q.input}, nil
}

// event is what Respond says at once: a piece of a stream, or a plain answer.
type event struct {
	ID, Text  string
	Call      string // name of a tool, whose call begins
	Arguments string // of the call
	Usage     bulkhead.Usage
	End       bool
	Finish    translate.FinishReason
}

func tell(raw []byte, w *translate.Writer) error {
	var e event
	if err := json.Unmarshal(raw, &e); err != nil {
		return err
	}
	w.ID, w.Created = e.ID, 1_700_000_000 // not the clock's
	w.Usage(e.Usage)
	w.Text(e.Text)
	if e.Call != "" {
		w.ToolCall("", "", e.Call)
	}
	w.Arguments("", e.Arguments)
	if e.End {
		w.Finish(e.Finish, "")
		w.Done()
	}
	return nil
}

// Response implements provider.Adapter.
func (*Adapter) Response(_ context.Context, c *provider.Call, r *provider.UpstreamResponse) (*provider.Response, error) {
	switch {
	case r.Status != 200:
		return &provider.Response{Err: normalize.ParseFailure(r.Status, r.Body, c.Body)}, nil
	case c.Endpoint != bulkhead.Embeddings:
		return translate.BuildResponse(c, func(w *translate.Writer) error { return tell(r.Body, w) })
	}
	usage := normalize.UsageReports{Endpoint: c.Endpoint}
	usage.Add([]byte("usage"), rawjson.Find(r.Body, "usage"))
	u, suspect := usage.Usage()
	return &provider.Response{Usage: u, UsageInvalid: suspect}, nil
}

// Stream implements provider.Adapter.
func (*Adapter) Stream(ctx context.Context, c *provider.Call) (provider.Stream, error) {
	return translate.NewStream(ctx, c, func(e *sse.Event, w *translate.Writer) error { return tell(e.Data, w) }), nil
}
