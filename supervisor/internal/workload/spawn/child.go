package spawn

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"github.com/bulkhead-ai/bulkhead"
	"golang.org/x/sys/unix"
)

// child is the spawner's record of a process that it has started.
type child struct {
	id              uint64
	parentWorkerID  uint64 // for a plugin, the ID of its worker; otherwise 0
	tenant          string
	process         *os.Process
	cgroup          cgroup
	limits          Limits
	dir             string   // the tenant's directory
	tenantUIDOffset uint32   // per-tenant number from which the process's Unix UID is derived
	socketDir       *os.File // a plugin's socket directory, O_PATH
	isSandboxInit   bool     // the process is a sandbox init, which reports the model server's signal as exit status 128+N
	cleanup         func()   // releases the child's resources after it has exited
}

// childSpec describes a process to start.
type childSpec struct {
	binary          *os.File
	dir             string // initial working directory
	argv            []string
	env             []string
	files           []*os.File
	tenantUIDOffset uint32
	cgroup          cgroup
}

// runtimeEnv returns the GODEBUG variable for a worker, a plugin or the spawner. It stops the Go
// runtime from keeping cgroup files open, which would leave unexpected descriptors in the sandbox.
// It also passes on the operator's FIPS 140 mode.
func runtimeEnv() string {
	env := "GODEBUG=containermaxprocs=0"
	for setting := range strings.SplitSeq(os.Getenv("GODEBUG"), ",") {
		if strings.HasPrefix(setting, "fips140=") {
			env += "," + setting
		}
	}
	return env
}

func (s *server) startWorker(id uint64, r workerRequest, files []*os.File) (err error) {
	if !bulkhead.ValidName(r.Tenant) {
		return fmt.Errorf("invalid tenant name %q", r.Tenant)
	}
	if err := s.markTenantHasWorker(r.Tenant); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			s.unmarkTenantHasWorker(r.Tenant)
		}
	}()
	if err := s.host.prepareDir(r.Dir, dataDirName, r.Slot); err != nil {
		return fmt.Errorf("prepare %s: %w", r.Dir, err)
	}
	limits := r.Limits.withDefaults(192 << 20)
	g, err := s.cgroups.create(r.Tenant, limits)
	if err != nil {
		return fmt.Errorf("create cgroup: %w", err)
	}
	c := &child{id: id, tenant: r.Tenant, cgroup: g, limits: limits, dir: r.Dir, tenantUIDOffset: r.Slot,
		cleanup: func() { s.unmarkTenantHasWorker(r.Tenant) }}
	err = s.spawnChild(c, childSpec{
		binary: s.workerBinary, dir: r.Dir, tenantUIDOffset: r.Slot, cgroup: g,
		argv: []string{"bulkhead-worker", "tenant=" + r.Tenant}, env: append(r.Env, runtimeEnv()),
		files: append([]*os.File{s.devNull, s.devNull}, files...),
	})
	if err != nil {
		g.remove()
		return err
	}
	s.joinCgroupAndReply(c, nil)
	return nil
}

// markTenantHasWorker records that tenant has a worker. It fails if the previous worker is still running.
func (s *server) markTenantHasWorker(tenant string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tenantsWithWorker[tenant] {
		return errors.New("the tenant's previous worker has not exited yet")
	}
	s.tenantsWithWorker[tenant] = true
	return nil
}

func (s *server) unmarkTenantHasWorker(tenant string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.tenantsWithWorker, tenant)
}

// spawnChild starts c on the forking thread, registers it and begins to wait for its exit.
func (s *server) spawnChild(c *child, spec childSpec) error {
	process, err := s.forkOnDedicatedThread(s.host, spec)
	if err != nil {
		return fmt.Errorf("clone: %w", err)
	}
	c.process = process

	s.mu.Lock()
	s.children[c.id] = c
	if s.closing || (c.parentWorkerID != 0 && s.children[c.parentWorkerID] == nil) {
		_ = c.process.Kill() // The supervisor or the plugin's worker is already gone.
	}
	s.mu.Unlock()
	s.tasks.Go(func() { s.reap(c) })
	return nil
}

// joinCgroupAndReply moves c into its cgroup, calls afterJoin if it is not nil, and replies to the
// supervisor with the PID and files. Joining a v1 cgroup takes milliseconds, which overlap with
// the startup of the child's runtime. The child receives no instructions before it has joined.
// On failure, joinCgroupAndReply kills the child and replies with the error.
func (s *server) joinCgroupAndReply(c *child, afterJoin func() error, files ...*os.File) {
	err := c.cgroup.join(c.process.Pid)
	if err == nil && afterJoin != nil {
		err = afterJoin()
	}
	if err != nil {
		_ = c.process.Kill() // The goroutine in s.reap releases the child's resources.
		s.sendReply(c.id, reply{Err: fmt.Sprintf("join the cgroup: %v", err)})
		return
	}
	s.sendReply(c.id, reply{PID: c.process.Pid}, files...)
}

