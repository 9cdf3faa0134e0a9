package cluster

import (
	"fmt"
	"path/filepath"

	"github.com/hashicorp/raft"
)

// ownerOnlySnapshotStore restricts raft's snapshots to modes 0600 (files) and 0700 (directories); raft creates
// them world-readable. Until a snapshot is complete, the mode of its parent directory protects it.
type ownerOnlySnapshotStore struct {
	raft.SnapshotStore
	dir string
}

func openSnapshots(dir string, log *raftLogger) (raft.SnapshotStore, error) {
	store, err := raft.NewFileSnapshotStoreWithLogger(dir, snapshotsRetained, log.Named("snapshot"))
	if err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	s := ownerOnlySnapshotStore{store, filepath.Join(dir, snapshotDir)}
	return s, makeTreePrivate(s.dir)
}

func (s ownerOnlySnapshotStore) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration,
	confIndex uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, conf, confIndex, trans)
	if err != nil {
		return nil, err
	}
	return &ownerOnlySnapshotSink{sink, s.dir}, nil
}

// ownerOnlySnapshotSink restricts the modes of a snapshot's files once the snapshot is complete.
type ownerOnlySnapshotSink struct {
	raft.SnapshotSink
	dir string
}

func (s *ownerOnlySnapshotSink) Close() error {
	if err := s.SnapshotSink.Close(); err != nil {
		return err
	}
	return makeTreePrivate(s.dir)
}
