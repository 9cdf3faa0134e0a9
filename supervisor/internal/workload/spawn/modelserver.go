package spawn

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// sandboxSetupTimeout limits the setup of a model server's sandbox. It does not cover the time
// that the server then takes to start listening.
const sandboxSetupTimeout = time.Minute

// ServerSpec describes a model server: an arbitrary program that runs in its own sandbox, without
// a network and without a writable disk. All files and directories that it names must exist.
type ServerSpec struct {
	Tenant bulkhead.TenantID
	Slot   uint32   // per-tenant number from which the Unix UID is derived; see [Spawner.ServerUID]
	Name   string   // name of the model
	Argv   []string // command line, starting with an absolute path; its descendants are killed when it exits
	Env    []string // added to HOME, TMPDIR and PATH; it must contain no secrets, because the host can read it

	Read    []string // host paths that are mounted read-only at the same path, in addition to system directories
	Weights string   // directory that is mounted at /weights; may be empty
	Devices []string // device files in addition to /dev/null, /dev/zero and /dev/urandom
	Port    int      // port on 127.0.0.1 on which the server listens; 0 means the unix socket control.ModelSocket

	Limits Limits   // the defaults are 4 GiB and 128 threads
	Log    *os.File // the server's stdout and stderr; the caller keeps ownership
}

// ServerUID returns the UID of the model servers of the tenant whose offset in the range of UIDs is slot. That UID
// must be able to read ServerSpec.Weights and ServerSpec.Read.
func (s *Spawner) ServerUID(slot uint32) int {
	uid, _ := hostFeatures{hasPerTenantUIDs: s.hasTenantUIDs()}.uidAndGID(slot + modelServerUIDOffset)
	return uid
}

// hasTenantUIDs reports whether each tenant has its own UID. The "uid" layer alone does not prove
// that, because an unprivileged user's UID can be in the same range as the tenants' UIDs.
func (s *Spawner) hasTenantUIDs() bool { return os.Geteuid() == 0 && s.hasSandboxLayer("uid") }

// StartServer starts a model server. The program has been executed when StartServer returns, and
// is listening once [Spawner.ConnectServer] succeeds. The Process exits with the server's exit
// status. StartServer fails on a host without user namespaces.
func (s *Spawner) StartServer(spec ServerSpec) (*Process, error) {
	p, err := s.startServer(spec)
	if err != nil {
		return nil, fmt.Errorf("start the model server %s of %s: %w", spec.Name, spec.Tenant, err)
	}
	return p, nil
}

func (s *Spawner) startServer(spec ServerSpec) (*Process, error) {
	if !s.hasSandboxLayer("userns") {
		return nil, errors.New("this host does not allow the namespaces that its sandbox needs; see `bulkhead doctor`")
	}
	if !filepath.IsAbs(spec.Argv[0]) {
		return nil, errors.New("the program needs an absolute path")
	}
	limits := spec.Limits.withDefaults(4 << 30)
	start := control.ServerStart{
		Argv: spec.Argv, Env: append([]string{"HOME=/tmp", "TMPDIR=/tmp", "PATH=/usr/local/bin:/usr/bin:/bin"}, spec.Env...),
		DetachedMounts: s.hasTenantUIDs(), Port: spec.Port, MemoryBytes: limits.MemoryBytes,
	}
	if !s.hasSandboxLayer("cgroup") {
		start.DataBytes = limits.MemoryBytes
	}
	r := request{Op: opStartServer, Server: &serverRequest{
		Tenant: string(spec.Tenant), Name: spec.Name, Slot: spec.Slot, Limits: limits,
	}}
	bind := func(from, to string, device bool) {
		start.Binds = append(start.Binds, control.Bind{From: from, To: to, Device: device})
		r.Server.Mounts = append(r.Server.Mounts, from)
	}
	if spec.Weights != "" {
		bind(spec.Weights, "/weights", false)
	}
	for _, path := range spec.Read {
		bind(path, path, false)
	}
	for _, path := range append([]string{"/dev/null", "/dev/zero", "/dev/urandom"}, spec.Devices...) {
		bind(path, path, true)
	}

	ours, theirs, err := connPair(syscall.SOCK_SEQPACKET)
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	p := newProcess(s)
	p.sandboxInit = control.NewBroker(control.NewBrokerConn(ours))
	if _, err := s.startProcess(p, r, spec.Log, theirs); err != nil {
		_ = p.sandboxInit.Close()
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), sandboxSetupTimeout)
	defer cancel()
	if err := p.sandboxInit.StartServer(ctx, start); err != nil {
		p.Kill()
		return nil, err
	}
	return p, nil
}

// ConnectServer returns a socket that is connected to the model server p. It fails if the server
// is not listening yet or has exited.
func (s *Spawner) ConnectServer(ctx context.Context, p *Process) (*os.File, error) {
	f, err := p.sandboxInit.ConnectServer(ctx)
	if err != nil {
		return nil, fmt.Errorf("connect to the model server: %w", err)
	}
	return f, nil
}

// StopServer sends SIGTERM to the model server p, and kills its whole sandbox after grace. A
// process that is blocked in the kernel can survive that; Process.Done reports when all are gone.
func (s *Spawner) StopServer(p *Process, grace time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	_ = p.sandboxInit.StopServer(ctx) // it fails if the server has ended
	select {
	case <-p.Done():
	case <-ctx.Done():
		p.Kill()
	}
}
