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
	p, err := a.process(ctx)
	if err != nil {
		return nil, err
	}
	defer a.watch(p).Stop()
	reply, err := p.rpc.Request(ctx, wire.FromCall(c))
	if err != nil {
		return nil, a.failed(ctx, p, err)
	}
	if e := reply.GetError(); e != nil {
		return nil, checkError(e.Provider())
	}
	r := reply.Provider()
	if err := checkRequest(r, &a.info); err != nil {
		return nil, a.fail(bulkhead.CodePluginError, err)
	}
	return r, nil
}

// Response implements provider.Adapter.
func (a *Adapter) Response(ctx context.Context, c *provider.Call, r *provider.UpstreamResponse) (*provider.Response, error) {
	p, err := a.process(ctx)
	if err != nil {
		return nil, err
	}
	defer a.watch(p).Stop()
	reply, err := p.rpc.Answer(ctx, &wire.AnswerRequest{Call: wire.FromCall(c), Status: int32(r.Status), Header: r.Header, Body: r.Body})
	if err != nil {
		return nil, a.failed(ctx, p, err)
	}
	ans := reply.Provider()
	ans.Usage, ans.UsageInvalid = checkUsage(ans.Usage, ans.UsageInvalid)
	if checkFailure(ans.Err); !printable(ans.ContentType, maxName) {
		ans.ContentType = ""
	}
	if ans.Err == nil && (r.Status < 200 || r.Status > 299) {
		return nil, a.fail(bulkhead.CodePluginError, errors.New("the plugin takes an error for an answer"))
	}
	return ans, nil
}

// Respond implements provider.Responder. It has no deadline but the context's:
// answering takes as long as it takes.
func (a *Adapter) Respond(ctx context.Context, c *provider.Call, r *provider.Request, emit func(status int, data []byte) error) error {
	p, err := a.process(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g, err := p.rpc.Respond(ctx, &wire.RespondRequest{Call: wire.FromCall(c), Request: wire.FromRequest(r)})
	if err != nil {
		return a.failed(ctx, p, err)
	}
	for {
		chunk, err := g.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return a.failed(ctx, p, err)
		}
		if e := chunk.GetError(); e != nil {
			return checkError(e.Provider())
		}
		if s := chunk.GetStatus(); s < 200 || s > 599 {
			return a.fail(bulkhead.CodePluginError, errors.New("the plugin answers with a status that does not exist"))
		}
		if err := emit(int(chunk.GetStatus()), chunk.GetData()); err != nil {
			return err
		}
	}
}

// failed maps the end of a call. A process that cannot be reached is retired, so
// that the next call starts another. The plugin's own words are dropped: they may
// quote a prompt or an answer.
func (a *Adapter) failed(ctx context.Context, p *process, err error) error {
	if status.Code(err) == codes.Unavailable {
		p.retire()
	}
	if at, ok := ctx.Deadline(); ok && status.Code(err) == codes.DeadlineExceeded && time.Until(at) < time.Second {
		<-ctx.Done() // the plugin has counted faster
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return a.fail(bulkhead.CodePluginError, errors.New("the call failed: "+status.Code(err).String()))
}
