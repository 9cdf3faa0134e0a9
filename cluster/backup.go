package cluster

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/hashicorp/raft"
)

const (
	restoreTimeout     = 5 * time.Minute
	restoreFilePattern = "restore-*.tmp"
)

// SnapshotInfo describes a saved snapshot (a backup) of the cluster state.
type SnapshotInfo struct {
	ClusterID string    `json:"cluster_id,omitempty"`
	Version   string    `json:"version,omitempty"` // version of the build that saved it
	Index     uint64    `json:"index"`             // log index of the last command in the snapshot
	Time      time.Time `json:"time"`              // when the snapshot was saved, UTC
	Size      int64     `json:"size"`              // size of the state in bytes
	SHA256    [32]byte  `json:"-"`                 // checksum of the state
	Tenants   int       `json:"tenants"`
	Keys      int       `json:"keys"` // number of API keys, including revoked ones
}

// SaveSnapshot writes the whole state to w in the format that RestoreSnapshot reads. On the leader, the
// snapshot contains every command that was acknowledged before the call. On another node, it contains
// the commands that this node has applied. Secrets in the snapshot stay sealed.
func (n *Node) SaveSnapshot(ctx context.Context, w io.Writer) error {
	if _, self := n.Leader(); self {
		if err := n.Barrier(ctx); err != nil {
			return fmt.Errorf("save snapshot: %w", err)
		}
	}
	if err := n.stopReason(); err != nil {
		return fmt.Errorf("save snapshot: %w", err)
	}
	view := n.State().View()
	info, _ := view.Cluster()
	h := backupHeader{clusterID: info.ID, buildVersion: n.cfg.Version, logIndex: view.Index(), savedAtMillis: time.Now().UnixMilli()}
	// The header needs the size and checksum. Encoding the immutable view twice avoids buffering it.
	sum := sha256.New()
	size, err := view.WriteTo(sum)
	if err != nil {
		return fmt.Errorf("save snapshot: %w", err)
	}
	h.stateBytes, h.stateSHA256 = size, [32]byte(sum.Sum(nil))
	if _, err := w.Write(h.encode()); err != nil {
		return fmt.Errorf("save snapshot: %w", err)
	}
	if _, err := view.WriteTo(contextWriter{ctx, w}); err != nil {
		return fmt.Errorf("save snapshot: %w", err)
	}
	return nil
}

// InspectSnapshot reads and verifies a saved snapshot and returns its description. An error means that
// the snapshot is corrupt or has an unsupported format.
func InspectSnapshot(r io.Reader) (SnapshotInfo, error) {
	info, _, err := OpenSnapshot(r)
	return info, err
}

// OpenSnapshot is like InspectSnapshot but also returns the saved state.
func OpenSnapshot(r io.Reader) (SnapshotInfo, *state.State, error) {
	info, saved, err := readBackup(r)
	if err != nil {
		return SnapshotInfo{}, nil, fmt.Errorf("inspect snapshot: %w", err)
	}
	return info, saved, nil
}

// RestoreSnapshot replaces the state of the whole cluster with a saved snapshot. It works only on the
// leader and takes at most five minutes. Commands proposed during the restore are not applied. All
// changes since the snapshot are lost, including key revocations; see state.State.PreserveOnRestore
// for the exceptions.
//
// If it fails with snapshot_damaged or foreign_snapshot, nothing has changed. It can also return an
// Unavailable error or ErrUnknownOutcome.
func (n *Node) RestoreSnapshot(ctx context.Context, r io.Reader) error {
	if leader, self := n.Leader(); !self {
		return notLeaderError(leader)
	}
	ctx, cancel := context.WithTimeout(ctx, restoreTimeout)
	defer cancel()
	info, saved, err := readBackup(r)
	if err != nil {
		return SnapshotError(err)
	}
	if err := n.checkSnapshotClusterID(saved); err != nil {
		return err
	}
	n.restoreMu.Lock()
	defer n.restoreMu.Unlock()
	if err := n.callRaft(ctx, "wait for pending commands", func() error { return n.raft.Barrier(raftTimeout(ctx)).Error() }); err != nil {
		return err
	}
	f, err := os.CreateTemp(n.cfg.Dir, restoreFilePattern)
	if err != nil {
		return fmt.Errorf("restore snapshot: %w", err)
	}
	defer os.Remove(f.Name())
	if err := saved.PreserveOnRestore(n.State().View()); err != nil {
		return errors.Join(fmt.Errorf("restore snapshot: %w", err), f.Close())
	}
	size, err := writeState(f, saved.View())
	if err != nil {
		return errors.Join(err, f.Close())
	}
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: info.Index, Size: size}
	// raft may keep reading f after ctx is done, so the call itself closes the file.
	return n.callRaft(ctx, "restore snapshot", func() error {
		defer f.Close()
		return n.raft.Restore(meta, f, raftTimeout(ctx))
	})
}

