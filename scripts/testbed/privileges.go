package testbed

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// HasCapability reports whether this process has a capability such as unix.CAP_SYS_ADMIN. In a
// container, even root may lack it.
func HasCapability(capability int) bool {
	h := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var sets [2]unix.CapUserData
	return unix.Capget(&h, &sets[0]) == nil && sets[capability/32].Effective&(1<<(capability%32)) != 0
}

// CanSwitchUser reports whether this process can start a child with id as its user and group ID.
// In a container, root may lack the capabilities, or the ID may not be mapped.
func CanSwitchUser(id int) bool {
	groups, err := os.ReadFile("/proc/self/setgroups")
	return err == nil && string(groups) != "deny\n" &&
		HasCapability(unix.CAP_SETUID) && HasCapability(unix.CAP_SETGID) && isIDMapped("uid_map", id) && isIDMapped("gid_map", id)
}

// isIDMapped reports whether id is covered by a mapping file in /proc/self, such as "uid_map".
func isIDMapped(file string, id int) bool {
	b, err := os.ReadFile("/proc/self/" + file)
	if err != nil {
		return false
	}
	for line := range strings.Lines(string(b)) {
		var first, outside, count int
		if _, err := fmt.Sscan(line, &first, &outside, &count); err == nil && id >= first && id-first < count {
			return true
		}
	}
	return false
}
