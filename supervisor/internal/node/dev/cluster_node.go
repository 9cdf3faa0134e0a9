package dev

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/worker/durable"
)

const (
	logFile = "supervisor.log" // name of a node's log in its directory

	stopTimeout = 45 * time.Second // time between SIGTERM and SIGKILL

	// portOffsetBetweenNodes is the distance between the ports of consecutive nodes.
	portOffsetBetweenNodes = 10

	// randomPortAttempts limits how often the kernel is asked for a port. It may return a port that
	// was already chosen for another node but is not open yet.
	randomPortAttempts = 20
)

// nodeConfigTemplate is the format of a node's configuration file.
const nodeConfigTemplate = `# Written by bulkhead dev; every start overwrites it.
node_id: %s
data_dir: %q
listen: %q
allow_plain: %t
admin: {listen: %q, token_file: %q}
cluster: {name: dev, listen: %q, key_file: %q}
isolation: {mode: %s}
log: {level: warn}
`

// localNode is one node of a localCluster.
type localNode struct {
	id  string
	dir string // data directory

	dataAddr, adminAddr, clusterAddr string // host:port
}

func (n *localNode) configFile() string       { return filepath.Join(n.dir, "server.yaml") }
func (n *localNode) memberMarkerFile() string { return filepath.Join(n.dir, "dev-member") }
func (n *localNode) pidFile() string          { return filepath.Join(n.dir, "supervisor.pid") }

// isMember reports whether writeMemberMarkerFile was called, in this or an earlier run.
func (n *localNode) isMember() bool {
	_, err := os.Stat(n.memberMarkerFile())
	return err == nil
}

// writeMemberMarkerFile records in the node's directory that the node is a member of the cluster.
func (n *localNode) writeMemberMarkerFile() error {
	if err := os.WriteFile(n.memberMarkerFile(), nil, 0o600); err != nil {
		return fmt.Errorf("record that %s is a member: %w", n.id, err)
	}
	return nil
}

// chooseAddrs chooses the addresses of the node with the given index and adds them to taken. The first
// node gets the addresses from the flags. Otherwise the order of preference is the address of the last
// start, a port at a fixed distance from the first node's, and any free port.
func (n *localNode) chooseAddrs(opts Options, index int, taken map[string]bool) error {
	var previous configs.Server
	if cfg, err := configs.Load(n.configFile()); err == nil {
		previous = cfg
	}
	offset := portOffsetBetweenNodes * index
	dataCandidates := []string{previous.Listen, offsetPort(opts.Listen, offset)}
	adminCandidates := []string{previous.Admin.Listen, offsetPort(opts.AdminListen, offset)}
	if index == 0 {
		dataCandidates, adminCandidates = []string{opts.Listen}, []string{opts.AdminListen}
	}

	var err error
	n.dataAddr, err = freeAddr(taken, dataCandidates...)
	if err != nil {
		return err
	}
	n.adminAddr, err = freeAddr(taken, adminCandidates...)
	if err != nil {
		return err
	}
	n.clusterAddr, err = freeAddr(taken, previous.Cluster.Listen, offsetPort(opts.AdminListen, offset+1))
	return err
}

// offsetPort returns addr with offset added to its port. It returns "" if addr has no fixed port or
// the result is out of range.
func offsetPort(addr string, offset int) string {
	host, portText, err := net.SplitHostPort(addr)
	if err != nil {
		return ""
	}
	port, err := strconv.Atoi(portText)
	if err != nil || port == 0 || port+offset > 65535 {
		return ""
	}
	return net.JoinHostPort(host, strconv.Itoa(port+offset))
}

// freeAddr returns the first candidate that is free and not in taken, or else a random loopback port,
// and adds it to taken. A single candidate is a requirement: freeAddr fails if it cannot listen there.
func freeAddr(taken map[string]bool, candidates ...string) (string, error) {
	lastErr := errors.New("found no free address")
	for _, candidate := range append(candidates, slices.Repeat([]string{"127.0.0.1:0"}, randomPortAttempts)...) {
		if candidate == "" || taken[candidate] {
			continue
		}
		listener, err := net.Listen("tcp", candidate)
		if err != nil {
			if len(candidates) == 1 {
				return "", err
			}
			lastErr = err
			continue
		}
		addr := listener.Addr().String()
		listener.Close()
		if !taken[addr] {
			taken[addr] = true
			return addr, nil
		}
	}
	return "", lastErr
}

// writeConfig writes and validates the node's configuration file.
func (c *localCluster) writeConfig(node *localNode) error {
	if err := os.MkdirAll(node.dir, 0o700); err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	text := fmt.Sprintf(nodeConfigTemplate,
		node.id, node.dir, node.dataAddr, c.allowPlainHTTP, node.adminAddr, c.tokenFile(), node.clusterAddr, c.keyFile(),
		configs.BestEffort)
	if err := durable.Replace(node.configFile(), []byte(text)); err != nil {
		return fmt.Errorf("write configuration: %w", err)
	}
	if _, err := configs.Load(node.configFile()); err != nil {
		return fmt.Errorf("configuration of %s: %w", node.id, err)
	}
	return nil
}

// supervise runs the node's process until ctx ends, and restarts it after a pause whenever it exits.
func (c *localCluster) supervise(ctx context.Context, node *localNode) {
	for {
		err := c.runNode(ctx, node)
		if ctx.Err() != nil {
			return
		}
		fmt.Fprintf(c.out, "bulkhead dev: %s exited (%v); restarting in %s\n", node.id, err, c.restartDelay)
		select {
		case <-ctx.Done():
			return
		case <-time.After(c.restartDelay):
		}
	}
}

// runNode runs the node's process until it exits. The kernel kills it if this process dies.
func (c *localCluster) runNode(ctx context.Context, node *localNode) error {
	log, err := os.OpenFile(filepath.Join(node.dir, logFile), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("open log: %w", err)
	}
	defer log.Close()

	cmd := exec.CommandContext(ctx, c.binaryPath, "server", "--config", node.configFile())
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = stopTimeout
	// Setpgid keeps the terminal's interrupt away from the nodes: this process stops them itself.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", node.id, err)
	}

	if err := durable.Replace(node.pidFile(), []byte(strconv.Itoa(cmd.Process.Pid)+"\n")); err != nil {
		cmd.Process.Kill()
		cmd.Wait()
		return fmt.Errorf("write the pid file of %s: %w", node.id, err)
	}
	defer os.Remove(node.pidFile())
	return cmd.Wait()
}
