package systemtest

import (
	"bytes"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// chatPath is the endpoint that everything here asks.
const chatPath = "/v1/chat/completions"

// node is a `bulkhead dev`, alone, or a `bulkhead server`.
type node struct {
	id      string
	program string
	at      spot      // where it runs, with all its children
	ip      string    // of its ports
	port    [3]string // for data, admin and cluster
	data    string    // its folder
	log     string    // file, which outlives it
	config  string    // file; "" = it is a `bulkhead dev`
	token   string    // the command line's
	wanted  bool      // it should be running
	*testbed.Child

	// Of a node with a host of its own.
	disk   *disk
	backup string // an old image of the disk; "" = none
}

// startTimeout bounds the wait for a node; it is about hanging, not speed.
const startTimeout = 60 * time.Second

// newNode is a `bulkhead dev` of the programs below bin. It writes its log beside its data.
func newNode(bin, data string) (*node, error) {
	n := &node{program: filepath.Join(bin, "bulkhead"), ip: "127.0.0.1", data: data, log: data + ".log"}
	for i := range n.port {
		p, err := freePort()
		if err != nil {
			return nil, err
		}
		n.port[i] = p
	}
	return n, nil
}

// dialable waits until something listens.
func dialable(addr string) error {
	return within(startTimeout, func() error {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		return c.Close()
	})
}

func freePort() (string, error) {
	port, err := testbed.FreePort()
	return strconv.Itoa(port), err
}

// start starts the node.
func (n *node) start() error {
	log, err := os.OpenFile(n.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	args := []string{"server", "--config", n.config}
	if n.config == "" {
		args = []string{"dev", "--data", n.data, "--listen", n.ip + ":" + n.port[0], "--admin-listen", n.ip + ":" + n.port[1]}
	}
	cmd := n.at.command(n.program, args...)
	// What a killed node leaves in its temporary folder goes with the campaign's.
	temp := n.log + ".tmp"
	if err := os.MkdirAll(temp, 0o755); err != nil {
		return err
	}
	cmd.Env = append(os.Environ(), "TMPDIR="+temp)
	cmd.Stdout, cmd.Stderr = log, log
	n.wanted = true
	n.Child, err = testbed.Start(cmd)
	return err
}

// serve starts the node and waits until it is ready.
func (n *node) serve() error {
	if err := n.start(); err != nil {
		return err
	}
	if err := n.WaitUntilReady(startTimeout, func() error {
		resp, err := http.Get(n.admin() + "/readyz")
		if err != nil {
			return err
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("readyz: %s", resp.Status)
		}
		return nil
	}); err != nil {
		return fmt.Errorf("%w\n%s", err, n.tail())
	}
	if n.token != "" {
		return nil
	}
	token, err := os.ReadFile(filepath.Join(n.data, "admin.token"))
	n.token = strings.TrimSpace(string(token))
	return err
}

// tail is the end of the node's log.
func (n *node) tail() string {
	b, _ := os.ReadFile(n.log)
	return string(b[max(0, len(b)-2000):])
}

// stop ends the node as an operator would; one that does not end is killed.
func (n *node) stop() {
	n.wanted = false
	n.Stop(syscall.SIGTERM, startTimeout)
}

// kill ends the node and everything it started, at once.
func (n *node) kill() error {
	n.wanted = false
	return n.Kill()
}

// end kills the supervisor and leaves it to the system that nothing of the node
// outlives it.
func (n *node) end() {
	n.Process.Kill()
	<-n.Exited
}

func (n *node) base() string  { return "http://" + n.ip + ":" + n.port[0] }
func (n *node) admin() string { return "http://" + n.ip + ":" + n.port[1] }

// url of the chat endpoint.
func (n *node) url() string { return n.base() + chatPath }

func (n *node) pid() string { return strconv.Itoa(n.Process.Pid) }

// cli runs the command line against the node.
func (n *node) cli(stdin string, args ...string) ([]byte, error) {
	return output(exec.Command(n.program, args...), n.token, n.admin(), stdin)
}

// output runs a command line against the nodes at addrs and returns what it writes.
func output(cmd *exec.Cmd, token, addrs, stdin string) ([]byte, error) {
	cmd.Env = append(os.Environ(), "BULKHEAD_ADDR="+addrs, "BULKHEAD_TOKEN="+token)
	cmd.Stdin = strings.NewReader(stdin)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("%s: %w: %s", strings.Join(cmd.Args[1:], " "), err, bytes.TrimSpace(errs.Bytes()))
	}
	return out.Bytes(), nil
}

// within repeats a step until it is done or time is up.
func within(d time.Duration, step func() error) error {
	for deadline := time.Now().Add(d); ; time.Sleep(200 * time.Millisecond) {
		err := step()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("after %s: %w", d, err)
		}
	}
}
