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

// saver keeps checkpoints of the limits' counters in encrypted files. For each
// checkpoint the journal holds a note with its position and the digest of the file. If
// the file is missing or does not match the note, recovery uses the parts in the
// journal (see share) or replays more records. If the journal lacks those too, it is
// damaged.
type saver struct {
	dir  string
	aead cipher.AEAD

	mu         sync.Mutex
	checkpoint uint64 // last record that the newest checkpoint includes
	oldest     uint64 // first record that recovery replays after that checkpoint
	applied    uint64 // last record that the ledger has booked
}

// A note is the data of a checkpoint record:
//
//	+----------+--------------------+---------------------+
//	| position | oldest open intent | SHA-256 of the file |
//	| 8, BE    | 8, BE              | 32                  |
//	+----------+--------------------+---------------------+
const (
	noteHead = 16
	noteSize = noteHead + sha256.Size
)

// cipherFor returns a cipher of the tenant's for one use.
func cipherFor(use string, dataKey []byte) (cipher.AEAD, error) {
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

func newSaver(dir string, dataKey []byte) (*saver, error) {
	aead, err := cipherFor("checkpoint", dataKey)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("make checkpoint directory: %w", err)
	}
	return &saver{dir: dir, aead: aead}, nil
}

func (s *saver) file(at uint64) string { return filepath.Join(s.dir, fmt.Sprintf("%020d", at)) }

// save encrypts snapshot and writes it to a durable file. at is the last record that
// the snapshot includes, oldest the first one that recovery must replay. save returns
// the note for the journal and the content of the file.
func (s *saver) save(at, oldest uint64, snapshot []byte) (note, sealed []byte, err error) {
	note = binary.BigEndian.AppendUint64(make([]byte, 0, noteSize), at)
	note = binary.BigEndian.AppendUint64(note, oldest)
	sealed = s.aead.Seal(nil, nil, snapshot, note)
	if err := durable.Replace(s.file(at), sealed); err != nil {
		return nil, nil, fmt.Errorf("write checkpoint: %w", err)
	}
	sum := sha256.Sum256(sealed)
	return append(note, sum[:]...), sealed, nil
}

// noted must be called when the journal holds the note of the checkpoint at. It deletes
// the files of all other checkpoints.
func (s *saver) noted(at, oldest uint64) {
	s.inForce(at, oldest)
	s.removeBut(at)
}

// inForce sets the checkpoint that the next recovery will use.
func (s *saver) inForce(at, oldest uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.checkpoint, s.oldest = at, oldest
}

func (s *saver) removeBut(at uint64) {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return // the next checkpoint tries again
	}
	for _, e := range entries {
		if name := filepath.Join(s.dir, e.Name()); name != s.file(at) {
			os.Remove(name)
		}
	}
}

// newest reads the checkpoint of the last note in the journal. It returns the last
// record that the checkpoint includes, the first record to replay, and the counters.
// All are zero if the journal has no note.
func (s *saver) newest(j *journal.Journal) (at, oldest uint64, snapshot []byte, err error) {
	seq := j.LastCheckpoint()
	if seq == 0 {
		return 0, 0, nil, nil
	}
	var note []byte
	stop := errors.New("found")
	err = j.Replay(seq, func(r journal.Record) error {
		note = append(note, r.Data...)
		return stop
	})
	if !errors.Is(err, stop) {
		return 0, 0, nil, fmt.Errorf("read checkpoint note: %w", err)
	} else if len(note) != noteSize {
		return 0, 0, nil, fmt.Errorf("read checkpoint note: %d bytes, want %d", len(note), noteSize)
	}
	at, oldest = binary.BigEndian.Uint64(note), binary.BigEndian.Uint64(note[8:])
	file, err := os.ReadFile(s.file(at))
	if err == nil {
		snapshot, err = s.open(file, note)
	}
	if err != nil { // the file is missing or damaged: the journal may contain it
		if file, jerr := s.parts(j, at, seq); jerr == nil && len(file) > 0 {
			snapshot, err = s.open(file, note)
		}
	}
	if err != nil {
		return at, oldest, nil, fmt.Errorf("read checkpoint: %w", err)
	}
	return at, oldest, snapshot, nil
}

// The data of a snapshot record is a part of a checkpoint file:
//
//	+----------+---------------------------+
//	| position | the next bytes of the file |
//	| 8, BE    | at most partSize           |
//	+----------+---------------------------+
const partSize = 64 << 10

// share appends the file of the checkpoint at to the journal, in parts. Recovery
// replays from record at+1 or earlier, so retention keeps the parts as long as the
// note.
func (s *saver) share(j *journal.Journal, at uint64, file []byte) error {
	for part := range slices.Chunk(file, partSize) {
		_, err := j.Append(journal.KindCheckpointPart, journal.Written, func(dst []byte, _ uint64) []byte {
			return append(binary.BigEndian.AppendUint64(dst, at), part...)
		})
		if err != nil {
			return fmt.Errorf("put checkpoint into the journal: %w", err)
		}
	}
	return nil
}

// parts returns the file of the checkpoint at from the parts that share has appended
// before the record note. It returns nil if there are none.
func (s *saver) parts(j *journal.Journal, at, note uint64) (file []byte, err error) {
	stop := errors.New("note")
	err = j.Replay(at+1, func(r journal.Record) error {
		if r.Seq >= note {
			return stop
		}
		if r.Kind == journal.KindCheckpointPart && len(r.Data) > 8 && binary.BigEndian.Uint64(r.Data) == at {
			file = append(file, r.Data[8:]...)
		}
		return nil
	})
	if !errors.Is(err, stop) {
		return nil, fmt.Errorf("read checkpoint from the journal: %w", err)
	}
	return file, nil
}

// shared reports whether the journal contains the file of the newest checkpoint.
func (s *saver) shared(j *journal.Journal) bool {
	s.mu.Lock()
	at := s.checkpoint
	s.mu.Unlock()
	file, err := s.parts(j, at, j.LastCheckpoint())
	return err == nil && len(file) > 0
}

func (s *saver) open(sealed, note []byte) ([]byte, error) {
	if sum := sha256.Sum256(sealed); !bytes.Equal(sum[:], note[noteHead:]) {
		return nil, errors.New("checkpoint does not match its note")
	}
	snapshot, err := s.aead.Open(nil, nil, sealed, note[:noteHead])
	if err != nil {
		return nil, fmt.Errorf("open checkpoint: %w", err)
	}
	return snapshot, nil
}

// booked notes that the ledger has booked all records up to seq.
func (s *saver) booked(seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.applied = max(s.applied, seq)
}

// last returns the last record that the newest checkpoint includes, and the first that recovery replays.
func (s *saver) last() (at, oldest uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.checkpoint, s.oldest
}

// covered returns the last record that neither recovery nor the ledger needs any more.
func (s *saver) covered() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.oldest == 0 {
		return 0
	}
	return min(s.oldest-1, s.applied)
}

// openIntents holds the journal record of every open intent. add is called under the
// journal's lock, so in the order of the records.
type openIntents struct {
	mu  sync.Mutex
	seq map[uint64]uint64 // reservation -> record of its newest intent
}

func (o *openIntents) add(reservation, seq uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.seq[reservation] = seq
}

func (o *openIntents) remove(reservation uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.seq, reservation)
}

// oldest returns the lowest record number of all open intents, but at most the argument
// none.
func (o *openIntents) oldest(none uint64) uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, seq := range o.seq {
		none = min(none, seq)
	}
	return none
}
