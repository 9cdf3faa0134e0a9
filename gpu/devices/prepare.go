package devices

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// ErrNoDriver is returned if the NVIDIA driver cannot be loaded or finds no GPU.
var ErrNoDriver = errors.New("no NVIDIA driver: install it, or leave this out on a node without NVIDIA GPUs")

// The driver's fixed device numbers.
const (
	nvidiaMajor    = 195
	nvidiactlMinor = 255
)

// Host is the machine that Prepare sets up.
type Host struct {
	Root string            // directory that contains dev and proc, normally "/"
	GID  int               // group that may create and destroy MIG instances
	MIG  func(string) bool // reports whether the GPU with this UUID should be in MIG mode
	Out  io.Writer         // receives a line for each change
}

// Prepare does the GPU setup that needs root and is lost at a reboot. It loads the driver, enables MIG
// mode, creates the device files of all GPUs and all possible instances, and lets the group GID change
// instances. It is idempotent and never disables MIG mode.
func (h Host) Prepare() error {
	if h.deviceMajor("nvidia-uvm") == 0 {
		if out, err := exec.Command("modprobe", "nvidia-uvm").CombinedOutput(); err != nil {
			return fmt.Errorf("%w (modprobe nvidia-uvm: %w: %s)", ErrNoDriver, err, strings.TrimSpace(string(out)))
		}
		fmt.Fprintln(h.Out, "the driver is loaded")
	}
	gpus, err := h.listGPUs()
	if err != nil {
		return err
	}
	var migErr error // a failure on one GPU does not stop the setup of the others
	for _, uuid := range slices.Sorted(maps.Keys(gpus)) {
		if h.MIG(uuid) {
			migErr = errors.Join(migErr, h.enableMIG(uuid))
		}
	}
	if gpus, err = h.listGPUs(); err != nil { // enabling MIG may have changed the minor device numbers
		return err
	}
	return errors.Join(migErr, h.createDeviceFiles(gpus))
}

// listGPUs returns the minor device number of each GPU by UUID.
func (h Host) listGPUs() (map[string]int, error) {
	files, _ := filepath.Glob(filepath.Join(h.Root, "proc/driver/nvidia/gpus/*/information"))
	if len(files) == 0 {
		return nil, fmt.Errorf("%w (it is loaded and has no GPU)", ErrNoDriver)
	}
	gpus := map[string]int{}
	for _, file := range files {
		info, err := readKeyValues(file, ":")
		if err != nil {
			return nil, err
		}
		minor, err := strconv.Atoi(info["Device Minor"])
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", file, err)
		}
		gpus[info["GPU UUID"]] = minor
	}
	return gpus, nil
}

// deviceMajor returns the major number of the named character device, or 0 if it is not registered.
func (h Host) deviceMajor(name string) (n int) {
	text, _ := os.ReadFile(filepath.Join(h.Root, "proc/devices"))
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) == 2 && f[1] == name && n == 0 {
			n, _ = strconv.Atoi(f[0])
		}
	}
	return n
}

// readKeyValues reads a file whose lines consist of a key, separator and a value.
func readKeyValues(file, separator string) (map[string]string, error) {
	text, err := os.ReadFile(file)
	out := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if name, value, ok := strings.Cut(line, separator); ok {
			out[strings.TrimSpace(name)] = strings.TrimSpace(value)
		}
	}
	return out, err
}

// enableMIG turns on MIG mode if the GPU supports it. This works only while no process uses the GPU.
func (h Host) enableMIG(uuid string) error {
	smi := func(args ...string) (string, error) {
		out, err := exec.Command("nvidia-smi", append([]string{"-i", uuid}, args...)...).CombinedOutput()
		return strings.TrimSpace(string(out)), err
	}
	mode := []string{"--query-gpu=mig.mode.current", "--format=csv,noheader"}
	if now, err := smi(mode...); err != nil || now != "Disabled" {
		return err
	}
	output, err := smi("-mig", "1")
	if now, _ := smi(mode...); err != nil || now != "Enabled" {
		return fmt.Errorf("MIG mode of %s stays off: start the programs that use the GPU (nvidia-persistenced, DCGM, a desktop) later: %s",
			uuid, output)
	}
	fmt.Fprintf(h.Out, "%s: MIG mode is on\n", uuid)
	return nil
}

