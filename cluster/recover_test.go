package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// networkedConfig returns the configuration of a node that listens for other nodes.
func networkedConfig(t *testing.T, dir string) Config {
	return Config{NodeID: "n1", Dir: dir, Stream: listen(t, "n1")[0], ProposeTimeout: 20 * time.Second}
}

func TestReopenedSoleMemberKeepsStateAndReportsStatus(t *testing.T) {
	dir := t.TempDir()
	n := openNode(t, Config{Dir: dir})
	propose(t, n, createAcmeTenant())
	last := n.Status().LastIndex
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	if onDisk, err := lastIndexOnDisk(dir); err != nil || onDisk < last {
		t.Errorf("last index on disk %d, %v; want at least %d", onDisk, err, last)
	}
	n = openNode(t, networkedConfig(t, dir))
	if _, ok := n.State().View().Tenant("acme"); !ok {
		t.Error("Open returned before the committed entries were applied")
	}
	if n.OpenedAt() < last {
		t.Errorf("opened at %d, want at least %d", n.OpenedAt(), last)
	}
	propose(t, n, createKey("k1", 1))
	s := n.Status()
	if s.Role != "leader" || s.Voters != 1 || s.FailureTolerance != 0 || s.Leader != "n1" || s.AppliedIndex < n.State().Index() {
		t.Errorf("status: %+v", s)
	}
	if s.FsyncP99 <= 0 || s.FsyncP50 > s.FsyncP99 {
		t.Errorf("writes took %s, %s", s.FsyncP50, s.FsyncP99)
	}
	if _, err := lastIndexOnDisk(dir); err == nil {
		t.Error("the directory of a running node was opened")
	}
}

// A node that is waiting to join keeps waiting, even if it is restarted without Config.Join.
func TestNodeWaitingToJoinNeverStartsItsOwnCluster(t *testing.T) {
	t.Parallel()
	cfg := networkedConfig(t, t.TempDir())
	cfg.Join = true
	n := openNode(t, cfg)
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	for _, join := range []bool{true, false} {
		cfg := networkedConfig(t, cfg.Dir)
		cfg.Join, cfg.ProposeTimeout = join, 1500*time.Millisecond // a bootstrapped node would become the leader within one second
		n := openNode(t, cfg)
		_, err := n.Propose(testContext(t), createAcmeTenant())
		wantRejection(t, err, "cluster_unavailable")
		if m, err := n.Members(); err != nil || len(m) != 0 {
			t.Errorf("members %v, %v", m, err)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if last, err := lastIndexOnDisk(cfg.Dir); err != nil || last != 0 {
		t.Errorf("last index %d, %v", last, err)
	}
	err := Recover(cfg.Dir, "n1", []string{"n1"})
	if err == nil || !strings.Contains(err.Error(), "never added to a cluster") {
		t.Errorf("recovered: %v", err)
	}
}

func TestQuorumRecoveryRejectsInvalidArguments(t *testing.T) {
	n := openNode(t, Config{Dir: t.TempDir()})
	dir := n.cfg.Dir
	for _, c := range []struct {
		what, dir, node string
		voters          []string
		want            string
	}{
		{"a running node", dir, "n1", []string{"n1"}, "another process uses it"},
		{"another node's", dir, "n2", []string{"n2"}, `belongs to node "n1"`},
		{"voters without the node", dir, "n1", []string{"n2"}, "must be one of the voters"},
		{"a voter twice", dir, "n1", []string{"n1", "n1"}, "IDs must be unique"},
		{"no directory", filepath.Join(dir, "none"), "n1", []string{"n1"}, "not the directory of a node"},
	} {
		if c.node != "n1" || c.dir != dir {
			if err := n.Close(); err != nil {
				t.Fatal(err)
			}
		}
		if err := Recover(c.dir, c.node, c.voters); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.what, err, c.want)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, peersFile)); err == nil {
		t.Error("a refused recovery left its file")
	}
}

