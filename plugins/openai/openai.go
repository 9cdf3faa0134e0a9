// Package openai is the adapter for providers that speak OpenAI's API: OpenAI
// itself, vLLM, llama.cpp, Ollama and others.
//
// It guarantees: a request reaches the provider byte for byte but for the model
// name, the request for usage in streams and the ceiling of output tokens; an
// answer reaches the client byte for byte, but for the usage chunk that a client
// did not ask for and for what SDKs choke on: in streams, lines without data and
// blank `error` members are left out, and a missing role, delta, finish_reason or
// [DONE] is added; usage is read strictly and into disjoint classes; no text of
// the provider's errors reaches a client.
//
// It does not guarantee that a provider honours the ceiling; Delta.Output tells
// when one visibly does not.
//
// Messages, and Responses where the provider does not serve it, are translated into chats;
// what a chat cannot say is refused by the name of the field.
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
		Name: "openai", Version: "1.1.0",
		Endpoints:  endpoints[:],
		AuthHeader: "Authorization", AuthPrefix: "Bearer ",
		Options: []provider.Option{
			{Name: "max_tokens_field", Doc: "The ceiling that is added to chats without one; by default the one that fits the model and the request.", Values: []string{"max_tokens", "max_completion_tokens"}},
			{Name: "stream_usage", Doc: "off: old servers refuse stream_options, so such streams are charged by estimate.", Values: []string{"on", "off"}},
			{Name: "responses", Doc: "off: the provider does not serve the Responses API; it gets chats instead.", Values: []string{"on", "off"}},
			{Name: "effort", Doc: "on: every model takes reasoning_effort, not only those of OpenAI that reason.", Values: []string{"on", "off"}},
			{Name: "thinking_field", Doc: "Where models want back what they thought before they called a tool, such as reasoning_content."},
			{Name: "organization", Doc: "Sent as OpenAI-Organization."},
			{Name: "project", Doc: "Sent as OpenAI-Project."},
		},
	}
}

// Response implements provider.Adapter.
func (*Adapter) Response(_ context.Context, c *provider.Call, reply *provider.UpstreamResponse) (*provider.Response, error) {
	status, body := reply.Status, reply.Body
	switch {
	case status < 200 || status > 299:
		return &provider.Response{Err: normalize.ParseFailure(status, body, c.Body)}, nil
	case len(body) == 0:
		return &provider.Response{Err: emptyAnswer(new(normalize.UsageReports))}, nil
	case translated(c):
		return translate.BuildResponse(c, func(w *translate.Writer) error { return calls{}.read(&sse.Event{Data: body}, w) })
	}
	var fault, content []byte
	r := normalize.UsageReports{Endpoint: c.Endpoint}
	err := rawjson.EachMember(body, func(key []byte, start, end int) bool {
		r.Add(key, body[start:end])
		switch string(key) {
		case "error":
			fault = body[start:end]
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
	if isBlank(fault) && bytes.Contains(content, []byte(`"error"`)) {
		// The choices are valid: they are part of a body that was scanned.
		_ = rawjson.EachElement(content, func(choice []byte) bool { fault = rawjson.Find(choice, "error"); return isBlank(fault) })
	}
	a := &provider.Response{}
	a.Usage, a.UsageInvalid = r.Usage()
	a.Tier = r.Tier()
	switch {
	case c.ID != "": // the error is that of a stored response
	case !isBlank(fault):
		a.Err = normalize.MarkUncharged(normalize.ParseInlineFailure(fault), int64(len(content)), &r)
	case isBlank(content) && (c.Endpoint == bulkhead.ChatCompletions || c.Endpoint == bulkhead.Completions):
		a.Err = emptyAnswer(&r)
	}
	return a, nil
}

// emptyAnswer is the failure of a provider that answers with status 200 and without a
// choice; nil if it reports output all the same, which another one would charge again.
func emptyAnswer(r *normalize.UsageReports) *provider.Failure {
	if r.Sum().OutputTokens() > 0 {
		return nil
	}
	f := normalize.MarkUncharged(normalize.InvalidResponse(), 0, r)
	f.Message = "The provider's answer is empty."
	return f
}

// Stream implements provider.Adapter.
func (*Adapter) Stream(ctx context.Context, c *provider.Call) (provider.Stream, error) {
	if translated(c) {
		return translate.NewStream(ctx, c, calls{}.read), nil
	}
	switch c.Endpoint {
	case bulkhead.ChatCompletions, bulkhead.Completions:
		return newChunks(c), nil
	case bulkhead.Responses:
		return normalize.NewPassthrough(c), nil
	}
	return nil, fmt.Errorf("endpoint %s has no streams", c.Endpoint)
}
