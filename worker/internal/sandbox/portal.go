package sandbox

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"golang.org/x/sys/unix"
)

// dialPatience bounds a connection to a server that has listened once and does
// not accept any more.
const dialPatience = 5 * time.Second

// serverLayers must be on, or no server is started: it is somebody else's program.
// Who has the first two has all namespaces. The layer "net" also asks for an empty one,
// and some kernels put tunnels there, which are down and stay so.
var serverLayers = []string{"userns", "pid", "capabilities", "no_new_privs", "seccomp", "rlimits"}

// RunInit is the whole life of a worker binary that was started with
// control.InitCommand as the first process of its namespaces. It builds the sandbox
// that it is told, locks itself down, starts the server, which inherits all of it,
// and connects to the server when it is asked. The server has the portal's uid: it
// can end the portal, and so itself, but not look into it. The result is the exit
// status: the server's, 128 and the signal if one ended it. When the process ends,
// the kernel ends everything in the sandbox.
func RunInit() int {
	// The server is started by this thread, whose bounding set is empty.
	runtime.LockOSThread()
	conn, err := control.FileBrokerConn(os.NewFile(control.FDInit, "portal"))
	if err != nil {
		return fail(err)
	}
	first, err := conn.ReadRequest()
	if err != nil {
		return fail(err)
	}
	if first.Op != control.OpServerStart || first.Server == nil {
		return fail(fmt.Errorf("the first request is %q", first.Op))
	}
	server, err := openPortal(*first.Server)
	if err != nil {
		_ = conn.SendResponse(control.BrokerResponse{ID: first.ID, Code: control.CodeFailed, Detail: err.Error()})
		return fail(err)
	}
	if err := conn.SendResponse(control.BrokerResponse{ID: first.ID}); err != nil {
		return fail(err)
	}
	go func() {
		err := serve(conn, server, first.Server.Port)
		os.Exit(fail(fmt.Errorf("the supervisor is gone: %w", err)))
	}()
	return reap(server)
}

func fail(err error) int {
	fmt.Fprintln(os.Stderr, "bulkhead-worker: portal:", err)
	return 1
}

// openPortal makes the sandbox and starts the server in it.
func openPortal(start control.ServerStart) (pid int, err error) {
	layers := bornWith(true)
	if err := loopbackUp(); err != nil {
		return 0, fmt.Errorf("bring up the loopback interface: %w", err)
	}
	if err := buildRoot(start); err != nil {
		return 0, fmt.Errorf("build the server's root: %w", err)
	}
	dropBounding()
	layers = append(layers, shed(control.Sandbox{Seccomp: true}, Server)...)
	if err := require(serverLayers, layers); err != nil {
		return 0, err
	}
	pid, err = syscall.ForkExec(start.Argv[0], start.Argv, &syscall.ProcAttr{
		Dir: "/tmp", Env: start.Env, Files: []uintptr{0, 1, 2}, Sys: &syscall.SysProcAttr{Setsid: true},
	})
	if err != nil {
		return 0, fmt.Errorf("execute %s: %w", start.Argv[0], err)
	}
	if start.DataBytes > 0 {
		// The server's alone: the portal might need more than a small one gets.
		if err := lower(pid, unix.RLIMIT_DATA, uint64(start.DataBytes)); err != nil {
			return 0, fmt.Errorf("limit the server's memory: %w", err)
		}
	}
	return pid, nil
}

func loopbackUp() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	lo, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	lo.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo)
}

// reap waits for all children, which orphans of the sandbox become, until the
// server ends.
func reap(server int) int {
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, 0, nil)
		switch {
		case err != nil && !errors.Is(err, unix.EINTR):
			return fail(fmt.Errorf("wait for the server: %w", err))
		case err != nil || pid != server:
		case status.Signaled():
			return 128 + int(status.Signal())
		default:
			return status.ExitStatus()
		}
	}
}

// serve answers requests until the socket ends.
func serve(conn *control.BrokerConn, server, port int) error {
	for {
		q, err := conn.ReadRequest()
		if err != nil {
			return err
		}
		switch q.Op {
		case control.OpServerConnect:
			go connect(conn, q.ID, port)
		case control.OpServerStop:
			_ = unix.Kill(server, unix.SIGTERM) // one that has ended takes this process with it
			_ = conn.SendResponse(control.BrokerResponse{ID: q.ID})
		default:
			return fmt.Errorf("request %q is not understood", q.Op)
		}
	}
}

// connect answers with a socket that is connected to the server. The names are
// looked up in here, where all that the server could point them to is its own.
func connect(conn *control.BrokerConn, id uint64, port int) {
	network, address := "unix", control.ModelSocket
	if port != 0 {
		network, address = "tcp4", net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	}
	ctx, cancel := context.WithTimeout(context.Background(), dialPatience)
	defer cancel()
	f, err := dialFile(ctx, network, address)
	if err != nil {
		_ = conn.SendResponse(control.BrokerResponse{ID: id, Code: control.CodeRefused, Detail: err.Error()})
		return
	}
	defer f.Close()
	_ = conn.SendResponse(control.BrokerResponse{ID: id}, f)
}

func dialFile(ctx context.Context, network, address string) (*os.File, error) {
	var d net.Dialer
	c, err := d.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.(interface{ File() (*os.File, error) }).File()
}
