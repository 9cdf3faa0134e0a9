package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/bulkhead-ai/bulkhead/worker/durable"
	"github.com/hashicorp/raft"
)

// rotationBackupFile is the file that keeps a copy of the Raft log's entries while they are moved to a new
// segment file.
const rotationBackupFile = "carry.json"

// maxRotatedEntryBytes is the maximum total size of the entries that rotate moves, in bytes.
const maxRotatedEntryBytes = 32 << 20

// errTooManyEntries means that the log holds more than maxRotatedEntryBytes bytes of entries.
var errTooManyEntries = errors.New("too many log entries were appended since the snapshot")

// rotatingLog is a log store that can move its entries to a new segment file. raft-wal
// starts a new file only when the last one is full, so deleted entries would remain in
// the current file.
//
// It is the lowest layer of the log store: all reads and writes wait while the entries
// move.
type rotatingLog struct {
	logStore
	dir string

	mu sync.RWMutex
}

func (l *rotatingLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

func (l *rotatingLog) StoreLogs(entries []*raft.Log) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.logStore.StoreLogs(entries)
}

func (l *rotatingLog) DeleteRange(from, to uint64) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.logStore.DeleteRange(from, to)
}

func (l *rotatingLog) GetLog(index uint64, e *raft.Log) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.logStore.GetLog(index, e)
}

func (l *rotatingLog) FirstIndex() (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.logStore.FirstIndex()
}

func (l *rotatingLog) LastIndex() (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.logStore.LastIndex()
}

// rotate writes the entries to rotationBackupFile, deletes them from the log (which removes its segment files)
// and appends them again. After a crash, either the log or the file is complete, and finishInterruptedRotation
// finishes the move.
func (l *rotatingLog) rotate() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	entries, err := l.readAll()
	if err != nil || len(entries) == 0 {
		return err
	}
	raw, err := json.Marshal(entries)
	if err != nil {
		return fmt.Errorf("encode the log's entries: %w", err)
	}
	path := filepath.Join(l.dir, rotationBackupFile)
	if err := durable.Replace(path, raw); err != nil {
		return err
	}
	if err := l.logStore.DeleteRange(entries[0].Index, entries[len(entries)-1].Index); err != nil {
		return fmt.Errorf("empty the log: %w", err)
	}
	if err := storeAll(l.logStore, entries); err != nil {
		return err
	}
	return durable.Remove(path)
}

// readAll returns all entries of the log, or errTooManyEntries if they exceed maxRotatedEntryBytes bytes.
func (l *rotatingLog) readAll() ([]*raft.Log, error) {
	first, last, err := logBounds(l.logStore)
	if err != nil || last == 0 {
		return nil, err
	}
	var entries []*raft.Log
	size := 0
	for i := first; i <= last; i++ {
		e := new(raft.Log)
		if err := l.logStore.GetLog(i, e); err != nil {
			return nil, fmt.Errorf("read log entry %d: %w", i, err)
		}
		size += len(e.Data)
		if size > maxRotatedEntryBytes {
			return nil, errTooManyEntries
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// storeAll appends the entries to the store in batches of at most maxAppendEntries.
func storeAll(store raft.LogStore, entries []*raft.Log) error {
	for len(entries) > 0 {
		n := min(len(entries), maxAppendEntries)
		if err := store.StoreLogs(entries[:n]); err != nil {
			return fmt.Errorf("restore the log's entries: %w", err)
		}
		entries = entries[n:]
	}
	return nil
}

// finishInterruptedRotation finishes a rotate that a crash interrupted: it writes the missing
// entries back to the log.
func finishInterruptedRotation(store raft.LogStore, dir string) error {
	path := filepath.Join(dir, rotationBackupFile)
	raw, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the log's entries: %w", err)
	}
	var entries []*raft.Log
	if err := json.Unmarshal(raw, &entries); err != nil {
		return fmt.Errorf("read the log's entries in %s: %w", path, err)
	}
	_, last, err := logBounds(store)
	if err != nil {
		return err
	}
	for len(entries) > 0 && entries[0].Index <= last {
		entries = entries[1:]
	}
	if err := storeAll(store, entries); err != nil {
		return err
	}
	return durable.Remove(path)
}
