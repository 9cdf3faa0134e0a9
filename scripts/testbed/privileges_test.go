package testbed

import (
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

func TestCanSwitchUserPredictsWhetherChildCanStartAsAnotherUser(t *testing.T) {
	for _, id := range []int{0, 1234, 65534, 700_007} {
		cmd := exec.Command("/proc/self/exe", "-test.run=^$")
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(id), Gid: uint32(id)}}
		if err := cmd.Start(); (err == nil) != CanSwitchUser(id) {
			t.Errorf("CanSwitchUser(%d) is %v, but starting a process: %v", id, CanSwitchUser(id), err)
		} else if err == nil {
			cmd.Wait() // The exit status is irrelevant; the user may be unable to read the program.
		}
	}
	if unix.Geteuid() != 0 && HasCapability(unix.CAP_SYS_MODULE) {
		t.Error("an ordinary user has the capability CAP_SYS_MODULE")
	}
}
