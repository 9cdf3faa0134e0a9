package sdk

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/sdk/wire"
)

// Server serves an adapter over gRPC. It is safe for concurrent use.
type Server struct {
	wire.UnimplementedAdapterServer
	adapter provider.Adapter
}

// NewServer returns a gRPC service for the adapter. Plugins call Serve instead, which also sets up
// the connection.
func NewServer(a provider.Adapter) *Server { return &Server{adapter: a} }

// Describe implements wire.AdapterServer.
func (s *Server) Describe(context.Context, *wire.DescribeRequest) (*wire.Info, error) {
	return wire.FromInfo(s.adapter.Info()), nil
}

// Request implements wire.AdapterServer.
func (s *Server) Request(ctx context.Context, c *wire.Call) (*wire.RequestReply, error) {
	r, err := s.adapter.Request(ctx, c.Provider())
	if err != nil {
		if e, ok := errors.AsType[*bulkhead.Error](err); ok {
			return &wire.RequestReply{Error: wire.FromError(e)}, nil
		}
		return nil, err
	}
	return wire.FromRequest(r), nil
}

// Response implements wire.AdapterServer.
func (s *Server) Response(ctx context.Context, r *wire.ResponseRequest) (*wire.ResponseReply, error) {
	upstream := &provider.UpstreamResponse{Status: int(r.GetStatus()), Header: r.GetHeader(), Body: r.GetBody()}
	response, err := s.adapter.Response(ctx, r.GetCall().Provider(), upstream)
	if err != nil {
		return nil, err
	}
	return wire.FromResponse(response), nil
}

// Stream implements wire.AdapterServer.
func (s *Server) Stream(g grpc.BidiStreamingServer[wire.StreamPart, wire.Delta]) error {
	first, err := g.Recv()
	if err != nil {
		return err
	}
	if first.GetCall() == nil {
		return status.Error(codes.InvalidArgument, "the first message must be the call")
	}
	st, err := s.adapter.Stream(g.Context(), first.GetCall().Provider())
	if err != nil {
		return err
	}
	defer st.Close()
	for {
		part, err := g.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		d, err := st.Translate(part.GetEvents())
		if err != nil {
			return err
		}
		if err := g.Send(wire.FromDelta(&d)); err != nil {
			return err
		}
	}
}

// Respond implements wire.AdapterServer.
func (s *Server) Respond(r *wire.RespondRequest, g grpc.ServerStreamingServer[wire.Chunk]) error {
	a, ok := s.adapter.(provider.Responder)
	if !ok {
		return status.Error(codes.Unimplemented, "the adapter does not implement provider.Responder")
	}
	err := a.Respond(g.Context(), r.GetCall().Provider(), r.GetRequest().Provider(), func(status int, data []byte) error {
		return g.Send(&wire.Chunk{Status: int32(status), Data: data})
	})
	if e, ok := errors.AsType[*bulkhead.Error](err); ok {
		return g.Send(&wire.Chunk{Error: wire.FromError(e)})
	}
	return err
}

// recoverUnary and recoverStream turn a panic in the adapter into a failed call, so that the tenant's
// other calls in the same process continue.
func recoverUnary(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (reply any, err error) {
	defer recoverAsError(&err)
	return next(ctx, req)
}

func recoverStream(srv any, g grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) (err error) {
	defer recoverAsError(&err)
	return next(srv, g)
}

// recoverAsError stops a panic and stores it in *err. It must be deferred.
func recoverAsError(err *error) {
	if r := recover(); r != nil {
		*err = status.Error(codes.Internal, fmt.Sprintf("adapter panicked: %v", r))
	}
}
