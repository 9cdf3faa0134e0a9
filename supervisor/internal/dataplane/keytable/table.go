package keytable

import (
	"encoding/binary"
	"sync"
	"sync/atomic"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
)

// Table maps the hashes of API keys to entries. It is safe for concurrent use.
type Table struct {
	hashTable atomic.Pointer[keyHashTable]

	mu        sync.Mutex  // held by Sync; readers never take it
	view      *state.View // state that the table mirrors; nil before the first Sync
	usedSlots int         // number of occupied slots in the hash table
	// Status and node of each tenant; the map is copied on write.
	tenants atomic.Pointer[map[bulkhead.TenantID]*TenantRoute]

	raftIndex         atomic.Uint64 // Raft index of the mirrored state
	changeBroadcaster broadcaster
}

// keyHashTable is an open-addressing hash table with linear probing that is at most half full. Probing
// starts at the first 8 bytes of the key's SHA-256, which need no further hashing. Entries are
// replaced but never removed, so a concurrent reader never finds a gap in a probe sequence.
type keyHashTable struct {
	indexMask uint64
	entries   []atomic.Pointer[Entry]
}

const minHashTableSlots = 1 << 10

// NewTable returns an empty table.
func NewTable() *Table {
	t := new(Table)
	t.hashTable.Store(newKeyHashTable(0))
	t.tenants.Store(&map[bulkhead.TenantID]*TenantRoute{})
	return t
}

// newKeyHashTable returns an empty hash table for n keys, with room for their number to double before it is more than
// half full.
func newKeyHashTable(n int) *keyHashTable {
	size := minHashTableSlots
	for size < 4*n {
		size *= 2
	}
	return &keyHashTable{uint64(size - 1), make([]atomic.Pointer[Entry], size)}
}

// Lookup returns the entry of the key with this SHA-256, nil if there is none.
// It does not allocate and never waits.
func (t *Table) Lookup(hash *[32]byte) *Entry {
	s := t.hashTable.Load()
	for i := probeStart(hash); ; i++ {
		e := s.entries[i&s.indexMask].Load()
		if e == nil || e.hash == *hash {
			return e
		}
	}
}

// Tenant returns the status and node assignment of an existing or deleted tenant, or nil if the tenant is
// unknown.
func (t *Table) Tenant(id bulkhead.TenantID) *TenantRoute { return (*t.tenants.Load())[id] }

// Len returns the number of keys, including revoked keys.
func (t *Table) Len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.usedSlots
}

func probeStart(hash *[32]byte) uint64 { return binary.LittleEndian.Uint64(hash[:8]) }

// put stores or replaces an entry and reports whether it is new. There must be
// a free slot.
func (s *keyHashTable) put(e *Entry) bool {
	for i := probeStart(&e.hash); ; i++ {
		at := &s.entries[i&s.indexMask]
		old := at.Load()
		if old == nil || old.hash == e.hash {
			at.Store(e)
			return old == nil
		}
	}
}

// Sync updates the table to the latest state. It applies the changes since the previous call, or
// rebuilds the table if the state's change history does not reach back that far. When Sync
// returns, every Lookup reflects at least that state. Concurrent calls are serialized.
func (t *Table) Sync(st *state.State) {
	t.mu.Lock()
	defer t.mu.Unlock()
	v := st.View()
	if v == t.view {
		return
	}
	if !t.applyChanges(v) {
		t.rebuild(v)
	}
	t.view = v
	t.raftIndex.Store(v.Index())
	t.changeBroadcaster.notifyAll()
}

// applyChanges updates the table incrementally from the last mirrored state to v. It returns
// false if that is not possible and the table must be rebuilt.
func (t *Table) applyChanges(v *state.View) bool {
	if t.view == nil {
		return false
	}
	complete := true
	hasHistory := v.Changes(t.view.Index(), func(keys []bulkhead.KeyID, tenants []bulkhead.TenantID, platform bool) {
		if !t.applyChange(v, keys, tenants, platform) {
			complete = false
		}
	})
	return hasHistory && complete
}

// applyChange updates the keys and tenants that one command changed. It reads their values from
// v, which may be newer than the command; the final result is the same. It returns false if an
// erasure has removed a key's hash, because the key's entry cannot be found without it.
func (t *Table) applyChange(v *state.View, keys []bulkhead.KeyID, tenants []bulkhead.TenantID, platform bool) (complete bool) {
	if platform {
		tenants = v.Tenants()
	}
	t.setTenants(v, tenants)
	complete = true
	for _, id := range keys {
		k, ok := v.Key(id)
		switch {
		case !ok:
		case len(k.Hash) == 0:
			complete = false
		default:
			t.add(newEntry(&k, t.route(v, k.Tenant)))
		}
	}
	return complete
}

// add inserts or replaces an entry. It first grows the table if it would become more than half full.
func (t *Table) add(e *Entry) {
	s := t.hashTable.Load()
	if 2*(t.usedSlots+1) > len(s.entries) {
		grown := newKeyHashTable(t.usedSlots + 1)
		for i := range s.entries {
			if old := s.entries[i].Load(); old != nil {
				grown.put(old)
			}
		}
		s = grown
		defer t.hashTable.Store(grown)
	}
	if s.put(e) {
		t.usedSlots++
	}
}

// rebuild builds a new table from v and then swaps it in atomically.
func (t *Table) rebuild(v *state.View) {
	known := make([]bulkhead.TenantID, 0)
	for id := range *t.tenants.Load() {
		known = append(known, id)
	}
	t.setTenants(v, append(known, v.Tenants()...))
	s, used := newKeyHashTable(v.KeyCount()), 0
	v.RangeKeys(func(k *command.Key) bool {
		if len(k.Hash) > 0 && s.put(newEntry(k, t.route(v, k.Tenant))) {
			used++
		}
		return true
	})
	t.usedSlots = used
	t.hashTable.Store(s)
}

// route returns the TenantRoute, which holds a tenant's status and node assignment, and creates it if
// necessary. Deleted tenants have one too, because their revoked keys stay in the table.
func (t *Table) route(v *state.View, id bulkhead.TenantID) *TenantRoute {
	if r := t.Tenant(id); r != nil {
		return r
	}
	t.setTenants(v, []bulkhead.TenantID{id})
	return t.Tenant(id)
}

// setTenants updates the TenantRoute of each tenant in ids from v, and creates missing ones. A tenant that is
// deleted or being erased counts as suspended. While it is being erased it stays assigned to its node, because
// its worker must export its data.
func (t *Table) setTenants(v *state.View, ids []bulkhead.TenantID) {
	present := *t.tenants.Load()
	grown := present
	for _, id := range ids {
		status := &tenantStatus{suspended: true, placement: Placement{Suspended: true}}
		if tenant, ok := v.Tenant(id); ok {
			status = &tenantStatus{configRevision: tenant.Rev, suspended: tenant.Suspended || tenant.Erasing, placement: Placement{
				Suspended: tenant.Suspended && !tenant.Erasing, Assigned: tenant.Assigned, Node: tenant.Node, Epoch: tenant.Epoch,
			}}
		}
		r := grown[id]
		if r == nil {
			if len(grown) == len(present) {
				grown = make(map[bulkhead.TenantID]*TenantRoute, len(present)+len(ids))
				for id, r := range present {
					grown[id] = r
				}
			}
			r = &TenantRoute{ID: id}
			grown[id] = r
		}
		r.setStatus(status)
	}
	if len(grown) != len(present) {
		t.tenants.Store(&grown)
	}
}
