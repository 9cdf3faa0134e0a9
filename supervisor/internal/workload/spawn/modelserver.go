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

// startPatience bounds the making of a server's sandbox; what the server then
// does before it listens is not part of it.
const startPatience = time.Minute

// ServerSpec describes a model server: a program of any kind, which runs in a
// sandbox of its own, without a network and without a disk to write to. The files
// and folders that are named must exist.
type ServerSpec struct {
	Tenant bulkhead.TenantID
	Slot   uint32   // the tenant's; see [Spawner.ServerUID]
	Name   string   // of the model
	Argv   []string // the first is an absolute path; when this process ends, so does all that it started
	Env    []string // beside HOME, TMPDIR and PATH; no secrets: the host can read it

	Read    []string // files and folders of the host beside /usr and the like, shown at the same paths
	Weights string   // folder, shown at /weights; "" = none
	Devices []string // nodes beside /dev/null, zero and urandom
	Port    int      // on which it listens at 127.0.0.1; 0 = it listens at the unix socket control.ModelSocket

	Limits Limits   // 0 = 4 GiB, 128 threads
	Log    *os.File // becomes 1 and 2; stays the caller's
}

// ServerUID is the uid that a tenant's model servers have, which must be able to
// read Weights and what Read names.
func (s *Spawner) ServerUID(slot uint32) int {
	uid, _ := host{ownUIDs: s.givesUIDs()}.ids(slot + serverSlots)
	return uid
}

// givesUIDs reports whether tenants have uids of their own. An ordinary user's may be
// as high as theirs.
func (s *Spawner) givesUIDs() bool { return os.Geteuid() == 0 && s.has("uid") }

// StartServer starts a model server. It has been executed when Server returns, and
// listens when [Spawner.ConnectServer] succeeds. It ends with the spawner, and
// its process's exit status is the server's. A host without namespaces refuses.
func (s *Spawner) StartServer(spec ServerSpec) (*Process, error) {
	p, err := s.server(spec)
	if err != nil {
		return nil, fmt.Errorf("start the model server %s of %s: %w", spec.Name, spec.Tenant, err)
	}
	return p, nil
}

func (s *Spawner) server(spec ServerSpec) (*Process, error) {
	if !s.has("userns") {
		return nil, errors.New("this host gives it no namespaces of its own; see `bulkhead doctor`")
	}
	if !filepath.IsAbs(spec.Argv[0]) {
		return nil, errors.New("the program needs an absolute path")
	}
	limits := spec.Limits.withDefaults(4 << 30)
	start := control.ServerStart{
		Argv: spec.Argv, Env: append([]string{"HOME=/tmp", "TMPDIR=/tmp", "PATH=/usr/local/bin:/usr/bin:/bin"}, spec.Env...),
		DetachedMounts: s.givesUIDs(), Port: spec.Port, MemoryBytes: limits.MemoryBytes,
	}
	if !s.has("cgroup") {
		start.DataBytes = limits.MemoryBytes
	}
	r := request{Op: opServer, Server: &serverRequest{
		Tenant: string(spec.Tenant), Name: spec.Name, Slot: spec.Slot, Limits: limits,
	}}
	bind := func(from, to string, device bool) {
		start.Binds = append(start.Binds, control.Bind{From: from, To: to, Device: device})
		r.Server.Trees = append(r.Server.Trees, from)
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
	p.portal = control.NewBroker(control.NewBrokerConn(ours))
	if _, err := s.childSpec(p, r, spec.Log, theirs); err != nil {
		_ = p.portal.Close()
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), startPatience)
	defer cancel()
	if err := p.portal.StartServer(ctx, start); err != nil {
		p.Kill()
		return nil, err
	}
	return p, nil
}

// ConnectServer returns a socket that is connected to the server. While the
// server does not listen, and after its end, it is an error.
func (s *Spawner) ConnectServer(ctx context.Context, p *Process) (*os.File, error) {
	f, err := p.portal.ConnectServer(ctx)
	if err != nil {
		return nil, fmt.Errorf("connect to the model server: %w", err)
	}
	return f, nil
}

// StopServer asks the server to end, by SIGTERM, and ends it and all of its
// sandbox after grace. What the kernel does not let go may then still be there:
// Process.Done tells.
func (s *Spawner) StopServer(p *Process, grace time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	_ = p.portal.StopServer(ctx) // it fails if the server has ended
	select {
	case <-p.Done():
	case <-ctx.Done():
		p.Kill()
	}
}
