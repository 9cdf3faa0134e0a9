package journal

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// faultyFS wraps the real file system and lets a test inject errors.
type faultyFS struct {
	osFS
	mu         sync.Mutex
	onWrite    func(name string, off int64) error
	onSync     func(name string) error
	onAllocate func(size int64) error
	onRename   func(to string) error
	freeBytes  int64 // overrides the free disk space if not zero
	noSync     bool  // skip all syncs, to make a test faster
}

func (f *faultyFS) MakeDir(dir string) error {
	if f.noSync {
		return os.MkdirAll(dir, 0o700)
	}
	return f.osFS.MakeDir(dir)
}

func (f *faultyFS) SyncDir(dir string) error {
	if f.noSync {
		return nil
	}
	return f.osFS.SyncDir(dir)
}

func (f *faultyFS) Create(name string) (File, error) {
	file, err := f.osFS.Create(name)
	return &faultyFile{file, f, name}, err
}

func (f *faultyFS) Open(name string, write bool) (File, error) {
	file, err := f.osFS.Open(name, write)
	if err != nil {
		return nil, err
	}
	return &faultyFile{file, f, name}, nil
}

func (f *faultyFS) Rename(from, to string) error {
	f.mu.Lock()
	fail := f.onRename
	f.mu.Unlock()
	if fail != nil {
		if err := fail(to); err != nil {
			return err
		}
	}
	return f.osFS.Rename(from, to)
}

func (f *faultyFS) Free(dir string) (int64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.freeBytes != 0 {
		return f.freeBytes, nil
	}
	return f.osFS.Free(dir)
}

// set applies change under the lock, so that it is safe while the journal is running.
func (f *faultyFS) set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

type faultyFile struct {
	File
	fs   *faultyFS
	name string
}

func (f *faultyFile) WriteAt(b []byte, off int64) (int, error) {
	f.fs.mu.Lock()
	fail := f.fs.onWrite
	f.fs.mu.Unlock()
	if fail != nil {
		if err := fail(f.name, off); err != nil {
			return 0, err
		}
	}
	return f.File.WriteAt(b, off)
}

func (f *faultyFile) Datasync() error {
	f.fs.mu.Lock()
	fail := f.fs.onSync
	f.fs.mu.Unlock()
	if fail != nil {
		if err := fail(f.name); err != nil {
			return err
		}
	}
	if f.fs.noSync {
		return nil
	}
	return f.File.Datasync()
}

func (f *faultyFile) Allocate(size int64) error {
	f.fs.mu.Lock()
	fail := f.fs.onAllocate
	f.fs.mu.Unlock()
	if fail != nil {
		if err := fail(size); err != nil {
			return err
		}
	}
	return f.File.Allocate(size)
}

var (
	_ FS        = (*faultyFS)(nil)
	_ io.Closer = (*faultyFile)(nil)
)

func isSegment(name string) bool { return strings.HasSuffix(name, ".seg") }

// tryAppend appends one record and waits until it is synced.
func tryAppend(t *testing.T, j *Journal, kind Kind) error {
	p, err := j.Append(kind, Synced, func(dst []byte, seq uint64) []byte { return append(dst, recordData(seq)...) })
	if err != nil {
		return err
	}
	return p.Wait(testContext(t))
}

