// Package echo is an adapter that needs no provider: it responds with the last user message of the
// request. Tests and demonstrations use it.
//
// It is deterministic, so the same request always gets the same bytes. Usage is exact, with one token
// per word (see CountTokens), and the output limit is honored. If the request asks for JSON, the
// response matches the schema and has the message as its first string. Unknown fields are ignored.
//
// The provider's options (see Info) simulate latency and failures. If the option "directives" is
// "true", a directive in the prompt overrides them. A directive is not echoed, but counts as prompt
// tokens:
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

// Version is the adapter's version. It is increased whenever the behavior changes.
const Version = "2.0.0"

// CountTokens returns the number of tokens in s, which is its number of whitespace-separated words.
func CountTokens(s string) int64 { return int64(len(strings.Fields(s))) }

// Adapter is the echo adapter. It has no state and is safe for concurrent use.
type Adapter struct{}

// New returns the adapter.
func New() *Adapter { return &Adapter{} }

// Info implements provider.Adapter.
func (*Adapter) Info() provider.Info {
	return provider.Info{
		Name: "echo", Version: Version, Local: true,
		Endpoints: []bulkhead.Endpoint{
			bulkhead.ChatCompletions,
			bulkhead.Completions,
			bulkhead.Embeddings,
			bulkhead.Responses,
			bulkhead.Messages,
		},
		Options: []provider.Option{
			{Name: "directives", Doc: "Apply [[echo ...]] directives in prompts.", Values: []string{"true", "false"}},
			{Name: "latency", Doc: "Delay before the first byte, at most 1h."},
			{Name: "delay", Doc: "Delay between chunks of text, at most 1h."},
			{Name: "chunks", Doc: "Number of text chunks in a stream; by default one per word."},
			{Name: "tokens", Doc: "Respond with this many words instead of the message."},
			{Name: "fail", Doc: "Respond with this HTTP status, 400 to 599."},
			{Name: "cut", Doc: "Abort a stream after this many chunks, or abort a non-streaming response."},
			{Name: "hang", Doc: "Like cut, but wait until the request is canceled."},
			{Name: "tool", Doc: "Respond with a call of the request's first tool, unless the last message is a tool result."},
		},
	}
}

// Request implements provider.Adapter. It validates the body and leaves it unchanged for Respond.
func (*Adapter) Request(_ context.Context, c *provider.Call) (*provider.Request, error) {
	req, err := parseRequest(c)
	if err != nil {
		return nil, err
	}
	return &provider.Request{Path: "/" + string(c.Endpoint), Body: c.Body, InputBound: req.inputTokens}, nil
}

// event is the simulated provider's wire format: one chunk of a stream, or a complete response.
type event struct {
	ID, Text  string
	Call      string // name of the tool whose call starts in this event
	Arguments string // fragment of the tool call's arguments
	Usage     bulkhead.Usage
	End       bool // this is the last event
	Finish    translate.FinishReason
}

// readEvent decodes one JSON event of the simulated provider and writes its content to w, which renders
// it in the client's API.
func readEvent(raw []byte, w *translate.Writer) error {
	var e event
	if err := json.Unmarshal(raw, &e); err != nil {
		return err
	}
	w.ID, w.Created = e.ID, 1_700_000_000 // a fixed time keeps responses deterministic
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
		return &provider.Response{Err: normalize.ParseFailure(r.Status, r.Body)}, nil
	case c.Endpoint != bulkhead.Embeddings:
		return translate.BuildResponse(c, func(w *translate.Writer) error { return readEvent(r.Body, w) })
	}
	usage := normalize.UsageReports{Endpoint: c.Endpoint}
	usage.Add([]byte("usage"), rawjson.Find(r.Body, "usage"))
	u, invalid := usage.Usage()
	return &provider.Response{Usage: u, UsageInvalid: invalid}, nil
}

// Stream implements provider.Adapter.
func (*Adapter) Stream(ctx context.Context, c *provider.Call) (provider.Stream, error) {
	return translate.NewStream(ctx, c, func(e *sse.Event, w *translate.Writer) error { return readEvent(e.Data, w) }), nil
}