// writeState writes v to the empty file f and rewinds it. It first reads the file back, because a state
// that cannot be restored would stop every node.
func writeState(f *os.File, v *state.View) (size int64, err error) {
	size, err = v.WriteTo(f)
	if err != nil {
		return 0, fmt.Errorf("restore snapshot: %w", err)
	}
	if err := state.New().Restore(io.NewSectionReader(f, 0, size)); err != nil {
		return 0, fmt.Errorf("restore snapshot: %w", err)
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return 0, fmt.Errorf("restore snapshot: %w", err)
	}
	return size, nil
}

// checkSnapshotClusterID rejects a snapshot of another cluster if this cluster has tenants. A cluster
// without tenants accepts any snapshot, which is how a lost cluster is rebuilt.
func (n *Node) checkSnapshotClusterID(saved *state.State) error {
	view := n.State().View()
	mine, ok := view.Cluster()
	c, _ := saved.View().Cluster()
	if ok && c.ID != mine.ID && len(view.Tenants()) > 0 && !view.Continues(saved.View()) {
		return bulkhead.NewError(bulkhead.CodeForeignSnapshot, "The snapshot is of another cluster, and this one has tenants of its own.")
	}
	return nil
}

// readBackup reads a saved snapshot, verifies all of it and returns its state.
func readBackup(r io.Reader) (SnapshotInfo, *state.State, error) {
	h, err := readBackupHeader(r)
	if err != nil {
		return SnapshotInfo{}, nil, err
	}
	sum := sha256.New()
	counted := &countingReader{r: io.TeeReader(io.LimitReader(r, h.stateBytes), sum)}
	st := state.New()
	if err := st.Restore(counted); err != nil {
		return SnapshotInfo{}, nil, err
	}
	if _, err := io.Copy(io.Discard, counted); err != nil {
		return SnapshotInfo{}, nil, fmt.Errorf("read state: %w", err)
	}
	if counted.bytesRead != h.stateBytes || [32]byte(sum.Sum(nil)) != h.stateSHA256 {
		return SnapshotInfo{}, nil, errors.New("the state does not match its checksum")
	}
	if n, err := io.ReadFull(r, make([]byte, 1)); n != 0 || !errors.Is(err, io.EOF) {
		return SnapshotInfo{}, nil, errors.New("unexpected data after the state")
	}
	c, _ := st.View().Cluster()
	if view := st.View(); c.ID != h.clusterID || view.Index() != h.logIndex {
		return SnapshotInfo{}, nil, errors.New("the header does not belong to the state")
	}
	return SnapshotInfo{
		ClusterID: h.clusterID, Version: h.buildVersion, Index: h.logIndex, Time: time.UnixMilli(h.savedAtMillis).UTC(),
		Size: h.stateBytes, SHA256: h.stateSHA256,
		Tenants: len(st.View().Tenants()), Keys: st.View().KeyCount(),
	}, st, nil
}

type countingReader struct {
	r         io.Reader
	bytesRead int64
}

func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.bytesRead += int64(n)
	return n, err
}

// contextWriter fails every write once its context is done.
type contextWriter struct {
	ctx context.Context
	w   io.Writer
}

func (c contextWriter) Write(p []byte) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	return c.w.Write(p)
}
