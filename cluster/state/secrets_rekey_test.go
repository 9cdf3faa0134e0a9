package state

import (
	"fmt"
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// TestReencryptionSkipsSecretsChangedSinceItWasPrepared checks that every kind of encrypted secret is
// replaced, unless it has changed since the command was prepared.
func TestReencryptionSkipsSecretsChangedSinceItWasPrepared(t *testing.T) {
	fx := newFixture(t)
	fx.assignTenants()
	fx.mustApply(createTenant("acme"))
	fx.mustApply(setDataKey("acme", "data"))
	for name, sealed := range map[string]string{"main": "credential", "new": "younger"} {
		p := providerObject("acme", name)
		p.Spec.(*manifest.Provider).Credential = &manifest.Credential{Sealed: []byte(sealed)}
		fx.mustApply(upsert(p))
	}
	cmd := new(command.Rekey)
	for _, previous := range []string{"sealed", "data", "credential", "older"} {
		cmd.Secrets = append(cmd.Secrets, command.ResealedSecret{Old: []byte(previous), New: []byte(previous + "2")})
	}
	fx.mustApply(cmd)
	v := restoredCopy(t, fx.state).View()
	c, _ := v.Cluster()
	rec, _ := v.Tenant("acme")
	got := fmt.Sprintf("%s %s", c.CAKey, rec.DataKey)
	for _, o := range v.ObjectsOf(manifest.KindProvider, "acme") {
		got += " " + string(o.Spec.(*manifest.Provider).Credential.Sealed)
	}
	if want := "sealed2 data2 credential2 younger"; got != want {
		t.Errorf("the secrets are %s, want %s", got, want)
	}
}

func TestSuspendingAPIKeyUnderAnotherTenantIsRejected(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	fx.mustApply(createTenant("globex"))
	fx.mustApply(createKey("acme", "k1"))
	fx.mustReject("key_not_found", &command.SetSuspended{Tenant: "globex", Key: "k1", Suspended: true})
	fx.mustApply(&command.SetSuspended{Tenant: "acme", Key: "k1", Suspended: true})
	if k, _ := restoredCopy(t, fx.state).View().Key("k1"); !k.Suspended {
		t.Error("the key is not suspended")
	}
}

func TestTenantSharesOfPlatformCostsAreKeptForTwelveMonths(t *testing.T) {
	fx := newFixture(t)
	for n := range sharedCostsRetentionMonths + 1 {
		fx.mustApply(&command.ShareCosts{Month: fmt.Sprintf("20%02d-11", 20+n)})
	}
	_, first := fx.state.View().SharedCosts("2020-11")
	_, second := fx.state.View().SharedCosts("2021-11")
	if first || !second {
		t.Errorf("oldest month kept: %v, second oldest kept: %v; want false and true", first, second)
	}
}
