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

// dialTimeout limits a connection attempt to a model server that is listening but no longer accepts.
const dialTimeout = 5 * time.Second

// requiredServerLayers lists the isolation mechanisms without which a model server is not started, since it is
// untrusted code. The first two imply all other namespaces. "net" is not listed because it also requires that there
// is no interface but loopback, and some kernels add tunnel interfaces, which are down and cannot be enabled.
var requiredServerLayers = []string{"userns", "pid", "capabilities", "no_new_privs", "seccomp", "rlimits"}

// RunInit implements control.InitCommand, which runs as PID 1 in the namespaces of a model server. It builds
// the sandbox that the supervisor describes, confines itself, and starts the server, which inherits the
// restrictions. It then connects to the server whenever the supervisor asks for a connection.
//
// RunInit returns the server's exit status, or 128 plus the number of the signal that killed it. When the init
// process exits, the kernel kills everything else in the sandbox. The server has the same UID, so it can
// terminate the init process, and thereby itself, but it cannot inspect its memory.
func RunInit() int {
	// The bounding set is per thread, so the thread that empties it must also start the server.
	runtime.LockOSThread()
	conn, err := control.FileBrokerConn(os.NewFile(control.FDInit, "init"))
	if err != nil {
		return reportFailure(err)
	}
	first, err := conn.ReadRequest()
	if err != nil {
		return reportFailure(err)
	}
	if first.Op != control.OpServerStart || first.Server == nil {
		return reportFailure(fmt.Errorf("unexpected first request %q", first.Op))
	}

	server, err := startServer(*first.Server)
	if err != nil {
		_ = conn.SendResponse(control.BrokerResponse{ID: first.ID, Code: control.CodeFailed, Detail: err.Error()})
		return reportFailure(err)
	}
	if err := conn.SendResponse(control.BrokerResponse{ID: first.ID}); err != nil {
		return reportFailure(err)
	}
	go func() {
		err := serveSupervisor(conn, server, first.Server.Port)
		os.Exit(reportFailure(fmt.Errorf("lost the connection to the supervisor: %w", err)))
	}()
	return reapChildren(server)
}

// reportFailure prints err and returns the exit status for a failure of the init process.
func reportFailure(err error) int {
	fmt.Fprintln(os.Stderr, "bulkhead-worker: init:", err)
	return 1
}

// startServer builds the sandbox, starts the model server in it, and returns the server's process ID.
func startServer(start control.ServerStart) (pid int, err error) {
	layers := inheritedLayers(true)
	if err := enableLoopback(); err != nil {
		return 0, fmt.Errorf("bring up the loopback interface: %w", err)
	}
	if err := buildRoot(start); err != nil {
		return 0, fmt.Errorf("build the server's root: %w", err)
	}
	dropBoundingSet()
	layers = append(layers, dropPrivileges(control.Sandbox{Seccomp: true}, Server)...)
	if err := requireLayers(requiredServerLayers, layers); err != nil {
		return 0, err
	}

	pid, err = syscall.ForkExec(start.Argv[0], start.Argv, &syscall.ProcAttr{
		Dir: "/tmp", Env: start.Env, Files: []uintptr{0, 1, 2}, Sys: &syscall.SysProcAttr{Setsid: true},
	})
	if err != nil {
		return 0, fmt.Errorf("execute %s: %w", start.Argv[0], err)
	}
	if start.DataBytes > 0 {
		// Limit only the server, because a small limit might not be enough for the init process.
		if err := lowerLimit(pid, unix.RLIMIT_DATA, uint64(start.DataBytes)); err != nil {
			return 0, fmt.Errorf("limit the server's memory: %w", err)
		}
	}
	return pid, nil
}

func enableLoopback() error {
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

// reapChildren reaps child processes, including orphans in the sandbox, until the server exits. It returns the
// exit status for RunInit.
func reapChildren(server int) int {
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, 0, nil)
		switch {
		case err != nil && !errors.Is(err, unix.EINTR):
			return reportFailure(fmt.Errorf("wait for the server: %w", err))
		case err != nil || pid != server: // interrupted, or reaped an orphan
		case status.Signaled():
			return 128 + int(status.Signal())
		default:
			return status.ExitStatus()
		}
	}
}

// serveSupervisor handles the supervisor's requests until the connection fails.
func serveSupervisor(conn *control.BrokerConn, server, port int) error {
	for {
		req, err := conn.ReadRequest()
		if err != nil {
			return err
		}
		switch req.Op {
		case control.OpServerConnect:
			go connectToServer(conn, req.ID, port)
		case control.OpServerStop:
			_ = unix.Kill(server, unix.SIGTERM) // if the server has already exited, this process is about to exit too
			_ = conn.SendResponse(control.BrokerResponse{ID: req.ID})
		default:
			return fmt.Errorf("unknown request %q", req.Op)
		}
	}
}

// connectToServer connects to the model server, on its Unix socket if port is 0, and passes the socket to the
// supervisor. Connecting from inside the sandbox ensures that the server cannot redirect the connection to
// anything outside, for example with a symbolic link.
func connectToServer(conn *control.BrokerConn, id uint64, port int) {
	network, address := "unix", control.ModelSocket
	if port != 0 {
		network, address = "tcp4", net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	}
	ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
	defer cancel()
	f, err := dialFile(ctx, network, address)
	if err != nil {
		_ = conn.SendResponse(control.BrokerResponse{ID: id, Code: control.CodeRefused, Detail: err.Error()})
		return
	}
	defer f.Close()
	_ = conn.SendResponse(control.BrokerResponse{ID: id}, f)
}

// dialFile connects to address and returns the socket as a file.
func dialFile(ctx context.Context, network, address string) (*os.File, error) {
	var d net.Dialer
	c, err := d.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.(interface{ File() (*os.File, error) }).File()
}
