package state

import (
	"encoding/binary"

	"github.com/bulkhead-ai/bulkhead"
)

// changeFeedLength is the maximum number of commands whose changes the feed stores.
const changeFeedLength = 1024

// changeFeed records the changes of the latest commands, so that readers can update their copies of
// the state incrementally. It is local to this node: snapshots do not contain it, and it is empty
// after a restore.
type changeFeed struct {
	byIndex          tree[*commandChanges] // by big-endian index
	droppedUpToIndex uint64                // changes up to this index are no longer stored
}

// commandChanges lists the API keys and tenants that one Raft command changed.
type commandChanges struct {
	keys            []bulkhead.KeyID
	tenants         []bulkhead.TenantID
	platformChanged bool // an object without a tenant changed, which raises every tenant's configuration revision
}

func (f changeFeed) add(index uint64, c *commandChanges) changeFeed {
	if len(c.keys) == 0 && len(c.tenants) == 0 && !c.platformChanged {
		return f
	}
	f.byIndex = f.byIndex.put(indexKey(index), c)
	if f.byIndex.len() > changeFeedLength {
		oldest := f.byIndex.firstKey()
		f.droppedUpToIndex = binary.BigEndian.Uint64([]byte(oldest))
		f.byIndex = f.byIndex.del(oldest)
	}
	return f
}

// Changes calls fn for each command after the index since that changed something. keys lists the
// keys that were created or changed. tenants lists the tenants whose record changed, including
// changes of their node and replicas, which do not raise Rev. platform is true if a platform object
// changed, which raises every tenant's Rev.
//
// Changes returns false without calling fn if it no longer has all changes since that index, or if
// a state was restored in between. The caller must then reread everything. For changes of nodes,
// see NodesRev.
func (v *View) Changes(since uint64, fn func(keys []bulkhead.KeyID, tenants []bulkhead.TenantID, platform bool)) bool {
	if since < v.changes.droppedUpToIndex || since > v.appliedIndex {
		return false
	}
	v.changes.byIndex.scan(indexKey(since+1), func(_ string, c *commandChanges) bool {
		fn(c.keys, c.tenants, c.platformChanged)
		return true
	})
	return true
}

// RestoreCount returns how many times an older state has been restored since this node started.
// When it increases, discard everything derived from earlier views, because epochs and revisions
// may have decreased.
func (v *View) RestoreCount() uint64 { return v.rollbackCount }

// changeFeedStartAfterRestore returns the log index up to which the list of recent changes (the change feed)
// counts as lost when the restored view v replaces old. The index is above every index that a reader of old
// can have seen, so that such readers reread the whole state. If old was empty, it is the index of v.
func (v *View) changeFeedStartAfterRestore(old *View) uint64 {
	if old.appliedIndex == 0 {
		return v.appliedIndex
	}
	return max(old.appliedIndex, v.appliedIndex) + 1
}

// indexKey encodes i as a tree key that sorts in numeric order.
func indexKey(i uint64) string {
	return string(binary.BigEndian.AppendUint64(nil, i))
}
