package state

import (
	"fmt"
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// TestRekey: every kind of sealed secret is replaced, and one that has changed since it was read stays.
func TestRekey(t *testing.T) {
	m := newMachine(t)
	m.must(initCluster("n1"))
	m.must(team("acme"))
	m.must(dataKey("acme", "data"))
	for name, sealed := range map[string]string{"main": "credential", "new": "younger"} {
		p := providerObject("acme", name)
		p.Spec.(*manifest.Provider).Credential = &manifest.Credential{Sealed: []byte(sealed)}
		m.must(upsert(p))
	}
	cmd := new(command.Rekey)
	for _, was := range []string{"sealed", "data", "credential", "older"} {
		cmd.Secrets = append(cmd.Secrets, command.ResealedSecret{Old: []byte(was), New: []byte(was + "2")})
	}
	m.must(cmd)
	v := restored(t, m.st).View()
	c, _ := v.Cluster()
	is, _ := v.Tenant("acme")
	got := fmt.Sprintf("%s %s", c.CAKey, is.DataKey)
	for _, o := range v.ObjectsOf(manifest.KindProvider, "acme") {
		got += " " + string(o.Spec.(*manifest.Provider).Credential.Sealed)
	}
	if want := "sealed2 data2 credential2 younger"; got != want {
		t.Errorf("the secrets are %s, want %s", got, want)
	}
}

// TestSuspendKey: a key is suspended as one of its tenant.
func TestSuspendKey(t *testing.T) {
	m := newMachine(t)
	m.must(team("acme"))
	m.must(team("globex"))
	m.must(testKey("acme", "k1"))
	m.refused("key_not_found", &command.SetSuspended{Tenant: "globex", Key: "k1", Suspended: true})
	m.must(&command.SetSuspended{Tenant: "acme", Key: "k1", Suspended: true})
	if k, _ := restored(t, m.st).View().Key("k1"); !k.Suspended {
		t.Error("the key is not suspended")
	}
}

// TestSharedCostsAreForgotten: the state has the shared costs of a year, and not of all.
func TestSharedCostsAreForgotten(t *testing.T) {
	m := newMachine(t)
	for n := range keepShared + 1 {
		m.must(&command.ShareCosts{Month: fmt.Sprintf("20%02d-11", 20+n)})
	}
	_, first := m.st.View().SharedCosts("2020-11")
	_, second := m.st.View().SharedCosts("2021-11")
	if first || !second {
		t.Errorf("the oldest is known: %v, the next one: %v", first, second)
	}
}
