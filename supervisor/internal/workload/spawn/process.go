package spawn

import (
	"fmt"
	"os"
	"syscall"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Limits are the cgroup limits of one process. A zero field takes its default.
type Limits struct {
	MemoryBytes int64  `json:"memory_bytes,omitempty"` // default 192 MiB for a worker, 128 MiB for a plugin
	Pids        int64  `json:"pids,omitempty"`         // maximum number of threads; default 128
	Weight      uint64 `json:"weight,omitempty"`       // CPU weight after startup, 1 to 10000; default 100
	CPUPercent  int64  `json:"cpu_percent,omitempty"`  // CPU quota in percent of one core; default unlimited
}

// WorkerSpec describes a worker process. The files are duplicated, so the caller must close them
// after the call.
type WorkerSpec struct {
	Tenant bulkhead.TenantID
	// Unique, never reused number of the tenant; the worker's UID is BaseUID+Slot if the supervisor is root.
	Slot   uint32
	Dir    string   // absolute path of the tenant's existing directory; root/ and data/ are created in it
	Env    []string // environment variables; they must contain no secrets, because the host can read them
	Limits Limits

	Log      *os.File // descriptor 2 in the worker: standard error
	Control  *os.File // descriptor 3: control messages from and to the supervisor
	Requests *os.File // descriptor 4: listener for inference requests
	Queries  *os.File // descriptor 5: listener for queries of the request log
	Broker   *os.File // descriptor 6: requests for upstream connections and plugins
	Replica  *os.File // descriptor 7: journal replication
	Lease    *os.File // descriptor 8: read-only shared memory with the deadline of the node's lease
}

// PluginSpec describes a plugin process.
type PluginSpec struct {
	Worker *Process // worker that uses the plugin; the plugin is killed when it exits
	Name   string   // name of the provider adapter
	Path   string   // path of the binary, which must be statically linked
	Digest string   // SHA-256 of the binary in hex
	Env    []string // complete environment, except that the spawner sets PLUGIN_UNIX_SOCKET_DIR and TMPDIR
	Limits Limits
}

// Exit describes how a process ended.
type Exit struct {
	Code   int            `json:"code"` // exit status; -1 if a signal ended it
	Signal syscall.Signal `json:"signal,omitempty"`
	OOM    bool           `json:"oom,omitempty"` // the kernel killed it at its cgroup's memory limit
}

// String returns a description for logs, such as "exit 2" or "out of memory".
func (e Exit) String() string {
	switch {
	case e.OOM:
		return "out of memory"
	case e.Signal != 0:
		return fmt.Sprintf("signal %d (%v)", int(e.Signal), e.Signal)
	}
	return fmt.Sprintf("exit %d", e.Code)
}

// Process is a worker, a plugin or a model server. Its methods may be called concurrently.
type Process struct {
	spawner *Spawner
	id      uint64
	pid     int
	done    chan struct{}
	exit    Exit // written before done is closed

	sandboxInit *control.Broker // connection to a model server's sandbox init process; nil otherwise
}

func newProcess(s *Spawner) *Process { return &Process{spawner: s, done: make(chan struct{})} }

// PID returns the process ID in the host's PID namespace.
func (p *Process) PID() int { return p.pid }

// Done returns a channel that is closed when the process has exited and has been cleaned up.
func (p *Process) Done() <-chan struct{} { return p.done }

// Exit waits for the process to exit and returns how it ended.
func (p *Process) Exit() Exit {
	<-p.done
	return p.exit
}

// Kill kills the process and its descendants without waiting. It does nothing if the process has
// already exited.
func (p *Process) Kill() {
	// Unlike a PID, the spawner's ID is never reused, so this cannot hit another process.
	_ = sendPacket(p.spawner.conn, request{Op: opKill, Process: p.id}, nil)
}

func (p *Process) setExited(e Exit) {
	p.exit = e
	close(p.done)
}

// StartWorker starts a worker. When it returns, the worker is in its cgroup and may be sent its
// secrets. It fails if the tenant's previous worker has not exited yet.
func (s *Spawner) StartWorker(spec WorkerSpec) (*Process, error) {
	p := newProcess(s)
	r := request{Op: opStartWorker, Worker: &workerRequest{
		Tenant: string(spec.Tenant), Slot: spec.Slot, Dir: spec.Dir, Env: spec.Env, Limits: spec.Limits,
	}}
	files := []*os.File{spec.Log, spec.Control, spec.Requests, spec.Queries, spec.Broker, spec.Replica, spec.Lease}
	if _, err := s.startProcess(p, r, files...); err != nil {
		return nil, fmt.Errorf("start the worker of %s: %w", spec.Tenant, err)
	}
	return p, nil
}

// MarkReady ends the CPU boost that a worker has during startup. Call it when the worker is serving.
func (s *Spawner) MarkReady(p *Process) error {
	_, err := s.call(request{Op: opMarkWorkerReady, Process: p.id})
	return err
}

// StartPlugin starts a plugin and returns its output pipes, which the caller must close.
func (s *Spawner) StartPlugin(spec PluginSpec) (p *Process, stdout, stderr *os.File, err error) {
	p = newProcess(s)
	r := request{Op: opStartPlugin, Process: spec.Worker.id, Plugin: &pluginRequest{
		Name: spec.Name, Digest: spec.Digest, Env: spec.Env, Limits: spec.Limits,
	}}
	binary, err := os.Open(spec.Path)
	if err != nil {
		return nil, nil, nil, fmt.Errorf("start plugin %s: %w", spec.Name, err)
	}
	defer binary.Close()
	result, err := s.startProcess(p, r, binary)
	if err != nil {
		return nil, nil, nil, fmt.Errorf("start plugin %s: %w", spec.Name, err)
	}
	if len(result.files) != 2 {
		closeAll(result.files)
		p.Kill()
		return nil, nil, nil, fmt.Errorf("start plugin %s: received %d pipes, want 2", spec.Name, len(result.files))
	}
	return p, result.files[0], result.files[1], nil
}

// ConnectPlugin connects to the unix socket name in the plugin's directory. The listener must be
// the plugin process itself. The caller must close the returned socket.
func (s *Spawner) ConnectPlugin(p *Process, name string) (*os.File, error) {
	result, err := s.call(request{Op: opConnectPlugin, Process: p.id, Name: name})
	if err != nil {
		return nil, fmt.Errorf("connect to the plugin: %w", err)
	}
	if len(result.files) != 1 {
		closeAll(result.files)
		return nil, fmt.Errorf("connect to the plugin: received %d descriptors, want 1", len(result.files))
	}
	return result.files[0], nil
}
