package idempotency

import (
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

const (
	// recordTTL is how long a key stays claimed after its request has ended.
	recordTTL = 24 * time.Hour

	// maxFinishedRequestRecords limits the number of records of ended requests. The oldest are evicted first.
	maxFinishedRequestRecords = 1 << 16

	// maxAlwaysStoredResponseBytes is the size up to which every response is stored. Larger responses share
	// a budget, so that they cannot push all other records out of the journal.
	maxAlwaysStoredResponseBytes = 16 << 10
)

// Record names the request that claimed a key, and locates its response in the journal. All fields
// are exported and have a fixed size, because encoding/binary encodes them.
type Record struct {
	Key          Key
	Request      [36]byte // the bulkhead.RequestID
	Ended        bool     // the request has finished and its usage has been recorded
	UpdatedAt    int64    // when the request began or, if Ended, when it ended; Unix milliseconds
	FirstSeq     uint64   // journal sequence number of the response's first chunk; 0 if none is stored
	Size         uint32   // size of the encoded response in bytes
	MissingBytes uint32   // bytes of the encoded response that have not been written yet
}

// RequestID returns the ID of the request that claimed the key.
func (r *Record) RequestID() bulkhead.RequestID { return bulkhead.RequestID(r.Request[:]) }

// largeResponseBytes returns how many bytes the record's response counts against the storage budget for large
// responses. Small responses count as 0.
func (r *Record) largeResponseBytes() int64 {
	if r.FirstSeq == 0 || r.Size <= maxAlwaysStoredResponseBytes {
		return 0
	}
	return int64(r.Size)
}

// Index holds the claimed idempotency keys of a tenant. It is safe for concurrent use.
//
// AddChunk, Finish and AppendRecords must be called under the journal's lock, while the
// corresponding record is appended, so that a replay of the journal produces the same index.
type Index struct {
	mu               sync.Mutex
	byKey            map[Digest]*Record
	runningByRequest map[bulkhead.RequestID]*Record
	// finishedRequestRecords is ordered oldest first. It may hold records whose key was since claimed again.
	finishedRequestRecords []*Record
	// largeResponseBytes is the total size of the stored responses in finishedRequestRecords that are larger than
	// maxAlwaysStoredResponseBytes.
	largeResponseBytes int64
}

// NewIndex returns an empty Index.
func NewIndex() *Index {
	return &Index{byKey: map[Digest]*Record{}, runningByRequest: map[bulkhead.RequestID]*Record{}}
}

// Claim claims key for a request and returns the new record with claimed set to true. If an earlier
// request with the same key and body has ended, it returns a copy of that request's record instead.
// It returns a *bulkhead.Error if the earlier request had another body or is still running.
//
// A key becomes free when its request ends without a charge, and otherwise after 24 hours or when
// 65,536 newer requests with a key have ended.
func (x *Index) Claim(key Key, request bulkhead.RequestID, now time.Time) (record *Record, claimed bool, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.evictLocked(now)

	earlier := x.byKey[key.ID]
	switch {
	case earlier == nil:
		record = &Record{Key: key, UpdatedAt: now.UnixMilli()}
		copy(record.Request[:], request)
		x.putLocked(record)
		return record, true, nil
	case earlier.Key.Body != key.Body:
		return nil, false, errKeyReused
	case !earlier.Ended:
		return nil, false, errKeyInUse(now.Sub(time.UnixMilli(earlier.UpdatedAt)))
	}
	snapshot := *earlier
	return &snapshot, false, nil
}

// errKeyInUse asks the client to wait for as long as the first request has been running.
func errKeyInUse(runningFor time.Duration) error {
	return bulkhead.CodeIdempotencyKeyInUse.Err().WithRetryAfter(min(max(runningFor, time.Second), time.Minute))
}

// evictLocked drops the ended records that have expired or exceed maxFinishedRequestRecords.
func (x *Index) evictLocked(now time.Time) {
	for len(x.finishedRequestRecords) > 0 {
		oldest := x.finishedRequestRecords[0]
		expired := now.Sub(time.UnixMilli(oldest.UpdatedAt)) > recordTTL
		if !expired && len(x.finishedRequestRecords) <= maxFinishedRequestRecords {
			return
		}
		x.finishedRequestRecords[0] = nil
		x.finishedRequestRecords = x.finishedRequestRecords[1:]
		x.largeResponseBytes -= oldest.largeResponseBytes()
		if x.byKey[oldest.Key.ID] == oldest {
			delete(x.byKey, oldest.Key.ID)
		}
	}
}

// putLocked adds r to the index and replaces an older record with the same idempotency key. It ignores r if the
// index already knows that the same request has ended, which happens when recovery reads a journal checkpoint that
// repeats earlier records.
func (x *Index) putLocked(r *Record) {
	if old := x.byKey[r.Key.ID]; old != nil {
		if old.Request == r.Request && old.Ended {
			return
		}
		delete(x.runningByRequest, old.RequestID())
	}
	x.byKey[r.Key.ID] = r
	if r.Ended {
		x.appendEndedLocked(r)
	} else {
		x.runningByRequest[r.RequestID()] = r
	}
}

func (x *Index) appendEndedLocked(r *Record) {
	x.finishedRequestRecords = append(x.finishedRequestRecords, r)
	x.largeResponseBytes += r.largeResponseBytes()
}

// AddChunk notes that the journal record seq holds a chunk of a running request's response.
func (x *Index) AddChunk(seq uint64, chunk Chunk) {
	x.mu.Lock()
	defer x.mu.Unlock()
	r := x.byKey[chunk.Key]
	if r == nil || r.Ended {
		return
	}
	if r.FirstSeq == 0 {
		r.FirstSeq = seq
		r.Size = uint32(len(chunk.Data) + chunk.Remaining)
	}
	r.MissingBytes = uint32(chunk.Remaining)
}

// Finish updates the index with a usage receipt. The last receipt of a request marks the request as ended, or
// frees its idempotency key if the request was certainly not charged. Receipts of earlier attempts are ignored.
func (x *Index) Finish(final *receipt.Receipt) {
	x.mu.Lock()
	defer x.mu.Unlock()
	r := x.runningByRequest[final.Request]
	if r == nil || !final.Final {
		return
	}

	served := final.Outcome == bulkhead.Served
	mayBeCharged := final.Unknown || final.Usage.Total() != 0 || final.Cost != 0
	if !served && !mayBeCharged {
		x.releaseLocked(final.Request)
		return
	}

	if !served || r.MissingBytes > 0 {
		r.FirstSeq = 0 // a partial response must never be replayed
	}
	delete(x.runningByRequest, final.Request)
	r.Ended, r.UpdatedAt = true, final.SettledAt
	x.appendEndedLocked(r)
}

// Release frees the key of a running request, if it has claimed one.
func (x *Index) Release(request bulkhead.RequestID) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.releaseLocked(request)
}

// ReleaseUnsent frees the keys of all running requests whose IDs are not in sent. After a crash,
// sent holds the requests that may have reached a provider.
func (x *Index) ReleaseUnsent(sent map[string]bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for request := range x.runningByRequest {
		if !sent[string(request)] {
			x.releaseLocked(request)
		}
	}
}

func (x *Index) releaseLocked(request bulkhead.RequestID) {
	if r := x.runningByRequest[request]; r != nil {
		delete(x.runningByRequest, request)
		delete(x.byKey, r.Key.ID)
	}
}

// HasRoom reports whether a response of size bytes may be stored, given a budget in bytes for all
// large responses.
func (x *Index) HasRoom(size int, budget int64) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return size <= maxAlwaysStoredResponseBytes || x.largeResponseBytes+int64(size) <= budget
}

// Records returns all records for AppendRecords: first the ended requests, oldest first, and then
// the running requests.
func (x *Index) Records() []*Record {
	x.mu.Lock()
	defer x.mu.Unlock()
	records := slices.Clone(x.finishedRequestRecords)
	for _, r := range x.runningByRequest {
		records = append(records, r)
	}
	return records
}
