//go:build linux

package control

import (
	"context"
	"errors"
	"os"
)

// InitCommand is the first argument of a worker binary that is to become a
// portal: the first process of a model server's sandbox, which builds it, starts
// the server and connects to it on request.
const InitCommand = "init"

// The descriptors of a portal. 0 is /dev/null, 1 and 2 are the server's log.
const (
	FDInit       = 3 // the portal's end of its Broker's socket
	FDInitMounts = 4 // with PortalStart.DetachedMounts: a detached mount for each of its Binds, in their order
)

// ModelSocket is where a server without a port listens, inside its sandbox.
const ModelSocket = "/run/model.sock"

// ServerStart says what a portal makes and starts.
type ServerStart struct {
	Argv           []string `json:"argv"` // the server; the first is an absolute path in the sandbox
	Env            []string `json:"env"`
	Binds          []Bind   `json:"binds"`
	DetachedMounts bool     `json:"trees"` // the portal may not walk to Bind.From: mounts were opened for it
	Port           int      `json:"port"`  // of 127.0.0.1 inside; 0 = ModelSocket

	MemoryBytes int64 `json:"memory_bytes"` // of the server, files included: it writes to memory only
	DataBytes   int64 `json:"data_bytes"`   // RLIMIT_DATA; 0 = a cgroup bounds the memory
}

// Bind shows a file or folder of the host in a sandbox, read-only.
type Bind struct {
	From   string `json:"from"`
	To     string `json:"to"`
	Device bool   `json:"device,omitempty"` // a device node, which may be used
}

// StartServer has the sandbox built and the server started in it. It is called once.
func (b *Broker) StartServer(ctx context.Context, start ServerStart) error {
	_, err := b.callPortal(ctx, BrokerRequest{Op: OpServerStart, Server: &start}, 0)
	return err
}

// ConnectServer returns a socket that is connected to the server.
func (b *Broker) ConnectServer(ctx context.Context) (*os.File, error) {
	a, err := b.callPortal(ctx, BrokerRequest{Op: OpServerConnect}, 1)
	if err != nil {
		return nil, err
	}
	return a.files[0], nil
}

// StopServer sends SIGTERM to the server. With it ends the portal.
func (b *Broker) StopServer(ctx context.Context) error {
	_, err := b.callPortal(ctx, BrokerRequest{Op: OpServerStop}, 0)
	return err
}

// callPortal words a refusal by its reason alone.
func (b *Broker) callPortal(ctx context.Context, q BrokerRequest, want int) (brokerAnswer, error) {
	a, err := b.call(ctx, q, want)
	var refused *BrokerError
	if errors.As(err, &refused) {
		err = errors.New(refused.Detail)
	}
	return a, err
}
