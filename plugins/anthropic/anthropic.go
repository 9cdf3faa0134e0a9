// Package anthropic is the adapter for Anthropic's Messages API and for servers that implement it.
//
// A Messages request is edited in place instead of being decoded, so that unknown fields pass
// through. The adapter changes only the model name and the output token limit, and removes the
// fields and beta features that the provider's options exclude. The response passes through
// unchanged, including block and event types that this package does not know.
//
// Requests in OpenAI's APIs are translated, and a field that Anthropic does not support is rejected
// by name.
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
		Name:    "anthropic",
		Version: "1.0.0",
		Endpoints: []bulkhead.Endpoint{
			bulkhead.Messages, bulkhead.CountTokens, bulkhead.ChatCompletions, bulkhead.Completions, bulkhead.Responses,
		},
		AuthHeader: "X-Api-Key",
		Options: []provider.Option{
			{
				Name: "betas",
				Doc:  "Comma-separated anthropic-beta values that the provider supports; others are removed. By default all pass.",
			},
			{
				Name: "without",
				Doc:  "Comma-separated request fields to remove because the provider rejects them, such as context_management.",
			},
		},
	}
}

// needsTranslation reports whether the client uses an API other than Anthropic's.
func needsTranslation(c *provider.Call) bool {
	return c.Endpoint != bulkhead.Messages && c.Endpoint != bulkhead.CountTokens
}

// Request implements provider.Adapter.
func (*Adapter) Request(_ context.Context, c *provider.Call) (*provider.Request, error) {
	if !needsTranslation(c) {
		return finishRequest(c, &provider.Request{
			Path:     "/v1/" + string(c.Endpoint),
			Body:     removeOtherProvidersThinking(c.Body),
			Verbatim: true,
		}), nil
	}
	r, err := translate.BuildRequest(c, "/v1/messages", requestBuilder(modelVersion(c.Model)).build)
	if err != nil {
		return nil, err
	}
	return finishRequest(c, r), nil
}

// finishRequest completes r, whose body is in Anthropic's API, with the model, the output limit and
// the headers, and removes the fields that the provider's options exclude. It returns r.
func finishRequest(c *provider.Call, r *provider.Request) *provider.Request {
	setModelAndMaxTokens(c, r)
	for _, name := range splitCommaSeparated(c.Options["without"]) {
		if rawjson.Find(r.Body, name) != nil {
			r.Body = rawjson.RemoveMember(r.Body, name)
			r.Changed = append(r.Changed, name)
		}
	}
	setVersionAndBetaHeaders(c, r)
	return r
}

// setModelAndMaxTokens writes the upstream model into r.Body and limits its output to c.MaxOutput.
func setModelAndMaxTokens(c *provider.Call, r *provider.Request) {
	limit := strconv.FormatInt(c.MaxOutput, 10)
	bounded := c.MaxOutput == 0
	var edits []rawjson.Edit
	// The worker has validated the body, so there is no error.
	_ = rawjson.EachMember(r.Body, func(key []byte, start, end int) bool {
		value := r.Body[start:end]
		replacement := ""
		switch string(key) {
		case "model":
			replacement = rawjson.Quote(c.Model)
		case "max_tokens":
			if n, ok := rawjson.TokenCount(value); !bounded && (!ok || n > c.MaxOutput) {
				replacement = limit
			}
			bounded = true
		case "thinking": // the API requires budget_tokens to be less than max_tokens
			if n, _ := rawjson.TokenCount(rawjson.Find(value, "budget_tokens")); c.MaxOutput > 0 && n >= c.MaxOutput {
				replacement = `{"type":"disabled"}`
				r.Changed = append(r.Changed, "thinking")
			}
		}
		if replacement != "" {
			edits = append(edits, rawjson.Edit{Start: start, End: end, Text: replacement})
		}
		return true
	})
	if !bounded && c.Endpoint != bulkhead.CountTokens {
		edits = append(edits, rawjson.InsertMember(r.Body, "max_tokens", limit))
	}
	r.Body = rawjson.Splice(r.Body, edits)
}

// setVersionAndBetaHeaders sets the API version of r and the client's beta features that the provider supports.
func setVersionAndBetaHeaders(c *provider.Call, r *provider.Request) {
	r.Header = map[string]string{"Anthropic-Version": cmp.Or(c.Header["Anthropic-Version"], "2023-06-01")}
	supported := splitCommaSeparated(c.Options["betas"])
	var betas []string
	for _, beta := range splitCommaSeparated(c.Header["Anthropic-Beta"]) {
		if len(supported) == 0 || slices.Contains(supported, beta) {
			betas = append(betas, beta)
		} else {
			r.Changed = append(r.Changed, beta)
		}
	}
	if len(betas) > 0 {
		r.Header["Anthropic-Beta"] = strings.Join(betas, ",")
	}
}

// splitCommaSeparated splits a comma-separated list and drops the spaces around its elements.
func splitCommaSeparated(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == ' ' })
}

// Response implements provider.Adapter.
func (*Adapter) Response(_ context.Context, c *provider.Call, upstream *provider.UpstreamResponse) (*provider.Response, error) {
	if upstream.Status < 200 || upstream.Status > 299 {
		return &provider.Response{Err: normalize.ParseFailure(upstream.Status, upstream.Body)}, nil
	}
	if needsTranslation(c) {
		return translate.BuildResponse(c, func(w *translate.Writer) error { return readResponse(upstream.Body, w) })
	}
	return normalize.NewPassthrough(c).Response(upstream.Body), nil
}

// Stream implements provider.Adapter.
func (*Adapter) Stream(ctx context.Context, c *provider.Call) (provider.Stream, error) {
	if needsTranslation(c) {
		return translate.NewStream(ctx, c, func(e *sse.Event, w *translate.Writer) error { return readResponse(e.Data, w) }), nil
	}
	return normalize.NewPassthrough(c), nil
}
