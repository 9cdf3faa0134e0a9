package host

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/go-plugin"
	"github.com/hashicorp/go-plugin/runner"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/sdk"
	"github.com/bulkhead-ai/bulkhead/plugins/sdk/wire"
)

// process is one run of the plugin program. The goroutine superviseProcess cleans up after it.
type process struct {
	rpc     wire.AdapterClient
	runner  *launchRunner
	once    sync.Once
	stopped chan struct{} // closed by stop
}

// stop kills the process without waiting for it. Calls in flight fail.
func (p *process) stop() {
	p.once.Do(func() { close(p.stopped) })
	p.runner.terminate()
}

// isStopped reports whether the process has exited or is being stopped.
func (p *process) isStopped() bool {
	select {
	case <-p.stopped:
		return true
	case <-p.runner.exited:
		return true
	default:
		return false
	}
}

// startProcess launches the plugin and fetches its Info. go-plugin applies its timeout separately to
// the launch and the handshake, so an additional timer limits the total.
func (a *Adapter) startProcess() (*process, provider.Info, error) {
	var info provider.Info
	log := newLogSink(a.cfg.Log, a.cfg.Name)
	r := newLaunchRunner(&a.cfg)
	client := plugin.NewClient(&plugin.ClientConfig{
		HandshakeConfig:  sdk.Handshake(),
		Plugins:          plugin.PluginSet{sdk.PluginName: &clientPlugin{}},
		AllowedProtocols: []plugin.Protocol{plugin.ProtocolGRPC},
		AutoMTLS:         true,
		SkipHostEnv:      true,
		StartTimeout:     a.cfg.StartTimeout,
		Logger:           hclog.NewNullLogger(),
		Stderr:           log.newWriter("stderr"),
		SyncStdout:       log.newWriter("stdout"),
		SyncStderr:       log.newWriter("stderr"),
		UnixSocketConfig: &plugin.UnixSocketConfig{TempDir: a.dir},
		GRPCDialOptions:  a.dialOptions(r),
		RunnerFunc: func(_ hclog.Logger, cmd *exec.Cmd, dir string) (runner.Runner, error) {
			r.env, r.dir = cmd.Env, dir
			return r, nil
		},
	})
	ctx, cancel := context.WithTimeout(context.Background(), a.cfg.StartTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, r.terminate)
	rpc, err := connectToPlugin(client)
	if err == nil {
		info, err = fetchPluginInfo(ctx, rpc)
	}
	stop()
	if err != nil {
		r.terminate()
		client.Kill()
		return nil, info, err
	}
	p := &process{rpc: rpc, runner: r, stopped: make(chan struct{})}
	a.wg.Go(func() { a.superviseProcess(p, client, log) })
	return p, info, nil
}

// superviseProcess waits until p exits or is stopped, and then releases its resources.
func (a *Adapter) superviseProcess(p *process, client *plugin.Client, log *logSink) {
	select {
	case <-p.stopped:
	case <-p.runner.exited:
		a.cfg.Log.Warn("plugin ended", zap.String("plugin", a.cfg.Name), zap.String("process", p.runner.ID()))
	}
	p.stop()
	client.Kill() // the process is dead already: this closes connections and pipes and waits for their readers
	log.close()
}

// dialOptions makes gRPC connect through Config.Connect to the socket that r has validated.
func (a *Adapter) dialOptions(r *launchRunner) []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return a.cfg.Connect(ctx, r.socketPath())
		}),
		grpc.WithNoProxy(),
		grpc.WithIdleTimeout(0),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(sdk.MaxMessage), grpc.MaxCallSendMsgSize(sdk.MaxMessage)),
	}
}

// connectToPlugin starts the plugin through go-plugin and returns its gRPC client.
func connectToPlugin(client *plugin.Client) (wire.AdapterClient, error) {
	protocol, err := client.Client()
	if err != nil {
		return nil, fmt.Errorf("start plugin: %w", err)
	}
	v, err := protocol.Dispense(sdk.PluginName)
	if err != nil {
		return nil, fmt.Errorf("connect to plugin: %w", err)
	}
	return v.(wire.AdapterClient), nil
}

// fetchPluginInfo fetches and validates the plugin's Info.
func fetchPluginInfo(ctx context.Context, rpc wire.AdapterClient) (provider.Info, error) {
	reply, err := rpc.Describe(ctx, &wire.DescribeRequest{}, grpc.WaitForReady(false))
	if err != nil {
		return provider.Info{}, fmt.Errorf("describe plugin: %w", err)
	}
	info := reply.Provider()
	if err := validateInfo(&info); err != nil {
		return provider.Info{}, fmt.Errorf("describe plugin: %w", err)
	}
	return info, nil
}

// clientPlugin is the host's side of plugin.GRPCPlugin. It creates the gRPC client.
type clientPlugin struct{ plugin.NetRPCUnsupportedPlugin }

func (*clientPlugin) GRPCServer(*plugin.GRPCBroker, *grpc.Server) error {
	return fmt.Errorf("the host serves no adapter")
}

func (*clientPlugin) GRPCClient(_ context.Context, _ *plugin.GRPCBroker, c *grpc.ClientConn) (any, error) {
	return wire.NewAdapterClient(c), nil
}

// startCallTimeoutWatchdog returns a timer that stops p after CallTimeout, because a process that hangs in one
// call would also hang in the next. The caller stops the timer when its call returns.
func (a *Adapter) startCallTimeoutWatchdog(p *process) *time.Timer {
	return time.AfterFunc(a.cfg.CallTimeout, func() {
		a.cfg.Log.Warn("plugin hangs", zap.String("plugin", a.cfg.Name), zap.String("process", p.runner.ID()))
		p.stop()
	})
}
