package dev

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
)

// adminCLI runs a bulkhead command against the development nodes and returns its standard output.
type adminCLI func(ctx context.Context, stdin string, args ...string) ([]byte, error)

// newAdminCLI returns an adminCLI that runs this program. adminURLs is a comma-separated list.
func newAdminCLI(adminURLs, token string) adminCLI {
	return func(ctx context.Context, stdin string, args ...string) ([]byte, error) {
		program, err := os.Executable()
		if err != nil {
			return nil, fmt.Errorf("find this program: %w", err)
		}
		var stdout, stderr bytes.Buffer
		cmd := exec.CommandContext(ctx, program, args...)
		cmd.Env = append(os.Environ(), "BULKHEAD_ADDR="+adminURLs, "BULKHEAD_TOKEN="+token)
		cmd.Stdin = strings.NewReader(stdin)
		cmd.Stdout = &stdout
		cmd.Stderr = &stderr
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		if err := cmd.Run(); err != nil {
			commandName := strings.Join(args[:min(2, len(args))], " ")
			return nil, fmt.Errorf("bulkhead %s: %w: %s", commandName, err, bytes.TrimSpace(stderr.Bytes()))
		}
		return stdout.Bytes(), nil
	}
}

// decode runs a command with -o json and decodes its output into result.
func (run adminCLI) decode(ctx context.Context, result any, args ...string) error {
	output, err := run(ctx, "", append(args, "-o", "json")...)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(output, result); err != nil {
		return fmt.Errorf("decode the output of bulkhead %s: %w", args[0], err)
	}
	return nil
}
