package tenants

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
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

func (n *managerFixture) tenantConfig() control.TenantConfig {
	n.Helper()
	p, _, problems, err := BuildTenantConfig(n.cluster.State().View(), "acme", n.box.OpenCredential)
	if err != nil || problems != nil {
		n.Fatal(err, problems)
	}
	return p
}

func TestTenantConfigContainsOnlyPlatformPoliciesAndTheTenantsOwn(t *testing.T) {
	n := newManagerFixture(t, Config{},
		tenantObject("globex"),
		policyObject("", "floor", manifest.Policy{Models: []string{"a"}}),
		policyObject("acme", "floor", manifest.Policy{Models: []string{"b"}}),
		policyObject("globex", "own", manifest.Policy{Models: []string{"c"}}),
	)
	before := n.tenantConfig()
	var ids []string
	for _, r := range before.Policies {
		ids = append(ids, r.ID())
	}
	if !slices.Equal(ids, []string{"floor", "acme/floor"}) || before.Policies[0].Spec.Models[0] != "a" {
		t.Errorf("rules %+v", before.Policies)
	}
	n.apply(policyObject("", "tags", manifest.Policy{RequiredTags: []string{"feature"}}))
	after := n.tenantConfig()
	if after.Rev <= before.Rev || len(after.Policies) != 3 || after.Policies[1].ID() != "tags" {
		t.Errorf("rev %d, then %d; rules %+v", before.Rev, after.Rev, after.Policies)
	}
	n.apply(policyObject("globex", "own", manifest.Policy{Models: []string{"d"}}))
	if now := n.tenantConfig(); now.Rev != after.Rev {
		t.Errorf("another tenant's policy moved the rev from %d to %d", after.Rev, now.Rev)
	}
}

