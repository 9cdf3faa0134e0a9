// Package bedrock is the adapter for models on Amazon Bedrock.
//
// Claude models are called with InvokeModel, whose body is Anthropic's Messages API, so package
// anthropic does that translation and unknown fields pass through. All other models are called with
// the Converse API through package translate, and a field that a model does not support is rejected
// by name. A Converse stream is complete only after its metadata event, which carries the usage.
//
// The worker signs the requests and converts Amazon's binary event stream to server-sent events.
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
		Options: append(anthropic.New().Info().Options, // Claude models use the Anthropic adapter
			provider.Option{Name: "region", Doc: "The region for which requests are signed, if base_url does not contain it."}),
	}
}

// Request implements provider.Adapter.
func (*Adapter) Request(ctx context.Context, c *provider.Call) (*provider.Request, error) {
	if isClaude(c) {
		return invokeModelRequest(ctx, c)
	}
	return translate.BuildRequest(c, operationPath(c, "converse", "converse-stream"), (&requestBuilder{model: c.Model}).build)
}

// operationPath returns the URL path of a Bedrock operation on the model of c. plain and stream are the
// names of the non-streaming and the streaming operation; c.Stream selects one. The model ID may be an
// ARN, whose colons and slashes must be percent-encoded.
func operationPath(c *provider.Call, plain, stream string) string {
	if c.Stream {
		plain = stream
	}
	return "/model/" + strings.ReplaceAll(url.PathEscape(c.Model), ":", "%3A") + "/" + plain
}

// Response implements provider.Adapter.
func (*Adapter) Response(ctx context.Context, c *provider.Call, upstream *provider.UpstreamResponse) (*provider.Response, error) {
	if upstream.Status < 200 || upstream.Status > 299 {
		return &provider.Response{Err: parseException(upstream.Header["x-amzn-errortype"], upstream.Status, upstream.Body)}, nil
	}
	if isClaude(c) {
		return anthropic.New().Response(ctx, c, upstream)
	}
	return translate.BuildResponse(c, func(w *translate.Writer) error { return readResponse(upstream.Body, w) })
}

// Stream implements provider.Adapter.
func (*Adapter) Stream(ctx context.Context, c *provider.Call) (provider.Stream, error) {
	if isClaude(c) {
		s, err := anthropic.New().Stream(ctx, c)
		return claudeStream{s}, err
	}
	return translate.NewStream(ctx, c, func(e *sse.Event, w *translate.Writer) error {
		name := string(e.Name)
		if strings.HasSuffix(name, "Exception") {
			return &translate.ProviderError{Failure: parseException(name, 500, e.Data)}
		}
		err := readResponse(e.Data, w)
		if name == "metadata" && err == nil {
			w.Done()
		}
		return err
	}), nil
}

// parseException classifies an error response or event. exception is its type, such as "ValidationException", which a
// colon and a URL may follow.
func parseException(exception string, status int, body []byte) *provider.Failure {
	failure := normalize.ParseFailure(exceptionStatus(exception, status), body)
	name, _, _ := strings.Cut(exception, ":")
	failure.ProviderCode = cmp.Or(failure.ProviderCode, strings.ToValidUTF8(name, ""))
	return failure
}

// exceptionStatus returns the HTTP status that corresponds to a Bedrock exception name, or otherwise
// for an unknown name. An exception in a stream has no status, and some others have a misleading one.
func exceptionStatus(exception string, otherwise int) int {
	name, _, _ := strings.Cut(exception, "Exception")
	return cmp.Or(map[string]int{
		"validation": 400, "servicequotaexceeded": 402, "throttling": 429, "modelerror": 502, "modelstreamerror": 502,
		"modelnotready": 503, "serviceunavailable": 503, "modeltimeout": 504,
	}[strings.ToLower(name)], otherwise)
}
