//go:build !linux

// Command bulkhead is the operator's command-line client. Running a node requires Linux.
package main

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"

	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"

	"golang.org/x/term"
)

// version is set by the build (-X main.version=...).
var version string

var errNeedsLinux = errors.New("running a node requires Linux; this build contains only the command-line client")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	status := cli.Main(ctx, os.Args[1:], cli.Streams{
		In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Getenv: os.Getenv, Progress: term.IsTerminal(int(os.Stderr.Fd())),
	}, cli.Programs{
		Version:     version,
		Server:      func(context.Context, configs.Server) error { return errNeedsLinux },
		Dev:         func(context.Context, cli.DevOptions) error { return errNeedsLinux },
		Doctor:      func(context.Context, cli.DoctorOptions) error { return errNeedsLinux },
		PrepareGPUs: func(int, configs.Server, io.Writer) error { return errNeedsLinux },
		Spawner:     func() int { return cli.ExitFailure },
	})
	stop()
	os.Exit(status)
}