func TestAPIKeyExpiryFollowsMaximumLifetimeOfEnvironmentAndPolicies(t *testing.T) {
	n := newManagerFixture(t, Config{},
		manifest.Object{Ref: ref(manifest.KindProject, "acme", "p"), Spec: &manifest.Project{Environments: map[string]manifest.Environment{
			"prod": {MaxKeyLife: "100h"}, "test": {}, "sandbox": {},
		}}},
		manifest.Object{
			Ref:  manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: "acme", Project: "p", Name: "bot"},
			Spec: &manifest.ServiceAccount{Owner: "d@bank.example", Service: "scoring"},
		},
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
		for _, k := range n.tenantConfig().Keys {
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

func TestAuthTokenEndpointMayUsePrivateAddressOnlyOnTheProvidersHost(t *testing.T) {
	n := newManagerFixture(t, Config{})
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
		manifest.Object{
			Ref:  ref(manifest.KindRoute, "acme", "fast"),
			Spec: &manifest.Route{Targets: []manifest.Target{{Provider: "main", Model: "m"}}},
		},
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

func TestTenantsCustomPricesApplyOnlyToItsOwnProviders(t *testing.T) {
	n := newManagerFixture(t, Config{})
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
		manifest.Object{
			Ref:  ref(manifest.KindRoute, "acme", "fast"),
			Spec: &manifest.Route{Targets: []manifest.Target{{Provider: "own", Model: "m"}, {Provider: "all", Model: "m"}}},
		},
		book("", "3", "all"), book("acme", "1", "own"),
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
	if e := last["all"]; e.PriceBook != "default@1" || e.Rates[bulkhead.ClassInput] != 3*unit {
		t.Errorf("the platform's: %+v", e)
	}
	n.apply(manifest.Object{Ref: ref(manifest.KindProvider, "", "own"), Spec: &manifest.Provider{Adapter: "echo"}}, book("", "3", "own", "all"))
	n.propose(&command.Apply{Delete: []manifest.Ref{ref(manifest.KindPriceBook, "acme", manifest.DefaultPriceBook)}})
	if p := n.tenantConfig(); len(p.Prices.Entries) != 1 || p.Prices.Entries[0].Provider != "all" {
		t.Errorf("the team's provider has the price of the platform's with the same name: %+v", p.Prices.Entries)
	}
}

func TestHostedModelBecomesProviderOfItsTenantOnly(t *testing.T) {
	n := newManagerFixture(t, Config{},
		tenantObject("globex"),
		manifest.Object{Ref: ref(manifest.KindSliceClaim, "acme", "small"), Spec: &manifest.SliceClaim{}},
		manifest.Object{
			Ref:  ref(manifest.KindModel, "acme", "tiny"),
			Spec: &manifest.Model{Claim: "small", Engine: "command", Command: []string{"/usr/bin/serve"}, ColdStartWait: "7s"},
		},
		manifest.Object{
			Ref:  ref(manifest.KindRoute, "acme", "fast"),
			Spec: &manifest.Route{Targets: []manifest.Target{{Provider: "tiny", Model: "m"}}},
		},
		manifest.Object{
			Ref:  ref(manifest.KindPriceBook, "", "default"),
			Spec: &manifest.PriceBook{Currency: "USD", Prices: []manifest.Price{{Provider: "tiny", Model: "m", Per: 1000, Input: "1", Output: "2"}}},
		},
	)
	p, targets, problems, err := BuildTenantConfig(n.cluster.State().View(), "acme", n.box.OpenCredential)
	if err != nil || problems != nil {
		t.Fatal(err, problems)
	}
	if len(p.Providers) != 1 || !p.Providers[0].Hosted || p.Providers[0].ColdStart != 7*time.Second || p.Providers[0].Credentials != nil || len(p.Prices.Entries) != 1 {
		t.Errorf("providers %+v, prices %+v", p.Providers, p.Prices)
	}
	if want := (egress.Target{Hosted: true}); len(targets) != 1 || targets["tiny"] != want {
		t.Errorf("targets %+v", targets)
	}
	if p, targets, _, err = BuildTenantConfig(n.cluster.State().View(), "globex", n.box.OpenCredential); err != nil || len(p.Providers)+len(targets) != 0 {
		t.Errorf("another tenant: %+v, %+v, %v", p.Providers, targets, err)
	}
}

func TestWorkerConfigHasAllValidAPIKeysButOnlyRecentlyRevokedOnes(t *testing.T) {
	n := newManagerFixture(t, Config{},
		manifest.Object{
			Ref:  ref(manifest.KindProject, "acme", "p"),
			Spec: &manifest.Project{Environments: map[string]manifest.Environment{"prod": {}}},
		},
		manifest.Object{
			Ref:  manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: "acme", Project: "p", Name: "bot"},
			Spec: &manifest.ServiceAccount{Owner: "d@bank.example"},
		},
	)
	const revoked = maxRevokedKeysInConfig + 10
	for i := range revoked + 1 {
		id := bulkhead.KeyID(fmt.Sprintf("k%d", i))
		n.propose(&command.CreateKey{Key: command.Key{
			ID: id, Hash: []byte(fmt.Sprintf("%032d", i)), Display: "bh_...", Tenant: "acme", Project: "p", Env: "prod", Account: "bot",
		}})
		if i > 0 {
			n.propose(&command.RevokeKey{ID: id})
		}
	}
	n.propose(&command.SetSuspended{Tenant: "acme", Key: "k0", Suspended: true})
	p, _, problems, err := BuildTenantConfig(n.cluster.State().View(), "acme", n.box.OpenCredential)
	if err != nil || problems != nil {
		t.Fatal(err, problems)
	}
	if len(p.Keys) != maxRevokedKeysInConfig+1 || !p.Keys[0].Suspended || p.Keys[1].Suspended || p.Keys[0].ID != "k0" || p.Keys[0].Revoked || p.Keys[0].Owner != "d@bank.example" || !p.Keys[1].Revoked {
		t.Fatalf("%d keys, first %+v", len(p.Keys), p.Keys[:2])
	}
	if len(p.Accounts) != 1 || len(p.Projects) != 1 {
		t.Fatalf("accounts %+v, projects %+v", p.Accounts, p.Projects)
	}
}

func TestProviderCredentialIsDecryptedOnlyForItsOwnTenant(t *testing.T) {
	n := newManagerFixture(t, Config{})
	sealed, err := seal.Seal(n.box.PublicKey(), seal.CredentialContext("acme", "main"), []byte("sk-1"))
	if err != nil {
		t.Fatal(err)
	}
	n.apply(
		manifest.Object{
			Ref:  ref(manifest.KindProvider, "acme", "main"),
			Spec: &manifest.Provider{Adapter: "openai", BaseURL: "https://api.example.com/v1", Credential: &manifest.Credential{Sealed: sealed}},
		},
		manifest.Object{
			Ref:  ref(manifest.KindProvider, "", "stolen"),
			Spec: &manifest.Provider{Adapter: "openai", BaseURL: "https://api.example.com/v1", Credential: &manifest.Credential{Sealed: sealed}},
		},
		manifest.Object{Ref: ref(manifest.KindProvider, "", "unrouted"), Spec: &manifest.Provider{Adapter: "echo"}},
		manifest.Object{
			Ref:  ref(manifest.KindRoute, "acme", "fast"),
			Spec: &manifest.Route{Targets: []manifest.Target{{Provider: "main", Model: "m"}, {Provider: "stolen", Model: "m"}}},
		},
		manifest.Object{Ref: ref(manifest.KindPriceBook, "", "default"), Spec: &manifest.PriceBook{Currency: "USD", Prices: []manifest.Price{
			{Provider: "main", Model: "m", Per: 1000000, Input: "0.25", Output: "2.00"}, {Provider: "unrouted", Model: "m", Per: 1, Input: "1", Output: "1"},
		}}},
	)
	p, targets, problems, err := BuildTenantConfig(n.cluster.State().View(), "acme", n.box.OpenCredential)
	if err != nil {
		t.Fatal(err)
	}
	if len(p.Providers) != 1 || p.Providers[0].Name != "main" || p.Providers[0].Tenant != "acme" || p.Providers[0].Credentials[0].Text != "sk-1" || len(targets) != 1 {
		t.Fatalf("providers %+v, targets %+v", p.Providers, targets)
	}
	if !errors.Is(problems, seal.ErrOpen) || !strings.Contains(problems.Error(), "stolen") {
		t.Fatalf("problems %v", problems)
	}
	if got := p.Providers[0].Timeout; got != 0 { // the worker chooses the timeout for each request
		t.Errorf("a provider without a timeout has %v", got)
	}
	if p.Prices.Currency != "USD" || len(p.Prices.Entries) != 1 || p.Prices.Entries[0].Rates[bulkhead.ClassInput] != 250000 || p.Prices.Entries[0].Rates[bulkhead.ClassOutput] != 2000000 {
		t.Fatalf("prices %+v", p.Prices)
	}
	if _, _, _, err := BuildTenantConfig(n.cluster.State().View(), "nobody", n.box.OpenCredential); !errors.Is(err, ErrNoTenant) {
		t.Fatalf("got %v", err)
	}
}
