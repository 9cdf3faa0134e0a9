package shares

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"slices"
)

var errDisk = errors.New("injected disk failure")

// block is the storage of a file. Its content remains after the file has been removed.
type block struct{ b []byte }

// memDirectory is an in-memory directory that can fail at a chosen operation and simulate a crash.
type memDirectory struct {
	live             map[string]*block // the current directory entries
	durable          map[string]*block // the entries as of the last Sync
	allBlocks        []*block          // every block that was ever allocated
	steps            int               // number of operations so far
	failAt           int               // number of the operation that fails, starting at 1; 0 disables failures
	failsPermanently bool              // all operations after failAt fail too, as after a power failure
	torn             bool              // a failing write is partly applied
}

func newMemDirectory() *memDirectory {
	return &memDirectory{live: map[string]*block{}, durable: map[string]*block{}}
}

func (m *memDirectory) step() error {
	m.steps++
	failsNow := m.steps == m.failAt || (m.failsPermanently && m.steps > m.failAt)
	if m.failAt != 0 && failsNow {
		return errDisk
	}
	return nil
}

// afterCrash returns a copy of the directory as a new process would find it. If keepUnsynced is set,
// changes to directory entries since the last Sync are visible, but are still not durable.
func (m *memDirectory) afterCrash(keepUnsynced bool) *memDirectory {
	out := newMemDirectory()
	blocks := map[*block]*block{}
	for _, f := range m.allBlocks {
		blocks[f] = &block{bytes.Clone(f.b)}
		out.allBlocks = append(out.allBlocks, blocks[f])
	}
	for name, f := range m.durable {
		out.durable[name] = blocks[f]
	}
	out.live = maps.Clone(out.durable)
	if keepUnsynced {
		clear(out.live)
		for name, f := range m.live {
			out.live[name] = blocks[f]
		}
	}
	return out
}

// contains reports whether any block contains b, including the blocks of removed files.
func (m *memDirectory) contains(b []byte) bool {
	return slices.ContainsFunc(m.allBlocks, func(f *block) bool { return bytes.Contains(f.b, b) })
}

func (m *memDirectory) List() ([]string, error) {
	if err := m.step(); err != nil {
		return nil, err
	}
	return slices.Sorted(maps.Keys(m.live)), nil
}

func (m *memDirectory) Read(name string, limit int64) ([]byte, error) {
	if err := m.step(); err != nil {
		return nil, err
	}
	f := m.live[name]
	if f == nil {
		return nil, fs.ErrNotExist
	}
	return bytes.Clone(f.b[:min(limit, int64(len(f.b)))]), nil
}

func (m *memDirectory) Create(name string, b []byte) error {
	if m.live[name] != nil {
		return fs.ErrExist
	}
	err := m.step()
	f := new(block)
	switch {
	case err == nil:
		f.b = bytes.Clone(b)
	case m.torn:
		f.b = bytes.Clone(b[:len(b)/2])
	default:
		return err
	}
	m.live[name], m.allBlocks = f, append(m.allBlocks, f)
	return err
}

func (m *memDirectory) Overwrite(name string, b []byte) error {
	f := m.live[name]
	if f == nil {
		return fs.ErrNotExist
	}
	err := m.step()
	switch {
	case err == nil:
		f.b = bytes.Clone(b)
	case m.torn:
		copy(f.b, b[:64])
	}
	return err
}

func (m *memDirectory) Rename(from, to string) error {
	if err := m.step(); err != nil {
		return err
	}
	if m.live[from] == nil {
		return fs.ErrNotExist
	}
	m.live[to] = m.live[from]
	delete(m.live, from)
	return nil
}

func (m *memDirectory) Remove(name string) error {
	if err := m.step(); err != nil {
		return err
	}
	if m.live[name] == nil {
		return fs.ErrNotExist
	}
	delete(m.live, name)
	return nil
}

func (m *memDirectory) Sync() error {
	if err := m.step(); err != nil {
		return err
	}
	m.durable = maps.Clone(m.live)
	return nil
}

func (m *memDirectory) Close() error { return nil }