func TestDiskErrorMakesAllLaterAppendsFail(t *testing.T) {
	eio := &fs.PathError{Op: "test", Path: "disk", Err: syscall.EIO}
	for name, arm := range map[string]func(*faultyFS){
		"sync":   func(f *faultyFS) { f.onSync = func(string) error { return eio } },
		"write":  func(f *faultyFS) { f.onWrite = func(n string, _ int64) error { return eio } },
		"rename": func(f *faultyFS) { f.onRename = func(string) error { return eio } },
	} {
		t.Run(name, func(t *testing.T) {
			f := &faultyFS{}
			cfg := testConfig(t)
			cfg.FS = f
			j := mustOpen(t, cfg)
			mustBegin(t, j)
			var last uint64
			for range 20 {
				last = mustAppend(t, j, KindSettle, Synced)
			}
			f.set(func() { arm(f) })
			var err error
			for range 2000 { // rename fails only when a segment is full
				if err = tryAppend(t, j, KindSettle); err != nil {
					break
				}
				last++
			}
			if !errors.Is(err, ErrPoisoned) || !errors.Is(err, syscall.EIO) {
				t.Fatalf("append on a bad disk: %v", err)
			}
			f.set(func() {
				f.onSync, f.onWrite = nil, nil
				f.onRename = nil
			})
			if err := tryAppend(t, j, KindSettle); !errors.Is(err, ErrPoisoned) {
				t.Fatalf("append after the disk has recovered: %v", err)
			}
			if err := j.Sync(testContext(t)); !errors.Is(err, ErrPoisoned) {
				t.Fatalf("sync: %v", err)
			}
			if err := j.Health(); !errors.Is(err, ErrPoisoned) {
				t.Fatalf("health: %v", err)
			}
			if seq, _ := j.Head(); seq != last {
				t.Fatalf("head %d, want %d", seq, last)
			}
			if err := j.Close(); !errors.Is(err, ErrPoisoned) {
				t.Fatalf("close: %v", err)
			}
			cfg.AnchorSeq, cfg.AnchorHash = j.Head()
			j = mustOpen(t, cfg)
			if got := readAll(t, j, 0); uint64(len(got)) < last {
				t.Fatalf("%d records after reopening, want at least %d", len(got), last)
			}
		})
	}
}

// TestLowDiskSpaceRefusesNewRequestsButAcceptsReceiptsOfRunningOnes fills a journal that cannot grow. Once space is
// available again, the journal must recover.
func TestLowDiskSpaceRefusesNewRequestsButAcceptsReceiptsOfRunningOnes(t *testing.T) {
	full := &fs.PathError{Op: "fallocate", Path: "disk", Err: syscall.ENOSPC}
	for name, arm := range map[string]func(*faultyFS, *Config) func(){
		"disk full": func(f *faultyFS, _ *Config) func() {
			f.onAllocate = func(int64) error { return full }
			return func() { f.onAllocate = nil }
		},
		"min free": func(f *faultyFS, c *Config) func() {
			c.MinFree = 1 << 20
			f.freeBytes = 1<<20 + firstSegmentSize
			return func() { f.freeBytes = 0 }
		},
		"quota": func(f *faultyFS, c *Config) func() {
			c.MaxBytes = firstSegmentSize + minSegmentSize - 1
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := &faultyFS{}
			cfg := testConfig(t)
			cfg.FS = f
			var restoreSpace func()
			if name == "disk full" {
				mustOpen(t, cfg).Close() // the first segment exists
			}
			restoreSpace = arm(f, &cfg)
			j := mustOpen(t, cfg)
			mustBegin(t, j)
			accepted := 0
			var refused error
			for refused == nil && accepted < 10_000 {
				_, refused = j.Append(KindIntent, Written, func(dst []byte, seq uint64) []byte { return append(dst, recordData(seq)...) })
				if refused == nil {
					accepted++
				} else if err := j.Sync(testContext(t)); err != nil {
					t.Fatal(err)
				} else if _, err := j.Append(KindIntent, Synced, func(dst []byte, _ uint64) []byte { return dst }); err == nil {
					accepted++ // records that are written together need less space than was reserved
					refused = nil
				}
			}
			if !errors.Is(refused, ErrLowSpace) || accepted < 10 {
				t.Fatalf("after %d intents: %v", accepted, refused)
			}
			if err := j.Health(); !errors.Is(err, ErrLowSpace) {
				t.Fatalf("health after %d intents: %v", accepted, err)
			}
			if _, err := j.Append(KindRefuse, Written, func(dst []byte, _ uint64) []byte { return dst }); !errors.Is(err, ErrLowSpace) {
				t.Fatalf("refusal: %v", err)
			}
			largest := make([]byte, MaxRequestData)
			for i := range accepted {
				p, err := j.Append(KindSettle, Synced, func(dst []byte, _ uint64) []byte { return append(dst, largest...) })
				if err == nil {
					err = p.Wait(testContext(t))
				}
				if err != nil {
					t.Fatalf("settlement %d of %d: %v", i, accepted, err)
				}
			}
			if restoreSpace == nil {
				return
			}
			f.set(restoreSpace)
			j.mu.Lock()
			j.lastPreallocationAt = j.lastPreallocationAt.Add(-2 * preallocationRetryInterval)
			j.mu.Unlock()
			j.Health() // retries the preallocation of a segment file
			for ctx := testContext(t); j.Health() != nil; {
				if ctx.Err() != nil {
					t.Fatalf("does not recover: %v", j.Health())
				}
			}
			if err := tryAppend(t, j, KindIntent); err != nil {
				t.Fatal(err)
			}
		})
	}
}

