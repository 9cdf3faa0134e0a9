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
	q, err := parse(c)
	if err != nil {
		return err
	}
	s := &q.switches
	if err := sleep(ctx, s.Latency); err != nil {
		return err
	}
	if s.Fail != 0 {
		return emit(s.Fail, []byte(`{"error":{"message":"simulated failure","type":"server_error","param":null,"code":"echo_fail"}}`))
	}
	if c.Endpoint == bulkhead.Embeddings {
		return emit(200, q.vectors.answer(c.Model, q.input))
	}
	r := newReply(c, q)
	if !c.Stream {
		if err := s.broken(ctx, max(s.Cut, s.Hang)); err != nil {
			return err
		}
		return emit(200, r.event(r.text, true))
	}
	for i, piece := range r.pieces(s.Chunks) {
		if i > 0 && sleep(ctx, s.Delay) != nil {
			return ctx.Err()
		}
		if err := emit(200, fmt.Appendf(nil, "data: %s\n\n", r.event(piece, false))); err != nil {
			return err
		}
		if err := s.broken(ctx, i+1); err != nil {
			return err
		}
	}
	return emit(200, fmt.Appendf(nil, "data: %s\n\n", r.event("", true)))
}

// injectFault hangs or returns ErrCut if the options ask for that after n chunks.
func (s *Switches) broken(ctx context.Context, n int) error {
	if s.Hang > 0 && n == s.Hang {
		return sleep(ctx, 1<<62)
	}
	if s.Cut > 0 && n == s.Cut {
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
