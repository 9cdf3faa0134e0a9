package sandbox

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/bulkhead-ai/bulkhead/worker/control"
	"golang.org/x/sys/unix"
)

// Profile selects the sandbox rules for a kind of process.
type Profile int

// The available profiles.
const (
	// Worker may use the tenant's data directory and its inherited sockets. It cannot create sockets or
	// execute programs.
	Worker Profile = iota
	// Plugin may listen on a Unix socket in its directory, and execute a sealed memfd that it already has open. It
	// cannot connect to anything or write data to files.
	Plugin
	// Server is for a model server and its init process. It may run any program, with threads, child
	// processes and sockets, inside the namespaces that [RunInit] prepares.
	Server
)

// ErrMissingLayer is wrapped by the error that Apply returns if a required isolation mechanism (a layer), such as
// seccomp, could not be enabled.
var ErrMissingLayer = errors.New("required sandbox layer is missing")

// Directories that the parent process (the spawner) creates in the working directory of a process with namespaces.
const (
	rootDir     = "root" // the new root, which contains only a mount point
	workerMount = "data" // a worker's data directory, and its mount point in rootDir
	pluginMount = "run"  // a plugin's socket directory, and its mount point in rootDir
)

// workerProcessName is the name of a worker in tools such as top. It has the maximum length of 15 bytes.
const workerProcessName = "bulkhead-worker"

// DataPath returns the path of the only directory that is writable after Apply. With namespaces, that is
// /data for a worker and /run for a plugin. Without them, it is cfg.DataDir, or by default the relative path
// data or run.
func DataPath(cfg control.Sandbox, profile Profile) string {
	if cfg.Namespaces {
		return "/" + mountName(profile)
	}
	if cfg.DataDir == "" {
		return mountName(profile)
	}
	return cfg.DataDir
}

func mountName(profile Profile) string {
	if profile == Plugin {
		return pluginMount
	}
	return workerMount
}

// Apply confines the calling process, irreversibly, and returns the state of each isolation mechanism (layer). It
// must be called once, before the process handles tenant data. If it fails, it returns the layers that it has tried
// so far, and the process must exit.
//
// With namespaces, the working directory must be the one that package spawn has prepared. Apply changes it
// to the new root.
func Apply(cfg control.Sandbox, profile Profile) ([]control.Layer, error) {
	layers := inheritedLayers(cfg.Namespaces)
	if profile == Worker {
		setProcessName(workerProcessName)
	}
	if cfg.Namespaces {
		err := pivotIntoEmptyRoot(cfg.DataDir, mountName(profile))
		if err != nil {
			return layers, fmt.Errorf("enter the empty root: %w", err)
		}
		layers = append(layers, layerOn("mount", "empty read-only root"))
	} else {
		layers = append(layers, layerOff("mount", "no namespaces on this host"))
	}
	layers = append(layers, dropPrivileges(cfg, profile)...)
	if err := selfTest(DataPath(cfg, profile), profile, layers); err != nil {
		return layers, fmt.Errorf("self-test of the sandbox: %w", err)
	}
	return layers, requireLayers(cfg.Require, layers)
}

// dropPrivileges applies the resource limits, capability, no_new_privs, Landlock and seccomp layers. A layer
// that fails is reported as off, and the caller decides whether that is fatal.
//
// The order matters, because each step needs privileges that a later one removes. In particular, changing the
// credentials of all threads needs signals between threads, which Landlock may block on older kernels.
func dropPrivileges(cfg control.Sandbox, profile Profile) []control.Layer {
	layers := []control.Layer{
		layerFromError("rlimits", "", limitResources(cfg, profile)),
		layerFromError("capabilities", "none left", dropCapabilities()),
		layerFromError("no_new_privs", "", setNoNewPrivileges()),
	}
	if cfg.Landlock {
		layers = append(layers, applyLandlock(DataPath(cfg, profile), profile))
	} else {
		layers = append(layers, layerOff("landlock", "not configured"))
	}
	if cfg.Seccomp {
		layers = append(layers, applySeccomp(profile))
	} else {
		layers = append(layers, layerOff("seccomp", "not configured"))
	}
	return layers
}

// setProcessName sets the name that tools such as top display. It prefers /proc/self/comm to prctl, because
// that file names the main thread regardless of which thread writes to it.
func setProcessName(comm string) {
	if os.WriteFile("/proc/self/comm", []byte(comm), 0) != nil {
		_ = unix.Prctl(unix.PR_SET_NAME, cStringPointer(comm), 0, 0, 0)
	}
}

// requireLayers returns an error that wraps ErrMissingLayer unless all the named layers are on.
func requireLayers(names []string, layers []control.Layer) error {
	for _, name := range names {
		i := slices.IndexFunc(layers, func(l control.Layer) bool { return l.Name == name })
		if i < 0 {
			return fmt.Errorf("%w: %s: no such layer", ErrMissingLayer, name)
		}
		if !layers[i].On {
			return fmt.Errorf("%w: %s: %s", ErrMissingLayer, name, layers[i].Detail)
		}
	}
	return nil
}

func layerOn(name, detail string) control.Layer {
	return control.Layer{Name: name, On: true, Detail: detail}
}

// layerFromError returns the status of the named isolation mechanism: active with the given detail if err is nil,
// and otherwise inactive.
func layerFromError(name, detail string, err error) control.Layer {
	if err != nil {
		return layerOff(name, err.Error())
	}
	return layerOn(name, detail)
}

func layerOff(name, reason string) control.Layer { return control.Layer{Name: name, Detail: reason} }

func isLayerOn(layers []control.Layer, name string) bool {
	return slices.ContainsFunc(layers, func(l control.Layer) bool { return l.Name == name && l.On })
}
