package admin

import (
	"slices"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// TestEffectsOfAShorterLife: a plan says how many keys a new bound ends at once.
func TestEffectsOfAShorterLife(t *testing.T) {
	st, at := state.New(), time.Now()
	apply := func(cmd command.Command) {
		t.Helper()
		if _, err := st.Apply(st.Index()+1, state.Envelope{ID: time.Now().String(), At: at, Command: cmd}); err != nil {
			t.Fatal(err)
		}
	}
	for i, id := range []bulkhead.TenantID{"acme", "globex"} {
		apply(&command.Apply{Upsert: []manifest.Object{
			{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: string(id)}, Spec: &manifest.Tenant{Owner: "o@x.example", CostCenter: "1"}},
			{Ref: manifest.Ref{Kind: manifest.KindProject, Tenant: id, Name: "web"}, Spec: &manifest.Project{Environments: map[string]manifest.Environment{"prod": {}, "test": {}}}},
			{Ref: manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: id, Project: "web", Name: "bot"}, Spec: &manifest.ServiceAccount{Owner: "o@x.example"}},
		}})
		for n, env := range []string{"prod", "prod", "test"} {
			hash := make([]byte, 32)
			hash[0], hash[1] = byte(i), byte(n)
			apply(&command.CreateKey{Key: command.Key{ID: bulkhead.KeyID(string(id) + string(rune('a'+n))), Hash: hash, Tenant: id, Project: "web", Env: env, Account: "bot"}})
		}
	}
	apply(&command.RevokeKey{ID: "acmea"})
	for life, want := range map[string][]string{"1h": {"expires 3 keys of 2 tenants immediately: older than the new maximum lifetime"}, "3h": nil} {
		after, err := st.View().DryRun(&command.Apply{Upsert: []manifest.Object{
			{Ref: manifest.Ref{Kind: manifest.KindPolicy, Name: "house"}, Spec: &manifest.Policy{MaxKeyLife: life, Environments: []string{"prod"}}},
		}})
		if err != nil {
			t.Fatal(err)
		}
		if got := describeExpiredKeys(newlyExpiredKeys(st.View(), after, at.Add(2*time.Hour))); !slices.Equal(got, want) {
			t.Errorf("a life of %s: %q, want %q", life, got, want)
		}
	}
}
