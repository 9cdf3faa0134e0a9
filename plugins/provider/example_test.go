package provider_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/normalize"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

// vectorAdapter is an adapter for a fictional embeddings service. The service takes
// {"model":...,"texts":[...]} and returns {"vectors":[...],"usage":{"input_tokens":N}}.
type vectorAdapter struct{}

func (vectorAdapter) Info() provider.Info {
	return provider.Info{
		Name:       "vectors",
		Version:    "1.0.0",
		Endpoints:  []bulkhead.Endpoint{bulkhead.Embeddings},
		AuthHeader: "X-Api-Key",
	}
}

func (vectorAdapter) Request(_ context.Context, c *provider.Call) (*provider.Request, error) {
	request, err := translate.ParseEmbeddings(c)
	if err != nil {
		return nil, err
	}
	body, err := json.Marshal(translate.Object{"model": c.Model, "texts": request.Texts})
	return &provider.Request{Path: "/embed", Body: body, Changed: request.Dropped}, err
}

func (vectorAdapter) Response(_ context.Context, c *provider.Call, r *provider.UpstreamResponse) (*provider.Response, error) {
	if r.Status != 200 {
		return &provider.Response{Err: normalize.ParseFailure(r.Status, r.Body)}, nil
	}
	var body struct {
		Vectors []json.RawMessage
		Usage   json.RawMessage
	}
	if err := json.Unmarshal(r.Body, &body); err != nil {
		return nil, fmt.Errorf("decode the response: %w", err)
	}
	return translate.EmbeddingsResponse(c, body.Vectors, body.Usage), nil
}

func (vectorAdapter) Stream(context.Context, *provider.Call) (provider.Stream, error) {
	return nil, errors.New("embeddings are not streamed")
}

// This example plays the worker's part: it has the adapter translate a client's request, and then
// the provider's response.
func ExampleAdapter() {
	var adapter provider.Adapter = vectorAdapter{}
	call := &provider.Call{
		Endpoint: bulkhead.Embeddings,
		Model:    "vectors-v2",
		Body:     []byte(`{"model":"search","input":"hello"}`),
	}

	request, err := adapter.Request(context.Background(), call)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("POST %s %s\n", request.Path, request.Body)

	upstream := &provider.UpstreamResponse{Status: 200, Body: []byte(`{"vectors":[[0.5,-1]],"usage":{"input_tokens":1}}`)}
	response, err := adapter.Response(context.Background(), call, upstream)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\nbilled tokens: %d\n", response.Body, response.Usage.Total())

	// Output:
	// POST /embed {"model":"vectors-v2","texts":["hello"]}
	// {"data":[{"embedding":[0.5,-1],"index":0,"object":"embedding"}],"model":"search","object":"list","usage":{"prompt_tokens":1,"total_tokens":1}}
	// billed tokens: 1
}
