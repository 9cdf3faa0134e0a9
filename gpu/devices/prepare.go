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

// ErrNoDriver says that this machine has no NVIDIA driver that loads.
var ErrNoDriver = errors.New("no NVIDIA driver: install it, or leave this out on a node without NVIDIA cards")

// The driver's fixed numbers.
const (
	major        = 195
	controlMinor = 255
)

// Host is the machine that Prepare works on.
type Host struct {
	Root string            // the folder with dev and proc: /
	GID  int               // the group that may create and destroy MIG instances
	MIG  func(string) bool // whether the card with this UUID is to be cut into instances
	Out  io.Writer         // a line for each thing that was changed
}

// Prepare does what only root can do for a node's GPUs, and what is gone after a reboot: it
// loads the driver, turns MIG mode on, makes the device nodes, for every instance that can ever
// exist too, and gives the group the right to change instances. It never turns MIG mode off. A
// second call changes nothing.
func (h Host) Prepare() error {
	if h.major("nvidia-uvm") == 0 {
		if out, err := exec.Command("modprobe", "nvidia-uvm").CombinedOutput(); err != nil {
			return fmt.Errorf("%w (modprobe nvidia-uvm: %w: %s)", ErrNoDriver, err, strings.TrimSpace(string(out)))
		}
		fmt.Fprintln(h.Out, "the driver is loaded")
	}
	cards, err := h.cards()
	if err != nil {
		return err
	}
	var uncut error // the other cards are of use all the same
	for _, uuid := range slices.Sorted(maps.Keys(cards)) {
		if h.MIG(uuid) {
			uncut = errors.Join(uncut, h.cut(uuid))
		}
	}
	if cards, err = h.cards(); err != nil { // the minors may have changed with the mode
		return err
	}
	return errors.Join(uncut, h.makeAll(cards))
}

// cards returns the minor numbers of the cards by UUID.
func (h Host) cards() (map[string]int, error) {
	files, _ := filepath.Glob(filepath.Join(h.Root, "proc/driver/nvidia/gpus/*/information"))
	if len(files) == 0 {
		return nil, fmt.Errorf("%w (it is loaded and has no card)", ErrNoDriver)
	}
	cards := map[string]int{}
	for _, file := range files {
		info, err := fields(file, ":")
		if err != nil {
			return nil, err
		}
		minor, err := strconv.Atoi(info["Device Minor"])
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", file, err)
		}
		cards[info["GPU UUID"]] = minor
	}
	return cards, nil
}

// major returns the number of a kind of character devices, 0 if there is none.
func (h Host) major(name string) (n int) {
	text, _ := os.ReadFile(filepath.Join(h.Root, "proc/devices"))
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) == 2 && f[1] == name && n == 0 {
			n, _ = strconv.Atoi(f[0])
		}
	}
	return n
}

// fields reads lines of a name, a separator and a value.
func fields(file, separator string) (map[string]string, error) {
	text, err := os.ReadFile(file)
	out := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if name, value, ok := strings.Cut(line, separator); ok {
			out[strings.TrimSpace(name)] = strings.TrimSpace(value)
		}
	}
	return out, err
}

// cut turns MIG mode on, if the card has one. At boot nobody holds the card yet.
func (h Host) cut(uuid string) error {
	smi := func(args ...string) (string, error) {
		out, err := exec.Command("nvidia-smi", append([]string{"-i", uuid}, args...)...).CombinedOutput()
		return strings.TrimSpace(string(out)), err
	}
	mode := []string{"--query-gpu=mig.mode.current", "--format=csv,noheader"}
	if now, err := smi(mode...); err != nil || now != "Disabled" {
		return err
	}
	said, err := smi("-mig", "1")
	if now, _ := smi(mode...); err != nil || now != "Enabled" {
		return fmt.Errorf("MIG mode of %s stays off: whoever holds the card (nvidia-persistenced, DCGM, a desktop) must start later: %s", uuid, said)
	}
	fmt.Fprintf(h.Out, "%s: MIG mode is on\n", uuid)
	return nil
}

// makeAll makes the nodes that the cards need, and takes the rights to change instances from
// nvidia-modprobe, which would give them back to root.
func (h Host) makeAll(cards map[string]int) error {
	uvm, caps := h.major("nvidia-uvm"), h.major("nvidia-caps")
	rights := filepath.Join(h.Root, "proc/driver/nvidia/capabilities/mig")
	if _, err := os.Stat(rights); err != nil {
		caps = 0 // no card here knows MIG
	}
	err := h.makeSome("driver", device{"/dev/nvidiactl", major, controlMinor, 0o666, 0}, device{"/dev/nvidia-uvm", uvm, 0, 0o666, 0}, device{"/dev/nvidia-uvm-tools", uvm, 1, 0o666, 0})
	if caps != 0 {
		for _, name := range []string{"config", "monitor"} {
			err = errors.Join(err, os.WriteFile(filepath.Join(rights, name), []byte("DeviceFileModify: 0\n"), 0))
		}
		err = errors.Join(err, h.makeSome("right to change instances", device{CapabilityFile(Config), caps, Config, 0o440, h.GID}, device{CapabilityFile(Monitor), caps, Monitor, 0o440, h.GID}))
	}
	for _, uuid := range slices.Sorted(maps.Keys(cards)) {
		minor := cards[uuid]
		all := []device{{fmt.Sprintf("/dev/nvidia%d", minor), major, minor, 0o666, 0}}
		if caps != 0 {
			if err := h.checkNumbers(minor); err != nil {
				return err
			}
			for n := GPUInstance(minor, 0); n < GPUInstance(minor, MaxInstances); n++ {
				all = append(all, device{CapabilityFile(n), caps, n, 0o444, 0})
			}
		}
		err = errors.Join(err, h.makeSome(uuid, all...))
	}
	return err
}

// checkNumbers compares the last capability of a card with the driver's table.
func (h Host) checkNumbers(minor int) error {
	table, err := fields(filepath.Join(h.Root, "proc/driver/nvidia-caps/mig-minors"), " ")
	last, want := fmt.Sprintf("gpu%d/gi%d/ci%d/access", minor, MaxInstances-1, MaxCompute-1), ComputeInstance(minor, MaxInstances-1, MaxCompute-1)
	if err == nil && table[last] != strconv.Itoa(want) {
		err = fmt.Errorf("this driver numbers its capabilities in another way: %s is %q, not %d", last, table[last], want)
	}
	return err
}

// device is a device node as it must be.
type device struct {
	path         string
	major, minor int
	mode         uint32
	gid          int
}

// makeSome makes device nodes, or puts right those that are there.
func (h Host) makeSome(of string, devices ...device) error {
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
		fmt.Fprintf(h.Out, "%s: %d device nodes made or put right\n", of, made)
	}
	return nil
}
