package limits

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// snapshotVersion is the first byte of a snapshot. All other integers are varints.
//
//	snapshot:     version | clock | last advance | wall clock | day | month | next ID
//	              | count | buckets | count | open reservations
//	bucket:       bucket ID | GCRA due | GCRA base | day window | month window | count | slots
//	bucket ID:    level (1 byte) | project | name
//	window:       key | requests | used tokens (hi, lo) | used cost (hi, lo)
//	slot:         index | last addition | requests | used tokens (hi, lo)
//	reservation:  ID | project | env | account | retry | tokens | cost | 4 base shares
//	              | count | (bucket ID | share) for each policy and key
//	share:        day key | month key | slot | extension slot | extension tokens | GCRA base
//
// Reserved amounts are not stored in the buckets, because they follow from the open reservations.
// The snapshot has no checksum, because the caller encrypts and authenticates it.
const snapshotVersion = 1

// Snapshot encodes all counters and open reservations.
//
// To make a checkpoint, first read the journal's position, then take the snapshot, and on recovery
// replay from that position. Reserve precedes the intent record and Settle precedes the receipt, so
// the snapshot includes every earlier record. Later records that it also includes are skipped by ID.
func (l *Limiter) Snapshot() []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := []byte{snapshotVersion}
	for _, v := range [...]int64{l.clockNanos, unixNano(l.clockAdvancedAt), l.cal.latestUnixNanos, l.cal.dayYYYYMMDD, l.cal.monthYYYYMM} {
		b = binary.AppendVarint(b, v)
	}
	b = binary.AppendUvarint(b, l.nextReservationID)

	buckets := slices.SortedFunc(maps.Values(l.buckets), func(a, b *bucket) int {
		return compareBucketIDs(a.id, b.id)
	})
	buckets = slices.DeleteFunc(buckets, func(bkt *bucket) bool { return bkt.day == nil })
	b = binary.AppendUvarint(b, uint64(len(buckets)))
	for _, bkt := range buckets {
		bkt.minuteWindow.expire(l.clockNanos)
		b = appendBucket(b, bkt)
	}

	ids := slices.Sorted(maps.Keys(l.openReservations))
	b = binary.AppendUvarint(b, uint64(len(ids)))
	for _, id := range ids {
		b = l.appendReservation(b, l.openReservations[id])
	}
	return b
}

func unixNano(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func appendCounter(b []byte, s counter128) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, s.hi), s.lo)
}

func appendBucket(b []byte, bkt *bucket) []byte {
	b = append(b, byte(bkt.id.Level))
	b = appendString(b, bkt.id.Project)
	b = appendString(b, bkt.id.Name)
	b = binary.AppendVarint(b, bkt.burstLimiter.nextArrivalNanos)
	b = binary.AppendVarint(b, bkt.burstLimiter.busyPeriodStartNanos)
	for _, w := range [...]*calendarWindow{bkt.day, bkt.month} {
		b = binary.AppendVarint(b, w.dayOrMonthNumber)
		b = binary.AppendVarint(b, w.requests)
		b = appendCounter(b, w.tokens.used)
		b = appendCounter(b, w.cost.used)
	}
	b = binary.AppendUvarint(b, uint64(bkt.minuteWindow.numSlots))
	for i := range bkt.minuteWindow.numSlots {
		s := bkt.minuteWindow.slot(i)
		b = binary.AppendVarint(b, s.intervalNumber)
		b = binary.AppendVarint(b, s.lastAddedNanos)
		b = binary.AppendVarint(b, s.requests)
		b = appendCounter(b, s.tokens.used)
	}
	return b
}

func (l *Limiter) appendReservation(b []byte, r *Reservation) []byte {
	b = binary.AppendUvarint(b, r.ID)
	b = appendString(b, r.request.Project)
	b = appendString(b, r.request.Env)
	b = appendString(b, r.request.Account)
	b = binary.AppendVarint(b, 1-r.requestCount())
	b = binary.AppendVarint(b, r.tokens)
	b = binary.AppendVarint(b, int64(r.cost))
	base := len(r.inlineBucketReservations)
	for i := range r.bucketReservations[:base] {
		b = appendBucketReservation(b, &r.bucketReservations[i])
	}
	var optional []*bucketReservation
	for i := base; i < len(r.bucketReservations); i++ {
		if s := &r.bucketReservations[i]; l.buckets[s.bucket.id] == s.bucket { // skip buckets that have been dropped
			optional = append(optional, s)
		}
	}
	b = binary.AppendUvarint(b, uint64(len(optional)))
	for _, s := range optional {
		b = append(b, byte(s.bucket.id.Level))
		b = appendString(b, s.bucket.id.Project)
		b = appendString(b, s.bucket.id.Name)
		b = appendBucketReservation(b, s)
	}
	return b
}

