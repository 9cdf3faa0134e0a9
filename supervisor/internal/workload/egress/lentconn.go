package egress

import (
	"errors"
	"fmt"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// revocableConn is the supervisor's duplicate of a socket that was passed to a worker, kept so that the
// connection can be revoked. It is deliberately a raw descriptor: a net.Conn would be in the
// runtime's epoll set, and every packet of the stream would wake the supervisor.
type revocableConn struct {
	provider string
	target   Target

	mu sync.Mutex
	fd int // -1 once closed
}

// newRevocableConn duplicates the descriptor of conn.
func newRevocableConn(conn syscall.Conn, provider string, target Target) (*revocableConn, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, fmt.Errorf("duplicate connection: %w", err)
	}
	lent := &revocableConn{provider: provider, target: target, fd: -1}
	var dupErr error
	if err := raw.Control(func(fd uintptr) {
		lent.fd, dupErr = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0)
	}); err != nil {
		return nil, fmt.Errorf("duplicate connection: %w", err)
	}
	if dupErr == nil {
		dupErr = discardUnsentDataOnClose(lent.fd)
	}
	if dupErr != nil {
		lent.close()
		return nil, fmt.Errorf("duplicate connection: %w", dupErr)
	}
	return lent, nil
}

// discardUnsentDataOnClose makes the kernel drop a connection's unsent data when its last descriptor is
// closed. Otherwise the kernel would keep sending for minutes after the worker's exit, and a
// request written during a network partition could reach the provider long after a failover.
func discardUnsentDataOnClose(fd int) error {
	return unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
}

// revoke shuts the connection down, for the worker's descriptor too, and closes the duplicate.
func (lent *revocableConn) revoke() {
	lent.mu.Lock()
	defer lent.mu.Unlock()
	if lent.fd >= 0 {
		_ = unix.Shutdown(lent.fd, unix.SHUT_RDWR) // ENOTCONN only means that the peer closed it first.
	}
	lent.close()
}

// closeIfEnded closes the duplicate if the worker or the network has ended the connection, and reports
// whether it did. The worker calls shutdown before close, because close alone has no effect on a
// socket that is still open here.
func (lent *revocableConn) closeIfEnded() bool {
	lent.mu.Lock()
	defer lent.mu.Unlock()
	if lent.fd >= 0 && !IsSocketClosed(lent.fd) {
		return false
	}
	lent.close()
	return true
}

// IsSocketClosed reports whether a connected socket has been shut down in both directions or has
// failed. A socket that only the provider has closed is still open, because the worker may not
// have read everything yet.
func IsSocketClosed(fd int) bool {
	fds := []unix.PollFd{{Fd: int32(fd)}}
	n, err := unix.Poll(fds, 0)
	pollFailed := err != nil && !errors.Is(err, unix.EINTR)
	return n > 0 || pollFailed
}

func (lent *revocableConn) close() {
	if lent.fd >= 0 {
		unix.Close(lent.fd)
		lent.fd = -1
	}
}
