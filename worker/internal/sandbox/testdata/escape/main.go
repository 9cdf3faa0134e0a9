// Command escape tries to break out of a sandbox, for the tests of packages sandbox and spawn. It can run as a
// worker, a plugin or a model server. It can also run unconfined, to show that an attempt works if nothing
// prevents it. The tests never run it unconfined as root.
//
// Its name and first argument select the role:
//
//	bulkhead-worker tenant=T      apply the sandbox; read instructions from and write results to descriptor 3
//	bulkhead-worker plugin        like the real worker binary, execute a plugin
//	bulkhead-worker init          like the real worker binary, start a model server
//	bulkhead-worker probe BOX     like the real worker binary, report the sandbox layers
//	bulkhead-provider-NAME ...    read instructions from ESCAPE_ORDERS; write results to standard output
//	escape attack                 the same, in place of a model server
//	escape model NETWORK ADDRESS  act as a model server that echoes its input
//	escape control                run unconfined; use standard input and output
//	escape victim                 wait for the end of standard input, as a target for attempts
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"syscall"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/sandbox"
)

// instructions list the attempts to make, and the sandbox to apply first if the program runs as a worker.
type instructions struct {
	Sandbox  control.Sandbox   `json:"sandbox"`
	Profile  sandbox.Profile   `json:"profile"`
	Attempts []string          `json:"attempts"`
	Params   map[string]string `json:"params"`
	Wait     bool              `json:"wait"` // keep running until the input ends
}

// result is the outcome of applying the sandbox or of one attempt.
type result struct {
	Name   string          `json:"name,omitempty"`
	Err    string          `json:"err,omitempty"` // empty for success; the name of the errno if there is one
	Layers []control.Layer `json:"layers,omitempty"`
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(70)
	}
}

func run() error {
	verb := ""
	if len(os.Args) > 1 {
		verb = os.Args[1]
	}
	switch {
	case os.Getenv("BULKHEAD_DESCRIBE") != "":
		return describe(strings.TrimPrefix(os.Args[0], "bulkhead-provider-"))
	case strings.HasPrefix(os.Args[0], "bulkhead-provider-"), verb == "attack":
		return attack(strings.NewReader(os.Getenv("ESCAPE_ORDERS")), os.Stdout, false)
	case verb == control.PluginCommand:
		return sandbox.ExecPlugin()
	case verb == control.InitCommand:
		os.Exit(sandbox.RunInit())
	case verb == control.ProbeCommand:
		return sandbox.Probe(os.Args[2:], os.Stdout)
	case verb == "control":
		return attack(os.Stdin, os.Stdout, false)
	case verb == "model" && len(os.Args) == 4:
		return echo(os.Args[2], os.Args[3])
	case verb == "victim":
		_, err := io.Copy(io.Discard, os.Stdin)
		return err
	case strings.HasPrefix(verb, "tenant="):
		f := os.NewFile(control.FDControl, "control")
		return attack(f, f, true)
	}
	return errors.New("this program is only for tests")
}

// attack reads instructions from in, applies their sandbox if confine is set, and writes the result of each step
// to out.
func attack(in io.Reader, out io.Writer, confine bool) error {
	decoder := json.NewDecoder(in)
	var o instructions
	if err := decoder.Decode(&o); err != nil {
		return fmt.Errorf("read orders: %w", err)
	}
	encoder := json.NewEncoder(out)
	if confine {
		layers, err := sandbox.Apply(o.Sandbox, o.Profile)
		a := result{Layers: layers}
		if err != nil {
			a.Err = err.Error()
		}
		if err := encoder.Encode(a); err != nil {
			return err
		}
		if err != nil {
			return err
		}
	}
	for _, name := range o.Attempts {
		try := attempts()[name]
		if try == nil {
			return fmt.Errorf("no attempt %q", name)
		}
		if err := encoder.Encode(result{Name: name, Err: errorName(try(o.Params))}); err != nil {
			return err
		}
	}
	if o.Wait {
		_ = decoder.Decode(&o)
	}
	return nil
}

// errorName returns the name of the errno in err, or else its text. It returns "" for nil.
func errorName(err error) string {
	var errno syscall.Errno
	switch {
	case err == nil:
		return ""
	case errors.As(err, &errno):
		return errnoName(errno)
	}
	return err.Error()
}

// echo accepts connections on the address and echoes their input.
func echo(network, address string) error {
	l, err := net.Listen(network, address)
	if err != nil {
		return err
	}
	for {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		go func() {
			defer c.Close()
			_, _ = io.Copy(c, c)
		}()
	}
}

// describe acts as a plugin that is asked to describe itself. Some names select a kind of misbehavior.
func describe(name string) error {
	endpoint := "chat/completions"
	switch name {
	case "panics":
		panic("no configuration")
	case "prints":
		fmt.Println("listening")
	case "newer":
		endpoint = "dreams"
	case "silent":
		return nil
	}
	fmt.Fprintln(os.Stderr, "this is for the log")
	return json.NewEncoder(os.Stdout).Encode(map[string]any{"Name": name, "Endpoints": []string{endpoint}})
}
