package replica

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/bulkhead-ai/bulkhead/worker/segment"
)

// memDisk is an in-memory disk that simulates power failures. A failure loses a random subset of
// the unsynced sectors and a random suffix of the unsynced directory operations.
type memDisk struct {
	mu              sync.Mutex
	dirs            map[string]*memDir
	syncLagsOneCall bool // makes Datasync on journal files flush only the sectors that were dirty at the previous call
}

type memDir struct {
	currentFiles map[string]*memFile
	durableFiles map[string]*memFile
	unsyncedOps  []dirOp // operations since the last sync
	lockHolder   *processDiskView
}

type dirOp struct {
	name string
	file *memFile // nil = removed
}

type memFile struct {
	data                    []byte
	durable                 []byte
	dirtySectors            map[int]bool // sectors that have not been synced
	sectorsAwaitingNextSync map[int]bool // sectors that the next Datasync flushes if syncLagsOneCall is set
}

func newMemDisk() *memDisk { return &memDisk{dirs: map[string]*memDir{}} }

// powerFail simulates a power failure. The disk must not be in use.
func (d *memDisk) powerFail(rng *rand.Rand) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, path := range slices.Sorted(maps.Keys(d.dirs)) {
		dir := d.dirs[path]
		for _, op := range dir.unsyncedOps[:rng.IntN(len(dir.unsyncedOps)+1)] {
			dir.durableFiles[op.name] = op.file
			if op.file == nil {
				delete(dir.durableFiles, op.name)
			}
		}
		dir.currentFiles = maps.Clone(dir.durableFiles)
		dir.unsyncedOps, dir.lockHolder = nil, nil
		for _, name := range slices.Sorted(maps.Keys(dir.currentFiles)) {
			f := dir.currentFiles[name]
			for _, s := range slices.Sorted(maps.Keys(f.dirtySectors)) {
				if rng.IntN(2) == 0 {
					copy(f.data[s*segment.SectorSize:], f.durable[s*segment.SectorSize:min(len(f.durable), (s+1)*segment.SectorSize)])
				}
			}
			f.durable, f.dirtySectors = slices.Clone(f.data), map[int]bool{}
		}
	}
}

// newProcessView returns a new process's access to the disk.
func (d *memDisk) newProcessView() *processDiskView { return &processDiskView{d: d} }

// processDiskView implements FS for one simulated process. After kill, its operations fail.
type processDiskView struct {
	d      *memDisk
	killed bool
}

var errProcessKilled = errors.New("the process is dead")

func (v *processDiskView) kill() {
	v.d.mu.Lock()
	defer v.d.mu.Unlock()
	v.killed = true
	for _, dir := range v.d.dirs {
		if dir.lockHolder == v {
			dir.lockHolder = nil
		}
	}
}

func (v *processDiskView) OpenDir(path string, create bool) (Dir, error) {
	v.d.mu.Lock()
	defer v.d.mu.Unlock()
	if v.killed {
		return nil, errProcessKilled
	}
	dir := v.d.dirs[path]
	if dir == nil {
		if !create {
			return nil, fs.ErrNotExist
		}
		dir = &memDir{currentFiles: map[string]*memFile{}, durableFiles: map[string]*memFile{}}
		v.d.dirs[path] = dir
	}
	return &memDirHandle{v: v, dir: dir}, nil
}

// memDirHandle is an open directory.
type memDirHandle struct {
	v      *processDiskView
	dir    *memDir
	locked bool
}

func (h *memDirHandle) do(fn func() error) error {
	h.v.d.mu.Lock()
	defer h.v.d.mu.Unlock()
	if h.v.killed {
		return errProcessKilled
	}
	return fn()
}

func (h *memDirHandle) set(name string, f *memFile) {
	h.dir.unsyncedOps = append(h.dir.unsyncedOps, dirOp{name, f})
	h.dir.currentFiles[name] = f
	if f == nil {
		delete(h.dir.currentFiles, name)
	}
}

func (h *memDirHandle) Lock() error {
	return h.do(func() error {
		if h.dir.lockHolder != nil {
			return ErrBusy
		}
		h.dir.lockHolder, h.locked = h.v, true
		return nil
	})
}