// reap waits for c to exit, kills its plugins, releases its resources and notifies the supervisor.
func (s *server) reap(c *child) {
	state, err := c.process.Wait()
	exit := Exit{Code: -1}
	if err == nil {
		status := state.Sys().(syscall.WaitStatus)
		exit.Code = status.ExitStatus()
		if status.Signaled() {
			exit.Signal = status.Signal()
		}
		if c.isSandboxInit && exit.Code > 128 {
			exit = Exit{Code: -1, Signal: syscall.Signal(exit.Code - 128)}
		}
	}

	s.mu.Lock()
	delete(s.children, c.id)
	for _, other := range s.children {
		if other.parentWorkerID == c.id {
			_ = other.process.Kill()
		}
	}
	s.mu.Unlock()

	exit.OOM = exit.Signal == syscall.SIGKILL && c.cgroup.oomKilled()
	c.cgroup.remove()
	c.cleanup()
	s.sendReply(c.id, reply{Exit: &exit})
}

// fork starts a process. It must be called on the forking thread: it changes the working
// directory of the whole spawner, and a child is killed when the thread that started it exits.
func (h hostFeatures) fork(spec childSpec) (*os.Process, error) {
	// The child inherits its working directory and is executed through a descriptor, so its UID
	// needs no permission to traverse either path.
	if err := os.Chdir(spec.dir); err != nil {
		return nil, err
	}
	defer func() { _ = os.Chdir("/") }()

	fds := make([]uintptr, len(spec.files))
	top := len(fds)
	for i, f := range spec.files {
		fd, err := rawFD(f)
		if err != nil {
			return nil, err
		}
		fds[i], top = uintptr(fd), max(top, fd)
	}
	exe, err := dupToHigherFD(spec.binary, top)
	if err != nil {
		return nil, err
	}
	defer unix.Close(exe)

	attr := &syscall.ProcAttr{Env: spec.env, Files: fds, Sys: h.sysProcAttr(spec.tenantUIDOffset)}
	if attr.Env == nil {
		attr.Env = []string{} // nil would pass on the spawner's environment.
	}
	if fd, ok := spec.cgroup.openForClone(); ok {
		attr.Sys.UseCgroupFD, attr.Sys.CgroupFD = true, fd
		defer unix.Close(fd)
	}
	pid, err := syscall.ForkExec("/proc/self/fd/"+strconv.Itoa(exe), spec.argv, attr)
	runtime.KeepAlive(spec.files)
	if err != nil {
		return nil, err
	}
	return os.FindProcess(pid) // This uses a pidfd, so a reused PID is never signaled.
}

// rawFD returns f's descriptor. Unlike f.Fd, it does not switch the file to blocking mode, which
// would break a listener that is shared with the supervisor.
func rawFD(f *os.File) (n int, err error) {
	raw, err := f.SyscallConn()
	if err != nil {
		return 0, err
	}
	err = raw.Control(func(fd uintptr) { n = int(fd) })
	return n, err
}

// dupToHigherFD duplicates binary's descriptor to a number well above top, so that it is not
// overwritten when the child's descriptors are moved into place.
func dupToHigherFD(binary *os.File, top int) (int, error) {
	fd, err := rawFD(binary)
	if err != nil {
		return 0, err
	}
	const room = 32
	return unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, top+room)
}

// sysProcAttr returns the namespaces and credentials for a tenant's process. slot is the tenant's offset from BaseUID.
func (h hostFeatures) sysProcAttr(slot uint32) *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	uid, gid := h.uidAndGID(slot)
	switch {
	case h.hasNamespaces:
		attr.Cloneflags = syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWNET |
			syscall.CLONE_NEWIPC | syscall.CLONE_NEWUTS | syscall.CLONE_NEWCGROUP
		attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: uid, Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: gid, Size: 1}}
		// Only root may drop supplementary groups in a new user namespace. Other users keep
		// theirs, which grant nothing in the sandbox's empty root directory.
		attr.GidMappingsEnableSetgroups = h.hasPerTenantUIDs
		attr.Credential = &syscall.Credential{NoSetGroups: !h.hasPerTenantUIDs}
	case h.hasPerTenantUIDs:
		attr.Credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	}
	return attr
}

// uidAndGID returns the UID and GID on the host under which a tenant's processes run. slot is the tenant's offset
// from BaseUID.
func (h hostFeatures) uidAndGID(slot uint32) (uid, gid int) {
	if h.hasPerTenantUIDs {
		return BaseUID + int(slot), BaseUID + int(slot)
	}
	return os.Getuid(), os.Getgid()
}
