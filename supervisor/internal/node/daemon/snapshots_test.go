package daemon

import (
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// An operator must learn before a restore that it would undo suspensions and policies.
func TestChangesSinceSnapshotIncludeSuspendedTenantsAndNewObjects(t *testing.T) {
	st := state.New()
	saved := mustApply(t, st,
		&command.Apply{Upsert: []manifest.Object{
			tenantObject("acme"),
			{
				Ref:  manifest.Ref{Kind: manifest.KindProject, Tenant: "acme", Name: "web"},
				Spec: &manifest.Project{Environments: map[string]manifest.Environment{"prod": {}}},
			},
			{
				Ref:  manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: "acme", Project: "web", Name: "bot"},
				Spec: &manifest.ServiceAccount{Owner: "o@x.example"},
			},
		}},
		&command.CreateKey{Key: command.Key{ID: "k1", Hash: make([]byte, 32), Tenant: "acme", Project: "web", Env: "prod", Account: "bot"}},
	)
	if got := changesSinceSnapshot(saved, saved); len(got) > 0 {
		t.Errorf("without a change: %q", got)
	}

	policy := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindPolicy, Name: "house"}, Spec: &manifest.Policy{MaxKeyLife: "24h"}}
	current := mustApply(t, st,
		&command.SetSuspended{Tenant: "acme", Suspended: true},
		&command.SetSuspended{Tenant: "acme", Key: "k1", Suspended: true},
		&command.Apply{Upsert: []manifest.Object{policy}},
	)
	want := []string{"Policy house", "Tenant acme", "key k1"}
	if got := changesSinceSnapshot(current, saved); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
