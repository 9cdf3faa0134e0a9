package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead/gpu"
	"go.uber.org/zap"
)

// ServeCommand is the command-line argument that makes bulkhead-gpu serve one call.
const ServeCommand = "serve"

const (
	maxResponseSize        = 1 << 20         // maximum size of one response in bytes
	killTimeout            = 5 * time.Second // wait for an agent to exit after SIGKILL; then it counts as stuck
	maxUnkillableProcesses = 3               // no new agent starts while this many have survived SIGKILL
)

// driverError is an error that the driver reported, or the absence of a driver.
type driverError struct {
	text     string
	sentinel error // the sentinel error that this one wraps, such as gpu.ErrStale; may be nil
}

func (e *driverError) Error() string { return e.text }
func (e *driverError) Unwrap() error { return e.sentinel }

// runAgent sends q to a new agent process, which is killed when ctx ends. It calls onResponse with the
// response, or with each event for verbWatch. If no response arrives, the error wraps gpu.ErrTimeout.
func (c *Client) runAgent(ctx context.Context, q request, onResponse func(response)) error {
	if err := ctx.Err(); err != nil {
		return err // no process was started, so nothing has changed
	}
	raw, err := json.Marshal(q)
	if err != nil {
		return err
	}
	cmd, in, out, err := c.startProcess()
	if err != nil {
		return fmt.Errorf("start the GPU agent: %w", err)
	}
	defer context.AfterFunc(ctx, func() { _ = out.Close() })() // interrupts readResponses
	_, _ = in.Write(raw)                                       // a failed write shows up as a missing response
	err = readResponses(out, q.Verb, onResponse)
	end := c.killProcess(cmd)
	var reported *driverError
	if err == nil || errors.As(err, &reported) {
		return err
	}
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	return fmt.Errorf("%w: %s: %w (agent: %s)", gpu.ErrTimeout, q.Verb, err, end)
}

// startProcess starts the agent and returns its stdin and stdout.
func (c *Client) startProcess() (cmd *exec.Cmd, in io.WriteCloser, out io.ReadCloser, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unkillableProcessCount >= maxUnkillableProcesses {
		return nil, nil, nil, fmt.Errorf("%w: %d processes hang in it and cannot be killed", gpu.ErrTimeout, c.unkillableProcessCount)
	}
	cmd = &exec.Cmd{
		// /proc/self would not work, because the child's descriptors are rearranged before exec.
		Path:   fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), int(c.binary.Fd())),
		Args:   []string{"bulkhead-gpu", ServeCommand},
		Env:    c.env,
		Dir:    "/",
		Stderr: os.Stderr,
		// In its own session, the agent does not receive the terminal's interrupt signal.
		SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	if in, err = cmd.StdinPipe(); err != nil {
		return nil, nil, nil, err
	}
	if out, err = cmd.StdoutPipe(); err != nil {
		return nil, nil, nil, err
	}
	return cmd, in, out, cmd.Start()
}

// readResponses decodes the agent's output and calls onResponse with each response. It returns a
// *driverError if the agent reports an error.
func readResponses(out io.Reader, verb string, onResponse func(response)) error {
	limited := &io.LimitedReader{R: out}
	decoder := json.NewDecoder(limited)
	decoder.DisallowUnknownFields()
	for {
		limited.N = maxResponseSize
		var a response
		if err := decoder.Decode(&a); err != nil {
			return fmt.Errorf("read its response: %w", err)
		}
		if a.Err != "" {
			err := &driverError{text: a.Err}
			for _, kind := range sentinelErrors {
				if kind.Error() == a.Kind {
					err.sentinel = kind
				}
			}
			return err
		}
		onResponse(a)
		if verb != verbWatch {
			return nil
		}
	}
}

// killProcess kills an agent and returns a description of how it exited. An agent that has not exited
// after killTimeout is abandoned and counted as stuck until it does.
func (c *Client) killProcess(cmd *exec.Cmd) string {
	_ = cmd.Process.Kill()
	ended := make(chan struct{})
	go func() {
		_ = cmd.Wait()
		close(ended)
	}()
	select {
	case <-ended:
		return cmd.ProcessState.String()
	case <-time.After(killTimeout):
	}
	c.addToUnkillableProcessCount(1)
	c.log.Error("a GPU agent hangs in the kernel and cannot be killed", zap.Int("pid", cmd.Process.Pid))
	go func() {
		<-ended
		c.addToUnkillableProcessCount(-1)
	}()
	return "hangs in the kernel"
}

// addToUnkillableProcessCount adds stuck, which may be negative, to the count of agent processes that have not
// exited despite SIGKILL.
func (c *Client) addToUnkillableProcessCount(stuck int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unkillableProcessCount += stuck
}
