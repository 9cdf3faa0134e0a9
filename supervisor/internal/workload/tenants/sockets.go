package tenants

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"

	"golang.org/x/sys/unix"
)

const (
	// maxSocketPathBytes is the maximum length in bytes of a Unix socket's path: sun_path without its NUL.
	maxSocketPathBytes = 107

	// maxSocketNameBytes is the length of the longest name that socketPathGenerator generates, with its slash.
	maxSocketNameBytes = len("/18446744073709551615.q")
)

// socketPathGenerator generates the paths of the workers' sockets. The names are short numbers because of
// maxSocketPathBytes. Every process gets new ones, so that no request waits at the socket of a dead process.
type socketPathGenerator struct {
	dir              string
	lastSocketNumber atomic.Uint64
}

// newSocketPathGenerator creates dir, accessible only to the supervisor, and deletes the sockets that an earlier
// supervisor left there.
func newSocketPathGenerator(dir string) (*socketPathGenerator, error) {
	if len(dir)+maxSocketNameBytes > maxSocketPathBytes {
		return nil, fmt.Errorf("socket directory %s: path is longer than %d bytes", dir, maxSocketPathBytes-maxSocketNameBytes)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("socket directory: %w", err)
	}
	if err := os.Chmod(dir, 0o700); err != nil {
		return nil, fmt.Errorf("socket directory: %w", err)
	}
	stale, _ := filepath.Glob(filepath.Join(dir, "*.[rq]")) // the pattern is valid
	for _, path := range stale {
		if err := os.Remove(path); err != nil {
			return nil, fmt.Errorf("socket directory: %w", err)
		}
	}
	return &socketPathGenerator{dir: dir}, nil
}

// next returns new paths for a request socket and a query socket.
func (n *socketPathGenerator) next() (requestSocket, querySocket string) {
	base := filepath.Join(n.dir, strconv.FormatUint(n.lastSocketNumber.Add(1), 10))
	return base + ".r", base + ".q"
}

// workerConns holds the supervisor's ends of its connections with one worker.
type workerConns struct {
	control       *control.Conn
	broker        *control.BrokerConn // the worker's requests for upstream connections and plugins
	replica       net.Conn            // the worker's journal writes, for replication
	log           *os.File            // the worker's standard error
	requestSocket string              // path of the socket for inference requests
	querySocket   string              // path of the socket for queries of the request log
}

// openWorkerConns opens all connections with a new worker, or none if it fails, and stores the worker's
// ends in spec. sendTimeout limits the time to send one control message.
func openWorkerConns(spec *WorkerSpec, names *socketPathGenerator, sendTimeout time.Duration) (*workerConns, error) {
	c := &workerConns{}
	c.requestSocket, c.querySocket = names.next()
	if err := c.open(spec, sendTimeout); err != nil {
		c.close()
		closeWorkerEnds(spec)
		return nil, err
	}
	return c, nil
}

func (c *workerConns) open(spec *WorkerSpec, sendTimeout time.Duration) error {
	var err error
	if c.log, spec.Log, err = logPipe(); err != nil {
		return err
	}
	if spec.Requests, err = listen(c.requestSocket); err != nil {
		return err
	}
	if spec.Queries, err = listen(c.querySocket); err != nil {
		return err
	}

	var own *os.File
	if own, spec.Control, err = socketPair(unix.SOCK_STREAM, "control"); err != nil {
		return err
	}
	c.control = control.NewConn(own)
	c.control.MaxReceive = control.MaxFromWorker
	c.control.SendTimeout = sendTimeout

	if own, spec.Broker, err = socketPair(unix.SOCK_SEQPACKET, "broker"); err != nil {
		return err
	}
	if c.broker, err = control.FileBrokerConn(own); err != nil {
		return err
	}

	if own, spec.Replica, err = socketPair(unix.SOCK_STREAM, "replication"); err != nil {
		return err
	}
	defer own.Close() // net.FileConn duplicates the descriptor
	if c.replica, err = net.FileConn(own); err != nil {
		return fmt.Errorf("replication socket: %w", err)
	}
	return nil
}

// closeWorkerEnds closes the supervisor's copies of the files that openWorkerConns stored in spec. Call it
// after the spawner has received them.
func closeWorkerEnds(spec *WorkerSpec) {
	for _, file := range []*os.File{spec.Log, spec.Control, spec.Requests, spec.Queries, spec.Broker, spec.Replica} {
		if file != nil {
			file.Close()
		}
	}
}

// close closes the supervisor's ends and deletes the sockets.
func (c *workerConns) close() {
	if c.control != nil {
		c.control.Close()
	}
	if c.broker != nil {
		c.broker.Close()
	}
	if c.replica != nil {
		c.replica.Close()
	}
	if c.log != nil {
		c.log.Close()
	}
	os.Remove(c.requestSocket)
	os.Remove(c.querySocket)
}

// listen creates a listening Unix socket and returns its file. Closing the file does not remove the path.
func listen(path string) (*os.File, error) {
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: path})
	if err != nil {
		return nil, fmt.Errorf("listen for the worker: %w", err)
	}
	listener.SetUnlinkOnClose(false)
	defer listener.Close()
	file, err := listener.File()
	if err != nil {
		return nil, fmt.Errorf("listen for the worker: %w", err)
	}
	return file, nil
}

// socketPair returns both ends of a new nonblocking Unix socket of the given type.
func socketPair(socketType int, name string) (supervisorEnd, workerEnd *os.File, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, socketType|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("%s socket: %w", name, err)
	}
	return os.NewFile(uintptr(fds[0]), name), os.NewFile(uintptr(fds[1]), name), nil
}

// logPipe creates a pipe whose read end supports deadlines. Its write end blocks, so a worker that logs
// faster than the supervisor reads has to wait.
func logPipe() (read, write *os.File, err error) {
	var fds [2]int
	if err := unix.Pipe2(fds[:], unix.O_CLOEXEC); err != nil {
		return nil, nil, fmt.Errorf("log pipe: %w", err)
	}
	err = unix.SetNonblock(fds[0], true)
	read, write = os.NewFile(uintptr(fds[0]), "log"), os.NewFile(uintptr(fds[1]), "log")
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("log pipe: %w", err), read.Close(), write.Close())
	}
	return read, write, nil
}
