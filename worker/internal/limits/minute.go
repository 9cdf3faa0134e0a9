package limits

import "time"

const (
	minuteWindowNanos = int64(time.Minute)
	minuteSlotNanos   = int64(100 * time.Millisecond)
)

// slidingMinute is the sliding window of the per-minute limits. It holds the usage of the last 60 seconds as a
// time-ordered queue of at most 601 slots, each of which covers 100 ms.
type slidingMinute struct {
	slots          []minuteSlot // ring buffer
	head, numSlots int          // position of the oldest slot, and number of slots in use
	requests       int64        // number of requests in all slots
	tokens         windowUsage  // used and reserved tokens in all slots
}

// minuteSlot holds the usage that was reserved within 100 ms. It expires 60 seconds after its latest
// addition, so the window may count usage for up to 100 ms too long, but never too briefly.
type minuteSlot struct {
	intervalNumber int64 // number of the 100 ms interval on the limiter's clock
	lastAddedNanos int64 // time on the limiter's clock when usage was last added
	requests       int64
	tokens         windowUsage
}

// slot returns the ith oldest of the 100 ms slots in the one-minute window.
func (m *slidingMinute) slot(i int) *minuteSlot { return &m.slots[(m.head+i)%len(m.slots)] }

// expire drops the 100 ms slots whose usage is more than a minute old at the time clock.
func (m *slidingMinute) expire(clock int64) {
	for m.numSlots > 0 {
		s := m.slot(0)
		if clock-s.lastAddedNanos < minuteWindowNanos {
			return
		}
		m.requests -= s.requests
		m.tokens.used.subCounter(s.tokens.used)
		m.tokens.reserved.subCounter(s.tokens.reserved)
		m.head = (m.head + 1) % len(m.slots)
		m.numSlots--
	}
}

// currentSlot returns the 100 ms slot that counts usage at the time clock, in nanoseconds, and creates it if
// necessary. clock must never decrease.
func (m *slidingMinute) currentSlot(clock int64) *minuteSlot {
	index := clock / minuteSlotNanos
	if m.numSlots > 0 {
		if s := m.slot(m.numSlots - 1); s.intervalNumber == index {
			s.lastAddedNanos = clock
			return s
		}
	}
	if m.numSlots == len(m.slots) {
		m.grow()
	}
	m.numSlots++
	s := m.slot(m.numSlots - 1)
	*s = minuteSlot{intervalNumber: index, lastAddedNanos: clock}
	return s
}

func (m *slidingMinute) grow() {
	bigger := make([]minuteSlot, max(16, 2*len(m.slots)))
	for i := range m.numSlots {
		bigger[i] = *m.slot(i)
	}
	m.slots, m.head = bigger, 0
}

// find returns the slot of the 100 ms interval with the given number, or nil if it has left the one-minute window.
func (m *slidingMinute) find(index int64) *minuteSlot {
	lo, hi := 0, m.numSlots
	for lo < hi {
		mid := (lo + hi) / 2
		if m.slot(mid).intervalNumber < index {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	if lo < m.numSlots {
		if s := m.slot(lo); s.intervalNumber == index {
			return s
		}
	}
	return nil
}

// reserve counts requests and reserved tokens in the 100 ms slot of the time clock. It returns that slot's index,
// which is needed to correct the counts when the request ends.
func (m *slidingMinute) reserve(clock, requests, reserved int64) int64 {
	s := m.currentSlot(clock)
	s.requests += requests
	s.tokens.reserved.add(reserved)
	m.requests += requests
	m.tokens.reserved.add(reserved)
	return s.intervalNumber
}

// settle replaces reserved tokens by used tokens in the slot with the given index. It has no effect if
// the slot has expired.
func (m *slidingMinute) settle(index, reserved, used int64) {
	if s := m.find(index); s != nil {
		s.tokens.settle(reserved, used)
		m.tokens.settle(reserved, used)
	}
}

// uncountRequests subtracts canceled requests from the 100 ms slot with the given index, unless that slot has left
// the one-minute window.
func (m *slidingMinute) uncountRequests(index, requests int64) {
	if s := m.find(index); s != nil {
		s.requests -= requests
		m.requests -= requests
	}
}

// timeUntilRequestsExpire returns the time until n requests have left the window, or 0 if n is not positive.
func (m *slidingMinute) timeUntilRequestsExpire(clock, n int64) time.Duration {
	for i := 0; i < m.numSlots && n > 0; i++ {
		s := m.slot(i)
		n -= s.requests
		if n <= 0 {
			return time.Duration(s.lastAddedNanos + minuteWindowNanos - clock)
		}
	}
	return 0
}

// timeUntilTokensDropTo returns the time until the settled tokens in the window are at most target.
func (m *slidingMinute) timeUntilTokensDropTo(clock, target int64) time.Duration {
	used := m.tokens.used
	for i := 0; i < m.numSlots && used.remaining(target) < 0; i++ {
		s := m.slot(i)
		used.subCounter(s.tokens.used)
		if used.remaining(target) >= 0 {
			return time.Duration(s.lastAddedNanos + minuteWindowNanos - clock)
		}
	}
	return 0
}

// timeUntilNextExpiry returns the time until the oldest slot expires, or 0 if the window is empty.
func (m *slidingMinute) timeUntilNextExpiry(clock int64) time.Duration {
	if m.numSlots == 0 {
		return 0
	}
	return time.Duration(m.slot(0).lastAddedNanos + minuteWindowNanos - clock)
}

// timeUntilEmpty returns the time until all slots have expired.
func (m *slidingMinute) timeUntilEmpty(clock int64) time.Duration {
	if m.numSlots == 0 {
		return 0
	}
	return time.Duration(m.slot(m.numSlots-1).lastAddedNanos + minuteWindowNanos - clock)
}