func appendBucketReservation(b []byte, s *bucketReservation) []byte {
	for _, v := range [...]int64{s.day.dayOrMonthNumber, s.month.dayOrMonthNumber, s.initialMinuteSlotIndex,
		s.extensionMinuteSlotIndex, s.tokensAddedDuringStream, s.burstPeriodStartNanos} {
		b = binary.AppendVarint(b, v)
	}
	return b
}

// Restore loads the counters of a snapshot into a limiter that was just created by New. The limits
// remain those of the tenant configuration. After an error, the limiter must not be used.
func (l *Limiter) Restore(snapshot []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	d := snapshotDecoder{b: snapshot}
	if version := d.byte(); version != snapshotVersion {
		return fmt.Errorf("restore limits: snapshot version is %d, want %d", version, snapshotVersion)
	}
	l.clockNanos = d.nonNegative()
	if last := d.varint(); last != 0 {
		l.clockAdvancedAt = time.Unix(0, last)
	}
	l.cal.latestUnixNanos = d.varint()
	l.cal.dayYYYYMMDD = d.varint()
	l.cal.monthYYYYMM = d.varint()
	l.cal.started = l.cal.latestUnixNanos != 0
	l.cal.dayEndNanos = 0 // recompute the day in the currently configured time zone
	l.nextReservationID = d.uvarint()
	l.firstReservationIDAfterSnapshot = l.nextReservationID

	policyLimits := l.removePolicyBuckets()
	for n := d.uvarint(); n > 0 && d.err == nil; n-- {
		d.bucket(l)
	}
	l.dropPoliciesExcept(policyLimits)
	for n := d.uvarint(); n > 0 && d.err == nil; n-- {
		d.reservation(l)
	}
	if d.err == nil {
		l.setPolicyLimits(policyLimits) // also creates the buckets of policies that are not in the snapshot
	}
	if d.err == nil && len(d.b) > 0 {
		d.err = errMalformedSnapshot
	}
	if d.err != nil {
		return fmt.Errorf("restore limits: %w", d.err)
	}
	return nil
}

var errMalformedSnapshot = errors.New("malformed snapshot")

// snapshotDecoder reads a snapshot. After an error, every read returns zero.
type snapshotDecoder struct {
	b   []byte
	err error
}

func (d *snapshotDecoder) fail() {
	d.err = errMalformedSnapshot
	d.b = nil
}

func (d *snapshotDecoder) byte() byte {
	if len(d.b) == 0 {
		d.fail()
		return 0
	}
	c := d.b[0]
	d.b = d.b[1:]
	return c
}

func (d *snapshotDecoder) varint() int64 {
	v, n := binary.Varint(d.b)
	if n <= 0 {
		d.fail()
		return 0
	}
	d.b = d.b[n:]
	return v
}

// nonNegative reads a varint that must not be negative.
func (d *snapshotDecoder) nonNegative() int64 {
	v := d.varint()
	if v < 0 {
		d.fail()
		return 0
	}
	return v
}

func (d *snapshotDecoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.b)
	if n <= 0 {
		d.fail()
		return 0
	}
	d.b = d.b[n:]
	return v
}

func (d *snapshotDecoder) string() string {
	n := d.uvarint()
	if n > uint64(len(d.b)) {
		d.fail()
		return ""
	}
	s := string(d.b[:n])
	d.b = d.b[n:]
	return s
}

func (d *snapshotDecoder) counter() counter128 { return counter128{d.uvarint(), d.uvarint()} }