func (h *memDirHandle) List() (names []string, err error) {
	err = h.do(func() error {
		names = slices.Sorted(maps.Keys(h.dir.currentFiles))
		return nil
	})
	return names, err
}

func (h *memDirHandle) Open(name string, _ bool) (f File, err error) {
	err = h.do(func() error {
		file := h.dir.currentFiles[name]
		if file == nil {
			return fs.ErrNotExist
		}
		f = &memOpenFile{h, file}
		return nil
	})
	return f, err
}

func (h *memDirHandle) Create(name string) (f File, err error) {
	err = h.do(func() error {
		file := &memFile{dirtySectors: map[int]bool{}}
		h.set(name, file)
		f = &memOpenFile{h, file}
		return nil
	})
	return f, err
}

func (h *memDirHandle) Rename(from, to string) error {
	return h.do(func() error {
		f := h.dir.currentFiles[from]
		if f == nil {
			return fs.ErrNotExist
		}
		h.set(to, f)
		h.set(from, nil)
		return nil
	})
}

func (h *memDirHandle) Remove(name string) error {
	return h.do(func() error {
		if h.dir.currentFiles[name] == nil {
			return fs.ErrNotExist
		}
		h.set(name, nil)
		return nil
	})
}

func (h *memDirHandle) Sync() error {
	return h.do(func() error {
		h.dir.durableFiles, h.dir.unsyncedOps = maps.Clone(h.dir.currentFiles), nil
		return nil
	})
}

func (h *memDirHandle) Free() (int64, error) { return 1 << 40, nil }

func (h *memDirHandle) Close() error {
	h.v.d.mu.Lock()
	defer h.v.d.mu.Unlock()
	if h.locked && h.dir.lockHolder == h.v {
		h.dir.lockHolder = nil
	}
	h.locked = false
	return nil
}

// memOpenFile is an open file.
type memOpenFile struct {
	h *memDirHandle
	f *memFile
}

func (o *memOpenFile) ReadAt(b []byte, off int64) (n int, err error) {
	err = o.h.do(func() error {
		if off < int64(len(o.f.data)) {
			n = copy(b, o.f.data[off:])
		}
		if n < len(b) {
			return io.EOF
		}
		return nil
	})
	return n, err
}

func (o *memOpenFile) WriteAt(b []byte, off int64) (int, error) {
	return len(b), o.h.do(func() error {
		o.grow(off + int64(len(b)))
		copy(o.f.data[off:], b)
		for s := off / segment.SectorSize; s*segment.SectorSize < off+int64(len(b)); s++ {
			o.f.dirtySectors[int(s)] = true
		}
		return nil
	})
}

func (o *memOpenFile) grow(size int64) {
	if n := size - int64(len(o.f.data)); n > 0 {
		o.f.data = append(o.f.data, make([]byte, n)...)
		o.f.durable = append(o.f.durable, make([]byte, n)...)
	}
}

func (o *memOpenFile) Close() error { return nil }

func (o *memOpenFile) Size() (n int64, err error) {
	err = o.h.do(func() error {
		n = int64(len(o.f.data))
		return nil
	})
	return n, err
}

func (o *memOpenFile) Allocate(size int64) error {
	return o.h.do(func() error {
		o.grow(size)
		return nil
	})
}

func (o *memOpenFile) Datasync() error {
	return o.h.do(func() error {
		if o.h.v.d.syncLagsOneCall && o.h.dir == o.h.v.d.dirs["journal"] {
			o.flush(o.f.sectorsAwaitingNextSync)
			o.f.sectorsAwaitingNextSync = maps.Clone(o.f.dirtySectors)
			return nil
		}
		o.flush(o.f.dirtySectors)
		return nil
	})
}

func (o *memOpenFile) flush(sectors map[int]bool) {
	for s := range sectors {
		end := min(len(o.f.data), (s+1)*segment.SectorSize)
		copy(o.f.durable[s*segment.SectorSize:end], o.f.data[s*segment.SectorSize:end])
		delete(o.f.dirtySectors, s)
	}
}
