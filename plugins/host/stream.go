package host

import (
	"bytes"
	"context"
	"errors"

	"google.golang.org/grpc"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/sdk/wire"
)

// These constants keep a plugin from flooding the worker. Its translation of n bytes of stream events may
// be at most n*maxTranslatedToOriginalSizeRatio+translationSizeAllowanceBytes bytes long.
const (
	translationSizeAllowanceBytes    = 1 << 20
	maxTranslatedToOriginalSizeRatio = 8
)

// Stream implements provider.Adapter.
func (a *Adapter) Stream(ctx context.Context, c *provider.Call) (provider.Stream, error) {
	p, err := a.ensureProcess(ctx)
	if err != nil {
		return nil, err
	}
	inner, cancel := context.WithCancel(ctx)
	defer a.startCallTimeoutWatchdog(p).Stop()
	g, err := p.rpc.Stream(inner)
	if err == nil {
		err = g.Send(&wire.StreamPart{Call: wire.FromCall(c)})
	}
	if err != nil {
		cancel()
		return nil, a.handleRPCError(ctx, p, err)
	}
	return &stream{adapter: a, proc: p, rpc: g, contextErr: ctx.Err, cancel: cancel}, nil
}

// stream implements provider.Stream with a gRPC stream to the plugin.
type stream struct {
	adapter    *Adapter
	proc       *process
	rpc        grpc.BidiStreamingClient[wire.StreamPart, wire.Delta]
	contextErr func() error // Err of the call's context, to tell a canceled call from a failed plugin
	cancel     context.CancelFunc

	// The token usage that the plugin has reported for the whole response so far.
	usage        *bulkhead.Usage
	usageInvalid bool
	outputTokens int64
}

// Close implements provider.Stream.
func (s *stream) Close() { s.cancel() }

// Translate implements provider.Stream.
func (s *stream) Translate(events []byte) (provider.Delta, error) {
	watch := s.adapter.startCallTimeoutWatchdog(s.proc)
	defer watch.Stop()
	// Send reports only that the stream has ended; Recv returns the reason.
	_ = s.rpc.Send(&wire.StreamPart{Events: events})
	reply, err := s.rpc.Recv()
	if err != nil {
		return provider.Delta{}, s.handleRPCError(err)
	}
	d := reply.Provider()
	if err := s.validateDelta(&d, len(events)); err != nil {
		return provider.Delta{}, s.adapter.pluginError(bulkhead.CodePluginError, err)
	}
	return d, nil
}

// handleRPCError returns the context's error if the call was canceled, and a plugin error otherwise.
func (s *stream) handleRPCError(err error) error {
	if cause := s.contextErr(); cause != nil {
		return cause
	}
	return s.adapter.handleRPCError(context.Background(), s.proc, err)
}

// validateDelta checks and sanitizes the plugin's translation d of inputSize bytes of events.
func (s *stream) validateDelta(d *provider.Delta, inputSize int) error {
	if len(d.Data)+len(d.Terminal) > inputSize*maxTranslatedToOriginalSizeRatio+translationSizeAllowanceBytes {
		return errors.New("the plugin's output is much larger than its input")
	}
	if !endsWithCompleteEvent(d.Data) || !endsWithCompleteEvent(d.Terminal) {
		return errors.New("the plugin sends incomplete events")
	}
	if d.Output < 0 || d.Output > bulkhead.MaxTokens {
		return errors.New("the plugin's token estimate is out of range")
	}
	s.outputTokens = max(s.outputTokens, d.Output) // a plugin must not lower its output token estimate
	d.Output = s.outputTokens
	u, invalid := sanitizeUsage(d.Usage, d.UsageInvalid)
	if u != nil || invalid {
		s.usage, s.usageInvalid = u, invalid
	}
	d.Usage, d.UsageInvalid = s.usage, s.usageInvalid
	sanitizeFailure(d.Err)
	return nil
}

// endsWithCompleteEvent reports whether b is empty or ends with a blank line.
func endsWithCompleteEvent(b []byte) bool {
	if len(b) == 0 || string(b) == "\n" || string(b) == "\r\n" {
		return true
	}
	return bytes.HasSuffix(b, []byte("\n\n")) || bytes.HasSuffix(b, []byte("\n\r\n"))
}
