// Command bulkhead-provider-template is a minimal adapter for a fictional provider, meant to be
// copied. docs/guides/plugins.md explains the steps, and package provider defines the interface.
package main

import (
	"context"
	"encoding/json"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/normalize"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/sdk"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

func main() { sdk.Serve(adapter{}) }

// adapter implements provider.Adapter for a provider with a single text endpoint, /generate.
type adapter struct{}

// Info describes the adapter to the worker.
func (adapter) Info() provider.Info {
	return provider.Info{
		Name: "template", Version: "1.0.0", AuthHeader: "Authorization", AuthPrefix: "Bearer ",
		Endpoints: []bulkhead.Endpoint{bulkhead.ChatCompletions, bulkhead.Responses},
	}
}

// Request translates the client's request to the provider's API.
func (adapter) Request(_ context.Context, c *provider.Call) (*provider.Request, error) {
	return translate.BuildRequest(c, "/generate", func(r *translate.Request) (translate.Object, error) {
		// Reject the features that the provider lacks, by the name of the client's field.
		switch {
		case r.Tools != nil:
			return nil, translate.UnsupportedField("tools")
		case r.Format != nil:
			return nil, translate.UnsupportedField("response_format")
		case r.Reasoning != nil:
			return nil, translate.UnsupportedField("reasoning")
		}

		lines, err := buildProviderMessages(r)
		if err != nil {
			return nil, err
		}
		body := translate.Object{
			"model":       c.Model,
			"lines":       lines,
			"max_tokens":  r.MaxOutput,
			"stop":        r.Stop,
			"stream":      r.Stream,
			"temperature": r.Temperature,
			"top_p":       r.TopP,
			"top_k":       r.TopK,
		}
		return body.OmitEmpty(), nil
	})
}

// buildProviderMessages converts the conversation to the provider's format, which supports only text.
func buildProviderMessages(r *translate.Request) ([]translate.Object, error) {
	roles := map[translate.Role]string{translate.User: "user", translate.Assistant: "model", translate.System: "system"}
	system := translate.Message{Role: translate.System, Parts: r.System}

	var lines []translate.Object
	for _, message := range append([]translate.Message{system}, r.Messages...) {
		for _, part := range message.Parts {
			if part.Kind != translate.Text {
				return nil, translate.UnsupportedField(part.Field)
			}
			lines = append(lines, translate.Object{"from": roles[message.Role], "text": part.Text})
		}
	}
	return lines, nil
}

// Response translates a complete response to the client's API.
func (adapter) Response(_ context.Context, c *provider.Call, r *provider.UpstreamResponse) (*provider.Response, error) {
	if r.Status != 200 {
		return &provider.Response{Err: normalize.ParseFailure(r.Status, r.Body)}, nil
	}
	return translate.BuildResponse(c, func(w *translate.Writer) error { return readResponse(r.Body, w) })
}

// Stream translates a streamed response to the client's API.
func (adapter) Stream(ctx context.Context, c *provider.Call) (provider.Stream, error) {
	return translate.NewStream(ctx, c, func(e *sse.Event, w *translate.Writer) error { return readResponse(e.Data, w) }), nil
}

// readResponse decodes the provider's response body, or the data of one stream event, and writes its
// content to w, which renders it in the client's API.
func readResponse(data []byte, w *translate.Writer) error {
	var response struct {
		Text  string
		End   string // "done", "full", or empty if more events follow
		Usage json.RawMessage
	}
	if err := json.Unmarshal(data, &response); err != nil {
		return err
	}

	w.Text(response.Text)
	w.AddUsageReport("usage", response.Usage)
	switch response.End {
	case "done":
		w.Finish(translate.Stopped, "")
	case "full":
		w.Finish(translate.Length, "")
	}
	return nil
}
