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
	restoreTimeout = 5 * time.Minute
	restorePattern = "restore-*.tmp"
)

// SnapshotInfo describes a saved snapshot of the whole state.
type SnapshotInfo struct {
	ClusterID string    `json:"cluster_id,omitempty"`
	Version   string    `json:"version,omitempty"` // of the build that saved it
	Index     uint64    `json:"index"`             // log index of the last command in the snapshot
	Time      time.Time `json:"time"`              // when the snapshot was saved, UTC
	Size      int64     `json:"size"`              // size of the state in bytes
	SHA256    [32]byte  `json:"-"`                 // checksum of the state
	Tenants   int       `json:"tenants"`
	Keys      int       `json:"keys"` // including revoked keys
}

// SaveSnapshot writes the whole state to w, in the format that RestoreSnapshot reads.
// On the leader the snapshot contains every command acknowledged before the call; on
// another node, every command applied there. Secrets in the snapshot are sealed.
func (n *Node) SaveSnapshot(ctx context.Context, w io.Writer) error {
	if _, self := n.Leader(); self {
		if err := n.Barrier(ctx); err != nil {
			return fmt.Errorf("save snapshot: %w", err)
		}
	}
	if err := n.stopped(); err != nil {
		return fmt.Errorf("save snapshot: %w", err)
	}
	view := n.State().View()
	h := backupHeader{version: n.cfg.Version, index: view.Index(), at: time.Now().UnixMilli()}
	if c, ok := view.Cluster(); ok {
		h.cluster = c.ID
	}
	sum := sha256.New() // the view does not change: it is written twice, not kept
	size, err := view.WriteTo(sum)
	if err != nil {
		return fmt.Errorf("save snapshot: %w", err)
	}
	h.size, h.sum = size, [32]byte(sum.Sum(nil))
	if _, err := w.Write(h.encode()); err != nil {
		return fmt.Errorf("save snapshot: %w", err)
	}
	if _, err := view.WriteTo(contextWriter{ctx, w}); err != nil {
		return fmt.Errorf("save snapshot: %w", err)
	}
	return nil
}

// InspectSnapshot reads a saved snapshot to its end and returns a description of it. An
// error means that the snapshot is damaged or was written by a newer build.
func InspectSnapshot(r io.Reader) (SnapshotInfo, error) {
	info, _, err := OpenSnapshot(r)
	return info, err
}

// OpenSnapshot reads a saved snapshot as InspectSnapshot does, and also returns its state.
func OpenSnapshot(r io.Reader) (SnapshotInfo, *state.State, error) {
	info, saved, err := readBackup(r)
	if err != nil {
		return SnapshotInfo{}, nil, fmt.Errorf("inspect snapshot: %w", err)
	}
	return info, saved, nil
}

// RestoreSnapshot replaces the state of the whole cluster with a saved snapshot. Only
// the leader can do this. Commands proposed during the restore are not applied. All
// commands after the snapshot are lost, including revocations of keys; state.Keep lists
// the exceptions. A restore takes at most five minutes.
//
// After the errors invalid_request (snapshot_damaged) and conflict (foreign_snapshot:
// the snapshot is from another cluster) nothing has changed. The other errors are
// unavailable and ErrUnknownOutcome.
func (n *Node) RestoreSnapshot(ctx context.Context, r io.Reader) error {
	if leader, self := n.Leader(); !self {
		return notLeading(leader)
	}
	ctx, cancel := context.WithTimeout(ctx, restoreTimeout)
	defer cancel()
	info, saved, err := readBackup(r)
	if err != nil {
		return SnapshotError(err)
	}
	if err := n.ownSnapshot(saved); err != nil {
		return err
	}
	n.restoring.Lock()
	defer n.restoring.Unlock()
	if err := n.await(ctx, "wait for what was proposed", func() error { return n.raft.Barrier(left(ctx)).Error() }); err != nil {
		return err
	}
	f, err := os.CreateTemp(n.cfg.Dir, restorePattern)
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
	// raft may go on reading f after ctx has ended.
	return n.await(ctx, "restore snapshot", func() error {
		defer f.Close()
		return n.raft.Restore(meta, f, left(ctx))
	})
}

// writeState writes a state to an empty file, reads it again and rewinds the file.
func writeState(f *os.File, v *state.View) (size int64, err error) {
	if size, err = v.WriteTo(f); err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err == nil { // a state that no node can read would stop them all
		err = state.New().Restore(f)
	}
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		return 0, fmt.Errorf("restore snapshot: %w", err)
	}
	return size, nil
}

// ownSnapshot returns an error if the snapshot is from another cluster, and this one has
// tenants. Without any it accepts each snapshot: that is how a lost cluster is rebuilt.
func (n *Node) ownSnapshot(saved *state.State) error {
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
	counted := &countingReader{r: io.TeeReader(io.LimitReader(r, h.size), sum)}
	st := state.New()
	if err := st.Restore(counted); err != nil {
		return SnapshotInfo{}, nil, err
	}
	if _, err := io.Copy(io.Discard, counted); err != nil {
		return SnapshotInfo{}, nil, fmt.Errorf("read state: %w", err)
	}
	if counted.n != h.size || [32]byte(sum.Sum(nil)) != h.sum {
		return SnapshotInfo{}, nil, errors.New("the state is not the one that was saved")
	}
	if n, err := io.ReadFull(r, make([]byte, 1)); n != 0 || !errors.Is(err, io.EOF) {
		return SnapshotInfo{}, nil, errors.New("data after the end")
	}
	c, _ := st.View().Cluster()
	if view := st.View(); c.ID != h.cluster || view.Index() != h.index {
		return SnapshotInfo{}, nil, errors.New("the header does not belong to the state")
	}
	return SnapshotInfo{
		ClusterID: h.cluster, Version: h.version, Index: h.index, Time: time.UnixMilli(h.at).UTC(), Size: h.size, SHA256: h.sum,
		Tenants: len(st.View().Tenants()), Keys: st.View().KeyCount(),
	}, st, nil
}

type countingReader struct {
	r io.Reader
	n int64
}

func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += int64(n)
	return n, err
}

// contextWriter fails every write after its context has ended.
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
