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
	mu     sync.Mutex
	dirs   map[string]*memDir
	noSync bool // makes Datasync on journal files flush only the sectors that were dirty at the previous call
}

type memDir struct {
	live    map[string]*memFile
	durable map[string]*memFile
	ops     []dirOp // operations since the last sync
	lock    *memView
}

type dirOp struct {
	name string
	file *memFile // nil = removed
}

type memFile struct {
	data    []byte
	durable []byte
	dirty   map[int]bool // sectors that have not been synced
	delayed map[int]bool // sectors that the next Datasync flushes if noSync is set
}

func newMemDisk() *memDisk { return &memDisk{dirs: map[string]*memDir{}} }

// powerFail simulates a power failure. The disk must not be in use.
func (d *memDisk) powerFail(rng *rand.Rand) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, path := range slices.Sorted(maps.Keys(d.dirs)) {
		dir := d.dirs[path]
		for _, op := range dir.ops[:rng.IntN(len(dir.ops)+1)] {
			dir.durable[op.name] = op.file
			if op.file == nil {
				delete(dir.durable, op.name)
			}
		}
		dir.live = maps.Clone(dir.durable)
		dir.ops, dir.lock = nil, nil
		for _, name := range slices.Sorted(maps.Keys(dir.live)) {
			f := dir.live[name]
			for _, s := range slices.Sorted(maps.Keys(f.dirty)) {
				if rng.IntN(2) == 0 {
					copy(f.data[s*segment.SectorSize:], f.durable[s*segment.SectorSize:min(len(f.durable), (s+1)*segment.SectorSize)])
				}
			}
			f.durable, f.dirty = slices.Clone(f.data), map[int]bool{}
		}
	}
}

// view returns a new process's access to the disk.
func (d *memDisk) view() *memView { return &memView{d: d} }

// memView implements FS for one simulated process. After kill, its operations fail.
type memView struct {
	d    *memDisk
	dead bool
}

var errDead = errors.New("the process is dead")

func (v *memView) kill() {
	v.d.mu.Lock()
	defer v.d.mu.Unlock()
	v.dead = true
	for _, dir := range v.d.dirs {
		if dir.lock == v {
			dir.lock = nil
		}
	}
}

func (v *memView) OpenDir(path string, create bool) (Dir, error) {
	v.d.mu.Lock()
	defer v.d.mu.Unlock()
	if v.dead {
		return nil, errDead
	}
	dir := v.d.dirs[path]
	if dir == nil {
		if !create {
			return nil, fs.ErrNotExist
		}
		dir = &memDir{live: map[string]*memFile{}, durable: map[string]*memFile{}}
		v.d.dirs[path] = dir
	}
	return &memHandle{v: v, dir: dir}, nil
}

// memHandle is an open directory.
type memHandle struct {
	v      *memView
	dir    *memDir
	locked bool
}

func (h *memHandle) do(fn func() error) error {
	h.v.d.mu.Lock()
	defer h.v.d.mu.Unlock()
	if h.v.dead {
		return errDead
	}
	return fn()
}

func (h *memHandle) set(name string, f *memFile) {
	h.dir.ops = append(h.dir.ops, dirOp{name, f})
	h.dir.live[name] = f
	if f == nil {
		delete(h.dir.live, name)
	}
}

func (h *memHandle) Lock() error {
	return h.do(func() error {
		if h.dir.lock != nil {
			return ErrBusy
		}
		h.dir.lock, h.locked = h.v, true
		return nil
	})
}

func (h *memHandle) List() (names []string, err error) {
	err = h.do(func() error {
		names = slices.Sorted(maps.Keys(h.dir.live))
		return nil
	})
	return names, err
}

func (h *memHandle) Open(name string, _ bool) (f File, err error) {
	err = h.do(func() error {
		file := h.dir.live[name]
		if file == nil {
			return fs.ErrNotExist
		}
		f = &memOpenFile{h, file}
		return nil
	})
	return f, err
}

func (h *memHandle) Create(name string) (f File, err error) {
	err = h.do(func() error {
		file := &memFile{dirty: map[int]bool{}}
		h.set(name, file)
		f = &memOpenFile{h, file}
		return nil
	})
	return f, err
}

func (h *memHandle) Rename(from, to string) error {
	return h.do(func() error {
		f := h.dir.live[from]
		if f == nil {
			return fs.ErrNotExist
		}
		h.set(to, f)
		h.set(from, nil)
		return nil
	})
}

func (h *memHandle) Remove(name string) error {
	return h.do(func() error {
		if h.dir.live[name] == nil {
			return fs.ErrNotExist
		}
		h.set(name, nil)
		return nil
	})
}

func (h *memHandle) Sync() error {
	return h.do(func() error {
		h.dir.durable, h.dir.ops = maps.Clone(h.dir.live), nil
		return nil
	})
}

func (h *memHandle) Free() (int64, error) { return 1 << 40, nil }

func (h *memHandle) Close() error {
	h.v.d.mu.Lock()
	defer h.v.d.mu.Unlock()
	if h.locked && h.dir.lock == h.v {
		h.dir.lock = nil
	}
	h.locked = false
	return nil
}

// memOpenFile is an open file.
type memOpenFile struct {
	h *memHandle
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
			o.f.dirty[int(s)] = true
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
		if o.h.v.d.noSync && o.h.dir == o.h.v.d.dirs["journal"] {
			o.flush(o.f.delayed)
			o.f.delayed = maps.Clone(o.f.dirty)
			return nil
		}
		o.flush(o.f.dirty)
		return nil
	})
}

func (o *memOpenFile) flush(sectors map[int]bool) {
	for s := range sectors {
		end := min(len(o.f.data), (s+1)*segment.SectorSize)
		copy(o.f.durable[s*segment.SectorSize:end], o.f.data[s*segment.SectorSize:end])
		delete(o.f.dirty, s)
	}
}
