//go:build linux

package control

import (
	"context"
	"errors"
	"os"
)

// InitCommand is the subcommand of bulkhead-worker that runs as the init process (PID 1) of a model
// server's sandbox. It builds the sandbox, starts the server and connects to it on request.
const InitCommand = "init"

// File descriptors of the sandbox init process. Descriptor 0 is /dev/null. Descriptors 1 and 2
// receive the model server's log.
const (
	// FDInit is the init process's end of the broker socket.
	FDInit = 3
	// FDInitMounts is the first of a run of descriptors that refer to detached mounts (see open_tree(2)), one for
	// each of ServerStart.Binds in order. They are present only if ServerStart.DetachedMounts is set.
	FDInitMounts = 4
)

// ModelSocket is the path, inside the sandbox, on which a model server without a TCP port listens.
const ModelSocket = "/run/model.sock"

// ServerStart describes a model server and its sandbox to the init process.
type ServerStart struct {
	Argv  []string `json:"argv"` // the server's command line; Argv[0] is an absolute path in the sandbox
	Env   []string `json:"env"`
	Binds []Bind   `json:"binds"`
	// DetachedMounts is set if the init process lacks permission to open Bind.From, so that the
	// supervisor has opened the mounts for it. See FDInitMounts.
	DetachedMounts bool `json:"detached_mounts"`
	Port           int  `json:"port"` // TCP port on the sandbox's 127.0.0.1; 0 selects ModelSocket

	MemoryBytes int64 `json:"memory_bytes"` // the server's memory limit, including its files, which are all in tmpfs
	DataBytes   int64 `json:"data_bytes"`   // RLIMIT_DATA; 0 if a cgroup limits the memory
}

// Bind is a read-only bind mount of a host file or directory in a sandbox.
type Bind struct {
	From   string `json:"from"`             // path on the host
	To     string `json:"to"`               // path in the sandbox
	Device bool   `json:"device,omitempty"` // From is a device node that the server may open
}

// StartServer tells the init process to build the sandbox and start the server. Call it once.
func (b *Broker) StartServer(ctx context.Context, start ServerStart) error {
	_, err := b.callSandboxInit(ctx, BrokerRequest{Op: OpServerStart, Server: &start}, 0)
	return err
}

// ConnectServer returns a socket that is connected to the model server.
func (b *Broker) ConnectServer(ctx context.Context) (*os.File, error) {
	result, err := b.callSandboxInit(ctx, BrokerRequest{Op: OpServerConnect}, 1)
	if err != nil {
		return nil, err
	}
	return result.files[0], nil
}

// StopServer sends SIGTERM to the model server. The init process exits when the server does.
func (b *Broker) StopServer(ctx context.Context) error {
	_, err := b.callSandboxInit(ctx, BrokerRequest{Op: OpServerStop}, 0)
	return err
}

// callSandboxInit is like call, but reduces a *BrokerError to its Detail text.
func (b *Broker) callSandboxInit(ctx context.Context, req BrokerRequest, wantFiles int) (brokerResult, error) {
	result, err := b.call(ctx, req, wantFiles)
	var refused *BrokerError
	if errors.As(err, &refused) {
		err = errors.New(refused.Detail)
	}
	return result, err
}
