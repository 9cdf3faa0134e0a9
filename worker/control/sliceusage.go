package control

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
)

// SliceUsage is a billable time interval during which a tenant held a slice (a GPU, part of a GPU, or CPU
// capacity) to run a hosted model. The supervisor measures the interval and sends it to the tenant's worker. The
// worker charges each ID once: it splits the time among the API keys whose requests the model served, and signs a
// receipt for each part.
type SliceUsage struct {
	// ID has the form SEQUENCE/N, where SEQUENCE names a series of intervals and N counts the intervals in it. It is
	// stable across restarts of the supervisor. Intervals are charged in order of increasing N, so one with a lower N
	// than the last counts as already charged. A supervisor that has lost its counter starts a new sequence.
	//
	// The tenant's journal keeps every sequence forever. A sequence therefore belongs to a claim on
	// a node, not to a single run of the model server.
	ID      string `json:"id"`
	Claim   string `json:"claim"`             // name of the SliceClaim
	Model   string `json:"model,omitempty"`   // name of the Model that ran on the slice, if any
	Profile string `json:"profile,omitempty"` // MIG profile, or the GPU model for a whole GPU; empty without a GPU
	From    int64  `json:"from"`              // start of the interval in Unix milliseconds, for display
	Millis  int64  `json:"millis"`            // length of the interval, measured with a monotonic clock
}

// ParseID splits u.ID, which has the form SEQUENCE/N, into the name of a series of usage intervals and the positive
// number of this interval in the series.
func (u *SliceUsage) ParseID() (sequence string, n uint64, err error) {
	i := strings.LastIndexByte(u.ID, '/')
	if i > 0 {
		n, err = strconv.ParseUint(u.ID[i+1:], 10, 64)
	}
	if i <= 0 || err != nil || n == 0 {
		return "", 0, fmt.Errorf("slice usage ID %.80q does not have the form SEQUENCE/N", u.ID)
	}
	return u.ID[:i], n, nil
}

// SliceName returns the name of the slice in receipts, reports and metrics: u.Profile, or "cpu" if
// the slice has no GPU.
func (u *SliceUsage) SliceName() string { return cmp.Or(u.Profile, "cpu") }

// SliceUsageResult is the worker's response to the SliceUsage with the same ID.
type SliceUsageResult struct {
	ID string `json:"id"`
	// Error is set if the interval may not have been recorded. It is safe to send it again.
	Error string `json:"error,omitempty"`
}
