package host

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/sdk/wire"
)

// Request implements provider.Adapter.
func (a *Adapter) Request(ctx context.Context, c *provider.Call) (*provider.Request, error) {
	p, err := a.ensureProcess(ctx)
	if err != nil {
		return nil, err
	}
	defer a.startCallTimeoutWatchdog(p).Stop()
	reply, err := p.rpc.Request(ctx, wire.FromCall(c))
	if err != nil {
		return nil, a.handleRPCError(ctx, p, err)
	}
	if e := reply.GetError(); e != nil {
		return nil, sanitizeError(e.Provider())
	}
	r := reply.Provider()
	if err := validateRequest(r, &a.info); err != nil {
		return nil, a.pluginError(bulkhead.CodePluginError, err)
	}
	return r, nil
}

// Response implements provider.Adapter.
func (a *Adapter) Response(ctx context.Context, c *provider.Call, r *provider.UpstreamResponse) (*provider.Response, error) {
	p, err := a.ensureProcess(ctx)
	if err != nil {
		return nil, err
	}
	defer a.startCallTimeoutWatchdog(p).Stop()
	reply, err := p.rpc.Response(ctx, &wire.ResponseRequest{
		Call:   wire.FromCall(c),
		Status: int32(r.Status),
		Header: r.Header,
		Body:   r.Body,
	})
	if err != nil {
		return nil, a.handleRPCError(ctx, p, err)
	}
	response := reply.Provider()
	response.Usage, response.UsageInvalid = sanitizeUsage(response.Usage, response.UsageInvalid)
	sanitizeFailure(response.Err)
	if !isPrintable(response.ContentType, maxNameLength) {
		response.ContentType = ""
	}
	if response.Err == nil && (r.Status < 200 || r.Status > 299) {
		return nil, a.pluginError(bulkhead.CodePluginError, errors.New("the plugin treated an error response as a success"))
	}
	return response, nil
}

// Respond implements provider.Responder. CallTimeout does not apply, because generating a response
// may take any time; only ctx limits it.
func (a *Adapter) Respond(ctx context.Context, c *provider.Call, r *provider.Request, emit func(status int, data []byte) error) error {
	p, err := a.ensureProcess(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g, err := p.rpc.Respond(ctx, &wire.RespondRequest{Call: wire.FromCall(c), Request: wire.FromRequest(r)})
	if err != nil {
		return a.handleRPCError(ctx, p, err)
	}
	for {
		chunk, err := g.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return a.handleRPCError(ctx, p, err)
		}
		if e := chunk.GetError(); e != nil {
			return sanitizeError(e.Provider())
		}
		if s := chunk.GetStatus(); s < 200 || s > 599 {
			return a.pluginError(bulkhead.CodePluginError, errors.New("the plugin returned an invalid HTTP status"))
		}
		if err := emit(int(chunk.GetStatus()), chunk.GetData()); err != nil {
			return err
		}
	}
}

// handleRPCError converts the error of a gRPC call to p to an error for the client. It stops a process
// that is unreachable, so that the next call starts a new one. The plugin's message is dropped,
// because it may quote a prompt or a response.
func (a *Adapter) handleRPCError(ctx context.Context, p *process, err error) error {
	if status.Code(err) == codes.Unavailable {
		p.stop()
	}
	if at, ok := ctx.Deadline(); ok && status.Code(err) == codes.DeadlineExceeded && time.Until(at) < time.Second {
		<-ctx.Done() // the plugin's copy of the deadline expired slightly earlier
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return a.pluginError(bulkhead.CodePluginError, errors.New("the call failed: "+status.Code(err).String()))
}
