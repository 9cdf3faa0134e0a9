package spawn

import (
	"bytes"
	"errors"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// namespaceSysctls lists the kernel settings that forbid user namespaces or mounts in them, each
// with the forbidding value and a message for the operator.
var namespaceSysctls = []struct{ file, value, name string }{
	{"/proc/sys/user/max_user_namespaces", "0", "sysctl user.max_user_namespaces is 0"},
	{"/proc/sys/kernel/unprivileged_userns_clone", "0", "sysctl kernel.unprivileged_userns_clone is 0"},
	{"/proc/sys/kernel/apparmor_restrict_unprivileged_userns", "1", "sysctl kernel.apparmor_restrict_unprivileged_userns is 1"},
}

// Capabilities that root needs to give tenants their own UIDs, and to create user namespaces.
// Unlike other users, root needs CAP_SETFCAP to map its own UID into a namespace.
var (
	uidCapabilities = []capability{
		{unix.CAP_CHOWN, "CHOWN"}, {unix.CAP_KILL, "KILL"}, {unix.CAP_SETGID, "SETGID"}, {unix.CAP_SETUID, "SETUID"},
	}
	namespaceCapabilities = []capability{{unix.CAP_SETFCAP, "SETFCAP"}}
)

type capability struct {
	bit  int
	name string
}

// whyNoTenantUIDs returns the reason why this process cannot give children their own UIDs. It returns
// "" if no cause is known.
func whyNoTenantUIDs() string { return missingCapabilities(uidCapabilities) }

// whyNoNamespaces returns the reason why this process cannot create user namespaces. It returns
// "" if no cause is known.
func whyNoNamespaces() string {
	for _, s := range namespaceSysctls {
		if b, err := os.ReadFile(s.file); err == nil && string(bytes.TrimSpace(b)) == s.value {
			return s.name
		}
	}
	return missingCapabilities(namespaceCapabilities)
}

// missingCapabilities returns a message that lists the needed capabilities that this process
// lacks, or "" if it has them all or does not run as root.
func missingCapabilities(needed []capability) string {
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

// describeFailure returns a message about err for the operator. For a permission error, it prefers
// blocker, the known cause on this host, if that is not empty.
func describeFailure(err error, blocker string) string {
	text := err.Error()
	refused := errors.Is(err, unix.EPERM) || errors.Is(err, unix.EACCES) || errors.Is(err, unix.ENOSPC) ||
		strings.HasSuffix(text, unix.EPERM.Error()) || strings.HasSuffix(text, unix.EACCES.Error())
	if !refused {
		return text
	}
	if blocker != "" {
		return blocker
	}
	if b, err := os.ReadFile("/proc/self/status"); err == nil && bytes.Contains(b, []byte("\nSeccomp:\t2")) {
		return "the container's seccomp profile or capabilities forbid it (" + text + ")"
	}
	return text
}