// bucket reads a bucket's counters into l.
func (d *snapshotDecoder) bucket(l *Limiter) {
	id := BucketID{Level(d.byte()), d.string(), d.string()}
	if id.Level > Key {
		d.fail()
		return
	}
	b := l.bucket(id)
	b.burstLimiter = gcra{nextArrivalNanos: d.varint(), busyPeriodStartNanos: d.varint()}
	b.day, b.month = d.window(), d.window()
	var previous int64 = -1
	for n := d.uvarint(); n > 0 && d.err == nil; n-- {
		index := d.nonNegative()
		last := d.nonNegative()
		requests := d.nonNegative()
		used := d.counter()
		if index <= previous || last/minuteSlotNanos != index || last > l.clockNanos {
			d.fail()
			return
		}
		previous = index
		s := b.minuteWindow.currentSlot(last)
		s.requests, s.tokens.used = requests, used
		b.minuteWindow.requests += requests
		b.minuteWindow.tokens.used = b.minuteWindow.tokens.used.plus(used)
	}
}

func (d *snapshotDecoder) window() *calendarWindow {
	w := &calendarWindow{dayOrMonthNumber: d.varint(), requests: d.nonNegative()}
	w.tokens.used, w.cost.used = d.counter(), d.counter()
	return w
}

// reservation reads an open reservation and adds it to l.
func (d *snapshotDecoder) reservation(l *Limiter) {
	r := &Reservation{ID: d.uvarint()}
	r.request = Request{Scope: Scope{Project: d.string(), Env: d.string(), Account: d.string()}, Retry: d.varint() != 0}
	r.tokens, r.cost = d.nonNegative(), bulkhead.Money(d.nonNegative())
	r.bucketReservations = r.inlineBucketReservations[:0]
	for _, id := range BaseBuckets(r.request.Scope) {
		d.bucketReservation(r, l.bucket(id))
	}
	for n := d.uvarint(); n > 0 && d.err == nil; n-- {
		id := BucketID{Level: Level(d.byte())}
		id.Project, id.Name = d.string(), d.string()
		d.bucketReservation(r, l.buckets[id])
	}
	if d.err != nil {
		return
	}
	if _, twice := l.openReservations[r.ID]; twice || r.ID >= l.nextReservationID {
		d.fail()
		return
	}
	l.openReservations[r.ID] = r
}

// bucketReservation reads in which time windows of the bucket b the reservation r is counted, and restores that. b is
// nil if the bucket no longer exists.
func (d *snapshotDecoder) bucketReservation(r *Reservation, b *bucket) {
	day, month := d.varint(), d.varint()
	s := bucketReservation{
		initialMinuteSlotIndex:   d.varint(),
		extensionMinuteSlotIndex: d.varint(),
		tokensAddedDuringStream:  d.nonNegative(),
		burstPeriodStartNanos:    d.varint(),
	}
	if d.err != nil || s.tokensAddedDuringStream > r.tokens {
		d.fail()
		return
	}
	if b != nil {
		s.restore(r, b, day, month)
		r.bucketReservations = append(r.bucketReservations, s)
	}
}

// restore reconnects s, read from a snapshot, to the bucket b and to its counters for the given day (YYYYMMDD) and
// month (YYYYMM). If that day or month has already ended, s gets separate counters that affect no limit.
func (s *bucketReservation) restore(r *Reservation, b *bucket, day, month int64) {
	s.bucket = b
	s.day, s.month = b.day, b.month
	if s.day == nil || s.day.dayOrMonthNumber != day {
		s.day = &calendarWindow{dayOrMonthNumber: day, requests: r.requestCount()}
	}
	if s.month == nil || s.month.dayOrMonthNumber != month {
		s.month = &calendarWindow{dayOrMonthNumber: month, requests: r.requestCount()}
	}
	s.restoreReservedAmounts(r)
}

// restoreReservedAmounts adds the tokens and cost that r holds to the minute, day and month counters of s after a
// snapshot was loaded. It leaves the request counts alone, because the snapshot already includes r in them.
func (s *bucketReservation) restoreReservedAmounts(r *Reservation) {
	b := s.bucket
	b.inFlight += r.requestCount()
	for _, w := range [...]*calendarWindow{s.day, s.month} {
		w.reserve(0, r.tokens, int64(r.cost))
	}
	hold := func(at, tokens int64) {
		if slot := b.minuteWindow.find(at); slot != nil {
			slot.tokens.reserved.add(tokens)
			b.minuteWindow.tokens.reserved.add(tokens)
		}
	}
	hold(s.initialMinuteSlotIndex, r.tokens-s.tokensAddedDuringStream)
	if s.tokensAddedDuringStream > 0 {
		hold(s.extensionMinuteSlotIndex, s.tokensAddedDuringStream)
	}
}
