package accounting

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/bulkhead-ai/bulkhead/worker/durable"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
)

// checkpointer stores checkpoints of the limit counters in encrypted files. For each checkpoint, the
// journal has a KindCheckpoint record, called its marker. If the file is missing or does not match the
// marker, recovery uses the copy in the journal (see copyToJournal) or replays all records. If neither is
// possible, the journal is damaged.
type checkpointer struct {
	dir  string
	aead cipher.AEAD

	mu                 sync.Mutex
	checkpointSeq      uint64 // sequence number of the last record that the newest checkpoint includes
	replayFromSeq      uint64 // sequence number at which recovery from that checkpoint starts its replay
	ledgerCommittedSeq uint64 // sequence number of the last record that is in the usage ledger
}

// A checkpoint's marker is the journal record that refers to a checkpoint file. It holds the sequence numbers of
// the last record that the checkpoint includes and of the oldest unfinished attempt (BE means big-endian):
//
//	+----------+--------------------+---------------------+
//	| position | oldest open intent | SHA-256 of the file |
//	| 8, BE    | 8, BE              | 32                  |
//	+----------+--------------------+---------------------+
const (
	checkpointMarkerHeaderSize = 16
	checkpointMarkerSize       = checkpointMarkerHeaderSize + sha256.Size
)

// deriveCipher derives a cipher for the given purpose from the tenant's data key.
func deriveCipher(use string, dataKey []byte) (cipher.AEAD, error) {
	key, err := hkdf.Key(sha256.New, dataKey, nil, "bulkhead "+use+" v1", 32)
	if err != nil {
		return nil, fmt.Errorf("derive %s key: %w", use, err)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("derive %s key: %w", use, err)
	}
	return cipher.NewGCMWithRandomNonce(block)
}

func newCheckpointer(dir string, dataKey []byte) (*checkpointer, error) {
	aead, err := deriveCipher("checkpoint", dataKey)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("make checkpoint directory: %w", err)
	}
	return &checkpointer{dir: dir, aead: aead}, nil
}

func (c *checkpointer) filePath(at uint64) string {
	return filepath.Join(c.dir, fmt.Sprintf("%020d", at))
}

// writeFile encrypts snapshot and writes it to a durable file. at is the last record that the snapshot
// includes, and oldest the first record that recovery must replay. It returns the marker for the journal
// and the content of the file.
func (c *checkpointer) writeFile(at, oldest uint64, snapshot []byte) (marker, sealed []byte, err error) {
	marker = binary.BigEndian.AppendUint64(make([]byte, 0, checkpointMarkerSize), at)
	marker = binary.BigEndian.AppendUint64(marker, oldest)
	sealed = c.aead.Seal(nil, nil, snapshot, marker)
	if err := durable.Replace(c.filePath(at), sealed); err != nil {
		return nil, nil, fmt.Errorf("write checkpoint: %w", err)
	}
	sum := sha256.Sum256(sealed)
	return append(marker, sum[:]...), sealed, nil
}

// commit makes the checkpoint with the sequence number at the current one, and deletes all other checkpoint files.
// oldest is the first record that recovery must replay. Call it once the journal record that refers to the
// checkpoint is replicated.
func (c *checkpointer) commit(at, oldest uint64) {
	c.setCurrent(at, oldest)
	c.removeAllExcept(at)
}

// setCurrent sets the checkpoint that the next recovery will use. It includes the journal records up to the sequence
// number at, and the replay starts at oldest.
func (c *checkpointer) setCurrent(at, oldest uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.checkpointSeq, c.replayFromSeq = at, oldest
}

func (c *checkpointer) removeAllExcept(at uint64) {
	entries, err := os.ReadDir(c.dir)
	if err != nil {
		return // the next checkpoint tries again
	}
	for _, e := range entries {
		if name := filepath.Join(c.dir, e.Name()); name != c.filePath(at) {
			os.Remove(name)
		}
	}
}

// loadNewest reads the newest checkpoint that the journal refers to. It returns the sequence numbers of the last
// record that the checkpoint includes and of the first record to replay, and the saved limit counters. All are
// zero if there is no checkpoint.
func (c *checkpointer) loadNewest(j *journal.Journal) (at, oldest uint64, snapshot []byte, err error) {
	seq := j.LastCheckpoint()
	if seq == 0 {
		return 0, 0, nil, nil
	}

	var marker []byte
	err = j.Replay(seq, func(r journal.Record) error {
		marker = slices.Clone(r.Data)
		return errStopReplay
	})
	if !errors.Is(err, errStopReplay) {
		return 0, 0, nil, fmt.Errorf("read checkpoint marker: %w", err)
	}
	if len(marker) != checkpointMarkerSize {
		return 0, 0, nil, fmt.Errorf("read checkpoint marker: %d bytes, want %d", len(marker), checkpointMarkerSize)
	}
	at, oldest = binary.BigEndian.Uint64(marker), binary.BigEndian.Uint64(marker[8:])

	file, err := os.ReadFile(c.filePath(at))
	if err == nil {
		snapshot, err = c.decrypt(file, marker)
	}
	if err != nil { // the file is missing or damaged, but the journal may have a copy
		if file, journalErr := c.readFromJournal(j, at, seq); journalErr == nil && len(file) > 0 {
			snapshot, err = c.decrypt(file, marker)
		}
	}
	if err != nil {
		return at, oldest, nil, fmt.Errorf("read checkpoint: %w", err)
	}
	return at, oldest, snapshot, nil
}