func TestOpenOnFullDiskFailsAndLeavesNoFiles(t *testing.T) {
	cfg := testConfig(t)
	cfg.FS = &faultyFS{onAllocate: func(int64) error { return syscall.ENOSPC }}
	if _, err := Open(cfg); !errors.Is(err, ErrLowSpace) || !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("open: %v", err)
	}
	if left, _ := filepath.Glob(filepath.Join(cfg.Dir, "*")); len(left) != 0 {
		t.Fatalf("left behind: %v", left)
	}
}

// A file that was preallocated for the next segment must still be usable after a restart, even if the disk has
// filled up since.
func TestPreallocatedSegmentFileIsReusedAfterRestart(t *testing.T) {
	cfg := testConfig(t)
	j := mustOpen(t, cfg)
	mustBegin(t, j)
	for {
		mustAppend(t, j, KindSettle, Synced)
		j.mu.Lock()
		n := len(j.preallocatedSegments)
		j.mu.Unlock()
		if n > 0 {
			break
		}
	}
	j.Close()
	cfg.FS = &faultyFS{onAllocate: func(int64) error { return syscall.ENOSPC }}
	j = mustOpen(t, cfg)
	mustBegin(t, j)
	for range 600 {
		mustAppend(t, j, KindSettle, Written)
	}
	if names, _ := filepath.Glob(filepath.Join(cfg.Dir, "*"+".seg")); len(names) != 2 {
		t.Fatalf("segments: %v", names)
	}
}

func TestRetentionDeletesOnlyUnneededSegmentsBeforeLastCheckpoint(t *testing.T) {
	cfg := testConfig(t)
	cfg.SegmentBytes, cfg.MaxBytes = minSegmentSize, 8*minSegmentSize
	j := mustOpen(t, cfg)
	mustBegin(t, j)
	var covered uint64
	retain := func() {
		t.Helper()
		if err := j.Retain(testContext(t), covered); err != nil {
			t.Fatal(err)
		}
	}
	for j.Size() < 7*minSegmentSize {
		mustAppend(t, j, KindSettle, Written)
	}
	retain()
	if j.Oldest() != 1 {
		t.Fatal("dropped records that the caller still needs")
	}
	covered, _ = j.Head()
	retain()
	if j.Oldest() != 1 {
		t.Fatal("dropped without a checkpoint")
	}
	for range countForTestMode(10_000, 1500) {
		mustAppend(t, j, KindSettle, Written)
		if j.Size() > cfg.MaxBytes/4*3 {
			mustAppend(t, j, KindCheckpoint, Synced)
			covered, _ = j.Head()
			retain()
		}
	}
	if j.Oldest() == 1 || j.Size() > cfg.MaxBytes {
		t.Fatalf("oldest %d, %d bytes", j.Oldest(), j.Size())
	}
	seqs := readAll(t, j, 0)
	oldest := j.Oldest()
	if seqs[0] != oldest {
		t.Fatalf("replay begins at %d, oldest is %d", seqs[0], oldest)
	}
	j.Close()
	j = mustOpen(t, cfg)
	if j.Oldest() != oldest {
		t.Fatalf("after reopening: oldest %d, want %d", j.Oldest(), oldest)
	}
	readAll(t, j, 0)
}

// A large record must wait for the next segment, regardless of how much space the small records before
// it have left in the current one.
func TestAppendingLargeRecordWaitsUntilNextSegmentFileIsAllocated(t *testing.T) {
	t.Parallel()
	for short := 20; short < 28; short++ { // fills about half of the first segment's 256 KiB
		j := mustOpen(t, testConfig(t))
		mustBegin(t, j)
		for n := range short + 1 {
			kind, size := KindRefuse, MaxRequestData
			if n == short {
				kind, size = KindCheckpointPart, 64<<10
			}
			p, err := j.Append(kind, Written, func(dst []byte, _ uint64) []byte { return append(dst, make([]byte, size)...) })
			if err == nil {
				err = p.Wait(testContext(t))
			}
			if err != nil {
				t.Fatalf("record of %d bytes after %d short ones: %v", size, n, err)
			}
		}
	}
}
