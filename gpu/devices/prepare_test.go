package devices

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

const (
	firstGPU  = "GPU-11111111-0000-4000-8000-000000000000"
	secondGPU = "GPU-22222222-0000-4000-8000-000000000000"
)

// newFakeHost returns a Host in a temporary directory with the driver's proc files and stubs of its
// programs.
func newFakeHost(t *testing.T) Host {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root can make device nodes")
	}
	h := Host{Root: t.TempDir(), GID: 4321, MIG: func(uuid string) bool { return uuid == firstGPU }, Out: new(bytes.Buffer)}
	table := "config 1\nmonitor 2\n"
	for n, gpu := 3, 0; gpu < 32; gpu++ {
		for gi := range 15 {
			table += fmt.Sprintf("gpu%d/gi%d/access %d\n", gpu, gi, n)
			n++
			for ci := range 8 {
				table += fmt.Sprintf("gpu%d/gi%d/ci%d/access %d\n", gpu, gi, ci, n)
				n++
			}
		}
	}
	for name, text := range map[string]string{
		"proc/devices": "Character devices:\n  1 mem\n195 nvidia\n195 nvidiactl\n235 nvidia-caps\n511 nvidia-uvm\n\nBlock devices:\n  7 loop\n",
		"proc/driver/nvidia/gpus/0000:01:00.0/information": "Model: \t\t NVIDIA H200\nGPU UUID: \t " + firstGPU + "\nDevice Minor: \t 0\n",
		"proc/driver/nvidia/gpus/0000:02:00.0/information": "Model: \t\t NVIDIA H200\nGPU UUID: \t " + secondGPU + "\nDevice Minor: \t 5\n",
		"proc/driver/nvidia-caps/mig-minors":               table,
		"proc/driver/nvidia/capabilities/mig/config":       "DeviceFileMinor: 1\nDeviceFileMode: 256\nDeviceFileModify: 1\n",
		"proc/driver/nvidia/capabilities/mig/monitor":      "DeviceFileMinor: 2\nDeviceFileMode: 256\nDeviceFileModify: 1\n",
	} {
		writeFile(t, filepath.Join(h.Root, name), text, 0o600)
	}
	bin := t.TempDir()
	writeFile(t, filepath.Join(bin, "nvidia-smi"), `#!/bin/sh
[ "$1 $2" = "-i `+firstGPU+`" ] || { echo "another card is asked for: $*"; exit 1; }
case "$3" in
-mig) if [ -e `+bin+`/held ]; then echo "In use by another client"; else touch `+bin+`/on; fi ;;
*) if [ -e `+bin+`/on ]; then echo Enabled; else echo Disabled; fi ;;
esac
`, 0o700)
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	return h
}

func writeFile(t *testing.T, path, text string, mode os.FileMode) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), mode); err != nil {
		t.Fatal(err)
	}
}

func TestPrepareCreatesDeviceFilesIdempotently(t *testing.T) {
	h := newFakeHost(t)
	out := h.Out.(*bytes.Buffer)
	if err := h.Prepare(); errors.Is(err, unix.EPERM) {
		t.Skip("this root cannot make device nodes: ", err)
	} else if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{firstGPU + ": MIG mode is on", firstGPU + ": 136 device files", secondGPU + ": 136 device files"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("it did not say %q:\n%s", want, out)
		}
	}
	for path, want := range map[string][5]uint32{ // major, minor, mode, uid, gid
		"/dev/nvidiactl": {195, 255, 0o666, 0, 0}, "/dev/nvidia5": {195, 5, 0o666, 0, 0}, "/dev/nvidia-uvm-tools": {511, 1, 0o666, 0, 0},
		"/dev/nvidia-caps/nvidia-cap1": {235, 1, 0o440, 0, 4321}, "/dev/nvidia-caps/nvidia-cap2": {235, 2, 0o440, 0, 4321},
		InstanceFiles(5, 14, 7)[4]: {235, 804, 0o444, 0, 0}, InstanceFiles(5, 14, 7)[5]: {235, 812, 0o444, 0, 0},
	} {
		var s unix.Stat_t
		if err := unix.Stat(filepath.Join(h.Root, path), &s); err != nil {
			t.Errorf("%s: %v", path, err)
		} else if got := [5]uint32{unix.Major(s.Rdev), unix.Minor(s.Rdev), s.Mode &^ unix.S_IFMT, s.Uid, s.Gid}; got != want {
			t.Errorf("%s is %v, want %v", path, got, want)
		}
	}
	if text, err := os.ReadFile(filepath.Join(h.Root, "proc/driver/nvidia/capabilities/mig/config")); string(text) != "DeviceFileModify: 0\n" {
		t.Errorf("nvidia-modprobe may change the node: %q, %v", text, err)
	}
	out.Reset()
	if err := h.Prepare(); err != nil || out.Len() > 0 {
		t.Errorf("a second call did %q, %v", out, err)
	}
	if err := os.Chmod(filepath.Join(h.Root, "dev/nvidia-caps/nvidia-cap1"), 0o400); err != nil {
		t.Fatal(err)
	}
	if err := h.Prepare(); err != nil || !strings.Contains(out.String(), "MIG capabilities: 1 device files") {
		t.Errorf("after nvidia-modprobe took the node back it did %q, %v", out, err)
	}
}

func TestPrepareReportsGPUThatCannotEnterMIGMode(t *testing.T) {
	h := newFakeHost(t)
	writeFile(t, filepath.Join(strings.Split(os.Getenv("PATH"), ":")[0], "held"), "", 0o600)
	if err := h.Prepare(); errors.Is(err, unix.EPERM) {
		t.Skip("this root cannot make device nodes: ", err)
	} else if err == nil || !strings.Contains(err.Error(), "In use by another client") {
		t.Errorf("a card that is held was cut: %v", err)
	}
	if _, err := os.Stat(filepath.Join(h.Root, "dev/nvidia5")); err != nil {
		t.Errorf("the other card was forgotten: %v", err)
	}
}

func TestPrepareFailsIfDriverNumbersMIGDeviceFilesUnexpectedly(t *testing.T) {
	h := newFakeHost(t)
	writeFile(t, filepath.Join(h.Root, "proc/driver/nvidia-caps/mig-minors"), "gpu0/gi14/ci7/access 999\n", 0o600)
	if err := h.Prepare(); err == nil || !strings.Contains(err.Error(), `"999", not 137`) {
		t.Errorf("a driver with another table: %v", err)
	}
}

func TestPrepareFailsWithoutDriver(t *testing.T) {
	h := newFakeHost(t)
	writeFile(t, filepath.Join(h.Root, "proc/devices"), "Character devices:\n  1 mem\n", 0o600)
	writeFile(t, filepath.Join(strings.Split(os.Getenv("PATH"), ":")[0], "modprobe"), "#!/bin/sh\necho no module; exit 1\n", 0o700)
	if err := h.Prepare(); !errors.Is(err, ErrNoDriver) {
		t.Error(err)
	}
}
