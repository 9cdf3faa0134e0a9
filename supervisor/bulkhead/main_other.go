//go:build !linux

// Command bulkhead is the operator's command line alone: a node needs Linux.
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

var errNode = errors.New("a node needs Linux; this program is the command line alone")

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	status := cli.Main(ctx, os.Args[1:], cli.Streams{
		In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Getenv: os.Getenv, Progress: term.IsTerminal(int(os.Stderr.Fd())),
	}, cli.Programs{
		Version: version,
		Server:  func(context.Context, configs.Server) error { return errNode },
		Dev:     func(context.Context, cli.DevOptions) error { return errNode },
		Doctor:  func(context.Context, cli.DoctorOptions) error { return errNode },
		Cards:   func(int, configs.Server, io.Writer) error { return errNode },
		Spawner: func() int { return cli.Failed },
	})
	stop()
	os.Exit(status)
}
