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

// ServeCommand is the argument with which bulkhead-gpu serves a call.
const ServeCommand = "serve"

const (
	maxAnswer = 1 << 20         // bytes
	killTime  = 5 * time.Second // from SIGKILL until a process counts as stuck
	maxStuck  = 3               // processes; with so many, no more are started
)

// driverError is what the agent's driver says, or the lack of one.
type driverError struct {
	text string
	kind error // of package gpu; nil = none of them
}

func (e *driverError) Error() string { return e.text }
func (e *driverError) Unwrap() error { return e.kind }

// ask makes a call in a new process, which is killed when ctx ends. take gets the answer; with
// verbWatch, one for each event. Without an answer nobody knows what the call has done.
func (c *Client) ask(ctx context.Context, q call, take func(answer)) error {
	if err := ctx.Err(); err != nil {
		return err // nothing was asked
	}
	raw, err := json.Marshal(q)
	if err != nil {
		return err
	}
	cmd, in, out, err := c.start()
	if err != nil {
		return fmt.Errorf("start the GPU agent: %w", err)
	}
	defer context.AfterFunc(ctx, func() { _ = out.Close() })() // ends the reading
	_, _ = in.Write(raw)                                       // a failure shows in the answer
	err = read(out, q.Verb, take)
	end := c.end(cmd)
	var said *driverError
	if err == nil || errors.As(err, &said) {
		return err
	}
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	return fmt.Errorf("%w: %s: %w (agent: %s)", gpu.ErrTimeout, q.Verb, err, end)
}

func (c *Client) start() (cmd *exec.Cmd, in io.WriteCloser, out io.ReadCloser, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stuck >= maxStuck {
		return nil, nil, nil, fmt.Errorf("%w: %d processes hang in it and cannot be killed", gpu.ErrTimeout, c.stuck)
	}
	cmd = &exec.Cmd{
		// Not /proc/self: the child's descriptors are shuffled before it executes this.
		Path: fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), int(c.binary.Fd())), Args: []string{"bulkhead-gpu", ServeCommand}, Env: c.env, Dir: "/",
		Stderr: os.Stderr,
		// A session of its own: an interrupt from the terminal is the supervisor's to handle.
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

// read gives take what the agent answers. The error is a *driverError if it is the driver's.
func read(out io.Reader, verb string, take func(answer)) error {
	limited := &io.LimitedReader{R: out}
	answers := json.NewDecoder(limited)
	answers.DisallowUnknownFields()
	for {
		limited.N = maxAnswer
		var a answer
		if err := answers.Decode(&a); err != nil {
			return fmt.Errorf("read its answer: %w", err)
		}
		if a.Err != "" {
			err := &driverError{text: a.Err}
			for _, kind := range kinds {
				if kind.Error() == a.Kind {
					err.kind = kind
				}
			}
			return err
		}
		take(a)
		if verb != verbWatch {
			return nil
		}
	}
}

// end kills an agent and says how it has ended. One that does not is left to the kernel and
// counted.
func (c *Client) end(cmd *exec.Cmd) string {
	_ = cmd.Process.Kill()
	ended := make(chan struct{})
	go func() {
		_ = cmd.Wait()
		close(ended)
	}()
	select {
	case <-ended:
		return cmd.ProcessState.String()
	case <-time.After(killTime):
	}
	c.count(1)
	c.log.Error("a GPU agent hangs in the kernel and cannot be killed", zap.Int("pid", cmd.Process.Pid))
	go func() {
		<-ended
		c.count(-1)
	}()
	return "hangs in the kernel"
}

func (c *Client) count(stuck int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stuck += stuck
}
