package systemtest

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"golang.org/x/sys/unix"
)

// confined is set in the environment of a test that runs inside.
const confined = "BULKHEAD_CAMPAIGN_CONFINED"

// netnsDir is where iproute2 keeps its namespaces by name.
const netnsDir = "/run/netns"

// noHosts returns why hosts cannot be made here, "" when they can.
func noHosts() string {
	if !testbed.HasCapability(unix.CAP_SYS_ADMIN) || !testbed.HasCapability(unix.CAP_NET_ADMIN) {
		return "no right to make namespaces (CAP_SYS_ADMIN, CAP_NET_ADMIN)"
	}
	for _, tool := range []string{"ip", "nft", "mount"} {
		if _, err := exec.LookPath(tool); err != nil {
			return "no " + tool
		}
	}
	cmd := exec.Command("true")
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS | unix.CLONE_NEWNET | unix.CLONE_NEWPID}
	if err := cmd.Run(); err != nil {
		return fmt.Sprintf("no namespaces: %v", err)
	}
	return ""
}

// inside runs a test again in mount and process namespaces of its own, on one of
// the test hosts or, with "", in this network, and reports whether this is that run.
// When it ends, however it ends, the kernel ends every process and takes down every
// mount, loop device and network namespace in it: nothing is left behind by a crash.
func inside(t *testing.T, host string) bool {
	t.Helper()
	if os.Getenv(confined) != "" {
		return true
	}
	if err := confine(t.Name(), host); err != nil {
		t.Fatal("inside, see above: ", err)
	}
	return false
}

func confine(test, host string) error {
	_, err := os.Stat(netnsDir)
	fresh := errors.Is(err, os.ErrNotExist)
	if err := os.MkdirAll(netnsDir, 0o755); err != nil {
		return fmt.Errorf("make %s: %w", netnsDir, err)
	}
	if fresh {
		defer os.Remove(netnsDir) // fails when somebody else uses it by now
	}
	// The seed goes along: what is printed inside is what was chosen here.
	args := []string{"enter", host, "-test.run=^" + test + "$", fmt.Sprintf("-seed=%d", *seed)}
	flag.Visit(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") {
			args = append(args, "-"+f.Name+"="+f.Value.String())
		}
	})
	cmd := exec.Command(self, args...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWPID | unix.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	return cmd.Run()
}

// enter is the first process inside. It makes the place ready, starts this program
// again on the host args[0] with the other arguments, and waits for processes,
// orphans included, until that one has ended.
func enter(args []string) error {
	for _, m := range [][]string{{"--make-rprivate", "/"}, {"-t", "proc", "proc", "/proc"}, {"-t", "tmpfs", "tmpfs", netnsDir}} {
		if err := run("mount", m...); err != nil {
			return err
		}
	}
	if args[0] != "" {
		if err := makeHosts(); err != nil {
			return err
		}
	}
	cmd := spot{Host: args[0]}.command(self, args[1:]...)
	cmd.Env = append(os.Environ(), confined+"=1")
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start on host %q: %w", args[0], err)
	}
	signal.Ignore(os.Interrupt, syscall.SIGTERM) // they reach the child too
	for {
		var status syscall.WaitStatus
		got, err := syscall.Wait4(-1, &status, 0, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil:
			return fmt.Errorf("wait: %w", err)
		case got == cmd.Process.Pid && status.Exited():
			os.Exit(status.ExitStatus())
		case got == cmd.Process.Pid:
			return fmt.Errorf("ended by %s", status.Signal())
		}
	}
}