// createDeviceFiles creates the device files of the driver and of the given GPUs. It also stops
// nvidia-modprobe from resetting the permissions of the MIG capabilities to root.
func (h Host) createDeviceFiles(gpus map[string]int) error {
	uvm, caps := h.deviceMajor("nvidia-uvm"), h.deviceMajor("nvidia-caps")
	rights := filepath.Join(h.Root, "proc/driver/nvidia/capabilities/mig")
	if _, err := os.Stat(rights); err != nil {
		caps = 0 // no GPU supports MIG
	}

	err := h.ensureFiles("driver",
		deviceFile{"/dev/nvidiactl", nvidiaMajor, nvidiactlMinor, 0o666, 0},
		deviceFile{"/dev/nvidia-uvm", uvm, 0, 0o666, 0},
		deviceFile{"/dev/nvidia-uvm-tools", uvm, 1, 0o666, 0})
	if caps != 0 {
		for _, name := range []string{"config", "monitor"} {
			err = errors.Join(err, os.WriteFile(filepath.Join(rights, name), []byte("DeviceFileModify: 0\n"), 0))
		}
		err = errors.Join(err, h.ensureFiles("MIG capabilities",
			deviceFile{CapabilityFile(Config), caps, Config, 0o440, h.GID},
			deviceFile{CapabilityFile(Monitor), caps, Monitor, 0o440, h.GID}))
	}
	for _, uuid := range slices.Sorted(maps.Keys(gpus)) {
		minor := gpus[uuid]
		all := []deviceFile{{fmt.Sprintf("/dev/nvidia%d", minor), nvidiaMajor, minor, 0o666, 0}}
		if caps != 0 {
			if err := h.checkMIGCapabilityMinors(minor); err != nil {
				return err
			}
			for n := GPUInstance(minor, 0); n < GPUInstance(minor, MaxInstances); n++ {
				all = append(all, deviceFile{CapabilityFile(n), caps, n, 0o444, 0})
			}
		}
		err = errors.Join(err, h.ensureFiles(uuid, all...))
	}
	return err
}

// checkMIGCapabilityMinors verifies that this package computes the same minor numbers for the MIG
// capability device files (/dev/nvidia-caps) as the NVIDIA driver lists. It compares the last one of the
// GPU.
func (h Host) checkMIGCapabilityMinors(minor int) error {
	table, err := readKeyValues(filepath.Join(h.Root, "proc/driver/nvidia-caps/mig-minors"), " ")
	last := fmt.Sprintf("gpu%d/gi%d/ci%d/access", minor, MaxInstances-1, MaxCompute-1)
	want := ComputeInstance(minor, MaxInstances-1, MaxCompute-1)
	if err == nil && table[last] != strconv.Itoa(want) {
		err = fmt.Errorf("this driver numbers its capabilities in another way: %s is %q, not %d", last, table[last], want)
	}
	return err
}

// deviceFile is the desired state of a character device file.
type deviceFile struct {
	path         string
	major, minor int
	mode         uint32
	gid          int
}

// ensureFiles creates or corrects device files, and reports the changes under the given label.
func (h Host) ensureFiles(label string, devices ...deviceFile) error {
	made := 0
	for _, d := range devices {
		file, number := filepath.Join(h.Root, d.path), unix.Mkdev(uint32(d.major), uint32(d.minor))
		var now unix.Stat_t
		err := unix.Stat(file, &now)
		if err == nil && now.Mode == unix.S_IFCHR|d.mode && now.Rdev == number && int(now.Gid) == d.gid {
			continue
		}
		if err != nil || now.Rdev != number {
			_ = os.Remove(file) // the driver's numbers may change with its version
			err = errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), unix.Mknod(file, unix.S_IFCHR, int(number)))
		}
		if err = errors.Join(err, os.Chown(file, 0, d.gid), os.Chmod(file, os.FileMode(d.mode))); err != nil {
			return fmt.Errorf("make %s: %w", d.path, err)
		}
		made++
	}
	if made > 0 {
		fmt.Fprintf(h.Out, "%s: %d device files created or corrected\n", label, made)
	}
	return nil
}
