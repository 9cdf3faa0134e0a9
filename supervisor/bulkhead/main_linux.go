// Command bulkhead is both the supervisor daemon of a node and the operator's command-line client.
// Package supervisor/internal/cli implements the subcommands.
package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/gpu/devices"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/alerting"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/daemon"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/dev"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/doctor"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/preflight"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/spawn"

	"golang.org/x/term"
)

// version is set by the build (-X main.version=...).
var version string

func main() { os.Exit(run()) }

func run() int {
	if len(os.Args) > 1 && os.Args[1] == spawn.Subcommand {
		return spawn.Main() // runs before the heap grows, because this process forks the workers
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if version == "" {
		version = daemon.Version()
	}
	return cli.Main(ctx, os.Args[1:], cli.Streams{
		In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Getenv: os.Getenv, Progress: term.IsTerminal(int(os.Stderr.Fd())),
	}, cli.Programs{
		Version: version,
		Server: func(ctx context.Context, cfg configs.Server) error {
			return daemon.Serve(ctx, cfg, version)
		},
		Dev: func(ctx context.Context, o cli.DevOptions) error {
			return dev.Run(ctx, dev.Options{
				Data: o.Data, Listen: o.Listen, AdminListen: o.AdminListen, AllowPlain: o.AllowPlain,
				Nodes: o.Nodes, Demo: o.Demo, Version: version, Out: o.Out, Getenv: o.Getenv,
			})
		},
		Doctor: func(_ context.Context, o cli.DoctorOptions) error {
			return doctor.Run(o.Config, o.Output == "json", o.Out)
		},
		CheckHost: preflight.Check,
		Cluster:   daemon.OfflineOps{Version: version},
		PrepareGPUs: func(gid int, cfg configs.Server, out io.Writer) error {
			return devices.Host{Root: "/", GID: gid, MIG: cfg.Slices.UsesMIG, Out: out}.Prepare()
		},
		AlertRules: alerting.DescribeRules(),
		Spawner:    spawn.Main,
	})
}
