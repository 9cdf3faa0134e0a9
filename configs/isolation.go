package configs

import (
	"fmt"
	"slices"
)

// Mode selects the sandbox layers that a node requires in order to start.
type Mode string

// The isolation modes.
const (
	Strict     Mode = "strict"      // all layers; requires root
	Standard   Mode = "standard"    // all layers that are available without root
	BestEffort Mode = "best-effort" // no layer is required; missing layers are logged
)

// UnmarshalText parses an isolation mode.
func (m *Mode) UnmarshalText(b []byte) error {
	switch v := Mode(b); v {
	case Strict, Standard, BestEffort:
		*m = v
		return nil
	}
	return fmt.Errorf("%.40q is not a mode; use strict, standard or best-effort", b)
}

// Layers returns the names of all sandbox layers, as printed by `bulkhead doctor`.
func Layers() []string {
	return []string{
		"uid", "userns", "mount", "pid", "net", "ipc", "uts",
		"capabilities", "no_new_privs", "landlock", "seccomp", "rlimits", "cgroup",
	}
}

// Required returns the layers without which the node refuses to start, in the order of Layers.
func (i Isolation) Required() []string {
	var out []string
	for _, layer := range Layers() {
		requiredByMode := i.Mode == Strict || (i.Mode == Standard && !needsRoot(layer))
		if requiredByMode || slices.Contains(i.Require, layer) {
			out = append(out, layer)
		}
	}
	return out
}

// needsRoot reports whether a layer generally requires root: a separate UID for each tenant, and a
// cgroup (unless one has been delegated).
func needsRoot(layer string) bool { return layer == "uid" || layer == "cgroup" }
