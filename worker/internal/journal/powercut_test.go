package journal

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"golang.org/x/sys/unix"
)

// powerCutDirEnv is the environment variable that makes the test binary append to the journal in the
// given directory, and print the number of every record that is acknowledged as Synced.
const powerCutDirEnv = "JOURNAL_TEST_POWER_CUT_DIR"

func TestMain(m *testing.M) {
	if dir := os.Getenv(powerCutDirEnv); dir != "" {
		if err := writeUntilKilled(dir); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

func powerCutConfig(dir string) Config {
	key := make([]byte, 32)
	return Config{Dir: dir, Tenant: "acme", DataKey: key, SegmentBytes: minSegmentSize, MinFree: -1}
}

func writeUntilKilled(dir string) error {
	j, err := Open(powerCutConfig(dir))
	if err != nil {
		return err
	}
	if _, err := j.Begin(j.Epoch()+1, nil); err != nil {
		return err
	}
	errs := make(chan error)
	for range 8 {
		go func() {
			for {
				p, err := j.Append(KindSettle, Synced, func(dst []byte, seq uint64) []byte { return append(dst, recordData(seq)...) })
				if err == nil {
					err = p.Wait(context.Background())
				}
				if err != nil {
					errs <- err
					return
				}
				os.Stdout.WriteString(strconv.FormatUint(p.Seq, 10) + "\n")
			}
		}()
	}
	return <-errs
}

// TestSyncedRecordsSurvivePowerCut suspends a writing process, copies the disk image that holds its
// file system, and opens the copy. As in a power failure, the copy lacks the kernel's cached writes.
func TestSyncedRecordsSurvivePowerCut(t *testing.T) {
	if testing.Short() {
		t.Skip("mounts disk images; the torn write tests cover the same recovery")
	}
	if !testbed.HasCapability(unix.CAP_SYS_ADMIN) {
		t.Skip("needs CAP_SYS_ADMIN to mount a disk image")
	}
	for _, tool := range []string{"mkfs.ext4", "mount", "umount"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("needs %s: %v", tool, err)
		}
	}
	dir := t.TempDir()
	disk := filepath.Join(dir, "disk")
	if err := errors.Join(os.WriteFile(disk, nil, 0o600), os.Truncate(disk, 64<<20)); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("mkfs.ext4", "-q", "-F", "-m", "0", disk).CombinedOutput(); err != nil {
		t.Fatalf("mkfs.ext4: %v: %s", err, out)
	}
	for round, acks := range []int{1, 60, 700, 1500} {
		t.Run(fmt.Sprintf("after %d", acks), func(t *testing.T) {
			live := mount(t, disk, filepath.Join(dir, fmt.Sprintf("live%d", round)))
			after := filepath.Join(dir, "after")
			last := cutPower(t, filepath.Join(live.mountPoint, "journal"), acks, func() { copyFile(t, disk, after) })
			live.unmount(t)
			cut := mount(t, after, filepath.Join(dir, fmt.Sprintf("cut%d", round)))
			j, err := Open(powerCutConfig(filepath.Join(cut.mountPoint, "journal")))
			if err != nil {
				t.Fatalf("open after the cut: %v", err)
			}
			seqs := readAll(t, j, 0)
			if len(seqs) == 0 || seqs[0] != 1 || seqs[len(seqs)-1] < last {
				t.Errorf("%d records, but %d was acknowledged", len(seqs), last)
			}
			mustBegin(t, j)
			if err := j.Close(); err != nil {
				t.Error(err)
			}
			cut.unmount(t)
			if err := os.Rename(after, disk); err != nil { // the next round continues from this state
				t.Fatal(err)
			}
		})
	}
}

// cutPower runs a writer process until acks records are acknowledged, suspends it, calls snapshot, and
// kills it. It returns the highest record that was acknowledged before the suspension.
func cutPower(t *testing.T, journalDir string, acks int, snapshot func()) (last uint64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c := exec.CommandContext(ctx, os.Args[0])
	c.Env = append(os.Environ(), powerCutDirEnv+"="+journalDir)
	c.Stderr = os.Stderr
	out, err := c.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewReader(out)
	read := func() bool {
		line, err := lines.ReadString('\n')
		if err != nil {
			return false
		}
		n, err := strconv.ParseUint(strings.TrimSpace(line), 10, 64)
		if err != nil {
			t.Errorf("writer printed %q", line)
		}
		last = max(last, n)
		return true
	}
	for range acks {
		if !read() {
			t.Fatal("the writer ended early")
		}
	}
	stopProcess(t, ctx, c.Process)
	snapshot()
	if err := c.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	for read() { // the remaining lines were printed before the suspension
	}
	var exit *exec.ExitError
	if err := c.Wait(); !errors.As(err, &exit) {
		t.Fatalf("writer: %v", err)
	}
	return last
}

// stopProcess suspends p and waits until all its threads have stopped.
func stopProcess(t *testing.T, ctx context.Context, p *os.Process) {
	t.Helper()
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	for ctx.Err() == nil {
		tasks, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.Pid))
		if err != nil || len(tasks) == 0 {
			t.Fatalf("threads of the writer: %v", err)
		}
		running := false
		for _, task := range tasks {
			stat, _ := os.ReadFile(task)
			_, state, _ := strings.Cut(string(stat), ") ")
			running = running || !strings.HasPrefix(state, "T")
		}
		if !running {
			return
		}
	}
	t.Fatal("the writer does not stop")
}

type mountedImage struct{ mountPoint string }

// mount mounts a disk image, or skips the test where loop devices are missing.
func mount(t *testing.T, image, point string) mountedImage {
	t.Helper()
	if err := os.MkdirAll(point, 0o700); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("mount", "-o", "loop", image, point).CombinedOutput(); err != nil {
		t.Skipf("cannot mount a disk image: %v: %s", err, out)
	}
	t.Cleanup(func() { syscall.Unmount(point, syscall.MNT_DETACH) })
	return mountedImage{point}
}

func (m mountedImage) unmount(t *testing.T) {
	t.Helper()
	if out, err := exec.Command("umount", m.mountPoint).CombinedOutput(); err != nil {
		t.Fatalf("umount: %v: %s", err, out)
	}
}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	in, err := os.Open(from)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	out, err := os.Create(to)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(out, in); err != nil {
		t.Fatal(err)
	}
	if err := out.Close(); err != nil {
		t.Fatal(err)
	}
}
