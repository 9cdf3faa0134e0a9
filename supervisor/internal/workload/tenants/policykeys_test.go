package tenants

import (
	"crypto/sha256"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/egress"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

func policyObject(tenant bulkhead.TenantID, name string, spec manifest.Policy) manifest.Object {
	return manifest.Object{Ref: ref(manifest.KindPolicy, tenant, name), Spec: &spec}
}

func (n *node) policy() control.TenantConfig {
	n.Helper()
	p, _, problems, err := BuildTenantConfig(n.cluster.State().View(), "acme", n.box.OpenCredential)
	if err != nil || problems != nil {
		n.Fatal(err, problems)
	}
	return p
}

// TestPolicyRules: the platform's policies and the tenant's own reach its worker,
// none hides another, and nobody else's do.
func TestPolicyRules(t *testing.T) {
	n := newNode(t, Config{},
		manifest.Object{Ref: ref(manifest.KindTenant, "", "globex"), Spec: &manifest.Tenant{Owner: "o@bank.example", CostCenter: "CC-1"}},
		policyObject("", "floor", manifest.Policy{Models: []string{"a"}}),
		policyObject("acme", "floor", manifest.Policy{Models: []string{"b"}}),
		policyObject("globex", "own", manifest.Policy{Models: []string{"c"}}),
	)
	before := n.policy()
	var ids []string
	for _, r := range before.Policies {
		ids = append(ids, r.ID())
	}
	if !slices.Equal(ids, []string{"floor", "acme/floor"}) || before.Policies[0].Spec.Models[0] != "a" {
		t.Errorf("rules %+v", before.Policies)
	}
	n.apply(policyObject("", "tags", manifest.Policy{RequiredTags: []string{"feature"}}))
	after := n.policy()
	if after.Rev <= before.Rev || len(after.Policies) != 3 || after.Policies[1].ID() != "tags" {
		t.Errorf("rev %d, then %d; rules %+v", before.Rev, after.Rev, after.Policies)
	}
	n.apply(policyObject("globex", "own", manifest.Policy{Models: []string{"d"}}))
	if now := n.policy(); now.Rev != after.Rev {
		t.Errorf("another tenant's policy moved the rev from %d to %d", after.Rev, now.Rev)
	}
}

// TestPolicyKeyLives: a key ends no later than its environment and the policies
// say, whenever they came.
func TestPolicyKeyLives(t *testing.T) {
	n := newNode(t, Config{},
		manifest.Object{Ref: ref(manifest.KindProject, "acme", "p"), Spec: &manifest.Project{Environments: map[string]manifest.Environment{
			"prod": {MaxKeyLife: "100h"}, "test": {}, "sandbox": {},
		}}},
		manifest.Object{Ref: manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: "acme", Project: "p", Name: "bot"}, Spec: &manifest.ServiceAccount{Owner: "d@bank.example", Service: "scoring"}},
	)
	now := time.Now()
	create := func(id, env string, personal bool, expires time.Duration) {
		hash := sha256.Sum256([]byte(id))
		k := command.Key{
			ID: bulkhead.KeyID(id), Hash: hash[:], Display: "bh_...", Tenant: "acme", Project: "p", Env: env, Account: "bot", Owner: "d@bank.example", Personal: personal,
		}
		if expires != 0 {
			k.ExpiresAt = now.Add(expires).UnixMilli()
		}
		n.propose(&command.CreateKey{Key: k})
	}
	create("prod", "prod", false, 0)
	create("short", "prod", false, time.Hour)
	create("test", "test", false, 0)
	create("mine", "test", true, 20*24*time.Hour)
	check := func(want map[bulkhead.KeyID]time.Duration) {
		t.Helper()
		created := map[bulkhead.KeyID]int64{}
		for _, k := range n.cluster.State().View().Keys("acme") {
			created[k.ID] = k.CreatedAt
		}
		for _, k := range n.policy().Keys {
			life := time.Duration(0)
			if !k.ExpiresAt.IsZero() {
				life = k.ExpiresAt.Sub(time.UnixMilli(created[k.ID])).Round(time.Hour)
			}
			if life != want[k.ID] {
				t.Errorf("key %s lives %s, want %s", k.ID, life, want[k.ID])
			}
			if k.Personal != (k.ID == "mine") || k.Service == "" {
				t.Errorf("key %+v", k)
			}
		}
	}
	const day = 24 * time.Hour
	check(map[bulkhead.KeyID]time.Duration{"prod": 100 * time.Hour, "short": time.Hour, "test": 0, "mine": 20 * day})
	n.apply(
		policyObject("", "months", manifest.Policy{MaxKeyLife: "2160h"}),
		policyObject("acme", "days", manifest.Policy{MaxKeyLife: "240h", Environments: []string{"test"}}),
	)
	check(map[bulkhead.KeyID]time.Duration{"prod": 100 * time.Hour, "short": time.Hour, "test": 10 * day, "mine": 10 * day})
}

