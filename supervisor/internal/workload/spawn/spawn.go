package spawn

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"go.uber.org/zap"
)

// ErrClosed is wrapped by the errors of calls to a spawner that has exited.
var ErrClosed = errors.New("spawner has ended")

// BaseUID is the first Unix UID of the range for tenants. If the supervisor is root, a tenant's worker runs as
// BaseUID plus a unique number that the cluster has assigned to the tenant (WorkerSpec.Slot).
const BaseUID = 700000

// Subcommand is the hidden subcommand of the supervisor's binary that runs [Main].
const Subcommand = "spawner"

// fallbackMemoryLimitBytes is the RLIMIT_DATA, in bytes, of a process whose memory no cgroup limits.
const fallbackMemoryLimitBytes = 512 << 20

// closeTimeout is how long Close waits for the spawner to clean up before killing it.
const closeTimeout = 15 * time.Second

// Config configures a Spawner.
type Config struct {
	WorkerBinary string      // path of bulkhead-worker; opened once, so that an update on disk does not mix versions
	ScratchDir   string      // existing directory for trial workers; empty uses the system's temporary directory
	NoNamespaces bool        // disables namespaces, even if the host allows them
	NoCgroups    bool        // disables cgroups, even if the host allows them
	Log          *zap.Logger // nil disables logging
}

// Spawner is the supervisor's handle to the spawner process. It is safe for concurrent use.
type Spawner struct {
	log           *zap.Logger
	cmd           *exec.Cmd
	conn          *net.UnixConn
	sandboxLayers []control.Layer
	ended         chan struct{} // closed when the spawner process is gone
	closeOnce     sync.Once

	mu            sync.Mutex
	lastRequestID uint64                     // last request ID
	pendingCalls  map[uint64]chan callResult // requests that await a reply, by ID
	processes     map[uint64]*Process
	closed        bool
}

// callResult is a reply together with the descriptors that came with it.
type callResult struct {
	reply reply
	files []*os.File
}

// Start starts the spawner by executing this program again, and waits until the spawner has probed
// the host's isolation features, which takes about 20 ms. The program's main function must call
// [Main] before anything else when its first argument is [Subcommand].
func Start(cfg Config) (*Spawner, error) {
	worker, err := os.Open(cfg.WorkerBinary)
	if err != nil {
		return nil, fmt.Errorf("open the worker binary: %w", err)
	}
	defer worker.Close()
	ours, theirs, err := socketPair(syscall.SOCK_SEQPACKET)
	if err != nil {
		return nil, fmt.Errorf("socket pair of the spawner: %w", err)
	}
	defer theirs.Close()
	conn, err := packetConn(ours)
	if err != nil {
		return nil, err
	}
	s := &Spawner{
		log: cfg.Log, conn: conn, ended: make(chan struct{}),
		pendingCalls: make(map[uint64]chan callResult), processes: make(map[uint64]*Process),
	}
	if s.log == nil {
		s.log = zap.NewNop()
	}
	s.cmd = &exec.Cmd{
		Path: "/proc/self/exe", Args: []string{"bulkhead-spawner", Subcommand},
		Env: []string{runtimeEnv()}, Stderr: os.Stderr, ExtraFiles: []*os.File{theirs},
		// In its own session, the spawner does not receive the terminal's interrupts, which the
		// supervisor handles.
		SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	if err := s.cmd.Start(); err != nil {
		conn.Close()
		return nil, fmt.Errorf("start the spawner: %w", err)
	}
	go s.receive()
	got, err := s.call(request{Op: opInit, Init: &initRequest{
		ScratchDir: cfg.ScratchDir, NoNamespaces: cfg.NoNamespaces, NoCgroups: cfg.NoCgroups,
	}}, worker)
	if err != nil {
		s.Close()
		return nil, fmt.Errorf("set up the spawner: %w", err)
	}
	s.sandboxLayers = got.reply.Layers
	return s, nil
}

// Layers returns the sandbox layers and whether each is available on this host.
func (s *Spawner) Layers() []control.Layer { return slices.Clone(s.sandboxLayers) }

// Sandbox returns the sandbox configuration that a worker of this spawner must apply. The caller
// adds the layers that it requires. Paths are relative to the worker's initial working directory.
func (s *Spawner) Sandbox() control.Sandbox {
	sandbox := control.Sandbox{Namespaces: s.hasSandboxLayer("userns"), Landlock: true, Seccomp: true, DataDir: dataDirName}
	if !s.hasSandboxLayer("cgroup") {
		sandbox.MemoryBytes = fallbackMemoryLimitBytes
	}
	return sandbox
}

func (s *Spawner) hasSandboxLayer(layer string) bool {
	return slices.ContainsFunc(s.sandboxLayers, func(l control.Layer) bool { return l.Name == layer && l.On })
}

// Done returns a channel that is closed when the spawner and all of its processes have exited.
func (s *Spawner) Done() <-chan struct{} { return s.ended }

// Close ends the spawner: it kills all processes and cleans up after them.
func (s *Spawner) Close() error {
	s.closeOnce.Do(func() {
		_ = s.conn.Close() // Closing the socket makes the spawner exit.
		select {
		case <-s.ended:
		case <-time.After(closeTimeout):
			s.log.Error("spawner did not exit in time; killing it")
			_ = s.cmd.Process.Kill()
			<-s.ended
		}
	})
	return nil
}

// receive reads the spawner's replies until the socket closes. It then waits for the spawner to
// exit, and fails all pending calls and processes.
func (s *Spawner) receive() {
	for {
		var r reply
		files, err := receivePacket(s.conn, &r)
		if err != nil {
			break
		}
		s.dispatch(r, files)
	}
	_ = s.conn.Close()
	_ = s.cmd.Wait() // its children die with it
	s.mu.Lock()
	s.closed = true
	for _, c := range s.pendingCalls {
		close(c)
	}
	clear(s.pendingCalls)
	for id, p := range s.processes {
		p.setExited(Exit{Code: -1, Signal: syscall.SIGKILL})
		delete(s.processes, id)
	}
	s.mu.Unlock()
	close(s.ended)
}

func (s *Spawner) dispatch(r reply, files []*os.File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.Exit != nil {
		closeAll(files)
		if p := s.processes[r.ID]; p != nil {
			delete(s.processes, r.ID)
			p.setExited(*r.Exit)
		}
		return
	}
	c := s.pendingCalls[r.ID]
	if c == nil {
		closeAll(files)
		return
	}
	delete(s.pendingCalls, r.ID)
	c <- callResult{r, files} // The channel is buffered, so this never blocks.
}