// maxJournalDataChunkBytes is the size of the parts into which large data is split for the journal.
const maxJournalDataChunkBytes = 64 << 10

// copyToJournal appends the content of a checkpoint file to the journal, so that the replicas get it too. at is
// the checkpoint's sequence number. Each KindCheckpointPart record holds at (8 bytes, big-endian) and the next
// part of the file. Recovery replays from record at+1 or earlier, so retention keeps the parts as long as the
// checkpoint is needed.
func (c *checkpointer) copyToJournal(j *journal.Journal, at uint64, file []byte) error {
	for part := range slices.Chunk(file, maxJournalDataChunkBytes) {
		_, err := j.Append(journal.KindCheckpointPart, journal.Written, func(dst []byte, _ uint64) []byte {
			return append(binary.BigEndian.AppendUint64(dst, at), part...)
		})
		if err != nil {
			return fmt.Errorf("copy checkpoint to the journal: %w", err)
		}
	}
	return nil
}

// readFromJournal reassembles a checkpoint file from the parts that copyToJournal wrote. at is the checkpoint's
// sequence number, and the parts precede the record markerSeq. It returns nil if there are none.
func (c *checkpointer) readFromJournal(j *journal.Journal, at, markerSeq uint64) (file []byte, err error) {
	err = j.Replay(at+1, func(r journal.Record) error {
		if r.Seq >= markerSeq {
			return errStopReplay
		}
		if r.Kind == journal.KindCheckpointPart && len(r.Data) > 8 && binary.BigEndian.Uint64(r.Data) == at {
			file = append(file, r.Data[8:]...)
		}
		return nil
	})
	if !errors.Is(err, errStopReplay) {
		return nil, fmt.Errorf("read checkpoint from the journal: %w", err)
	}
	return file, nil
}

// isInJournal reports whether the journal has a copy of the newest checkpoint file.
func (c *checkpointer) isInJournal(j *journal.Journal) bool {
	c.mu.Lock()
	at := c.checkpointSeq
	c.mu.Unlock()
	file, err := c.readFromJournal(j, at, j.LastCheckpoint())
	return err == nil && len(file) > 0
}

// decrypt checks an encrypted checkpoint file against marker, the journal record that holds its hash, and returns
// the limit counters saved in the file.
func (c *checkpointer) decrypt(sealed, marker []byte) ([]byte, error) {
	if sum := sha256.Sum256(sealed); !bytes.Equal(sum[:], marker[checkpointMarkerHeaderSize:]) {
		return nil, errors.New("the checkpoint file does not match its marker")
	}
	snapshot, err := c.aead.Open(nil, nil, sealed, marker[:checkpointMarkerHeaderSize])
	if err != nil {
		return nil, fmt.Errorf("open checkpoint: %w", err)
	}
	return snapshot, nil
}

// setLedgerCommittedSeq records that the ledger has committed all records up to seq.
func (c *checkpointer) setLedgerCommittedSeq(seq uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ledgerCommittedSeq = max(c.ledgerCommittedSeq, seq)
}

// currentSeqs returns the last record that the newest checkpoint includes, and the first that recovery replays.
func (c *checkpointer) currentSeqs() (at, oldest uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.checkpointSeq, c.replayFromSeq
}

// lastDeletableJournalSeq returns the sequence number up to which neither crash recovery nor the usage ledger needs the
// journal's records.
func (c *checkpointer) lastDeletableJournalSeq() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.replayFromSeq == 0 {
		return 0
	}
	return min(c.replayFromSeq-1, c.ledgerCommittedSeq)
}

// unfinishedAttemptTracker tracks the journal records of upstream attempts that have started but have no receipt yet,
// so that a checkpoint knows where recovery must start. add is called under the journal's lock.
type unfinishedAttemptTracker struct {
	mu sync.Mutex
	// Sequence number of the record that announced the newest attempt, by reservation ID.
	seqByReservationID map[uint64]uint64
}

func (o *unfinishedAttemptTracker) add(reservation, seq uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.seqByReservationID[reservation] = seq
}

func (o *unfinishedAttemptTracker) remove(reservation uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.seqByReservationID, reservation)
}

// oldestSeq returns the lowest journal sequence number of any unfinished attempt, but at most upperBound.
func (o *unfinishedAttemptTracker) oldestSeq(upperBound uint64) uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	oldest := upperBound
	for _, seq := range o.seqByReservationID {
		oldest = min(oldest, seq)
	}
	return oldest
}
