package echo

import (
	"context"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

// Respond implements provider.Responder.
func (*Adapter) Respond(ctx context.Context, c *provider.Call, _ *provider.Request, emit func(status int, data []byte) error) error {
	req, err := parseRequest(c)
	if err != nil {
		return err
	}
	options := &req.options
	if err := sleep(ctx, options.Latency); err != nil {
		return err
	}
	if options.Fail != 0 {
		return emit(options.Fail, []byte(`{"error":{"message":"simulated failure","type":"server_error","param":null,"code":"echo_fail"}}`))
	}
	if c.Endpoint == bulkhead.Embeddings {
		return emit(200, req.embeddings.responseBody(c.Model, req.inputTokens))
	}
	r := newResponse(c, req)
	if !c.Stream {
		if err := options.injectFault(ctx, max(options.Cut, options.Hang)); err != nil {
			return err
		}
		return emit(200, r.nextEvent(r.text, true))
	}
	for i, piece := range r.splitText(options.Chunks) {
		if i > 0 && sleep(ctx, options.Delay) != nil {
			return ctx.Err()
		}
		if err := emit(200, fmt.Appendf(nil, "data: %s\n\n", r.nextEvent(piece, false))); err != nil {
			return err
		}
		if err := options.injectFault(ctx, i+1); err != nil {
			return err
		}
	}
	return emit(200, fmt.Appendf(nil, "data: %s\n\n", r.nextEvent("", true)))
}

// injectFault simulates a provider failure, if the options ask for one after n chunks have been sent. It
// either hangs, or returns ErrCut to abort the response.
func (o *Options) injectFault(ctx context.Context, n int) error {
	if o.Hang > 0 && n == o.Hang {
		return sleep(ctx, 1<<62)
	}
	if o.Cut > 0 && n == o.Cut {
		return ErrCut
	}
	return nil
}

// sleep waits for d, or returns ctx's error if ctx ends first.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
