package control

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
)

// SliceUsage is the time in which a tenant held a slice for a hosted model. The supervisor
// measures it and sends it to the tenant's worker, which charges each ID once: it splits
// the time between the keys whose requests the server answered, and signs receipts.
type SliceUsage struct {
	// ID is SEQUENCE/N, the same for the same interval, also after a restart of the
	// supervisor. The intervals of a sequence are charged one after the other, with
	// growing N: one with a lower N than the last counts as charged. A supervisor that
	// has lost its count begins another sequence. The tenant's journal remembers each
	// sequence for ever, so there is one for a claim on a node, and not one for a start
	// of its server.
	ID      string `json:"id"`
	Claim   string `json:"claim"`             // name of the SliceClaim
	Model   string `json:"model,omitempty"`   // name of the Model that ran on it; empty = none
	Profile string `json:"profile,omitempty"` // MIG profile, or the card's model if it is whole; empty = no GPU
	From    int64  `json:"from"`              // Unix milliseconds, for people
	Millis  int64  `json:"millis"`            // length, by a clock that never jumps
}

// ParseID returns the sequence of h and its number in it.
func (h *SliceUsage) ParseID() (sequence string, n uint64, err error) {
	i := strings.LastIndexByte(h.ID, '/')
	if i > 0 {
		n, err = strconv.ParseUint(h.ID[i+1:], 10, 64)
	}
	if i <= 0 || err != nil || n == 0 {
		return "", 0, fmt.Errorf("held time %.80q: want SEQUENCE/N as its id", h.ID)
	}
	return h.ID[:i], n, nil
}

// SliceName names what was held in receipts, reports and metrics: the profile, or cpu if there
// was no GPU.
func (h *SliceUsage) SliceName() string { return cmp.Or(h.Profile, "cpu") }

// SliceUsageResult answers a Held.
type SliceUsageResult struct {
	ID    string `json:"id"`
	Error string `json:"error,omitempty"` // why the interval is not on the books, or not for certain; it may be sent again
}