func TestClusterRecoversAfterOperatorRenamesPeersInfoToPeersJSON(t *testing.T) {
	n := openNode(t, Config{Dir: t.TempDir()})
	propose(t, n, createAcmeTenant())
	info := filepath.Join(n.cfg.Dir, peersInfoFile)
	ctx := testContext(t)
	for ctx.Err() == nil {
		if _, err := os.Stat(info); err == nil {
			break
		}
		time.Sleep(time.Millisecond)
	}
	if err := n.Abort(); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(info, filepath.Join(n.cfg.Dir, peersFile)); err != nil {
		t.Fatal(err)
	}
	n = openNode(t, n.cfg)
	if _, ok := n.State().View().Tenant("acme"); !ok {
		t.Error("the recovery lost an acknowledged command")
	}
	if _, err := os.Stat(filepath.Join(n.cfg.Dir, peersFile)); err == nil {
		t.Error("the file would be read again")
	}
	propose(t, n, createKey("k1", 1))
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	bad := `[{"id": "n2", "address": "n2"}]`
	if err := os.WriteFile(filepath.Join(n.cfg.Dir, peersFile), []byte(bad), 0o600); err != nil {
		t.Fatal(err)
	}
	wantOpenError(t, n.cfg, "does not name node n1")
}

func TestWaitingForLogIndexTimesOut(t *testing.T) {
	n := openNode(t, Config{Dir: t.TempDir()})
	propose(t, n, createAcmeTenant())
	if err := n.Barrier(testContext(t)); err != nil {
		t.Fatal(err)
	}
	// the last log entry is a Raft barrier, not a command, and waiting for it must succeed too
	if err := n.WaitApplied(testContext(t), n.Status().LastIndex); err != nil {
		t.Error(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if err := n.WaitApplied(ctx, n.Status().LastIndex+1); err == nil {
		t.Error("an index that does not exist is applied")
	}
}

func TestCloseReturnsWhenDiskHangs(t *testing.T) {
	t.Parallel() // the test mostly waits
	hang := make(chan struct{})
	var stalled atomic.Bool
	failed := make(chan error, 1)
	n, err := Open(testContext(t), Config{
		NodeID: "n1", Dir: t.TempDir(), StallTimeout: 4 * time.Second, // long enough for the writes of Open
		FailStop: func(err error) { failed <- err },
		BeforeWrite: func() error {
			if stalled.Load() {
				<-hang
			}
			return nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	stalled.Store(true)
	if _, err := n.Propose(testContext(t), createAcmeTenant()); !errors.Is(err, ErrUnknownOutcome) {
		t.Errorf("a proposal on a hung disk: %v", err)
	}
	if err := <-failed; !strings.Contains(err.Error(), "the disk has not responded") {
		t.Errorf("stopped because of: %v", err)
	}
	if err := n.Close(); err == nil {
		t.Error("closed, although the disk hangs")
	}
	if s := n.Status(); s.Role != "stopped" {
		t.Errorf("role %s", s.Role)
	}
	close(hang)
	n.backgroundTasks.Wait() // raft and the files are closed in the background after Close has given up
	n.raftCalls.Wait()
}

// Raft never completes some calls that race with its shutdown, so callers must not wait for them.
func TestCloseUnblocksPendingRaftCalls(t *testing.T) {
	n := openNode(t, Config{Dir: t.TempDir()})
	result, closed := make(chan struct{}), make(chan error, 1)
	err := n.callRaft(testContext(t), "call", func() error {
		go func() { closed <- n.Close() }()
		<-result
		return nil
	})
	close(result)
	if !errors.Is(err, errClosed) || !errors.Is(err, ErrUnknownOutcome) {
		t.Errorf("the call ended with %v", err)
	}
	if err := <-closed; err != nil {
		t.Error(err)
	}
}

// lastIndexOnDisk returns the last log index in the directory of a stopped node, or 0
// if the directory is empty or missing.
func lastIndexOnDisk(dir string) (uint64, error) {
	if _, err := os.Stat(filepath.Join(dir, walDir)); errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	d, err := inspectDisk(&Config{Dir: dir})
	if err != nil {
		return 0, fmt.Errorf("last index in %s: %w", dir, err)
	}
	last, err := d.prepareLogReplay()
	if err = errors.Join(err, d.close()); err != nil {
		return 0, fmt.Errorf("last index in %s: %w", dir, err)
	}
	return last, nil
}
