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
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"go.uber.org/zap"
	"golang.org/x/mod/sumdb/note"
)

// BlobStore is the part of blob.Store that holds the archive files and replicates them to all nodes.
type BlobStore interface {
	Put(owner string, limit int64, body io.Reader) (digest string, size int64, err error)
	Open(path string) (*os.File, error)
	MarkDamaged(path string)
	Missing() []string
}

// StoreConfig configures a Store. All fields except Log are required.
type StoreConfig struct {
	Node    string // ID of this node
	Cluster string // name of the cluster, which is part of every signed checkpoint

	// Files stores the files to which older audit records are archived. It must keep and replicate the files that
	// Store.ArchivedFiles returns.
	Files BlobStore
	Dir   string // directory in which Files keeps the archive files

	Proposer Proposer
	View     func() *state.View
	IsLeader func() bool
	// IsCurrent reports whether this node has caught up with the cluster.
	IsCurrent func() bool
	// IsReplicated reports whether enough nodes have the files for them to survive the loss of a node.
	IsReplicated func(ctx context.Context, files []command.AuditFile) bool

	Signer note.Signer // signs the checkpoints of exports
	Key    string      // verifier key of Signer, in the format of package note

	Log *zap.Logger
}

// Store reads the audit logs from the archive files and the replicated state. While Run is active, it also
// archives records and checks the logs for damage. It is safe for concurrent use.
type Store struct {
	cfg         StoreConfig
	verifierKey note.Verifier

	integrityCheckRequested chan struct{}
	damagedLogCount         atomic.Int64

	lastArchivedAt time.Time // when the last archive file was written; used only by runArchiver
	// lastReportedCorruptSeqByLog holds, for each audit log, the sequence number of the damaged record that was
	// last reported. Only runIntegrityChecker uses it.
	lastReportedCorruptSeqByLog map[string]uint64
}

// OpenStore returns a Store. It fails if cfg.Key is not the verifier key of cfg.Signer.
func OpenStore(cfg StoreConfig) (*Store, error) {
	key, err := note.NewVerifier(cfg.Key)
	if err != nil {
		return nil, fmt.Errorf("open audit store: key: %w", err)
	}
	if key.Name() != cfg.Signer.Name() || key.KeyHash() != cfg.Signer.KeyHash() {
		return nil, errors.New("open audit store: the key does not belong to the signer")
	}
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	return &Store{
		cfg:                         cfg,
		verifierKey:                 key,
		integrityCheckRequested:     make(chan struct{}, 1),
		lastReportedCorruptSeqByLog: map[string]uint64{},
	}, nil
}

// Run archives records and checks the audit logs until ctx is canceled. It reports damage and repairs to recorder.
// It must be called only once.
func (s *Store) Run(ctx context.Context, recorder EventRecorder) {
	var wg sync.WaitGroup
	wg.Go(func() { s.runArchiver(ctx) })
	s.runIntegrityChecker(ctx, recorder)
	wg.Wait()
}

// Key returns the public key that verifies checkpoints and exports.
func (s *Store) Key() string { return s.cfg.Key }

// Damaged returns the number of audit logs in which the last check found damage.
func (s *Store) Damaged() int { return int(s.damagedLogCount.Load()) }

// ArchivedFiles returns all archive files in order. Every node must have them.
func (s *Store) ArchivedFiles() []command.AuditFile { return s.snapshot().archiveFiles }

// Ready implements ReadyChecker. It fails if the archive directory is missing or archiving has fallen behind.
func (s *Store) Ready() error {
	info, err := os.Stat(s.cfg.Dir)
	if err != nil {
		return fmt.Errorf("audit directory: %w", err)
	}
	if !info.IsDir() {
		return fmt.Errorf("audit directory: %s is not a directory", s.cfg.Dir)
	}

	// If every record is already in an archive file, accept one more record although the replicated state holds the
	// maximum number. Archived records leave the replicated state only when the next file is written, and that
	// needs a new record.
	logs := s.snapshot()
	if stateHoldsTooManyAuditRecords(logs.View) && logs.unarchivedRecordCount() > 0 {
		return errors.New("too many audit records are waiting to be archived")
	}
	return nil
}

// snapshot is a consistent view of all audit logs: the records in the archive files, followed by the later ones in
// the replicated state.
type snapshot struct {
	*state.View
	archiveFiles      []command.AuditFile
	lastArchivedIndex uint64 // index of the last record in files, counted over all audit logs
}

func (s *Store) snapshot() snapshot {
	logs := snapshot{View: s.cfg.View()}
	for _, archive := range logs.AuditArchives() {
		logs.archiveFiles = append(logs.archiveFiles, archive.Files...)
		logs.lastArchivedIndex = archive.Last
	}
	return logs
}

func (logs snapshot) unarchivedRecordCount() uint64 {
	return logs.AuditCount() - min(logs.lastArchivedIndex, logs.AuditCount())
}

// readArchiveFile returns the lines of a file, or none if this node lacks it. If the file is damaged, it returns
// the lines anyway and requests a new copy from another node.
func (s *Store) readArchiveFile(digest string) ([][]byte, error) {
	f, err := s.cfg.Files.Open(digest)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("open audit archive file: %w", err)
	}
	defer f.Close()

	content, err := io.ReadAll(f)
	if err != nil {
		return nil, fmt.Errorf("read audit archive file: %w", err)
	}
	if sum := sha256.Sum256(content); hex.EncodeToString(sum[:]) != digest {
		s.cfg.Files.MarkDamaged(digest)
	}
	return bytes.Split(bytes.TrimSuffix(content, []byte("\n")), []byte("\n")), nil
}

// forEachLine calls fn with every record and archived checkpoint of all audit logs, oldest first.
func (s *Store) forEachLine(ctx context.Context, logs snapshot, fn func(line []byte) error) error {
	for _, file := range logs.archiveFiles {
		if err := ctx.Err(); err != nil {
			return err
		}
		lines, err := s.readArchiveFile(file.SHA256)
		if err != nil {
			return err
		}
		for _, line := range lines {
			if err := fn(line); err != nil {
				return err
			}
		}
	}

	var err error
	logs.AuditSince(logs.lastArchivedIndex, func(record state.AuditLine) bool {
		err = fn(record.Line)
		return err == nil
	})
	return err
}

// logNameInJSONLine returns the name of the audit log of a record or archived checkpoint. It avoids decoding the
// line, in which "log" is always the first field.
func logNameInJSONLine(line []byte) string {
	rest := bytes.TrimPrefix(line, []byte(`{"log":"`))
	name, _, _ := bytes.Cut(rest, []byte(`"`))
	return string(name)
}

// checkpointInLine returns the signed checkpoint in a line of an archive file, or nil if the line is a record.
func checkpointInLine(line []byte) []byte {
	if !bytes.HasPrefix(line, []byte(`{"log":"`+logNameInJSONLine(line)+`","checkpoint":`)) {
		return nil
	}
	var control checkpointOrEndLine
	if err := json.Unmarshal(line, &control); err != nil {
		return nil
	}
	return []byte(control.Checkpoint)
}
