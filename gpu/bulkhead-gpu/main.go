//go:build cgo

// Command bulkhead-gpu calls NVIDIA's driver library on behalf of the supervisor, which starts it with
// the argument "serve" (see package agent). Without arguments it prints the node's GPU inventory. It
// sandboxes itself first, so it has no network and can open only libraries and the driver's files.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"

	"github.com/bulkhead-ai/bulkhead/gpu/agent"
	"github.com/bulkhead-ai/bulkhead/gpu/nvml"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "bulkhead-gpu:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if err := sandboxProcess(); err != nil {
		return err
	}
	if len(args) == 1 && args[0] == agent.ServeCommand {
		return agent.Serve(os.Stdin, os.Stdout, nvml.Driver{Log: io.Discard})
	}
	if len(args) > 0 {
		return fmt.Errorf("want no arguments, got %q", args)
	}
	inv, err := nvml.Driver{Log: os.Stderr}.Inventory(context.Background())
	if err != nil {
		return err
	}
	out := json.NewEncoder(os.Stdout)
	out.SetIndent("", "  ")
	return out.Encode(inv)
}
