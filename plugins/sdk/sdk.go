// Package sdk turns a provider adapter into a plugin program:
//
//	func main() { sdk.Serve(myadapter.New()) }
//
// Serve implements the go-plugin handshake and the gRPC protocol that package host expects, over a
// Unix socket with mutual TLS. A panic in the adapter fails only the current call, and the process
// exits when its worker does.
//
// A plugin runs in a sandbox without network, files or secrets; package provider describes its task.
// Its stderr goes to the worker's log, with a rate limit. It must not write to stdout.
package sdk

import (
	"context"
	"encoding/json"
	"io"
	"os"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"

	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/sdk/wire"
)

// PluginName is the name under which go-plugin dispenses the adapter.
const PluginName = "adapter"

// MaxMessage is the maximum size in bytes of a gRPC message between the worker and a plugin.
const MaxMessage = 64 << 20

// Handshake returns the go-plugin handshake that the host and the plugin share. The cookie makes a
// plugin that is started by hand exit with an explanation.
func Handshake() plugin.HandshakeConfig {
	return plugin.HandshakeConfig{
		ProtocolVersion: 1, MagicCookieKey: "BULKHEAD_PROVIDER", MagicCookieValue: "a2d1f7b0-translate-only",
	}
}

// Serve serves the adapter until the worker stops the plugin or exits. If the environment variable
// BULKHEAD_DESCRIBE is set, Serve instead writes a.Info() to stdout as JSON and exits, which is how
// `bulkhead plugin add` tests a plugin.
func Serve(a provider.Adapter) {
	if os.Getenv("BULKHEAD_DESCRIBE") != "" {
		_ = json.NewEncoder(os.Stdout).Encode(a.Info()) // if stdout is closed, there is nowhere to report that
		os.Exit(0)
	}
	exitWhenWorkerExits()
	plugin.Serve(&plugin.ServeConfig{
		HandshakeConfig: Handshake(),
		Plugins:         plugin.PluginSet{PluginName: &servedPlugin{adapter: a}},
		Logger:          hclog.New(&hclog.LoggerOptions{Output: io.Discard, Level: hclog.Off}),
		GRPCServer: func(opts []grpc.ServerOption) *grpc.Server {
			return grpc.NewServer(append(opts,
				grpc.MaxRecvMsgSize(MaxMessage), grpc.MaxSendMsgSize(MaxMessage),
				grpc.ChainUnaryInterceptor(recoverUnary), grpc.ChainStreamInterceptor(recoverStream))...)
		},
	})
}

// servedPlugin registers the adapter's service with go-plugin.
type servedPlugin struct {
	plugin.NetRPCUnsupportedPlugin
	adapter provider.Adapter
}

// GRPCServer implements plugin.GRPCPlugin.
func (p *servedPlugin) GRPCServer(_ *plugin.GRPCBroker, s *grpc.Server) error {
	wire.RegisterAdapterServer(s, NewServer(p.adapter))
	return nil
}

// GRPCClient implements plugin.GRPCPlugin. It always fails, because a plugin is only a server.
func (p *servedPlugin) GRPCClient(context.Context, *plugin.GRPCBroker, *grpc.ClientConn) (any, error) {
	return nil, io.ErrUnexpectedEOF
}
