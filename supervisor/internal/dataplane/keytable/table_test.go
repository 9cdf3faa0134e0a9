package keytable

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// testStateMachine applies commands to a state machine without Raft.
type testStateMachine struct {
	t         testing.TB
	st        *state.State
	raftIndex uint64
}

func newMachine(t testing.TB) *testStateMachine { return &testStateMachine{t: t, st: state.New()} }

func (m *testStateMachine) apply(cmd command.Command) {
	m.t.Helper()
	m.raftIndex++
	raw, err := state.Encode(cmd, fmt.Sprint("c", m.raftIndex), time.UnixMilli(1_700_000_000_000))
	if err != nil {
		m.t.Fatal(err)
	}
	env, err := state.Decode(raw)
	if err != nil {
		m.t.Fatal(err)
	}
	if _, err := m.st.Apply(m.raftIndex, env); err != nil {
		m.t.Fatal(err)
	}
}

func applyTenantCommand(name string) *command.Apply {
	id := bulkhead.TenantID(name)
	return &command.Apply{Upsert: []manifest.Object{
		{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: name}, Spec: &manifest.Tenant{Owner: "o@x.example", CostCenter: "CC-1"}},
		{Ref: manifest.Ref{Kind: manifest.KindProject, Tenant: id, Name: "chat"}, Spec: &manifest.Project{
			Environments: map[string]manifest.Environment{"prod": {}},
		}},
		{Ref: manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: id, Project: "chat", Name: "bot"},
			Spec: &manifest.ServiceAccount{Owner: "d@x.example"}},
	}}
}

func hashOf(id string) [32]byte { return sha256.Sum256([]byte(id)) }

func createKey(tenant, id string) *command.CreateKey {
	h := hashOf(id)
	return &command.CreateKey{Key: command.Key{
		ID: bulkhead.KeyID(id), Hash: h[:], Display: "bh_...", Tenant: bulkhead.TenantID(tenant),
		Project: "chat", Env: "prod", Account: "bot", ExpiresAt: 1_800_000_000_000,
	}}
}

func (t *Table) find(id string) *Entry {
	h := hashOf(id)
	return t.Lookup(&h)
}

func TestSyncCopiesAPIKeyAndTenantChangesFromClusterState(t *testing.T) {
	m, table := newMachine(t), NewTable()
	table.Sync(m.st)
	if table.find("k1") != nil || table.Len() != 0 {
		t.Fatal("an empty table finds a key")
	}
	m.apply(applyTenantCommand("acme"))
	m.apply(createKey("acme", "k1"))
	m.apply(createKey("acme", "k2"))
	table.Sync(m.st)
	e := table.find("k1")
	if e == nil || e.KeyID != "k1" || e.Tenant != "acme" || e.Project != "chat" || e.Env != "prod" || e.Account != "bot" || e.Revoked {
		t.Fatalf("entry %+v", e)
	}
	if tenant, _ := m.st.View().Tenant("acme"); e.Rev() != tenant.Rev || e.TenantSuspended() {
		t.Errorf("Rev %d, suspended %v; the state has %+v", e.Rev(), e.TenantSuspended(), tenant)
	}
	if e.Expired(time.UnixMilli(1_799_999_999_999)) || !e.Expired(time.UnixMilli(1_800_000_000_000)) {
		t.Error("the key expires at another time than it says")
	}
	if other := table.find("k2"); other.Route != e.Route || e.Route != table.Tenant("acme") {
		t.Error("two keys of a tenant have two routes")
	}
	route := e.Route

	m.apply(&command.RevokeKey{ID: "k1"})
	table.Sync(m.st)
	if e := table.find("k1"); e == nil || !e.Revoked || e.Route != route {
		t.Errorf("revoked key: %+v", e)
	}
	if e := table.find("k2"); e.Revoked {
		t.Error("another key was revoked too")
	}
	m.apply(&command.SetSuspended{Tenant: "acme", Suspended: true})
	table.Sync(m.st)
	if !table.find("k2").TenantSuspended() {
		t.Error("the tenant is not suspended")
	}
	before := table.find("k2").Rev()
	m.apply(&command.Apply{Upsert: []manifest.Object{{
		Ref: manifest.Ref{Kind: manifest.KindProvider, Name: "main"}, Spec: &manifest.Provider{Adapter: "echo"},
	}}})
	table.Sync(m.st)
	if got := table.find("k2").Rev(); got <= before || got != m.raftIndex {
		t.Errorf("Rev %d after a change of the platform at %d, before %d", got, m.raftIndex, before)
	}
}

