package idempotency

import (
	"slices"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

func testKey(n byte) Key { return Key{ID: Digest{n}} }

// claimAndFinish claims key n and ends its request with a stored response of the given size.
func claimAndFinish(t *testing.T, x *Index, n byte, size int, now time.Time) {
	t.Helper()
	r, claimed, err := x.Claim(testKey(n), bulkhead.NewRequestID(now), now)
	if !claimed {
		t.Fatalf("key %d is in use: %v", n, err)
	}
	x.AddChunk(1, Chunk{Key: r.Key.ID, Data: make([]byte, size)})
	x.Finish(&receipt.Receipt{Request: r.RequestID(), Final: true, Outcome: bulkhead.Served, SettledAt: now.UnixMilli()})
}

// isClaimed reports whether an earlier request holds key n.
func isClaimed(x *Index, n byte, now time.Time) bool {
	id := bulkhead.NewRequestID(now)
	_, claimed, _ := x.Claim(testKey(n), id, now)
	x.Release(id)
	return !claimed
}

func TestIdempotencyKeyAndItsResponseStorageAreFreedAfterADay(t *testing.T) {
	const budget = 100 << 10
	x, now := NewIndex(), time.Now().Truncate(time.Second)
	claimAndFinish(t, x, 0, 60<<10, now)
	if !x.HasRoom(40<<10, budget) || x.HasRoom(41<<10, budget) || !x.HasRoom(maxAlwaysStoredResponseBytes, 0) {
		t.Error("large responses must fit into the budget, and small responses need not")
	}
	if !isClaimed(x, 0, now.Add(recordTTL)) || isClaimed(x, 0, now.Add(recordTTL+time.Second)) {
		t.Error("a key must stay claimed for exactly one day")
	}
	if !x.HasRoom(budget, budget) {
		t.Error("an evicted response still counts against the budget")
	}
}

func TestOldestIdempotencyKeysAreEvictedFirst(t *testing.T) {
	x, now := NewIndex(), time.Now()
	for n := range byte(3) {
		claimAndFinish(t, x, n, 1, now)
	}
	filler := &Record{Key: testKey(255), Ended: true, UpdatedAt: now.UnixMilli()}
	x.finishedRequestRecords = append(x.finishedRequestRecords, slices.Repeat([]*Record{filler}, maxFinishedRequestRecords-1)...)
	if isClaimed(x, 0, now) || isClaimed(x, 1, now) || !isClaimed(x, 2, now) {
		t.Error("exactly the two oldest keys must be evicted")
	}
}
