// Package lease lets a worker check whether its node still holds the lease that allows it to serve.
//
// The supervisor writes the lease's expiry time to a page of shared memory. A check therefore needs no
// message, and a worker notices the expiry even if its supervisor hangs.
//
// A check never overestimates the lease. The page uses CLOCK_BOOTTIME, which keeps running while the
// machine is suspended; the value is read atomically; and a clock error counts as an expired lease. A
// safety margin covers the time between a check and the action that depends on it.
package lease

import (
	"fmt"
	"math"
	"os"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/bulkhead-ai/bulkhead"
	"golang.org/x/sys/unix"
)

// minRemainingLeaseTime is the lease time that must remain for Check to succeed.
const minRemainingLeaseTime = 250 * time.Millisecond

// ErrLost is the error for clients when the node's lease has expired or is about to.
var ErrLost = bulkhead.CodeLeaseLost.Err().WithRetryAfter(time.Second)

// Page is a read-only mapping of the shared memory page in which the supervisor publishes when this node's lease
// to serve requests expires. A nil Page never expires. Check is safe for concurrent use.
type Page struct {
	mem             []byte
	expiryBootNanos *int64 // expiry time as CLOCK_BOOTTIME in nanoseconds
}

// Map maps the shared memory file f, in which the supervisor publishes the expiry of the node's lease. The caller
// may close f afterwards.
func Map(f *os.File) (*Page, error) {
	mem, err := unix.Mmap(int(f.Fd()), 0, os.Getpagesize(), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("map lease page: %w", err)
	}
	return &Page{mem: mem, expiryBootNanos: (*int64)(unsafe.Pointer(&mem[0]))}, nil
}

// Close unmaps the page. Check must not be called afterwards.
func (p *Page) Close() error {
	if p == nil || p.mem == nil {
		return nil
	}
	mem := p.mem
	p.mem = nil
	if err := unix.Munmap(mem); err != nil {
		return fmt.Errorf("unmap lease page: %w", err)
	}
	return nil
}

// Check returns nil if the lease is valid for more than minRemainingLeaseTime, and ErrLost otherwise. It costs
// one system call, or none if the lease never expires.
func (p *Page) Check() error {
	if p == nil {
		return nil
	}
	until := atomic.LoadInt64(p.expiryBootNanos)
	if until == math.MaxInt64 {
		return nil
	}
	var now unix.Timespec
	if unix.ClockGettime(unix.CLOCK_BOOTTIME, &now) != nil || now.Nano()+int64(minRemainingLeaseTime) >= until {
		return ErrLost
	}
	return nil
}
