package lease

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Page is the lease page: memory shared with the workers, which read it right before
// each upstream call. Its first 8 bytes, in native byte order, are the deadline until
// which this node may serve, in nanoseconds of CLOCK_BOOTTIME.
//
// Only this process can write to it. The memory is sealed against new writable mappings, so even a
// process of the same user that has the file descriptor cannot.
type Page struct {
	file    *os.File
	mapping []byte

	mu     sync.Mutex // held by all methods, so that the memory is not used after Close
	closed bool
}

// NewPage creates the shared memory that publishes the lease deadline to the workers. It initially shows an
// expired lease.
func NewPage() (*Page, error) {
	fd, err := unix.MemfdCreate("bulkhead-lease", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err != nil {
		return nil, fmt.Errorf("make lease page: %w", err)
	}
	p := &Page{file: os.NewFile(uintptr(fd), "lease page")}
	if err := p.mapAndSeal(fd); err != nil {
		return nil, errors.Join(fmt.Errorf("make lease page: %w", err), p.file.Close())
	}
	return p, nil
}

// mapAndSeal maps the memfd for writing and then seals it against further writable mappings.
func (p *Page) mapAndSeal(fd int) error {
	size := os.Getpagesize()
	if err := unix.Fchmod(fd, 0o400); err != nil {
		return fmt.Errorf("protect: %w", err)
	}
	if err := unix.Ftruncate(fd, int64(size)); err != nil {
		return fmt.Errorf("set size: %w", err)
	}
	b, err := unix.Mmap(fd, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return fmt.Errorf("map: %w", err)
	}
	const seals = unix.F_SEAL_SHRINK | unix.F_SEAL_GROW | unix.F_SEAL_FUTURE_WRITE | unix.F_SEAL_SEAL
	if _, err := unix.FcntlInt(uintptr(fd), unix.F_ADD_SEALS, seals); err != nil {
		return errors.Join(fmt.Errorf("seal: %w", err), unix.Munmap(b))
	}
	p.mapping = b
	return nil
}

// SetDeadline publishes a new deadline in nanoseconds of CLOCK_BOOTTIME. It is safe for concurrent
// use and does nothing after Close.
func (p *Page) SetDeadline(ns int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.closed {
		atomic.StoreInt64((*int64)(unsafe.Pointer(&p.mapping[0])), ns)
	}
}

// File opens the page for reading, to be passed to a child process (control.FDLease).
// The caller must close it.
func (p *Page) File() (*os.File, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, fmt.Errorf("open lease page: %w", os.ErrClosed)
	}
	f, err := os.Open(fmt.Sprintf("/proc/self/fd/%d", p.file.Fd()))
	if err != nil {
		return nil, fmt.Errorf("open lease page: %w", err)
	}
	return f, nil
}

// Close publishes an expired lease and unmaps the page in this process. Child processes keep their
// mappings. Close is idempotent.
func (p *Page) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil
	}
	p.closed = true
	atomic.StoreInt64((*int64)(unsafe.Pointer(&p.mapping[0])), 0)
	return errors.Join(unix.Munmap(p.mapping), p.file.Close())
}
