package keytable

import (
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/statetest"
)

// Erasing a tenant removes the hashes of its API keys from the cluster state. A table that was not synced
// during the erasure must still drop the keys.
func TestAPIKeysOfErasedTenantAreRemovedFromTable(t *testing.T) {
	m, table := newMachine(t), NewTable()
	m.apply(applyTenantCommand("acme"))
	m.apply(createKey("acme", "k1"))
	m.apply(applyTenantCommand("globex"))
	m.apply(createKey("globex", "g1"))
	table.Sync(m.st)
	m.apply(&command.BeginErasure{ID: "e1", Tenant: "acme", Reason: "the team left", By: "admin"})
	statetest.AssignTenants(m.st, func(cmd command.Command) { m.apply(cmd) })
	for _, step := range []struct{ at, node, next string }{
		{command.StepDrain, "", command.StepShred},
		{command.StepShred, "n1", command.StepDeleteState},
		{command.StepDeleteState, "", command.StepSnapshots},
	} {
		m.apply(&command.AdvanceErasure{Tenant: "acme", ID: "e1", Step: step.at, Node: step.node, Next: step.next})
	}
	for _, tt := range []*Table{table, NewTable()} {
		tt.Sync(m.st)
		if e := tt.find("k1"); e != nil {
			t.Errorf("the erased key is found: %+v", e)
		}
		if e := tt.find("g1"); e == nil || e.Revoked || tt.Len() != 1 {
			t.Errorf("the other tenant's key: %+v, %d keys", e, tt.Len())
		}
	}
}
