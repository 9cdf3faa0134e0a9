package keytable

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// A tenant that is being erased rejects requests but stays assigned to its node, because its worker must
// export its data.
func TestTenantIsSuspendedWhileItsDataIsBeingErased(t *testing.T) {
	m, table := newMachine(t), NewTable()
	m.apply(applyTenantCommand("acme"))
	m.apply(applyTenantCommand("globex"))
	m.apply(createKey("acme", "k1"))
	table.Sync(m.st)
	m.apply(&command.BeginErasure{ID: "e1", Tenant: "acme", Reason: "left", By: "admin@x.example"})
	for name, table := range map[string]*Table{"one that follows": table, "a new one": NewTable()} {
		table.Sync(m.st)
		r := table.Tenant("acme")
		if !r.Suspended() || r.Placement().Suspended || !table.find("k1").TenantSuspended() || !table.find("k1").Revoked {
			t.Errorf("%s: suspended for clients %v, for all %v", name, r.Suspended(), r.Placement().Suspended)
		}
		if table.Tenant("globex").Suspended() {
			t.Errorf("%s: another tenant is suspended", name)
		}
	}
	m.apply(&command.CancelErasure{ID: "e1", Tenant: "acme"})
	table.Sync(m.st)
	if table.Tenant("acme").Suspended() {
		t.Error("the tenant is still suspended after the erasure was canceled")
	}
	m.apply(&command.SetSuspended{Tenant: "acme", Suspended: true})
	table.Sync(m.st)
	if r := table.Tenant("acme"); !r.Suspended() || !r.Placement().Suspended {
		t.Error("SetSuspended did not suspend the tenant")
	}
}

func TestEntryHasAllowedClientIPRangesOfItsAPIKey(t *testing.T) {
	m, table := newMachine(t), NewTable()
	m.apply(applyTenantCommand("acme"))
	k := createKey("acme", "k1")
	k.Key.Sources = []string{"10.1.0.0/16", "2001:db8::/32"}
	m.apply(k)
	m.apply(createKey("acme", "k2"))
	table.Sync(m.st)
	want := []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16"), netip.MustParsePrefix("2001:db8::/32")}
	if got := table.find("k1").Sources; !slices.Equal(got, want) {
		t.Errorf("sources %v", got)
	}
	if got := table.find("k2").Sources; got != nil {
		t.Errorf("key without source ranges: %v", got)
	}
}

func TestInvalidAllowedIPRangeOfAPIKeyMatchesNoAddress(t *testing.T) {
	got := parsePrefixes([]string{"10.0.0.1", "", "all"})
	if len(got) != 3 {
		t.Fatalf("sources %v", got)
	}
	for _, p := range got {
		if p.Contains(netip.MustParseAddr("10.0.0.1")) || p.Contains(netip.Addr{}) {
			t.Errorf("%v holds an address", p)
		}
	}
}
