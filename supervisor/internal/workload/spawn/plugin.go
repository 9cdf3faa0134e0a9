package spawn

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"golang.org/x/sys/unix"
)

// socketDirVariable is the environment variable that selects the directory of go-plugin's socket.
const socketDirVariable = "PLUGIN_UNIX_SOCKET_DIR"

// startPlugin starts a plugin for the worker whose process ID in this spawner is owner.
func (s *server) startPlugin(id, owner uint64, r pluginRequest, binary *os.File) (err error) {
	worker := s.child(owner)
	switch {
	case worker == nil || worker.parentWorkerID != 0:
		return errProcessExited
	case !bulkhead.ValidName(r.Name):
		return fmt.Errorf("invalid plugin name %q", r.Name)
	}
	image, err := s.acquirePluginImage(binary, r.Digest)
	if err != nil {
		return err
	}
	c := &child{
		id:              id,
		parentWorkerID:  owner,
		tenant:          worker.tenant,
		limits:          r.Limits.withDefaults(128 << 20),
		dir:             worker.dir,
		tenantUIDOffset: worker.tenantUIDOffset,
	}
	name := strconv.FormatUint(id, 10)
	c.cleanup = func() {
		if c.socketDir != nil {
			_ = c.socketDir.Close()
		}
		removePluginDir(c.dir, name)
		s.releasePluginImage(r.Digest)
	}
	started := false
	defer func() {
		if !started {
			c.cgroup.remove()
			c.cleanup()
		}
	}()

	dir, err := s.host.preparePluginDir(c.dir, name, c.tenantUIDOffset)
	if err != nil {
		return fmt.Errorf("create the plugin's directory: %w", err)
	}
	if c.socketDir, err = openPath(filepath.Join(dir, pluginSocketDirName)); err != nil {
		return err
	}
	if c.cgroup, err = s.cgroups.create(c.tenant+"."+name, c.limits); err != nil {
		return fmt.Errorf("create cgroup: %w", err)
	}
	pipes, err := openPipes()
	if err != nil {
		return err
	}
	defer pipes.close()
	err = s.spawnChild(c, childSpec{
		binary: s.workerBinary, dir: dir, tenantUIDOffset: c.tenantUIDOffset, cgroup: c.cgroup,
		argv: []string{"bulkhead-worker", control.PluginCommand}, env: []string{runtimeEnv()},
		files: []*os.File{s.devNull, pipes.stdout[1], pipes.stderr[1], pipes.startMessage[0], image},
	})
	if err != nil {
		return err
	}
	started = true
	s.joinCgroupAndReply(c, func() error { return s.sendPluginStart(pipes.startMessage[1], c, r) }, pipes.stdout[0], pipes.stderr[0])
	return nil
}

// sendPluginStart writes the start message to w. The plugin's process waits for it before it runs.
func (s *server) sendPluginStart(w *os.File, c *child, r pluginRequest) error {
	sandbox := control.Sandbox{Namespaces: s.host.hasNamespaces, Landlock: true, Seccomp: true, DataDir: pluginSocketDirName}
	if c.cgroup.manager == nil {
		sandbox.MemoryBytes = fallbackMemoryLimitBytes
	}
	sockets := "/" + pluginSocketDirName
	if !s.host.hasNamespaces {
		sockets = pluginSocketDirName // Use a relative path, because the absolute one may be too long for a socket address.
	}
	env := []string{socketDirVariable + "=" + sockets, "TMPDIR=" + sockets}
	for _, v := range r.Env {
		if name, _, _ := strings.Cut(v, "="); name != socketDirVariable && name != "TMPDIR" {
			env = append(env, v)
		}
	}
	spec, err := json.Marshal(control.PluginStart{Tenant: c.tenant, Name: r.Name, Sandbox: sandbox, Env: env})
	if err != nil {
		return err
	}
	if len(spec) > control.MaxPluginStart {
		return errors.New("the plugin's environment is too large")
	}
	_, err = w.Write(spec)
	return err
}

// connect replies with a connection to the socket name of the plugin process.
func (s *server) connect(id, process uint64, name string) error {
	c := s.child(process)
	if c == nil || c.socketDir == nil {
		return errProcessExited
	}
	if name == "" || len(name) > 64 || name == "." || name == ".." || strings.ContainsAny(name, "/\x00") {
		return fmt.Errorf("invalid socket name %q", name)
	}
	conn, err := dialPlugin(c.socketDir, name, c.process.Pid)
	if err != nil {
		return err
	}
	defer conn.Close()
	s.sendReply(id, reply{}, conn)
	return nil
}

// dialPlugin connects to the socket name in dir, which an untrusted plugin controls. It follows no
// symbolic links, and the listener must be the process pid.
func dialPlugin(dir *os.File, name string, pid int) (*os.File, error) {
	target, err := openPathInDir(dir, name)
	if err != nil {
		return nil, fmt.Errorf("open the socket: %w", err)
	}
	defer unix.Close(target)
	var st unix.Stat_t
	if err := unix.Fstat(target, &st); err != nil {
		return nil, err
	}
	if st.Mode&unix.S_IFMT != unix.S_IFSOCK {
		return nil, errors.New("it is not a socket")
	}
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), "plugin")
	// The socket is nonblocking, so a plugin with a full backlog causes an error instead of a hang.
	if err := unix.Connect(fd, &unix.SockaddrUnix{Name: "/proc/self/fd/" + strconv.Itoa(target)}); err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("connect: %w", err)
	}
	peer, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err == nil && int(peer.Pid) != pid {
		err = errors.New("another process listens on the socket")
	}
	if err != nil {
		_ = f.Close()
		return nil, err
	}
	return f, nil
}

// openPathInDir opens name in dir with O_PATH. It pins dir's descriptor during the call, because dir
// may be closed concurrently and its number reused for another file.
func openPathInDir(dir *os.File, name string) (fd int, err error) {
	raw, err := dir.SyscallConn()
	if err != nil {
		return -1, err
	}
	open := func(at uintptr) {
		fd, err = unix.Openat(int(at), name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	}
	if cerr := raw.Control(open); cerr != nil {
		return -1, os.ErrClosed // Control fails only if the file is closed.
	}
	return fd, err
}

func openPath(path string) (*os.File, error) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	return os.NewFile(uintptr(fd), path), nil
}

// pluginPipes holds the pipes for a plugin's stdout, stderr and start message. Index 0 is the read end.
type pluginPipes struct{ stdout, stderr, startMessage [2]*os.File }

func openPipes() (p pluginPipes, err error) {
	for _, pair := range []*[2]*os.File{&p.stdout, &p.stderr, &p.startMessage} {
		if pair[0], pair[1], err = os.Pipe(); err != nil {
			p.close()
			return p, err
		}
	}
	return p, nil
}

func (p pluginPipes) close() {
	for _, pair := range [][2]*os.File{p.stdout, p.stderr, p.startMessage} {
		if pair[0] != nil {
			_ = pair[0].Close()
			_ = pair[1].Close()
		}
	}
}
