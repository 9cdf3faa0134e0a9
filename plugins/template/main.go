// Command template is an adapter to copy, for a provider with an API of its own. docs/plugins.md
// shows how to make one of it; package provider says what an adapter must do.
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

type adapter struct{}

func (adapter) Info() provider.Info {
	return provider.Info{
		Name: "template", Version: "1.0.0", AuthHeader: "Authorization", AuthPrefix: "Bearer ",
		Endpoints: []bulkhead.Endpoint{bulkhead.ChatCompletions, bulkhead.Responses},
	}
}

// Request writes a client's request in the provider's words. What the provider cannot do is
// refused by the name of the client's field.
func (adapter) Request(_ context.Context, c *provider.Call) (*provider.Request, error) {
	return translate.BuildRequest(c, "/generate", func(t *translate.Request) (translate.Object, error) {
		var lines []translate.Object
		for _, m := range append([]translate.Message{{Role: translate.System, Parts: t.System}}, t.Messages...) {
			for _, p := range m.Parts {
				if p.Kind != translate.Text {
					return nil, translate.UnsupportedField(p.Field)
				}
				lines = append(lines, translate.Object{"from": [...]string{"user", "model", "system"}[m.Role], "text": p.Text})
			}
		}
		for field, asked := range map[string]bool{"tools": t.Tools != nil, "response_format": t.Format != nil, "reasoning": t.Reasoning != nil} {
			if asked {
				return nil, translate.UnsupportedField(field)
			}
		}
		return translate.Object{"model": c.Model, "lines": lines, "most": t.MaxOutput, "stop": t.Stop, "stream": t.Stream,
			"temperature": t.Temperature, "top_p": t.TopP, "top_k": t.TopK}.OmitEmpty(), nil
	})
}

// Response writes the provider's answer in the client's API.
func (adapter) Response(_ context.Context, c *provider.Call, r *provider.UpstreamResponse) (*provider.Response, error) {
	if r.Status != 200 {
		return &provider.Response{Err: normalize.ParseFailure(r.Status, r.Body, c.Body)}, nil
	}
	return translate.BuildResponse(c, func(w *translate.Writer) error { return read(r.Body, w) })
}

// Stream does so with an answer in events.
func (adapter) Stream(ctx context.Context, c *provider.Call) (provider.Stream, error) {
	return translate.NewStream(ctx, c, func(e *sse.Event, w *translate.Writer) error { return read(e.Data, w) }), nil
}

func read(answer []byte, w *translate.Writer) error {
	var a struct {
		Text  string
		End   string // "", "done" or "full"
		Usage json.RawMessage
	}
	err := json.Unmarshal(answer, &a)
	w.Text(a.Text)
	w.AddUsageReport("usage", a.Usage)
	if why, ok := map[string]translate.FinishReason{"done": translate.Stopped, "full": translate.Length}[a.End]; ok {
		w.Finish(why, "")
	}
	return err
}
