package accounting

import (
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

const (
	claimTime = 24 * time.Hour // how long a claim holds after its request has ended
	maxClaims = 1 << 16        // ended claims; the oldest are forgotten first

	// smallAnswer is the size in bytes up to which every answer is kept. Larger ones
	// share a part of the journal's quota, so that they cannot push all records out of it.
	smallAnswer = 16 << 10
)

// IdempotencyKey identifies a request that its client may send several times, and that must be
// charged once.
type IdempotencyKey struct {
	Key  [16]byte // digest of the idempotency key and of who sent it
	Body [16]byte // digest of what was sent
}

// IdempotencyRecord says which request was the first with an idempotency key, and where the journal
// has its answer. All fields have a fixed size: encoding/binary reads and writes them.
type IdempotencyRecord struct {
	IdempotencyKey
	Request [36]byte // bulkhead.RequestID
	Ended   bool     // it has its final receipt
	At      int64    // when it began, or ended; Unix milliseconds
	First   uint64   // record with the first part of the answer; 0 = not kept
	Size    uint32   // of the answer in bytes
	Missing uint32   // bytes of the answer that no part has brought yet
}

// claims is the index of all claims. It changes with the records of the journal, under
// the journal's lock, so that a replay of the records makes the same index.
type claims struct {
	mu    sync.Mutex
	keys  map[[16]byte]*IdempotencyRecord           // by Once.Key
	open  map[bulkhead.RequestID]*IdempotencyRecord // their requests have not ended
	ended []*IdempotencyRecord                      // oldest first; some may have lost their key to another request
	large int64                                     // bytes of all ended answers that are not small
}

func newClaims() claims {
	return claims{keys: map[[16]byte]*IdempotencyRecord{}, open: map[bulkhead.RequestID]*IdempotencyRecord{}}
}

// take makes a claim for a request and returns it. If another request has one with the
// same key, it returns nil and a copy of that one.
func (k *claims) take(id IdempotencyKey, request bulkhead.RequestID, now time.Time) (mine *IdempotencyRecord, old IdempotencyRecord) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for len(k.ended) > maxClaims || len(k.ended) > 0 && now.Sub(time.UnixMilli(k.ended[0].At)) > claimTime {
		c := k.ended[0]
		k.ended[0], k.ended = nil, k.ended[1:]
		k.large -= c.large()
		if k.keys[c.Key] == c {
			delete(k.keys, c.Key)
		}
	}
	if c := k.keys[id.Key]; c != nil {
		return nil, *c
	}
	c := &IdempotencyRecord{IdempotencyKey: id, At: now.UnixMilli()}
	copy(c.Request[:], request)
	k.putLocked(c)
	return c, old
}

func (c *IdempotencyRecord) request() bulkhead.RequestID { return bulkhead.RequestID(c.Request[:]) }

// large returns the size of the answer if it is kept and not small, else 0.
func (c *IdempotencyRecord) large() int64 {
	if c.First == 0 || c.Size <= smallAnswer {
		return 0
	}
	return int64(c.Size)
}

// putLocked adds a claim. It replaces an older one with the same key.
func (k *claims) putLocked(c *IdempotencyRecord) {
	if old := k.keys[c.Key]; old != nil {
		if old.Request == c.Request && old.Ended {
			return
		}
		delete(k.open, old.request())
	}
	k.keys[c.Key] = c
	if c.Ended {
		k.endLocked(c)
	} else {
		k.open[c.request()] = c
	}
}

func (k *claims) endLocked(c *IdempotencyRecord) {
	k.ended = append(k.ended, c)
	k.large += c.large()
}

// part notes that record seq holds size bytes of the answer to an open claim, and that
// missing bytes follow in later records.
func (k *claims) part(key [16]byte, seq uint64, size, missing int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	c := k.keys[key]
	if c == nil || c.Ended {
		return
	}
	if c.First == 0 {
		c.First, c.Size = seq, uint32(size+missing)
	}
	c.Missing = uint32(missing)
}

// end ends the claim of the request that r is the receipt of, if it has one and r is its
// last. A request that was certainly not charged gives its key back.
func (k *claims) end(r *receipt.Receipt) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.open) == 0 || !r.Final {
		return
	}
	c := k.open[r.Request]
	switch {
	case c == nil:
		return
	case r.Outcome != bulkhead.Served && !r.Unknown && r.Usage.Total() == 0 && r.Cost == 0:
		k.forgetLocked(r.Request)
		return
	case r.Outcome != bulkhead.Served || c.Missing > 0:
		c.First = 0
	}
	delete(k.open, r.Request)
	c.Ended, c.At = true, r.SettledAt
	k.endLocked(c)
}

// forget gives back the key of a request that is open, if it has one.
func (k *claims) forget(id bulkhead.RequestID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.forgetLocked(id)
}

func (k *claims) forgetLocked(id bulkhead.RequestID) {
	if c := k.open[id]; c != nil {
		delete(k.open, id)
		delete(k.keys, c.Key)
	}
}

// keepOpen forgets all open claims but those of the given requests.
func (k *claims) keepOpen(sent map[string]bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for id := range k.open {
		if !sent[string(id)] {
			k.forgetLocked(id)
		}
	}
}

// hasRoom reports whether an answer of size bytes may be kept, if large ones may take
// budget bytes.
func (k *claims) hasRoom(size int, budget int64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return size <= smallAnswer || k.large+int64(size) <= budget
}

// partHead is the size of the fixed part of a journal.KindStoredResponse record:
//
//	| key (16) | bytes that follow in later records (4) | next bytes of the response |
//
// A journal.KindIdempotency record is a sequence of encoded IdempotencyRecords. One is written
// before the intent of its request. Every checkpoint writes all of them again, because recovery
// does not read the records before the checkpoint.
const partHead = 16 + 4

var claimSize = binary.Size(IdempotencyRecord{})

// follow updates the index from the next record of a replay. Receipts go to end.
func (k *claims) follow(r journal.Record) {
	if key, missing, part, ok := parsePart(r); ok {
		k.part(key, r.Seq, len(part), missing)
		return
	}
	if r.Kind != journal.KindIdempotency {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for b := range slices.Chunk(r.Data, claimSize) {
		c := new(IdempotencyRecord)
		if _, err := binary.Decode(b, binary.BigEndian, c); err == nil { // fails only if b is short
			k.putLocked(c)
		}
	}
}

func appendPart(dst []byte, key [16]byte, missing int, part []byte) []byte {
	dst = append(dst, key[:]...)
	return append(binary.BigEndian.AppendUint32(dst, uint32(missing)), part...)
}

func parsePart(r journal.Record) (key [16]byte, missing int, part []byte, ok bool) {
	b := r.Data
	if r.Kind != journal.KindStoredResponse || len(b) < partHead {
		return key, 0, nil, false
	}
	return [16]byte(b), int(binary.BigEndian.Uint32(b[16:])), b[partHead:], true
}

// all returns the claims that are in force now, those of ended requests in their order.
func (k *claims) all() []*IdempotencyRecord {
	k.mu.Lock()
	defer k.mu.Unlock()
	out := slices.Clone(k.ended)
	for _, c := range k.open {
		out = append(out, c)
	}
	return out
}

// append encodes those of list that are still in force, as they are now.
func (k *claims) append(dst []byte, list []*IdempotencyRecord) []byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, c := range list {
		if k.keys[c.Key] == c {
			dst, _ = binary.Append(dst, binary.BigEndian, c) // cannot fail: all sizes are fixed
		}
	}
	return dst
}
