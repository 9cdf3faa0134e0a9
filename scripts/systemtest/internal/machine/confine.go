package machine

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"golang.org/x/sys/unix"
)

// Self is the path under which the current program can re-execute itself.
const Self = "/proc/self/exe"

// When this program re-executes itself as a helper process, its first argument is one of these values,
// which tells RunHelper what to do.
const (
	placementHelperArg = "helper:place"
	initHelperArg      = "helper:init"
)

// inNamespacesEnvVar is set in the environment of a program that Confine has started.
const inNamespacesEnvVar = "BULKHEAD_SYSTEMTEST_CONFINED"

// netnsDir is the directory of iproute2's named network namespaces.
const netnsDir = "/run/netns"

// RunHelper must be called early in main. Placement.Command and Confine re-execute this program as a
// helper that sets up namespaces and scheduling. In such a process, RunHelper does that work and
// then never returns. Otherwise it does nothing.
func RunHelper() {
	if len(os.Args) < 3 {
		return
	}
	var err error
	switch os.Args[1] {
	case placementHelperArg:
		err = execWithPlacement(os.Args[2], os.Args[3:])
	case initHelperArg:
		err = runInit(os.Args[2], os.Args[3:])
	default:
		return
	}
	fmt.Fprintf(os.Stderr, "%s: %v\n", os.Args[1], err)
	os.Exit(1)
}

// CheckHosts returns an error that explains why simulated hosts are unavailable, or nil.
func CheckHosts() error {
	if !testbed.HasCapability(unix.CAP_SYS_ADMIN) || !testbed.HasCapability(unix.CAP_NET_ADMIN) {
		return errors.New("creating namespaces requires CAP_SYS_ADMIN and CAP_NET_ADMIN")
	}
	if err := checkTools("ip", "nft", "mount"); err != nil {
		return err
	}

	cmd := exec.Command("true")
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS | unix.CLONE_NEWNET | unix.CLONE_NEWPID}
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("create namespaces: %w", err)
	}
	return nil
}

// IsConfined reports whether Confine started this process.
func IsConfined() bool { return os.Getenv(inNamespacesEnvVar) != "" }

// Confine runs the current program with args in new mount and PID namespaces and waits for it. If
// host is not empty, it first creates the simulated hosts and runs the program on that one. When
// the program exits or crashes, the kernel removes all its processes, mounts, loop devices and
// network namespaces.
func Confine(host string, args ...string) error {
	_, err := os.Stat(netnsDir)
	created := errors.Is(err, os.ErrNotExist)
	if err := os.MkdirAll(netnsDir, 0o755); err != nil {
		return err
	}
	if created {
		defer os.Remove(netnsDir) // Fails harmlessly if another program uses it by now.
	}

	cmd := exec.Command(Self, append([]string{initHelperArg, host}, args...)...)
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWPID | unix.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	return cmd.Run()
}

// runInit is PID 1 of Confine's namespaces. It prepares the mounts and hosts, starts the program
// with args, reaps orphans, and exits with the program's status. It returns only on error.
func runInit(host string, args []string) error {
	for _, mountArgs := range [][]string{{"--make-rprivate", "/"}, {"-t", "proc", "proc", "/proc"}, {"-t", "tmpfs", "tmpfs", netnsDir}} {
		if err := runTool("mount", mountArgs...); err != nil {
			return err
		}
	}
	if host != "" {
		if err := createHosts(); err != nil {
			return err
		}
	}

	cmd := Placement{Host: host}.Command(Self, args...)
	cmd.Env = append(os.Environ(), inNamespacesEnvVar+"=1")
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start on host %q: %w", host, err)
	}

	signal.Ignore(os.Interrupt, syscall.SIGTERM) // The child receives them too.
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, 0, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil:
			return fmt.Errorf("wait: %w", err)
		case pid == cmd.Process.Pid && status.Exited():
			os.Exit(status.ExitStatus())
		case pid == cmd.Process.Pid:
			return fmt.Errorf("terminated by signal %q", status.Signal())
		}
	}
}

// checkTools returns an error if one of the programs is not on the PATH.
func checkTools(programs ...string) error {
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			return err
		}
	}
	return nil
}

// runTool runs a system program and includes its output in any error.
func runTool(program string, args ...string) error {
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, out)
	}
	return nil
}