func TestAPIKeyTableReportsDeletedTenantAsSuspended(t *testing.T) {
	m, table := newMachine(t), NewTable()
	m.apply(applyTenantCommand("acme"))
	m.apply(createKey("acme", "k1"))
	m.apply(&command.RevokeKey{ID: "k1"})
	apply := applyTenantCommand("acme")
	del := &command.Apply{}
	for _, o := range apply.Upsert {
		del.Delete = append(del.Delete, o.Ref)
	}
	m.apply(del)
	table.Sync(m.st) // This first Sync sees only the deleted tenant's revoked key.
	if e := table.find("k1"); e == nil || !e.Revoked || !e.TenantSuspended() {
		t.Errorf("key of a deleted tenant: %+v", e)
	}
}

// Whenever Sync is called, the table ends up equal to one that was built from the final state.
func TestIncrementalSyncMatchesFullRebuild(t *testing.T) {
	seeds := uint64(5)
	if testing.Short() {
		seeds = 1
	}
	for seed := range seeds {
		random := rand.New(rand.NewPCG(seed, 7))
		m, table := newMachine(t), NewTable()
		m.apply(applyTenantCommand("acme"))
		m.apply(applyTenantCommand("globex"))
		n := 0
		for range 1500 {
			switch random.IntN(4) {
			case 0, 1:
				n++
				m.apply(createKey([]string{"acme", "globex"}[random.IntN(2)], fmt.Sprint("k", n)))
			case 2:
				if n > 0 {
					m.apply(&command.RevokeKey{ID: bulkhead.KeyID(fmt.Sprint("k", 1+random.IntN(n)))})
				}
			case 3:
				m.apply(&command.SetSuspended{Tenant: "acme", Suspended: random.IntN(2) == 0})
			}
			if random.IntN(50) == 0 {
				table.Sync(m.st)
			}
		}
		table.Sync(m.st)
		fresh := NewTable()
		fresh.Sync(m.st)
		if table.Len() != n || fresh.Len() != n {
			t.Fatalf("%d keys, %d and %d in the tables", n, table.Len(), fresh.Len())
		}
		for i := range n {
			a, b := table.find(fmt.Sprint("k", i+1)), fresh.find(fmt.Sprint("k", i+1))
			if a == nil || b == nil {
				t.Fatalf("key %d is missing", i+1)
			}
			if a.Revoked != b.Revoked || a.Tenant != b.Tenant || a.TenantSuspended() != b.TenantSuspended() || a.Rev() != b.Rev() {
				t.Fatalf("key %d: followed %+v, rebuilt %+v", i+1, a, b)
			}
		}
	}
}

// A key's position in the hash table depends on the first 8 bytes of its SHA-256, but a lookup must match all 32.
func TestLookupComparesTheWholeHash(t *testing.T) {
	table := NewTable()
	e := &Entry{KeyID: "k1", hash: hashOf("k1")}
	table.add(e)
	for i := range 32 {
		h := hashOf("k1")
		h[i] ^= 1
		if got := table.Lookup(&h); got != nil {
			t.Errorf("a hash that differs in byte %d finds %s", i, got.KeyID)
		}
	}
	twin := &Entry{KeyID: "twin", hash: e.hash}
	twin.hash[31] ^= 1 // The hash differs only in its last byte, so probing starts at the same slot.
	table.add(twin)
	h := twin.hash
	if table.Lookup(&h) != twin || table.find("k1") != e {
		t.Error("two keys with the same first slot are confused")
	}
}

func TestAPIKeyTableIsRebuiltAfterSnapshotRestore(t *testing.T) {
	m, table := newMachine(t), NewTable()
	m.apply(applyTenantCommand("acme"))
	m.apply(createKey("acme", "k1"))
	for range 2 { // Bring the two state machines to the same Raft index.
		m.apply(&command.SetSuspended{Tenant: "acme"})
	}
	table.Sync(m.st)
	route := table.Tenant("acme")
	other := newMachine(t) // the source of an unrelated snapshot
	other.apply(applyTenantCommand("globex"))
	other.apply(createKey("globex", "k2"))
	other.apply(&command.SetSuspended{Tenant: "globex", Suspended: true})
	other.apply(&command.SetSuspended{Tenant: "globex", Suspended: false})
	var raw bytes.Buffer
	if _, err := other.st.View().WriteTo(&raw); err != nil {
		t.Fatal(err)
	}
	if err := m.st.Restore(&raw); err != nil {
		t.Fatal(err)
	}
	table.Sync(m.st)
	if table.find("k1") != nil || table.find("k2") == nil || table.Len() != 1 {
		t.Error("the table does not mirror the restored state")
	}
	if !route.Suspended() {
		t.Error("a tenant that the restored state does not know is still served")
	}
}

