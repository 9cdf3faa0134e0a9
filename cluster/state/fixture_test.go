package state

import (
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// TestMain reduces the number of cases per property test under -short, unless the command line sets it.
func TestMain(m *testing.M) {
	flag.Parse()
	explicit := false
	flag.Visit(func(f *flag.Flag) { explicit = explicit || f.Name == "rapid.checks" })
	if testing.Short() && !explicit {
		if err := flag.Set("rapid.checks", "50"); err != nil { // rapid divides the number by five under -short
			panic(err)
		}
	}
	os.Exit(m.Run())
}

// sizeForTestMode returns short under -short and full otherwise.
func sizeForTestMode(short, full int) int {
	if testing.Short() {
		return short
	}
	return full
}

// fixture applies commands to a State in sequence. It encodes and decodes each command, as the Raft log
// does, and advances the index by one and the time by one second.
type fixture struct {
	t        testing.TB
	state    *State
	logIndex uint64
	now      time.Time
	log      [][]byte // encoded commands applied so far
}

func newFixture(t testing.TB) *fixture {
	return &fixture{t: t, state: New(), now: time.UnixMilli(1_700_000_000_000)}
}

// envelope encodes a command, appends it to the log and returns it decoded.
func (fx *fixture) envelope(id string, cmd command.Command) Envelope {
	fx.t.Helper()
	raw, err := encodeUnchecked(cmd, id, fx.now)
	if err != nil {
		fx.t.Fatal(err)
	}
	fx.log = append(fx.log, raw)
	env, err := Decode(raw)
	if err != nil {
		fx.t.Fatal(err)
	}
	return env
}

// apply applies a command under a new ID.
func (fx *fixture) apply(cmd command.Command) (any, error) {
	fx.t.Helper()
	return fx.applyWithID(fmt.Sprintf("id-%d", fx.logIndex+1), cmd)
}

// applyWithID validates a command and applies it under the given ID.
func (fx *fixture) applyWithID(id string, cmd command.Command) (any, error) {
	fx.t.Helper()
	if err := checkCommand(cmd); err != nil {
		return nil, err
	}
	fx.logIndex++
	fx.now = fx.now.Add(time.Second)
	return fx.state.Apply(fx.logIndex, fx.envelope(id, cmd))
}

// mustApply applies a command and fails the test if it is rejected.
func (fx *fixture) mustApply(cmd command.Command) any {
	fx.t.Helper()
	r, err := fx.apply(cmd)
	if err != nil {
		fx.t.Fatalf("%T: %v", cmd, err)
	}
	return r
}

// mustReject applies a command and fails the test unless it is rejected with the error code and changes
// nothing except the index and the clock.
func (fx *fixture) mustReject(code string, cmd command.Command) {
	fx.t.Helper()
	before := fx.contentChecksum()
	_, err := fx.apply(cmd)
	var rejection *bulkhead.Error
	if !errors.As(err, &rejection) || string(rejection.Code) != code {
		fx.t.Fatalf("%T: %v, want error code %s", cmd, err, code)
	}
	if fx.contentChecksum() != before {
		fx.t.Fatalf("%T was rejected with %s but changed the state", cmd, code)
	}
}

// contentChecksum returns the checksum of the state, ignoring its index and clock.
func (fx *fixture) contentChecksum() [32]byte {
	v := *fx.state.View()
	v.appliedIndex, v.clockMillis = 1<<60, 0
	return checksumOf(fx.t, &v)
}

func checksumOf(t testing.TB, v *View) [32]byte {
	t.Helper()
	s, err := v.Sum()
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func tenantObject(name string) manifest.Object {
	return manifest.Object{
		Ref:  manifest.Ref{Kind: manifest.KindTenant, Name: name},
		Spec: &manifest.Tenant{Owner: "owner@" + name + ".example", CostCenter: "CC-1"},
	}
}

func projectObject(tenant, name string, envs ...string) manifest.Object {
	spec := manifest.Project{Environments: map[string]manifest.Environment{}}
	for _, e := range envs {
		spec.Environments[e] = manifest.Environment{}
	}
	return manifest.Object{
		Ref: manifest.Ref{Kind: manifest.KindProject, Tenant: bulkhead.TenantID(tenant), Name: name}, Spec: &spec,
	}
}

func accountObject(tenant, project, name string) manifest.Object {
	return manifest.Object{
		Ref:  manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: bulkhead.TenantID(tenant), Project: project, Name: name},
		Spec: &manifest.ServiceAccount{Owner: "dev@" + tenant + ".example"},
	}
}

func providerObject(tenant, name string) manifest.Object {
	return manifest.Object{
		Ref:  manifest.Ref{Kind: manifest.KindProvider, Tenant: bulkhead.TenantID(tenant), Name: name},
		Spec: &manifest.Provider{Adapter: "openai", BaseURL: "https://api.example/v1"},
	}
}

func priceBookObject(input string) manifest.Object {
	return manifest.Object{
		Ref: manifest.Ref{Kind: manifest.KindPriceBook, Name: "default"},
		Spec: &manifest.PriceBook{Currency: "USD", Prices: []manifest.Price{
			{Provider: "main", Model: "tiny", Per: 1000, Input: input, Output: "2.00"},
		}},
	}
}

func upsert(objects ...manifest.Object) *command.Apply { return &command.Apply{Upsert: objects} }

func deleteObject(o manifest.Object) *command.Apply {
	return &command.Apply{Delete: []manifest.Ref{o.Ref}}
}

// createTenant returns a command that creates a tenant with the project chat, the environments prod and test,
// and the service account bot.
func createTenant(name string) *command.Apply {
	return upsert(tenantObject(name), projectObject(name, "chat", "prod", "test"), accountObject(name, "chat", "bot"))
}

// createKey returns a command that creates a prod key for the tenant's service account bot.
func createKey(tenant, id string) *command.CreateKey {
	h := sha256.Sum256([]byte(id))
	return &command.CreateKey{Key: command.Key{
		ID: bulkhead.KeyID(id), Hash: h[:], Display: "bh_...abcd", Tenant: bulkhead.TenantID(tenant),
		Project: "chat", Env: "prod", Account: "bot",
	}}
}

func setDataKey(tenant, wrapped string) *command.SetDataKey {
	h := sha256.Sum256([]byte(wrapped))
	return &command.SetDataKey{Tenant: bulkhead.TenantID(tenant), Wrapped: []byte(wrapped), ShareID: h[:]}
}

// assignTenants assigns all unassigned tenants to n1. If there is no cluster, it creates one with that node.
func (fx *fixture) assignTenants() {
	fx.t.Helper()
	if _, ok := fx.state.View().Cluster(); !ok {
		fx.mustApply(initCluster("n1"))
	}
	for _, id := range fx.state.View().Tenants() {
		if t, _ := fx.state.View().Tenant(id); t.Assigned == "" {
			fx.mustApply(&command.Assign{Moves: []command.Move{{Tenant: id, To: "n1", Voters: replicasOn(fx, "n1")}}})
		}
	}
}

// erase runs all steps of a tenant's erasure.
func (fx *fixture) erase(tenant string) command.Erasure {
	fx.t.Helper()
	e := fx.mustApply(beginErasure(tenant)).(command.Erasure)
	return fx.finishErasure(e)
}

// finishErasure runs the remaining steps of an erasure.
func (fx *fixture) finishErasure(e command.Erasure) command.Erasure {
	fx.t.Helper()
	steps := erasureSteps()
	for i := slices.Index(steps, e.Step); i+1 < len(steps); i++ {
		cmd := &command.AdvanceErasure{Tenant: e.Tenant, ID: e.ID, Step: steps[i]}
		switch cmd.Step {
		case command.StepExport:
			cmd.ExportSHA256 = make([]byte, 32)
		case command.StepShred, command.StepSnapshots:
			fx.confirmOnAllNodes(*cmd)
		case command.StepCertify:
			cmd.Certificate = []byte("certificate of " + e.Tenant)
		}
		cmd.Next = steps[i+1]
		e = fx.mustApply(cmd).(command.Erasure)
	}
	return e
}

// confirmOnAllNodes applies cmd once for every node, as that node's confirmation of the step.
func (fx *fixture) confirmOnAllNodes(cmd command.AdvanceErasure) {
	fx.t.Helper()
	if len(fx.state.View().Nodes()) == 0 {
		fx.assignTenants()
	}
	for _, n := range fx.state.View().Nodes() {
		cmd.Node = n.ID
		fx.mustApply(&cmd)
	}
}

func beginErasure(tenant string) *command.BeginErasure {
	return &command.BeginErasure{ID: "e-" + tenant, Tenant: bulkhead.TenantID(tenant), Reason: "the team left", By: "admin@bank.example"}
}

// fakeWorker signs batches of receipts (usage records) as a tenant's worker process does during one epoch,
// which is one run of the worker.
type fakeWorker struct {
	fx         *fixture
	tenant     bulkhead.TenantID
	keyID      bulkhead.KeyID
	epoch      bulkhead.Epoch
	signingKey ed25519.PrivateKey
	seq        uint64
	tree       receipt.Frontier
}

// newFakeWorker registers a new worker for the tenant on node n1. The returned fake worker continues after the
// usage that the tenant has already committed.
func newFakeWorker(fx *fixture, tenant, key string) *fakeWorker {
	return newFakeWorkerOn(fx, "n1", tenant, key)
}

func newFakeWorkerOn(fx *fixture, node, tenant, key string) *fakeWorker {
	fx.t.Helper()
	if t, _ := fx.state.View().Tenant(bulkhead.TenantID(tenant)); t.Assigned == "" {
		fx.assignTenants()
	}
	seed := sha256.Sum256([]byte(fmt.Sprint(tenant, fx.logIndex)))
	w := &fakeWorker{fx: fx, tenant: bulkhead.TenantID(tenant), keyID: bulkhead.KeyID(key), signingKey: ed25519.NewKeyFromSeed(seed[:])}
	w.epoch = fx.mustApply(&command.BeginEpoch{
		Tenant: w.tenant, Node: node, PublicKey: w.signingKey.Public().(ed25519.PublicKey),
	}).(bulkhead.Epoch)
	t, _ := fx.state.View().Tenant(w.tenant)
	w.seq = t.AppliedSeq
	if err := w.tree.UnmarshalBinary(t.Frontier); err != nil {
		fx.t.Fatal(err)
	}
	return w
}

// nextReceipt returns the next receipt: that of a served request, with the edits applied.
func (w *fakeWorker) nextReceipt(edit ...func(*receipt.Receipt)) receipt.Receipt {
	w.seq++
	r := receipt.Receipt{
		Tenant: w.tenant, Seq: w.seq, Epoch: w.epoch,
		Request: bulkhead.RequestID(fmt.Sprintf("req_%032x", w.seq)), Attempt: 1, Final: true,
		Outcome: bulkhead.Served, Status: 200, StartedAt: 1_700_000_000_000, SettledAt: 1_700_000_000_500, Day: "2023-11-14",
		Project: "chat", Env: "prod", Account: "bot", Key: w.keyID, KeyOwner: "dev", Endpoint: "chat/completions",
		Model: "tiny", Provider: "main", UpstreamModel: "tiny",
		Usage: bulkhead.Usage{Input: 10, CacheRead: 3, CacheWrite: 2, Output: 5, Reasoning: 1},
		Cost:  1_000_000, Currency: "USD", PriceBook: "default@1", Salt: fmt.Sprintf("%032x", w.seq),
	}
	for _, e := range edit {
		e(&r)
	}
	return r
}

// signBatch returns a signed batch that covers the records from the last one committed for billing to the
// worker's latest sequence number. The edits are applied before signing.
func (w *fakeWorker) signBatch(receipts []receipt.Receipt, edit ...func(*receipt.Batch)) *command.CommitReceipts {
	w.fx.t.Helper()
	t, _ := w.fx.state.View().Tenant(w.tenant)
	b := &receipt.Batch{Tenant: w.tenant, Epoch: w.epoch, From: t.AppliedSeq + 1, To: w.seq}
	tree := w.tree.Clone()
	for _, r := range receipts {
		line := r.AppendJSON(nil)
		b.Leaves = append(b.Leaves, line)
		tree.Append(receipt.LeafHash(line))
	}
	b.TreeSize, b.Root = tree.Size(), tree.Root()
	for _, e := range edit {
		e(b)
	}
	raw, err := receipt.SignBatch(b, w.signingKey)
	if err != nil {
		w.fx.t.Fatal(err)
	}
	return &command.CommitReceipts{Tenant: w.tenant, Batch: raw}
}

// commit commits the receipts and adds them to the worker's Merkle tree.
func (w *fakeWorker) commit(receipts ...receipt.Receipt) CommitResult {
	w.fx.t.Helper()
	r := w.fx.mustApply(w.signBatch(receipts)).(CommitResult)
	for _, x := range receipts {
		w.tree.Append(receipt.LeafHash(x.AppendJSON(nil)))
	}
	return r
}

// beginEpoch gives the worker a signing key derived from seed and returns the command that registers it as the
// tenant's current worker.
func (w *fakeWorker) beginEpoch(seed byte) *command.BeginEpoch {
	var s [ed25519.SeedSize]byte
	s[0] = seed
	w.signingKey = ed25519.NewKeyFromSeed(s[:])
	return &command.BeginEpoch{Tenant: w.tenant, Node: "n1", PublicKey: w.signingKey.Public().(ed25519.PublicKey)}
}

// clearKeyAndProjectFields removes the key, project, environment and service account from a receipt.
func clearKeyAndProjectFields(r *receipt.Receipt) {
	r.Key, r.Account = "", ""
	r.Project, r.Env = "", ""
}

func refsOf(objects ...manifest.Object) (out []manifest.Ref) {
	for _, o := range objects {
		out = append(out, o.Ref)
	}
	return out
}
