package spawn

import (
	"bytes"
	"errors"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// switches are settings that forbid user namespaces or mounts in them, with the
// value that does.
var switches = []struct{ file, value, name string }{
	{"/proc/sys/user/max_user_namespaces", "0", "sysctl user.max_user_namespaces is 0"},
	{"/proc/sys/kernel/unprivileged_userns_clone", "0", "sysctl kernel.unprivileged_userns_clone is 0"},
	{"/proc/sys/kernel/apparmor_restrict_unprivileged_userns", "1", "sysctl kernel.apparmor_restrict_unprivileged_userns is 1"},
}

// capabilities that root needs: without the last one it may not map its own uid into
// a namespace, which everybody else may.
var (
	forUIDs       = []capability{{unix.CAP_CHOWN, "CHOWN"}, {unix.CAP_KILL, "KILL"}, {unix.CAP_SETGID, "SETGID"}, {unix.CAP_SETUID, "SETUID"}}
	forNamespaces = []capability{{unix.CAP_SETFCAP, "SETFCAP"}}
)

type capability struct {
	bit  int
	name string
}

// againstUIDs says what keeps this process from giving children uids of their own, as
// far as that is known; "" if it is not.
func againstUIDs() string { return lacks(forUIDs) }

// againstNamespaces does so for user namespaces.
func againstNamespaces() string {
	for _, s := range switches {
		if b, err := os.ReadFile(s.file); err == nil && string(bytes.TrimSpace(b)) == s.value {
			return s.name
		}
	}
	return lacks(forNamespaces)
}

func lacks(needed []capability) string {
	head := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var has [2]unix.CapUserData
	if os.Geteuid() != 0 || unix.Capget(&head, &has[0]) != nil {
		return ""
	}
	var missing []string
	for _, c := range needed {
		if has[0].Effective&(1<<c.bit) == 0 {
			missing = append(missing, c.name)
		}
	}
	if len(missing) == 0 {
		return ""
	}
	return "root lacks the capabilities " + strings.Join(missing, " ")
}

// reason words err for an operator: with what is known to be behind a refusal on this
// host, "" if nothing is.
func reason(err error, behind string) string {
	text := err.Error()
	refused := errors.Is(err, unix.EPERM) || errors.Is(err, unix.EACCES) || errors.Is(err, unix.ENOSPC) ||
		strings.HasSuffix(text, unix.EPERM.Error()) || strings.HasSuffix(text, unix.EACCES.Error())
	if !refused {
		return text
	}
	if behind != "" {
		return behind
	}
	if b, err := os.ReadFile("/proc/self/status"); err == nil && bytes.Contains(b, []byte("\nSeccomp:\t2")) {
		return "the container's seccomp profile or capabilities forbid it (" + text + ")"
	}
	return text
}
