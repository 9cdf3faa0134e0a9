// Package openai is the adapter for providers that implement OpenAI's API: OpenAI itself, vLLM,
// llama.cpp, Ollama and many others.
//
// A request in OpenAI's API is edited in place instead of being decoded, so that unknown fields
// pass through. The adapter changes only the model name and the output token limit, and asks for
// usage in streams. A response passes through as well, except for a usage chunk that the client did
// not ask for and for defects that make SDKs fail: events without data and blank "error" fields are
// removed, and a missing role, delta, finish_reason or [DONE] is added.
//
// Requests in Anthropic's Messages API, and in the Responses API if the provider does not serve it,
// are translated to chat completions. A field that cannot be translated is rejected by name.
//
// The adapter cannot force a provider to honor the output limit; the worker detects an overrun from
// provider.Delta.Output.
package openai

import (
	"bytes"
	"context"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/normalize"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

// Adapter translates for OpenAI-compatible providers. It has no state and is
// safe for concurrent use.
type Adapter struct{}

// New returns the adapter.
func New() *Adapter { return &Adapter{} }

// Info implements provider.Adapter.
func (*Adapter) Info() provider.Info {
	return provider.Info{
		Name:       "openai",
		Version:    "1.1.0",
		Endpoints:  endpoints[:],
		AuthHeader: "Authorization",
		AuthPrefix: "Bearer ",
		Options: []provider.Option{
			{
				Name:   "max_tokens_field",
				Doc:    "The field that carries the output limit if a chat request has none; by default it is chosen to suit the model.",
				Values: []string{"max_tokens", "max_completion_tokens"},
			},
			{
				Name:   "stream_usage",
				Doc:    "Set to off for old servers that reject stream_options; their streams are charged by estimate.",
				Values: []string{"on", "off"},
			},
			{
				Name:   "responses",
				Doc:    "Set to off if the provider does not serve the Responses API; requests are then translated to chat completions.",
				Values: []string{"on", "off"},
			},
			{
				Name:   "effort",
				Doc:    "Set to on to send reasoning_effort to every model, not only to OpenAI's reasoning models.",
				Values: []string{"on", "off"},
			},
			{Name: "thinking_field", Doc: "The message field in which earlier reasoning is sent back, such as reasoning_content."},
			{Name: "organization", Doc: "Sent as OpenAI-Organization."},
			{Name: "project", Doc: "Sent as OpenAI-Project."},
		},
	}
}

// Response implements provider.Adapter.
func (*Adapter) Response(_ context.Context, c *provider.Call, upstream *provider.UpstreamResponse) (*provider.Response, error) {
	status, body := upstream.Status, upstream.Body
	switch {
	case status < 200 || status > 299:
		return &provider.Response{Err: normalize.ParseFailure(status, body)}, nil
	case len(body) == 0:
		return &provider.Response{Err: emptyResponseFailure(new(normalize.UsageReports))}, nil
	case needsTranslation(c):
		return translate.BuildResponse(c, func(w *translate.Writer) error { return chatReader{}.read(&sse.Event{Data: body}, w) })
	}

	var errorValue, content []byte
	r := normalize.UsageReports{Endpoint: c.Endpoint}
	err := rawjson.EachMember(body, func(key []byte, start, end int) bool {
		r.Add(key, body[start:end])
		switch string(key) {
		case "error":
			errorValue = body[start:end]
		case "choices":
			content = body[start:end]
		}
		return true
	})
	if err != nil {
		return &provider.Response{Err: normalize.InvalidResponse()}, nil
	}
	if r.Sum().Total() == 0 {
		r.AddChoices(content)
	}
	if isBlank(errorValue) && bytes.Contains(content, []byte(`"error"`)) {
		// The body has been parsed already, so there is no error.
		_ = rawjson.EachElement(content, func(choice []byte) bool {
			errorValue = rawjson.Find(choice, "error")
			return isBlank(errorValue)
		})
	}

	a := &provider.Response{}
	a.Usage, a.UsageInvalid = r.Usage()
	a.Tier = r.Tier()
	switch {
	case c.ID != "": // an error inside a retrieved response is content, not a failure of this call
	case !isBlank(errorValue):
		a.Err = normalize.MarkUncharged(normalize.ParseInlineFailure(errorValue), int64(len(content)), &r)
	case isBlank(content) && (c.Endpoint == bulkhead.ChatCompletions || c.Endpoint == bulkhead.Completions):
		a.Err = emptyResponseFailure(&r)
	}
	return a, nil
}

// emptyResponseFailure returns the failure for a successful response without choices. It returns
// nil if the provider reports output tokens anyway, because a retry would be charged again.
func emptyResponseFailure(r *normalize.UsageReports) *provider.Failure {
	if r.Sum().OutputTokens() > 0 {
		return nil
	}
	f := normalize.MarkUncharged(normalize.InvalidResponse(), 0, r)
	f.Message = f.Code.Errorf("The provider's response is empty.").Message
	return f
}

// Stream implements provider.Adapter.
func (*Adapter) Stream(ctx context.Context, c *provider.Call) (provider.Stream, error) {
	if needsTranslation(c) {
		return translate.NewStream(ctx, c, chatReader{}.read), nil
	}
	switch c.Endpoint {
	case bulkhead.ChatCompletions, bulkhead.Completions:
		return newChunkStream(c), nil
	case bulkhead.Responses:
		return normalize.NewPassthrough(c), nil
	}
	return nil, fmt.Errorf("endpoint %s has no streams", c.Endpoint)
}
