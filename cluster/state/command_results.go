package state

import (
	"encoding/json"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
)

// These constants limit the cache of command results, which lets a proposer safely retry a command
// under the same ID. Rejections are not cached: they change nothing, so a retry is simply evaluated
// again. The results of idempotent commands are not cached either.
const (
	resultCacheLen   = 4096
	resultCacheBytes = 16 << 20
)

// resultCache holds the results of the latest commands. It is immutable.
type resultCache struct {
	byID       tree[*cachedResult]
	idsByIndex tree[string] // command IDs keyed by big-endian log index, oldest first
	sizeBytes  int
}

// cachedResult is the stored result of an applied command.
type cachedResult struct {
	ID     string          `json:"id"`
	Index  uint64          `json:"index"`
	Type   byte            `json:"type"`
	Sum    []byte          `json:"sum"`
	Result json.RawMessage `json:"result"`

	Tenant bulkhead.TenantID `json:"tenant,omitempty"` // tenant whose secrets are in Result, if any
}

// size returns the approximate memory use of the entry in bytes.
func (d *cachedResult) size() int { return len(d.ID) + len(d.Result) + 128 }

// add returns the cache with d added and with the oldest results evicted as needed.
func (w resultCache) add(d *cachedResult) resultCache {
	w.byID = w.byID.put(d.ID, d)
	w.idsByIndex = w.idsByIndex.put(indexKey(d.Index), d.ID)
	w.sizeBytes += d.size()
	for w.byID.len() > resultCacheLen || (w.sizeBytes > resultCacheBytes && w.byID.len() > 1) {
		oldest := w.idsByIndex.firstKey()
		id, _ := w.idsByIndex.get(oldest)
		old, _ := w.byID.get(id)
		w.idsByIndex = w.idsByIndex.del(oldest)
		w.byID = w.byID.del(id)
		w.sizeBytes -= old.size()
	}
	return w
}

// replace returns the cache with d in place of the result that has the same ID.
func (w resultCache) replace(d *cachedResult) resultCache {
	old, _ := w.byID.get(d.ID)
	w.sizeBytes += d.size() - old.size()
	w.byID = w.byID.put(d.ID, d)
	return w
}

// lookup returns the cached result of a repeated command and reports whether its ID is in the
// cache. It returns an error if the ID was used for a different command, whose result would wrongly
// suggest that this command was applied.
func (w resultCache) lookup(row *commandDef, env *Envelope) (result any, known bool, err error) {
	d, ok := w.byID.get(env.ID)
	if !ok {
		return nil, false, nil
	}
	if d.Type != row.number || string(d.Sum) != string(env.Sum[:]) {
		return nil, true, bulkhead.NewError(bulkhead.CodeCommandIDReused,
			"This idempotency key was already used for a different change. Use a new key for each change.")
	}
	result, err = d.decode()
	return result, true, err
}

// decode returns the cached result as the result type of its command.
func (d *cachedResult) decode() (any, error) {
	row := commandDefByNumber(d.Type)
	if row == nil || row.isIdempotent {
		return nil, fmt.Errorf("result of command %s: type %d has no cached results", d.ID, d.Type)
	}
	result, err := row.decodeResult(d.Result)
	if err != nil {
		return nil, fmt.Errorf("result of command %s: %w", d.ID, err)
	}
	return result, nil
}
