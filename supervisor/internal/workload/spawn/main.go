package spawn

import (
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"sync"
	"syscall"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"golang.org/x/sys/unix"
)

// socketFD is the descriptor of the spawner's socket to the supervisor.
const socketFD = 3

// Main runs the spawner process. It returns the exit status after the supervisor has disconnected
// and all children have been cleaned up.
func Main() int {
	// Descriptors inherited from the supervisor's parent must not leak into a tenant's process.
	if err := unix.CloseRange(socketFD, math.MaxUint32, unix.CLOSE_RANGE_CLOEXEC); err != nil && !errors.Is(err, unix.ENOSYS) {
		return fail(fmt.Errorf("mark descriptors: %w", err))
	}
	// Tenants' UIDs must be able to traverse the directories created here, whatever the
	// service's umask is.
	unix.Umask(0o022)
	// Pdeathsig kills a child when the thread that forked it exits, so all children are forked
	// by this thread, which lives as long as the process.
	runtime.LockOSThread()
	// The spawner exits only when its socket is closed. The signals are handled rather than
	// ignored, because children would inherit ignored signals.
	signal.Notify(make(chan os.Signal, 1), unix.SIGINT, unix.SIGTERM, unix.SIGHUP)
	conn, err := packetConn(os.NewFile(socketFD, "supervisor"))
	if err != nil {
		return fail(fmt.Errorf("socket of the supervisor: %w", err))
	}
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return fail(err)
	}
	s := &server{
		conn: conn, devNull: null, forkQueue: make(chan func()),
		children: make(map[uint64]*child), tenantsWithWorker: make(map[string]bool), pluginImagesByDigest: make(map[string]*pluginImage),
	}
	go s.serve()
	for fork := range s.forkQueue {
		fork()
	}
	return 0
}

func fail(err error) int {
	fmt.Fprintln(os.Stderr, "bulkhead-spawner:", err)
	return 1
}

// server is the state of the spawner process, which starts sandboxed processes at the supervisor's request.
type server struct {
	conn         *net.UnixConn
	devNull      *os.File       // /dev/null
	forkQueue    chan func()    // functions to run on the forking thread
	tasks        sync.WaitGroup // running requests and children
	workerBinary *os.File       // the bulkhead-worker binary; set by opInit before any other request
	scratchDir   string         // directory for the temporary files of trial workers; see Config.ScratchDir
	host         hostFeatures
	cgroups      cgroupTree

	mu                     sync.Mutex
	closing                bool
	children               map[uint64]*child
	tenantsWithWorker      map[string]bool         // tenants that have a worker
	pluginImagesByDigest   map[string]*pluginImage // sealed plugin binaries by digest
	lastUnusedPluginDigest string                  // SHA-256 of the one unused plugin binary that stays cached in memory
}

// serve handles requests until the supervisor disconnects, and then kills all children.
func (s *server) serve() {
	defer close(s.forkQueue)
	for ready := false; ; {
		var r request
		files, err := receivePacket(s.conn, &r)
		if err != nil {
			break
		}
		if (r.Op == opInit) == ready { // opInit must come first, and only once.
			closeAll(files)
			s.sendReply(r.ID, reply{Err: "request " + r.Op + " is out of order"})
			continue
		}
		if r.Op == opInit {
			ready = s.init(r, files)
			continue
		}
		s.tasks.Go(func() {
			defer closeAll(files)
			s.handle(r, files)
		})
	}
	s.mu.Lock()
	s.closing = true // spawnChild kills any child that is being started now.
	for _, c := range s.children {
		_ = c.process.Kill()
	}
	s.mu.Unlock()
	s.tasks.Wait()
	s.cgroups.close()
}

func (s *server) init(r request, files []*os.File) bool {
	if r.Init == nil || len(files) != 1 {
		closeAll(files)
		s.sendReply(r.ID, reply{Err: "the first request needs the worker's binary"})
		return false
	}
	s.workerBinary, s.scratchDir = files[0], r.Init.ScratchDir
	s.cgroups = openCgroupTree(r.Init.NoCgroups)
	var layers []control.Layer
	var err error
	s.host, layers, err = s.probeHost(*r.Init)
	if err != nil {
		s.sendReply(r.ID, reply{Err: err.Error()})
		return false
	}
	// The trial worker ran without a cgroup, so its result for that layer is meaningless.
	layers = slices.DeleteFunc(layers, func(l control.Layer) bool { return l.Name == "cgroup" })
	s.sendReply(r.ID, reply{Layers: append(layers, s.cgroups.availabilityStatus())})
	return true
}

func (s *server) handle(r request, files []*os.File) {
	var err error
	switch {
	case r.Op == opStartWorker && r.Worker != nil && len(files) == maxFDsPerPacket:
		err = s.startWorker(r.ID, *r.Worker, files)
	case r.Op == opStartPlugin && r.Plugin != nil && len(files) == 1:
		err = s.startPlugin(r.ID, r.Process, *r.Plugin, files[0])
	case r.Op == opDescribePlugin && r.Plugin != nil && len(files) == 1:
		err = s.describePlugin(r.ID, *r.Plugin, files[0])
	case r.Op == opStartServer && r.Server != nil && len(files) == 2:
		err = s.startServer(r.ID, *r.Server, files)
	case r.Op == opConnectPlugin:
		err = s.connect(r.ID, r.Process, r.Name)
	case r.Op == opMarkWorkerReady:
		err = s.markReady(r.Process)
		if err == nil {
			s.sendReply(r.ID, reply{})
		}
	case r.Op == opKill:
		if c := s.child(r.Process); c != nil {
			_ = c.process.Kill()
		}
		return
	default:
		err = fmt.Errorf("invalid request %q with %d descriptors", r.Op, len(files))
	}
	if err != nil {
		s.sendReply(r.ID, reply{Err: err.Error(), DigestMismatch: errors.Is(err, ErrDigestMismatch)})
	}
}

// sendReply sends a reply to the supervisor. An error means that the supervisor is gone, so it is ignored.
func (s *server) sendReply(id uint64, r reply, files ...*os.File) {
	r.ID = id
	_ = sendPacket(s.conn, r, files)
}

func (s *server) child(id uint64) *child {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.children[id]
}

func (s *server) markReady(id uint64) error {
	c := s.child(id)
	if c == nil {
		return errProcessExited
	}
	return c.cgroup.endStartupCPUBoost(c.limits)
}

var errProcessExited = fmt.Errorf("the process has ended: %w", syscall.ESRCH)
