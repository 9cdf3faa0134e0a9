// Package accountingtest provides the environment of an accounting.Accountant for tests: a tenant
// configuration, a ledger that verifies and commits receipts, a journal replica, and a disk with fault
// injection.
//
// The ledger is the real state machine, so a receipt that production would reject fails the test.
package accountingtest

import (
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/cluster/statetest"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Tenant is the name of the tenant in all tests.
const Tenant bulkhead.TenantID = "acme"

// TenantConfig returns the configuration of a tenant with the given limits, which may be nil. The tenant has:
//
//   - the project app with the environments prod and test;
//   - the service account bot with the keys key_bot (prod) and key_test (test);
//   - the providers main and spare, whose model tiny costs 1 and 2 pico-units per input token, and twice as
//     much per output token;
//   - the routes fast (main, then spare), solo (main) and unpriced.
func TenantConfig(limits *manifest.Limits) *control.TenantConfig {
	const pico = bulkhead.Money(1)
	return &control.TenantConfig{
		Rev:    1,
		Tenant: manifest.Tenant{Owner: "owner@acme.example", CostCenter: "CC-1", Limits: limits},
		Projects: map[string]manifest.Project{
			"app": {Environments: map[string]manifest.Environment{"prod": {}, "test": {Models: []string{"solo"}}}},
		},
		Accounts: []control.Account{{Project: "app", Name: "bot", Spec: manifest.ServiceAccount{Owner: "dev@acme.example"}}},
		Keys: []control.Key{
			{ID: "key_bot", Project: "app", Env: "prod", Account: "bot", Owner: "dev@acme.example"},
			{ID: "key_test", Project: "app", Env: "test", Account: "bot", Owner: "dev@acme.example"},
		},
		Providers: []control.Provider{{Name: "main", Adapter: "openai"}, {Name: "spare", Adapter: "openai"}},
		Routes: map[string]manifest.Route{
			"fast":     {Targets: []manifest.Target{{Provider: "main", Model: "tiny"}, {Provider: "spare", Model: "tiny"}}},
			"solo":     {Targets: []manifest.Target{{Provider: "main", Model: "tiny"}}},
			"unpriced": {Targets: []manifest.Target{{Provider: "main", Model: "unknown"}}},
		},
		Prices: control.Prices{Currency: "USD", Entries: []control.Price{
			{Provider: "main", Model: "tiny", PriceBook: "default@1", Rates: bulkhead.Rates{pico, pico, pico, 2 * pico, 2 * pico}},
			{Provider: "spare", Model: "tiny", PriceBook: "default@1", Rates: bulkhead.Rates{2 * pico, pico, pico, 4 * pico, 4 * pico}},
		}},
	}
}

// Ledger is a cluster state machine that contains the test tenant. It is not safe for concurrent use.
type Ledger struct {
	t         testing.TB
	state     *state.State
	raftIndex uint64
	now       time.Time
}

// NewLedger returns a state machine with the tenant, providers and keys of TenantConfig.
func NewLedger(t testing.TB) *Ledger {
	l := &Ledger{t: t, state: state.New(), now: time.Now()}
	cfg := TenantConfig(nil)
	objects := []manifest.Object{{
		Ref: manifest.Ref{Kind: manifest.KindTenant, Name: string(Tenant)}, Spec: &cfg.Tenant,
	}}
	for name, spec := range cfg.Projects {
		// Remove the allowed models, because this cluster state has no routes for them.
		for env := range spec.Environments {
			spec.Environments[env] = manifest.Environment{}
		}
		objects = append(objects, manifest.Object{Ref: manifest.Ref{Kind: manifest.KindProject, Tenant: Tenant, Name: name}, Spec: &spec})
	}
	for _, a := range cfg.Accounts {
		objects = append(objects, manifest.Object{
			Ref: manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: Tenant, Project: a.Project, Name: a.Name}, Spec: &a.Spec,
		})
	}
	for _, provider := range cfg.Providers {
		objects = append(objects, manifest.Object{
			Ref: manifest.Ref{Kind: manifest.KindProvider, Name: provider.Name}, Spec: &manifest.Provider{Adapter: "echo"},
		})
	}
	l.mustApply(&command.Apply{Upsert: objects})
	for _, k := range cfg.Keys {
		hash := sha256.Sum256([]byte(k.ID))
		l.mustApply(&command.CreateKey{Key: command.Key{
			ID: k.ID, Hash: hash[:], Tenant: Tenant, Project: k.Project, Env: k.Env, Account: k.Account, Owner: k.Owner,
			CreatedAt: l.now.UnixMilli(),
		}})
	}
	return l
}

func (l *Ledger) apply(cmd command.Command) (any, error) {
	l.raftIndex++
	raw, err := state.Encode(cmd, fmt.Sprintf("test-%d", l.raftIndex), l.now)
	if err != nil {
		return nil, fmt.Errorf("encode command: %w", err)
	}
	envelope, err := state.Decode(raw)
	if err != nil {
		return nil, fmt.Errorf("decode command: %w", err)
	}
	return l.state.Apply(l.raftIndex, envelope)
}

func (l *Ledger) mustApply(cmd command.Command) any {
	l.t.Helper()
	r, err := l.apply(cmd)
	if err != nil {
		l.t.Fatalf("%T: %v", cmd, err)
	}
	return r
}

// Begin starts an epoch (one worker process's period of serving the tenant) with a new signing key. It returns the
// worker's Serve message and the private key.
func (l *Ledger) Begin() (control.Serve, ed25519.PrivateKey) {
	l.t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		l.t.Fatal(err)
	}
	return l.BeginWith(public), private
}

// BeginWith starts an epoch for a worker with the given public key, and returns its Serve message.
func (l *Ledger) BeginWith(public ed25519.PublicKey) control.Serve {
	l.t.Helper()
	statetest.AssignTenants(l.state, func(cmd command.Command) { l.mustApply(cmd) })
	l.mustApply(&command.BeginEpoch{Tenant: Tenant, Node: "n1", PublicKey: public})
	t := l.Tenant()
	return control.Serve{Epoch: t.Epoch, AppliedSeq: t.AppliedSeq, Frontier: t.Frontier}
}

// Tenant returns the tenant's current state in the ledger.
func (l *Ledger) Tenant() state.Tenant {
	l.t.Helper()
	t, ok := l.state.View().Tenant(Tenant)
	if !ok {
		l.t.Fatal("no tenant")
	}
	return t
}

// Commit applies a batch and returns the last journal record that the ledger has committed. It fails the test
// if the ledger rejects the batch.
func (l *Ledger) Commit(batch []byte) uint64 {
	l.t.Helper()
	return l.mustApply(&command.CommitReceipts{Tenant: Tenant, Batch: batch}).(state.CommitResult).AppliedSeq
}

// Rows returns all usage rows in the ledger.
func (l *Ledger) Rows() (rows []state.UsageRow) {
	l.state.View().Usage(func(r state.UsageRow) bool {
		rows = append(rows, r)
		return true
	})
	return rows
}
