package transport

import (
	"context"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// tcpAckTimeout is how long the kernel waits for an acknowledgement before it closes a
// connection. Raft's connections have no other check for a dead peer.
const tcpAckTimeout = 4500 * time.Millisecond

func dialTCP(ctx context.Context, addr string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}

// enableKeepAlive makes the kernel detect a dead peer, if c is a TCP connection. Errors are
// ignored: a dead peer is then noticed later.
func enableKeepAlive(c net.Conn) {
	tc, ok := c.(*net.TCPConn)
	if !ok {
		return
	}
	_ = tc.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: 2 * time.Second, Interval: time.Second, Count: 3})
	raw, err := tc.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(tcpAckTimeout.Milliseconds()))
	})
}
