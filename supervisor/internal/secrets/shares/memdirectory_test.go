package shares

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"slices"
)

var errDisk = errors.New("injected disk failure")

// fileBlock is the storage of a file. Its content remains after the file has been removed.
type fileBlock struct{ content []byte }

// memDirectory is an in-memory directory that can fail at a chosen operation and simulate a crash.
type memDirectory struct {
	currentEntries   map[string]*fileBlock // the current directory entries
	syncedEntries    map[string]*fileBlock // the entries as of the last Sync
	allBlocks        []*fileBlock          // every block that was ever allocated
	opCount          int                   // number of operations so far
	failAtOp         int                   // number of the operation that fails, starting at 1; 0 disables failures
	failsPermanently bool                  // all operations after failAtOp fail too, as after a power failure
	tornWrites       bool                  // a failing write is partly applied
}

func newMemDirectory() *memDirectory {
	return &memDirectory{currentEntries: map[string]*fileBlock{}, syncedEntries: map[string]*fileBlock{}}
}

func (m *memDirectory) beginOp() error {
	m.opCount++
	failsNow := m.opCount == m.failAtOp || (m.failsPermanently && m.opCount > m.failAtOp)
	if m.failAtOp != 0 && failsNow {
		return errDisk
	}
	return nil
}

// afterCrash returns a copy of the directory as a new process would find it. If keepUnsynced is set,
// changes to directory entries since the last Sync are visible, but are still not durable.
func (m *memDirectory) afterCrash(keepUnsynced bool) *memDirectory {
	out := newMemDirectory()
	blocks := map[*fileBlock]*fileBlock{}
	for _, f := range m.allBlocks {
		blocks[f] = &fileBlock{bytes.Clone(f.content)}
		out.allBlocks = append(out.allBlocks, blocks[f])
	}
	for name, f := range m.syncedEntries {
		out.syncedEntries[name] = blocks[f]
	}
	out.currentEntries = maps.Clone(out.syncedEntries)
	if keepUnsynced {
		clear(out.currentEntries)
		for name, f := range m.currentEntries {
			out.currentEntries[name] = blocks[f]
		}
	}
	return out
}

// contains reports whether any block contains b, including the blocks of removed files.
func (m *memDirectory) contains(b []byte) bool {
	return slices.ContainsFunc(m.allBlocks, func(f *fileBlock) bool { return bytes.Contains(f.content, b) })
}

func (m *memDirectory) List() ([]string, error) {
	if err := m.beginOp(); err != nil {
		return nil, err
	}
	return slices.Sorted(maps.Keys(m.currentEntries)), nil
}

func (m *memDirectory) Read(name string, limit int64) ([]byte, error) {
	if err := m.beginOp(); err != nil {
		return nil, err
	}
	f := m.currentEntries[name]
	if f == nil {
		return nil, fs.ErrNotExist
	}
	return bytes.Clone(f.content[:min(limit, int64(len(f.content)))]), nil
}

func (m *memDirectory) Create(name string, b []byte) error {
	if m.currentEntries[name] != nil {
		return fs.ErrExist
	}
	err := m.beginOp()
	f := new(fileBlock)
	switch {
	case err == nil:
		f.content = bytes.Clone(b)
	case m.tornWrites:
		f.content = bytes.Clone(b[:len(b)/2])
	default:
		return err
	}
	m.currentEntries[name], m.allBlocks = f, append(m.allBlocks, f)
	return err
}

func (m *memDirectory) Overwrite(name string, b []byte) error {
	f := m.currentEntries[name]
	if f == nil {
		return fs.ErrNotExist
	}
	err := m.beginOp()
	switch {
	case err == nil:
		f.content = bytes.Clone(b)
	case m.tornWrites:
		copy(f.content, b[:64])
	}
	return err
}

func (m *memDirectory) Rename(from, to string) error {
	if err := m.beginOp(); err != nil {
		return err
	}
	if m.currentEntries[from] == nil {
		return fs.ErrNotExist
	}
	m.currentEntries[to] = m.currentEntries[from]
	delete(m.currentEntries, from)
	return nil
}

func (m *memDirectory) Remove(name string) error {
	if err := m.beginOp(); err != nil {
		return err
	}
	if m.currentEntries[name] == nil {
		return fs.ErrNotExist
	}
	delete(m.currentEntries, name)
	return nil
}

func (m *memDirectory) Sync() error {
	if err := m.beginOp(); err != nil {
		return err
	}
	m.syncedEntries = maps.Clone(m.currentEntries)
	return nil
}

func (m *memDirectory) Close() error { return nil }
