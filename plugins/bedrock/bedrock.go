// Package bedrock is the adapter for models at Amazon Bedrock. Claude gets the API of its maker
// in the operation InvokeModel, as package anthropic speaks it; all others the API Converse.
//
// It guarantees: what a client sends reaches the model, or is refused by the name of its
// field; usage, which comes after the end of an answer, is waited for; an exception in a
// started stream is an error in the client's shape.
//
// The worker signs requests, and turns Amazon's binary frames into events.
package bedrock

import (
	"cmp"
	"context"
	"net/url"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/anthropic"
	"github.com/bulkhead-ai/bulkhead/plugins/normalize"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

// Adapter translates for Bedrock. It has no state and is safe for concurrent use.
type Adapter struct{}

// New returns the adapter.
func New() *Adapter { return &Adapter{} }

// Info implements provider.Adapter.
func (*Adapter) Info() provider.Info {
	return provider.Info{
		Name: "bedrock", Version: "1.0.0",
		Endpoints:  []bulkhead.Endpoint{bulkhead.ChatCompletions, bulkhead.Completions, bulkhead.Responses, bulkhead.Messages},
		AuthHeader: "Authorization", AuthPrefix: "Bearer ",
		Options: append(anthropic.New().Info().Options, // for Claude
			provider.Option{Name: "region", Doc: "The region that requests are signed for, where the base_url does not have it."}),
	}
}

// Request implements provider.Adapter.
func (*Adapter) Request(ctx context.Context, c *provider.Call) (*provider.Request, error) {
	if isClaude(c) {
		return invoke(ctx, c)
	}
	return translate.BuildRequest(c, path(c, "converse", "converse-stream"), (&writer{model: c.Model}).request)
}

// path returns the path of an operation. The id of a model may be an ARN, with colons and
// slashes, which Amazon wants encoded.
func path(c *provider.Call, plain, stream string) string {
	if c.Stream {
		plain = stream
	}
	return "/model/" + strings.ReplaceAll(url.PathEscape(c.Model), ":", "%3A") + "/" + plain
}

// Response implements provider.Adapter.
func (*Adapter) Response(ctx context.Context, c *provider.Call, reply *provider.UpstreamResponse) (*provider.Response, error) {
	if reply.Status < 200 || reply.Status > 299 {
		return &provider.Response{Err: normalize.ParseFailure(status(reply.Header["x-amzn-errortype"], reply.Status), reply.Body, c.Body)}, nil
	}
	if isClaude(c) {
		return anthropic.New().Response(ctx, c, reply)
	}
	return translate.BuildResponse(c, func(w *translate.Writer) error { return read(reply.Body, w) })
}

// Stream implements provider.Adapter.
func (*Adapter) Stream(ctx context.Context, c *provider.Call) (provider.Stream, error) {
	if isClaude(c) {
		s, err := anthropic.New().Stream(ctx, c)
		return chunks{s}, err
	}
	return translate.NewStream(ctx, c, func(e *sse.Event, w *translate.Writer) error {
		name := string(e.Name)
		if strings.HasSuffix(name, "Exception") {
			return &translate.ProviderError{Failure: normalize.ParseFailure(status(name, 500), e.Data, nil)}
		}
		err := read(e.Data, w)
		if name == "metadata" && err == nil {
			w.Done()
		}
		return err
	}), nil
}

// status returns the HTTP status that an exception means: in a stream it has none, and some
// have one that says something else. otherwise is that of all others.
func status(exception string, otherwise int) int {
	name, _, _ := strings.Cut(exception, "Exception")
	return cmp.Or(map[string]int{
		"validation": 400, "servicequotaexceeded": 402, "throttling": 429, "modelerror": 502, "modelstreamerror": 502,
		"modelnotready": 503, "serviceunavailable": 503, "modeltimeout": 504,
	}[strings.ToLower(name)], otherwise)
}
