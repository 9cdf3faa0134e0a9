// Package gemini is the adapter for Google's Gemini models, at AI Studio and at Vertex AI.
//
// It guarantees: what a client sends reaches the model, or is refused by the name of its
// field; the signatures of the model's thoughts, without which it refuses to go on after a
// call of a tool, survive clients that keep a call's id, name and arguments only; a prompt or
// an answer that Google has blocked is a filtered answer, and what it has cost is reported.
//
// Google fetches no addresses and the adapter does not either: files come in the request.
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
		Name: "gemini", Version: "1.0.0",
		Endpoints:  []bulkhead.Endpoint{bulkhead.ChatCompletions, bulkhead.Completions, bulkhead.Responses, bulkhead.Messages, bulkhead.Embeddings},
		AuthHeader: "X-Goog-Api-Key",
		Options:    []provider.Option{{Name: "vertex", Doc: "PROJECT/LOCATION at Vertex AI, whose base_url ends in /v1; without it the provider is AI Studio."}},
	}
}

// Request implements provider.Adapter.
func (*Adapter) Request(_ context.Context, c *provider.Call) (*provider.Request, error) {
	if c.Endpoint == bulkhead.Embeddings {
		return embed(c)
	}
	if !c.Stream {
		return translate.BuildRequest(c, method(c, "generateContent"), newWriter(c).request)
	}
	r, err := translate.BuildRequest(c, method(c, "streamGenerateContent"), newWriter(c).request)
	if err == nil {
		r.Query = "alt=sse"
	}
	return r, err
}

// method returns the path of a method of the call's model.
func method(c *provider.Call, name string) string {
	path := "/models/" + url.PathEscape(c.Model) + ":" + name
	if place := c.Options["vertex"]; place != "" {
		path = "/projects/" + strings.Replace(place, "/", "/locations/", 1) + "/publishers/google" + path
	}
	return path
}

// Response implements provider.Adapter.
func (*Adapter) Response(_ context.Context, c *provider.Call, reply *provider.UpstreamResponse) (*provider.Response, error) {
	switch {
	case reply.Status < 200 || reply.Status > 299:
		return &provider.Response{Err: normalize.ParseFailure(reply.Status, reply.Body, c.Body)}, nil
	case c.Endpoint == bulkhead.Embeddings:
		return embedded(c, reply.Body), nil
	}
	return translate.BuildResponse(c, func(w *translate.Writer) error { return new(reader).read(reply.Body, w) })
}

// Stream implements provider.Adapter. Google sends no end marker.
func (*Adapter) Stream(ctx context.Context, c *provider.Call) (provider.Stream, error) {
	r := new(reader)
	return translate.NewStream(ctx, c, func(e *sse.Event, w *translate.Writer) error { return r.read(e.Data, w) }), nil
}

// embed writes a request for embeddings: ai.google.dev/api/embeddings.
func embed(c *provider.Call) (*provider.Request, error) {
	e, err := translate.ParseEmbeddings(c)
	if err != nil {
		return nil, err
	}
	var requests []object
	for _, text := range e.Texts {
		content := object{"parts": []object{{"text": text}}}
		requests = append(requests, object{"model": "models/" + c.Model, "content": content, "outputDimensionality": e.Dimensions}.OmitEmpty())
	}
	body, err := json.Marshal(object{"requests": requests})
	return &provider.Request{Path: method(c, "batchEmbedContents"), Body: body, Changed: e.Dropped}, err
}

func embedded(c *provider.Call, body []byte) *provider.Response {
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
