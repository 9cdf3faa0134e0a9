package sandbox

import (
	"fmt"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/landlock-lsm/go-landlock/landlock"
	ll "github.com/landlock-lsm/go-landlock/landlock/syscall"
)

// workerLandlockRights are a worker's access rights in its data directory. It cannot create symbolic links, devices
// or sockets, or execute files.
const workerLandlockRights = ll.AccessFSReadFile | ll.AccessFSReadDir | ll.AccessFSWriteFile | ll.AccessFSTruncate |
	ll.AccessFSMakeReg | ll.AccessFSMakeDir | ll.AccessFSRemoveFile | ll.AccessFSRemoveDir | ll.AccessFSRefer

// pluginLandlockRights are a plugin's access rights in its socket directory.
const pluginLandlockRights = ll.AccessFSReadFile | ll.AccessFSReadDir | ll.AccessFSWriteFile |
	ll.AccessFSMakeReg | ll.AccessFSMakeSock | ll.AccessFSRemoveFile

// Masks of all access rights and scopes that Landlock currently defines. Older kernels support a subset.
const (
	allFileRights     = 1<<17 - 1
	allNetRights      = 1<<4 - 1
	allLandlockScopes = 1<<2 - 1
)

// applyLandlock restricts file access to dir. If the kernel supports it, it also denies TCP ports, signals to
// other processes and their abstract sockets. Landlock does not cover MPTCP, Unix sockets with a path, or UDP
// on older kernels, so the seccomp filter has to.
func applyLandlock(dir string, profile Profile) control.Layer {
	abi, err := ll.LandlockGetABIVersion()
	if err != nil || abi < 1 {
		return layerOff("landlock", "not supported by the kernel, or disabled")
	}
	rights := landlock.AccessFSSet(workerLandlockRights)
	if profile == Plugin {
		rights = pluginLandlockRights
	}
	if abi < 2 {
		// The library disables Landlock entirely if a rule needs this right and the kernel lacks it.
		// Without the right, files cannot be moved between directories.
		rights &^= ll.AccessFSRefer
	}
	all, err := landlock.NewConfig(landlock.AccessFSSet(allFileRights), landlock.AccessNetSet(allNetRights),
		landlock.ScopedSet(allLandlockScopes))
	if err != nil {
		return layerOff("landlock", err.Error())
	}
	if err := all.BestEffort().Restrict(landlock.PathAccess(rights, dir)); err != nil {
		return layerOff("landlock", err.Error())
	}
	return layerOn("landlock", fmt.Sprintf("ABI %d", abi))
}