func TestAPIKeyLookupIsSafeWhileTableIsBeingUpdated(t *testing.T) {
	m, table := newMachine(t), NewTable()
	m.apply(applyTenantCommand("acme"))
	m.apply(createKey("acme", "k0"))
	table.Sync(m.st)
	stop := make(chan struct{})
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				if e := table.find("k0"); e == nil || e.TenantSuspended() {
					t.Error("a key vanished while the table grew")
					return
				}
			}
		})
	}
	for i := range 2000 { // The table grows twice.
		m.apply(createKey("acme", fmt.Sprint("k", i+1)))
		table.Sync(m.st)
	}
	close(stop)
	readers.Wait()
}

// newFilledTables adds n keys to a Table and to a Go map, and returns their hashes in random order.
func newFilledTables(n int) (*Table, map[[32]byte]*Entry, [][32]byte) {
	table, reference := NewTable(), make(map[[32]byte]*Entry, n)
	hashes := make([][32]byte, n)
	route := &TenantRoute{ID: "acme"}
	route.status.Store(&tenantStatus{configRevision: 1})
	table.hashTable.Store(newKeyHashTable(n))
	var buf [8]byte
	for i := range n {
		binary.LittleEndian.PutUint64(buf[:], uint64(i))
		hashes[i] = sha256.Sum256(buf[:])
		e := &Entry{KeyID: "k", Tenant: "acme", Route: route, hash: hashes[i]}
		table.add(e)
		reference[hashes[i]] = e
	}
	rand.New(rand.NewPCG(1, 2)).Shuffle(n, func(i, j int) { hashes[i], hashes[j] = hashes[j], hashes[i] })
	return table, reference, hashes
}

func TestLookupDoesNotAllocate(t *testing.T) {
	table, _, hashes := newFilledTables(10_000)
	absent := hashOf("absent")
	i := 0
	if n := testing.AllocsPerRun(10_000, func() {
		i++
		e := table.Lookup(&hashes[i%len(hashes)])
		if e == nil || e.TenantSuspended() || table.Lookup(&absent) != nil {
			t.Fatal("wrong entry")
		}
	}); n != 0 {
		t.Errorf("%v allocations a look-up", n)
	}
}

// The time limit for a lookup is relative to a Go map in the same run, because machines differ and may be
// busy.
func TestLookupIsNoSlowerThanAMap(t *testing.T) {
	if testing.Short() {
		t.Skip("fills a million keys")
	}
	if raceDetector {
		t.Skip("the race detector would time itself: it slows atomic loads down, not map reads")
	}
	table, reference, hashes := newFilledTables(1_000_000)
	best := func(lookup func(h *[32]byte) *Entry) time.Duration {
		least := time.Duration(1 << 62)
		for range 5 {
			began := time.Now()
			for i := range 200_000 {
				if lookup(&hashes[i]) == nil {
					t.Fatal("a key is missing")
				}
			}
			least = min(least, time.Since(began))
		}
		return least
	}
	own := best(table.Lookup)
	plain := best(func(h *[32]byte) *Entry { return reference[*h] })
	t.Logf("1M keys: %d ns a look-up, a Go map %d ns", own.Nanoseconds()/200_000, plain.Nanoseconds()/200_000)
	if own > 2*plain {
		t.Errorf("a look-up takes %v, in a Go map %v", own/200_000, plain/200_000)
	}
}

func BenchmarkLookup1M(b *testing.B) {
	table, reference, hashes := newFilledTables(1_000_000)
	b.Run("table", func(b *testing.B) {
		b.ReportAllocs()
		for i := 0; b.Loop(); i++ {
			if table.Lookup(&hashes[i%len(hashes)]) == nil {
				b.Fatal("missing")
			}
		}
	})
	b.Run("table and tenant", func(b *testing.B) {
		b.ReportAllocs()
		for i := 0; b.Loop(); i++ {
			if table.Lookup(&hashes[i%len(hashes)]).TenantSuspended() {
				b.Fatal("suspended")
			}
		}
	})
	b.Run("map", func(b *testing.B) {
		for i := 0; b.Loop(); i++ {
			if reference[hashes[i%len(hashes)]] == nil {
				b.Fatal("missing")
			}
		}
	})
	b.Run("grow", func(b *testing.B) {
		for b.Loop() {
			b.StopTimer()
			s := table.hashTable.Load()
			b.StartTimer()
			grown := newKeyHashTable(len(s.entries) / 2)
			for i := range s.entries {
				if e := s.entries[i].Load(); e != nil {
					grown.put(e)
				}
			}
		}
	})
}
