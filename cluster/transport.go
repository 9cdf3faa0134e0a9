package cluster

import (
	"io"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const transportTimeout = 5 * time.Second

// newTransport returns a raft transport over c.Stream, and a Closer for its connections.
func (c *Config) newTransport(log *raftLogger, contacts *memberContactTracker) (raft.Transport, io.Closer) {
	if c.Stream == nil {
		_, t := raft.NewInmemTransport(raft.ServerAddress(c.NodeID))
		return t, t
	}
	s := &nodeStream{Stream: c.Stream, id: c.NodeID, openConns: map[*trackedConn]struct{}{}}
	t := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: s, MaxPool: 3, Timeout: transportTimeout, Logger: log.Named("transport"), MsgpackUseNewTimeFormat: true,
		// Disable pipelining. If a follower rejects an entry, raft's pipeline sender can block
		// forever; the follower then gets no more entries and the leader cannot be stopped.
		MaxRPCsInFlight: 1,
	})
	p := &peerTransport{NetworkTransport: t, stream: s, contacts: contacts}
	return p, p
}

// peerTransport records the members' responses to AppendEntries, which raft does not expose. Heartbeats
// use AppendEntries too, so the records are refreshed many times per second.
type peerTransport struct {
	*raft.NetworkTransport
	stream   *nodeStream
	contacts *memberContactTracker
}

func (t *peerTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress,
	args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	err := t.NetworkTransport.AppendEntries(id, target, args, resp)
	if err == nil {
		t.contacts.record(string(id), resp.LastLog)
	}
	return err
}

// Close closes every connection, including those that raft's transport leaves open.
func (t *peerTransport) Close() error {
	err := t.NetworkTransport.Close()
	t.CloseStreams()
	t.stream.closeConns()
	return err
}

// nodeStream uses node IDs as Raft addresses, so that a node's IP address can change without a change of
// Raft's configuration. It tracks the open connections so that it can close them.
type nodeStream struct {
	Stream
	id string

	mu        sync.Mutex
	closed    bool
	openConns map[*trackedConn]struct{}
}

func (s *nodeStream) Addr() net.Addr { return nodeAddr(s.id) }

func (s *nodeStream) Accept() (net.Conn, error) { return s.track(s.Stream.Accept()) }

func (s *nodeStream) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	return s.track(s.DialNode(string(addr), timeout))
}

func (s *nodeStream) track(c net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	t := &trackedConn{Conn: c, stream: s}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		c.Close()
		return nil, net.ErrClosed
	}
	s.openConns[t] = struct{}{}
	return t, nil
}

func (s *nodeStream) closeConns() {
	s.mu.Lock()
	s.closed = true
	open := s.openConns
	s.openConns = map[*trackedConn]struct{}{}
	s.mu.Unlock()
	for c := range open {
		c.Conn.Close()
	}
}

// trackedConn removes itself from its nodeStream when it is closed.
type trackedConn struct {
	net.Conn
	stream *nodeStream
}

func (c *trackedConn) Close() error {
	c.stream.mu.Lock()
	delete(c.stream.openConns, c)
	c.stream.mu.Unlock()
	return c.Conn.Close()
}

// nodeAddr is a node ID as a net.Addr.
type nodeAddr string

func (nodeAddr) Network() string  { return "node" }
func (a nodeAddr) String() string { return string(a) }
