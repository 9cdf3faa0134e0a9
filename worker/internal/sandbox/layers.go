package sandbox

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// inheritedLayers reports the isolation mechanisms, such as namespaces, that the parent process (the spawner) has
// set up. It must be called while /proc is still readable. namespaces states whether the configuration asks for
// namespaces.
//
// The spawner creates all namespaces in one clone call. The IPC and UTS namespaces cannot be detected
// directly, so they count as present if the process has PID 1.
func inheritedLayers(namespaces bool) []control.Layer {
	var layers []control.Layer
	uid, mapped, dedicated := hostUID()
	if dedicated {
		layers = append(layers, layerOn("uid", strconv.Itoa(uid)))
	} else {
		layers = append(layers, layerOff("uid", fmt.Sprintf("%d, shared with the supervisor", uid)))
	}

	isInit := os.Getpid() == 1
	detected := []struct {
		name    string
		present bool
	}{{"userns", mapped}, {"pid", isInit}, {"net", isInit && hasOnlyLoopback()}, {"ipc", isInit}, {"uts", isInit}}
	for _, ns := range detected {
		if namespaces && ns.present {
			layers = append(layers, layerOn(ns.name, ""))
		} else {
			layers = append(layers, layerOff(ns.name, "no namespaces on this host"))
		}
	}
	return append(layers, cgroupLayer())
}

// firstTenantUID is the lowest UID that the parent process (the spawner) assigns to tenants' workers by default.
const firstTenantUID = 700000

// hostUID returns the process's UID as the host sees it. mapped reports whether a user namespace maps it, and
// dedicated whether it is reserved for one tenant.
func hostUID() (uid int, mapped, dedicated bool) {
	uid = os.Getuid()
	if b, err := os.ReadFile("/proc/self/uid_map"); err == nil {
		var inner, outer, count int
		if n, _ := fmt.Sscan(string(b), &inner, &outer, &count); n == 3 && count == 1 {
			uid, mapped = outer, true
		}
	}
	return uid, mapped, uid >= firstTenantUID
}

// hasOnlyLoopback reports whether the network namespace has no interface but lo.
func hasOnlyLoopback() bool {
	b, err := os.ReadFile("/proc/self/net/dev")
	if err != nil {
		return false
	}
	lines := bytes.Split(bytes.TrimSpace(b), []byte("\n"))
	for _, line := range lines[min(2, len(lines)):] { // skip the two header lines
		if name, _, _ := strings.Cut(strings.TrimSpace(string(line)), ":"); name != "lo" {
			return false
		}
	}
	return true
}

// cgroupLayer reports whether the process is in a tenant's cgroup (v2) or memory cgroup (v1).
func cgroupLayer() control.Layer {
	b, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return layerOff("cgroup", err.Error())
	}
	for line := range strings.Lines(string(b)) {
		_, rest, _ := strings.Cut(line, ":")
		controllers, path, _ := strings.Cut(strings.TrimSpace(rest), ":")
		if !strings.Contains(path, "/t/") || (controllers != "" && controllers != "memory") {
			continue
		}
		if controllers == "" {
			return layerOn("cgroup", "v2")
		}
		return layerOn("cgroup", "v1")
	}
	return layerOff("cgroup", "no cgroup of its own")
}
