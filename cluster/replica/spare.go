package replica

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/bulkhead-ai/bulkhead/worker/durable"
)

// preallocatedFilePrefix starts the names of zeroed files that will become segments. The worker's journal
// uses the same prefix, so the worker and the store can use each other's spare files.
const preallocatedFilePrefix = "spare-"

// preallocatedFile is a zero-filled, synced file.
type preallocatedFile struct {
	name string
	f    File
	size int64
}

// preallocator prepares the next segment file of one replica in the background. Writing into
// zeroed space cannot fail for lack of space, and makes syncs cheaper.
type preallocator struct {
	dir          Dir
	minFreeBytes int64
	maxBytes     int64 // limit on the total size of the replica's segments; 0 is unlimited

	mu          sync.Mutex
	readyFile   *preallocatedFile
	prepareDone chan struct{} // closed when the running preparation ends; nil if none is running
	closing     bool
}

// prepare starts to make a zero-filled file of this size for the next journal segment, unless one is ready or
// being made.
func (s *preallocator) prepare(size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing || s.prepareDone != nil || s.readyFile != nil {
		return
	}
	done := make(chan struct{})
	s.prepareDone = done
	go func() {
		made, _ := s.reuseOrCreate(size) // After a failure, take tries again and reports the error.
		s.mu.Lock()
		s.readyFile, s.prepareDone = made, nil
		s.mu.Unlock()
		close(done)
	}()
}

// take returns a zero-filled file of this size for the next journal segment, and makes one if none is ready.
func (s *preallocator) take(size int64) (*preallocatedFile, error) {
	s.wait()
	s.mu.Lock()
	ready := s.readyFile
	s.readyFile = nil
	s.mu.Unlock()
	if ready != nil {
		if ready.size == size {
			return ready, nil
		}
		if err := errors.Join(ready.f.Close(), s.dir.Remove(ready.name)); err != nil {
			return nil, fmt.Errorf("%w: remove %s: %w", errSegmentNotPreallocated, ready.name, err)
		}
	}
	made, err := s.reuseOrCreate(size)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errSegmentNotPreallocated, err)
	}
	return made, nil
}

// errSegmentNotPreallocated means that the next segment could not be preallocated. The replica is unchanged.
var errSegmentNotPreallocated = errors.New("the next segment is not ready")

func (s *preallocator) wait() {
	s.mu.Lock()
	busy := s.prepareDone
	s.mu.Unlock()
	if busy != nil {
		<-busy
	}
}

// Close waits for the background preallocation of a segment file, if one is running. The prepared file stays
// on disk for later use.
func (s *preallocator) Close() error {
	s.mu.Lock()
	s.closing = true
	s.mu.Unlock()
	s.wait()
	if s.readyFile == nil {
		return nil
	}
	f := s.readyFile.f
	s.readyFile = nil
	return f.Close()
}

var errClosing = errors.New("replica is being closed")

// reuseOrCreate reuses a preallocated (spare) segment file of this size or creates one. If the disk is full,
// it first removes spare files of other sizes.
func (s *preallocator) reuseOrCreate(size int64) (*preallocatedFile, error) {
	names, err := s.dir.List()
	if err != nil {
		return nil, fmt.Errorf("list journal: %w", err)
	}
	last := 0
	var others []string
	for _, name := range names {
		digits, ok := strings.CutPrefix(name, preallocatedFilePrefix)
		if !ok {
			continue
		}
		if n, err := strconv.Atoi(digits); err == nil {
			last = max(last, n)
		}
		if f := s.reuse(name, size); f != nil {
			return &preallocatedFile{name, f, size}, nil
		}
		others = append(others, name)
	}
	name := preallocatedFilePrefix + strconv.Itoa(last+1)
	f, err := s.create(name, size)
	if errors.Is(err, ErrLowSpace) && len(others) > 0 {
		for _, other := range others {
			if err := s.dir.Remove(other); err != nil {
				return nil, fmt.Errorf("remove %s: %w", other, err)
			}
		}
		f, err = s.create(name, size)
	}
	if err != nil {
		return nil, fmt.Errorf("prepare segment: %w", err)
	}
	return &preallocatedFile{name, f, size}, nil
}

// reuse opens the spare file name if it has this size, and makes sure that it is
// zeroed. Otherwise it returns nil.
func (s *preallocator) reuse(name string, size int64) File {
	f, err := s.dir.Open(name, true)
	if err != nil {
		return nil
	}
	has, err := f.Size()
	if err != nil || has != size || durable.Zero(f, 0, size, true, s.checkOpen) != nil {
		f.Close()
		return nil
	}
	return f
}

func (s *preallocator) create(name string, size int64) (File, error) {
	free, err := s.dir.Free()
	if err != nil {
		return nil, err
	}
	if s.minFreeBytes > 0 && free-size < s.minFreeBytes {
		return nil, fmt.Errorf("%w: %d bytes free on the disk, want %d left", ErrLowSpace, free, s.minFreeBytes)
	}
	f, err := s.dir.Create(name)
	if err != nil {
		return nil, wrapLowSpace(err)
	}
	err = f.Allocate(size)
	if err == nil {
		err = durable.Zero(f, 0, size, false, s.checkOpen)
	}
	if err != nil {
		return nil, errors.Join(wrapLowSpace(err), f.Close(), s.dir.Remove(name))
	}
	return f, nil
}

// wrapLowSpace wraps err in ErrLowSpace if it means that a disk, quota or file size limit is reached.
func wrapLowSpace(err error) error {
	for _, full := range []error{syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG} {
		if errors.Is(err, full) {
			return fmt.Errorf("%w: %w", ErrLowSpace, err)
		}
	}
	return err
}

// checkOpen returns an error once Close was called, to stop a running preallocation of a file.
func (s *preallocator) checkOpen() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing {
		return errClosing
	}
	return nil
}
