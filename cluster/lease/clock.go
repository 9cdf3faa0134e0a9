package lease

import (
	"time"

	"golang.org/x/sys/unix"
)

// Clock is a monotonic clock. Now returns the time since an arbitrary fixed moment.
type Clock interface {
	Now() time.Duration
}

// BootTime is this machine's CLOCK_BOOTTIME: the time since boot, including suspend.
type BootTime struct{}

// Now implements Clock. It panics if the clock cannot be read, which does not happen on
// Linux.
func (BootTime) Now() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		panic("internal error: read CLOCK_BOOTTIME: " + err.Error())
	}
	return time.Duration(t.Nano())
}
