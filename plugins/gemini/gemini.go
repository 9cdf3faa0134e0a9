// Package gemini is the adapter for Google's Gemini models on AI Studio and Vertex AI.
//
// Every request is translated with package translate, and a field that Gemini does not support is
// rejected by name. Media must be inline, because neither Google nor the adapter fetches URLs. A
// prompt or response that Google blocks is reported as a filtered response, with its usage.
//
// Gemini refuses to continue after a tool call unless it gets the call's thought signature back.
// Most clients keep only the ID, name and arguments of a call, so the adapter encodes the signature
// in the ID.
package gemini

import (
	"context"
	"encoding/json"
	"net/url"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/normalize"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

// Adapter translates for Gemini. It has no state and is safe for concurrent use.
type Adapter struct{}

// New returns the adapter.
func New() *Adapter { return &Adapter{} }

// Info implements provider.Adapter.
func (*Adapter) Info() provider.Info {
	return provider.Info{
		Name:    "gemini",
		Version: "1.0.0",
		Endpoints: []bulkhead.Endpoint{
			bulkhead.ChatCompletions, bulkhead.Completions, bulkhead.Responses, bulkhead.Messages, bulkhead.Embeddings,
		},
		AuthHeader: "X-Goog-Api-Key",
		Options: []provider.Option{
			{Name: "vertex", Doc: "PROJECT/LOCATION on Vertex AI, whose base_url ends in /v1. Without it the provider is AI Studio."},
		},
	}
}

// Request implements provider.Adapter.
func (*Adapter) Request(_ context.Context, c *provider.Call) (*provider.Request, error) {
	if c.Endpoint == bulkhead.Embeddings {
		return embeddingsRequest(c)
	}
	if !c.Stream {
		return translate.BuildRequest(c, apiMethodURLPath(c, "generateContent"), newRequestBuilder(c).build)
	}
	r, err := translate.BuildRequest(c, apiMethodURLPath(c, "streamGenerateContent"), newRequestBuilder(c).build)
	if err == nil {
		r.Query = "alt=sse"
	}
	return r, err
}

// apiMethodURLPath returns the URL path of the named API method for the model of c.
func apiMethodURLPath(c *provider.Call, name string) string {
	path := "/models/" + url.PathEscape(c.Model) + ":" + name
	if location := c.Options["vertex"]; location != "" {
		path = "/projects/" + strings.Replace(location, "/", "/locations/", 1) + "/publishers/google" + path
	}
	return path
}

// Response implements provider.Adapter.
func (*Adapter) Response(_ context.Context, c *provider.Call, upstream *provider.UpstreamResponse) (*provider.Response, error) {
	switch {
	case upstream.Status < 200 || upstream.Status > 299:
		return &provider.Response{Err: normalize.ParseFailure(upstream.Status, upstream.Body)}, nil
	case c.Endpoint == bulkhead.Embeddings:
		return embeddingsResponse(c, upstream.Body), nil
	}
	return translate.BuildResponse(c, func(w *translate.Writer) error { return new(responseReader).read(upstream.Body, w) })
}

// Stream implements provider.Adapter. Google sends no end marker.
func (*Adapter) Stream(ctx context.Context, c *provider.Call) (provider.Stream, error) {
	r := new(responseReader)
	return translate.NewStream(ctx, c, func(e *sse.Event, w *translate.Writer) error { return r.read(e.Data, w) }), nil
}

// embeddingsRequest translates an embeddings request to batchEmbedContents: ai.google.dev/api/embeddings.
func embeddingsRequest(c *provider.Call) (*provider.Request, error) {
	e, err := translate.ParseEmbeddings(c)
	if err != nil {
		return nil, err
	}
	var requests []jsonObject
	for _, text := range e.Texts {
		content := jsonObject{"parts": []jsonObject{{"text": text}}}
		requests = append(requests, jsonObject{
			"model":                "models/" + c.Model,
			"content":              content,
			"outputDimensionality": e.Dimensions,
		}.OmitEmpty())
	}
	body, err := json.Marshal(jsonObject{"requests": requests})
	return &provider.Request{Path: apiMethodURLPath(c, "batchEmbedContents"), Body: body, Changed: e.Dropped}, err
}

// embeddingsResponse translates the response body of batchEmbedContents.
func embeddingsResponse(c *provider.Call, body []byte) *provider.Response {
	var a struct {
		Embeddings    []struct{ Values json.RawMessage }
		UsageMetadata json.RawMessage
	}
	if json.Unmarshal(body, &a) != nil {
		return &provider.Response{Err: normalize.InvalidResponse()}
	}
	var vectors []json.RawMessage
	for _, v := range a.Embeddings {
		vectors = append(vectors, v.Values)
	}
	return translate.EmbeddingsResponse(c, vectors, a.UsageMetadata)
}
