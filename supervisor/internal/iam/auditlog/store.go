package auditlog

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"go.uber.org/zap"
	"golang.org/x/mod/sumdb/note"
)

// BlobStore keeps files on all nodes; see blob.Store.
type BlobStore interface {
	Put(owner string, limit int64, body io.Reader) (digest string, size int64, err error)
	Open(path string) (*os.File, error)
	MarkDamaged(path string) // of a damaged file
	Missing() []string
}

// StoreConfig configures a Store. All fields but Log are required.
type StoreConfig struct {
	Dir          string    // of Files
	Files        BlobStore // that Closed returns
	Proposer     Proposer
	View         func() *state.View                                        // of the applied state
	IsCurrent    func() bool                                               // whether this node follows its cluster, so that its state is not an old one
	IsLeader     func() bool                                               // the leader closes records
	IsReplicated func(ctx context.Context, files []command.AuditFile) bool // whether enough nodes have the files, so that they cannot get lost
	Node         string

	Cluster string      // its name, part of what is signed
	Signer  note.Signer // of checkpoints
	Key     string      // its verifier key, as in golang.org/x/mod/sumdb/note
	Log     *zap.Logger // nil = none
}

const (
	mostKept      = 16 << 10 // records in the state; more are refused
	mostKeptBytes = 64 << 20
)

// Store reads the trail, and moves its records from the state into files. Its methods may be called
// concurrently.
type Store struct {
	cfg  StoreConfig
	key  note.Verifier
	wake chan struct{} // has a value when the trail must be checked

	named time.Time // when this node last had files named

	told    map[string]uint64 // by log: the first damaged record that an event names
	damaged atomic.Int64      // logs that did not hold at the last check
	checked atomic.Bool       // all logs, since the start
}

// OpenStore returns a Store. It becomes active with Run.
func OpenStore(cfg StoreConfig) (*Store, error) {
	key, err := note.NewVerifier(cfg.Key)
	if err != nil {
		return nil, fmt.Errorf("open audit store: key: %w", err)
	}
	if key.Name() != cfg.Signer.Name() || key.KeyHash() != cfg.Signer.KeyHash() {
		return nil, errors.New("open audit store: the key is not the signer's")
	}
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	return &Store{cfg: cfg, key: key, wake: make(chan struct{}, 1), told: map[string]uint64{}}, nil
}

// Key returns the public key that verifies checkpoints and exports.
func (s *Store) Key() string { return s.cfg.Key }

// Damaged returns the number of logs that did not hold at the last check.
func (s *Store) Damaged() int { return int(s.damaged.Load()) }

// whole reports whether all logs have been checked and hold.
func (s *Store) whole() bool { return s.checked.Load() && s.damaged.Load() == 0 }

// rouse has Run check the trail.
func (s *Store) rouse() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// Ready implements Keeper.
func (s *Store) Ready() error {
	now := s.now()
	info, err := os.Stat(s.cfg.Dir)
	switch {
	case err != nil:
		return fmt.Errorf("folder of the audit trail: %w", err)
	case !info.IsDir():
		return fmt.Errorf("folder of the audit trail: %s is none", s.cfg.Dir)
	case overRetentionLimit(now.View) && now.AuditCount() > now.last:
		// If every record is archived, one more is accepted: only the next archive removes the
		// records of the previous one from the state.
		return errors.New("the latest records of the audit trail are in no file yet")
	}
	return nil
}

// ArchivedFiles returns the files with the closed records. Every node must have them.
func (s *Store) ArchivedFiles() []command.AuditFile { return s.now().files }

// moment is the trail at one moment: first the records in files, then those in the state.
type moment struct {
	*state.View
	files []command.AuditFile // in order
	last  uint64              // number of their last record, counted over all logs
}

func (s *Store) now() moment {
	m := moment{View: s.cfg.View()}
	closed := m.AuditArchives()
	for i := range closed {
		m.files, m.last = append(m.files, closed[i].Files...), closed[i].Last
	}
	return m
}

// read returns the lines of a closed file, none if this node has no copy. It returns what is left
// of a damaged one, and has it fetched again.
func (s *Store) read(name string) ([][]byte, error) {
	f, err := s.cfg.Files.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("open file of the audit trail: %w", err)
	}
	defer f.Close()
	raw, err := io.ReadAll(f)
	if err != nil {
		return nil, fmt.Errorf("read file of the audit trail: %w", err)
	}
	if sum := sha256.Sum256(raw); hex.EncodeToString(sum[:]) != name {
		s.cfg.Files.MarkDamaged(name)
	}
	return bytes.Split(bytes.TrimSuffix(raw, []byte("\n")), []byte("\n")), nil
}

// each calls fn for all lines of the trail, each log's in their order: records and checkpoints.
func (s *Store) each(ctx context.Context, m moment, fn func(line []byte) error) error {
	for _, f := range m.files {
		if err := ctx.Err(); err != nil {
			return err
		}
		lines, err := s.read(f.SHA256)
		if err != nil {
			return err
		}
		for _, l := range lines {
			if err := fn(l); err != nil {
				return err
			}
		}
	}
	var err error
	m.AuditSince(m.last, func(l state.AuditLine) bool {
		err = fn(l.Line)
		return err == nil
	})
	return err
}

// logOf returns the name of the log that a line belongs to.
func logOf(line []byte) string {
	rest, _ := bytes.CutPrefix(line, []byte(`{"log":"`))
	name, _, _ := bytes.Cut(rest, []byte(`"`))
	return string(name)
}

// checkpointIn returns the signed checkpoint in a line, nil if the line is a record.
func checkpointIn(line []byte) []byte {
	var l bundleLine
	if !bytes.HasPrefix(line, []byte(`{"log":"`+logOf(line)+`","checkpoint":`)) || json.Unmarshal(line, &l) != nil {
		return nil
	}
	return []byte(l.Checkpoint)
}