// TestTokenHosts: a worker may reach the token endpoints of its providers' keys, and at
// private addresses none but the provider's own host.
func TestTokenHosts(t *testing.T) {
	n := newNode(t, Config{})
	spec := &manifest.Provider{Adapter: "openai", BaseURL: "http://10.0.0.1:80/v1", AllowPrivate: true, Auth: manifest.AuthEntra}
	secret := `{"tenant_id":"t","client_id":"c","client_secret":"s"}
		{"tenant_id":"t","client_id":"c","client_secret":"s","token_uri":"http://10.0.0.1/token"}
		{"tenant_id":"t","client_id":"c","client_secret":"s","token_uri":"http://10.0.0.1:22/token"}`
	sealed, err := seal.Seal(n.box.PublicKey(), seal.CredentialContext("acme", "main"), []byte(secret))
	if err != nil {
		t.Fatal(err)
	}
	spec.Credential = &manifest.Credential{Sealed: sealed}
	n.apply(
		manifest.Object{Ref: ref(manifest.KindProvider, "acme", "main"), Spec: spec},
		manifest.Object{Ref: ref(manifest.KindRoute, "acme", "fast"), Spec: &manifest.Route{Targets: []manifest.Target{{Provider: "main", Model: "m"}}}},
	)
	_, targets, problems, err := BuildTenantConfig(n.cluster.State().View(), "acme", n.box.OpenCredential)
	if err != nil || problems != nil {
		t.Fatal(err, problems)
	}
	delete(targets, "main")
	want := map[string]egress.Target{
		"main@0": {Host: "login.microsoftonline.com", Port: 443},
		"main@1": {Host: "10.0.0.1", Port: 80, AllowPrivate: true},
		"main@2": {Host: "10.0.0.1", Port: 22},
	}
	if !maps.Equal(targets, want) {
		t.Errorf("targets %+v, want %+v", targets, want)
	}
}

// TestOwnPrices: a team prices its own providers, where its book counts before the platform's,
// and nobody else's.
func TestOwnPrices(t *testing.T) {
	n := newNode(t, Config{})
	book := func(tenant bulkhead.TenantID, input string, providers ...string) manifest.Object {
		b := &manifest.PriceBook{Currency: "USD"}
		for _, p := range providers {
			b.Prices = append(b.Prices, manifest.Price{Provider: p, Model: "m", Per: 1, Input: input, Output: "0"})
		}
		return manifest.Object{Ref: ref(manifest.KindPriceBook, tenant, manifest.DefaultPriceBook), Spec: b}
	}
	n.apply(
		manifest.Object{Ref: ref(manifest.KindProvider, "acme", "own"), Spec: &manifest.Provider{Adapter: "echo"}},
		manifest.Object{Ref: ref(manifest.KindProvider, "", "all"), Spec: &manifest.Provider{Adapter: "echo"}},
		manifest.Object{Ref: ref(manifest.KindRoute, "acme", "fast"), Spec: &manifest.Route{Targets: []manifest.Target{{Provider: "own", Model: "m"}, {Provider: "all", Model: "m"}}}},
		book("", "3", "own", "all"), book("acme", "1", "own"),
	)
	p, _, problems, err := BuildTenantConfig(n.cluster.State().View(), "acme", n.box.OpenCredential)
	if err != nil || problems != nil {
		t.Fatal(err, problems)
	}
	last := map[string]control.Price{}
	for _, e := range p.Prices.Entries {
		last[e.Provider] = e
	}
	const unit = 1_000_000_000_000
	if e := last["own"]; e.PriceBook != "acme/default@1" || e.Rates[bulkhead.ClassInput] != unit {
		t.Errorf("own: %+v", e)
	}
	if e := last["all"]; e.PriceBook != "default@1" || e.Rates[bulkhead.ClassInput] != 3*unit || p.Prices.Version != "default@1" {
		t.Errorf("the platform's: %+v of %s", e, p.Prices.Version)
	}
	n.apply(manifest.Object{Ref: ref(manifest.KindProvider, "", "own"), Spec: &manifest.Provider{Adapter: "echo"}})
	n.propose(&command.Apply{Delete: []manifest.Ref{ref(manifest.KindPriceBook, "acme", manifest.DefaultPriceBook)}})
	if p := n.policy(); len(p.Prices.Entries) != 1 || p.Prices.Entries[0].Provider != "all" {
		t.Errorf("the team's provider has the price of the platform's with the same name: %+v", p.Prices.Entries)
	}
}
