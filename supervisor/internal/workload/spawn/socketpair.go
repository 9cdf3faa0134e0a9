package spawn

import (
	"fmt"
	"net"
	"os"
	"syscall"
)

// connPair creates a socket pair of a type such as syscall.SOCK_SEQPACKET. It returns one end as a
// connection for this process and the other as a file for a child.
func connPair(kind int) (*net.UnixConn, *os.File, error) {
	ours, theirs, err := socketPair(kind)
	if err != nil {
		return nil, nil, err
	}
	conn, err := packetConn(ours)
	if err != nil {
		_ = theirs.Close()
		return nil, nil, err
	}
	return conn, theirs, nil
}

func socketPair(kind int) (ours, theirs *os.File, err error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, kind|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	return os.NewFile(uintptr(fds[0]), "ours"), os.NewFile(uintptr(fds[1]), "theirs"), nil
}

// packetConn converts f to a unix connection and closes f.
func packetConn(f *os.File) (*net.UnixConn, error) {
	defer f.Close()
	c, err := net.FileConn(f)
	if err != nil {
		return nil, err
	}
	u, ok := c.(*net.UnixConn)
	if !ok {
		_ = c.Close()
		return nil, fmt.Errorf("%T is not a unix connection", c)
	}
	return u, nil
}
