package agent

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/gpu"
)

// createHangingFile makes dir/frozen a file whose writers hang in the kernel, out of reach of SIGKILL,
// until thaw is called.
func createHangingFile(t *testing.T, dir string) (thaw func()) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root can freeze a file system")
	}
	image, mount := filepath.Join(dir, "image"), filepath.Join(dir, "mount")
	command := func(name string, args ...string) {
		if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
			t.Skipf("cannot freeze a file system here: %s: %v: %s", name, err, out)
		}
	}
	if err := os.Mkdir(mount, 0o700); err != nil {
		t.Fatal(err)
	}
	command("truncate", "-s", "8M", image)
	command("mkfs.ext4", "-q", image)
	command("mount", "-o", "loop", image, mount)
	t.Cleanup(func() {
		if out, err := exec.Command("umount", mount).CombinedOutput(); err != nil {
			t.Errorf("umount: %v: %s", err, out)
		}
	})
	file := filepath.Join(mount, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(dir, "frozen")); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(file, filepath.Join(dir, "frozen")); err != nil {
		t.Fatal(err)
	}
	command("fsfreeze", "-f", mount)
	thaw = func() { _ = exec.Command("fsfreeze", "-u", mount).Run() }
	t.Cleanup(thaw)
	return thaw
}

// testUnkillableAgents checks that the client stops starting agents while too many are stuck in the
// kernel.
func (n *nvmlClient) testUnkillableAgents() {
	if testing.Short() {
		n.Skip("takes 20 seconds: -short")
	}
	thaw := createHangingFile(n.T, n.dir)
	n.injectFault("nvmlDeviceGetGpuInstances freeze")
	for range maxUnkillableProcesses {
		ctx, cancel := context.WithTimeout(n.Context(), time.Second)
		_, err := n.Inventory(ctx)
		cancel()
		n.wantError(err, gpu.ErrTimeout)
	}
	if left := n.countUnkillableProcesses(); left != maxUnkillableProcesses {
		n.Fatalf("%d agents count as stuck, want %d", left, maxUnkillableProcesses)
	}
	_, err := n.Inventory(n.Context())
	n.wantError(err, gpu.ErrTimeout)
	n.injectFault("")
	thaw()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		_, err := n.Inventory(n.Context())
		left := n.countUnkillableProcesses()
		if err == nil && left == 0 {
			break
		}
		if time.Now().After(deadline) {
			n.Fatalf("the file system is thawed, %d agents are left: %v", left, err)
		}
	}
	if err := n.Close(); err != nil { // the client holds a file open on the frozen file system
		n.Error(err)
	}
}

func (n *nvmlClient) countUnkillableProcesses() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.unkillableProcessCount
}
