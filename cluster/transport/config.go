package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
	"go.uber.org/zap"
)

// The protocols that share the port, by their ALPN names.
const (
	protoRaft    = "bh-raft/1"
	protoCalls   = "bh-http/1" // the node API: HTTP/1.1
	protoStreams = "bh-streams/1"
	protoJoin    = "bh-join/1"
)

const (
	handshakeTimeout = 5 * time.Second // time from accepting or dialing a connection until it must be admitted
	// time limit for the TCP connection alone; the kernel repeats a lost SYN after 1 s
	connectTimeout = 2 * time.Second
)

// Config configures a Transport. Its functions are called concurrently, at every handshake, and
// must return quickly.
type Config struct {
	ClusterID string // required
	NodeID    string // required; id of this node

	Identity func() *tls.Certificate          // required; returns this node's certificate, followed by the root; see ca.Identity
	Roots    func() *x509.CertPool            // required; returns the roots that sign nodes' certificates
	Member   func(node string) error          // required; returns an error if the node is not a cluster member
	Resolve  func(node string) (string, bool) // required; returns a node's host:port, false if unknown

	// Listener accepts connections from other nodes, and the Transport closes it. It may be nil.
	Listener net.Listener

	Dial func(ctx context.Context, addr string) (net.Conn, error) // opens a connection; nil uses TCP
	Now  func() time.Time                                         // clock for checking certificates; nil uses time.Now
	Log  *zap.Logger                                              // nil disables logging
}

func (c Config) withDefaults() (Config, error) {
	switch {
	case c.ClusterID == "":
		return c, errors.New("no cluster id")
	case !ca.ValidNode(c.NodeID):
		return c, fmt.Errorf("invalid node id %q", c.NodeID)
	case c.Identity == nil || c.Roots == nil || c.Member == nil || c.Resolve == nil:
		return c, errors.New("a callback is missing")
	}
	if c.Dial == nil {
		c.Dial = dialTCP
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Log == nil {
		c.Log = zap.NewNop()
	}
	return c, nil
}
