// Package anthropic is the adapter for Anthropic's Messages API and for servers that speak it.
//
// It guarantees: a request of Messages reaches the provider byte for byte but for the model
// name, a lowered ceiling of output tokens, and what the provider's options take out; its
// answer reaches the client byte for byte, with blocks and events that nobody knows yet.
// Requests of OpenAI's APIs are translated, and what Anthropic cannot do is refused by the
// name of the field. No text of the provider's errors reaches a client, but for words that
// clients look for.
package anthropic

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/normalize"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

// Adapter translates for providers that speak Anthropic's API. It has no state and is safe
// for concurrent use.
type Adapter struct{}

// New returns the adapter.
func New() *Adapter { return &Adapter{} }

// Info implements provider.Adapter.
func (*Adapter) Info() provider.Info {
	return provider.Info{
		Name: "anthropic", Version: "1.0.0",
		Endpoints:  []bulkhead.Endpoint{bulkhead.Messages, bulkhead.CountTokens, bulkhead.ChatCompletions, bulkhead.Completions, bulkhead.Responses},
		AuthHeader: "X-Api-Key",
		Options: []provider.Option{
			{Name: "betas", Doc: "The values of anthropic-beta that the provider knows, with commas; others are taken out. By default all pass."},
			{Name: "without", Doc: "Fields of requests that the provider does not know, with commas, such as context_management; they are taken out."},
		},
	}
}

// translated reports whether the client speaks another API than the provider.
func translated(c *provider.Call) bool {
	return c.Endpoint != bulkhead.Messages && c.Endpoint != bulkhead.CountTokens
}

// Request implements provider.Adapter.
func (*Adapter) Request(_ context.Context, c *provider.Call) (*provider.Request, error) {
	if !translated(c) {
		return pass(c, &provider.Request{Path: "/v1/" + string(c.Endpoint), Body: native(c.Body), Verbatim: true}), nil
	}
	r, err := translate.BuildRequest(c, "/v1/messages", writer(generation(c.Model)).request)
	if err != nil {
		return nil, err
	}
	return pass(c, r), nil
}

// pass completes a request whose body is in the provider's own API.
func pass(c *provider.Call, r *provider.Request) *provider.Request {
	limit, bounded := strconv.FormatInt(c.MaxOutput, 10), c.MaxOutput == 0
	var edits []rawjson.Edit
	// The body was scanned before.
	_ = rawjson.EachMember(r.Body, func(key []byte, start, end int) bool {
		value, text := r.Body[start:end], ""
		switch string(key) {
		case "model":
			text = rawjson.Quote(c.Model)
		case "max_tokens":
			if n, ok := rawjson.TokenCount(value); !bounded && (!ok || n > c.MaxOutput) {
				text = limit
			}
			bounded = true
		case "thinking": // its budget must be below the ceiling
			if n, _ := rawjson.TokenCount(rawjson.Find(value, "budget_tokens")); c.MaxOutput > 0 && n >= c.MaxOutput {
				text, r.Changed = `{"type":"disabled"}`, append(r.Changed, "thinking")
			}
		}
		if text != "" {
			edits = append(edits, rawjson.Edit{Start: start, End: end, Text: text})
		}
		return true
	})
	if !bounded && c.Endpoint != bulkhead.CountTokens {
		edits = append(edits, rawjson.InsertMember(r.Body, "max_tokens", limit))
	}
	r.Body = rawjson.Splice(r.Body, edits)
	for _, name := range list(c.Options["without"]) {
		if rawjson.Find(r.Body, name) != nil {
			r.Body, r.Changed = rawjson.RemoveMember(r.Body, name), append(r.Changed, name)
		}
	}
	r.Header = map[string]string{"Anthropic-Version": cmp.Or(c.Header["Anthropic-Version"], "2023-06-01")}
	var betas []string
	for _, beta := range list(c.Header["Anthropic-Beta"]) {
		if known := list(c.Options["betas"]); len(known) == 0 || slices.Contains(known, beta) {
			betas = append(betas, beta)
		} else {
			r.Changed = append(r.Changed, beta)
		}
	}
	if text := strings.Join(betas, ","); text != "" {
		r.Header["Anthropic-Beta"] = text
	}
	return r
}

// list returns the parts of a list with commas.
func list(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' })
}

// Response implements provider.Adapter.
func (*Adapter) Response(_ context.Context, c *provider.Call, reply *provider.UpstreamResponse) (*provider.Response, error) {
	if reply.Status < 200 || reply.Status > 299 {
		return &provider.Response{Err: normalize.ParseFailure(reply.Status, reply.Body, c.Body)}, nil
	}
	if translated(c) {
		return translate.BuildResponse(c, func(w *translate.Writer) error { return read(reply.Body, w) })
	}
	return normalize.NewPassthrough(c).Response(reply.Body), nil
}

// Stream implements provider.Adapter.
func (*Adapter) Stream(ctx context.Context, c *provider.Call) (provider.Stream, error) {
	if translated(c) {
		return translate.NewStream(ctx, c, func(e *sse.Event, w *translate.Writer) error { return read(e.Data, w) }), nil
	}
	return normalize.NewPassthrough(c), nil
}
