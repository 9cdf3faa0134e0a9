package replica

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// A deleted replica is not recreated by another node that is still replicating the tenant's journal, by a
// failover in the same epoch, or by a restart. A new tenant with the same name continues at a higher epoch.
func TestDeletedReplicaIsNotRecreated(t *testing.T) {
	tc := newTestCluster(t, 3)
	o, err := tc.startOwner(0, OwnerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(o.write(10, 100), o.waitForCatchUp("n1"), o.waitForCatchUp("n2")); err != nil {
		t.Fatal(err)
	}
	for _, n := range tc.nodes[1:] {
		for range 2 {
			if err := n.store.DeleteTenant(tenant, tc.epoch); err != nil {
				t.Fatal(err)
			}
			if err := os.RemoveAll(filepath.Join(n.dir, "tenants", string(tenant))); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := o.write(1, 0); err == nil {
		t.Fatal("deleted replicas acknowledged a write")
	}
	<-o.done
	if !errors.Is(o.err, ErrFenced) {
		t.Fatalf("the owner ends with %v", o.err)
	}
	for _, n := range tc.nodes {
		o.close()
		if err := n.store.DeleteTenant(tenant, tc.epoch); err != nil {
			t.Fatal(err)
		}
		if err := os.RemoveAll(filepath.Join(n.dir, "tenants", string(tenant))); err != nil {
			t.Fatal(err)
		}
		n.stop()
		n.start()
		if _, err := os.Stat(n.journalDir()); !errors.Is(err, os.ErrNotExist) {
			t.Fatalf("%s recreated the directory: %v", n.id, err)
		}
	}
	tc.epoch-- // reuse the epoch of the deleted tenant
	if _, err := tc.startOwner(1, OwnerConfig{}); !errors.Is(err, ErrFenced) || PromisedEpoch(err) != tc.epoch+1 {
		t.Fatalf("failover in the deleted epoch: %v", err)
	}
	later, err := tc.startOwner(2, OwnerConfig{})
	if err != nil {
		t.Fatalf("failover of a new tenant with the same name: %v", err)
	}
	if err := errors.Join(later.write(3, 100), later.waitForCatchUp("n0"), later.waitForCatchUp("n1")); err != nil {
		t.Fatal(err)
	}
	tc.requireSameSegments(0, 1, 2)
}
