package erasure

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"golang.org/x/mod/sumdb/note"
)

// sim simulates a cluster of fake nodes that share one real state machine. Every side effect and proposal of their
// erasure drivers and agents is a numbered operation, at which a test can inject a fault.
type sim struct {
	t                      testing.TB
	mu                     sync.Mutex
	state                  *state.State
	raftIndex              uint64
	now                    time.Time
	nodes                  []*simNode
	leaderNodeIndex        int
	actsAsLeader           func(n *simNode) bool // reports whether a node acts as the leader
	certificateVerifierKey string
	signer                 note.Signer

	opCount              int               // number of operations so far
	opNames              []string          // names of the operations so far
	faultsByOp           map[int]fault     // faults to inject, by operation number
	hooksBeforeOp        map[int]func()    // hooks to run before an operation, by operation number
	delayedRaftProposals []command.Command // delayed proposals, which are applied at the end of the round

	wantRevokedAPIKeyCount   int // number of API keys that the erasure is expected to revoke
	seenErasureCertificates  map[string]bool
	auditEvents              []string // recorded audit events, as "OP PHASE ACTION"
	tenantDeletedAtRaftIndex uint64   // Raft index at which the tenant was deleted from the replicated state
}

// fault is a failure that is injected at an operation.
type fault int

const (
	noFault           fault = iota
	crashBefore             // the node crashes before the operation takes effect
	crashAfter              // the node crashes after the operation has taken effect
	failWithoutEffect       // the operation returns an error and has no effect
	failWithEffect          // the operation returns an error but takes effect
	failAndApplyLater       // a proposal returns an error and is applied later; other operations just fail
	numFaults               // number of fault constants
)

var errSim = errors.New("simulated failure")

// simNode is a simulated node. Its disk and worker survive a crash; its erasure Agent and Driver are recreated.
type simNode struct {
	*sim
	id            string
	down          bool // the node is down and takes no part in the simulation
	crashed       bool // the node has crashed and restarts at the end of its turn in the simulation round
	erasureAgent  *Agent
	erasureDriver *Driver

	hasKeyShare, hasTenantFiles, hasWorker bool // whether the node still has the tenant's key share, files and worker process
	keyShareID                             []byte
	destroyedShareIDs                      map[string]bool
	hasUncommittedReceipts                 bool   // the node has receipts that are not in the cluster's ledger yet
	hasUndecryptableUsageJournal           bool   // the node has a journal that no worker can decrypt
	filesErased                            bool   // EraseFiles has run
	snapshotsPurgedAtRaftIndex             uint64 // Raft index at the last rewrite of the Raft log and snapshots
}

const tenantName = bulkhead.TenantID("acme")

func sampleKeyShareID() []byte { s := sha256.Sum256([]byte("share")); return s[:] }

// newSim returns a cluster with the given number of nodes and the tenant "acme" running on node n1.
func newSim(t testing.TB, nodes int) *sim {
	s := newEmptySim(t, nodes)
	s.mustApply(&command.Apply{Upsert: tenantObjects()})
	hash := sha256.Sum256([]byte("key"))
	s.mustApply(&command.CreateKey{Key: command.Key{
		ID: "key_1", Hash: hash[:], Display: "bh_...abcd", Tenant: tenantName, Project: "chat", Env: "prod", Account: "bot",
	}})
	s.wantRevokedAPIKeyCount = 1
	s.mustApply(&command.Assign{Moves: []command.Move{{Tenant: tenantName, To: "n1", Voters: []command.Replica{{Node: "n1", DiskID: "disk-n1"}}}}})
	s.mustApply(&command.SetDataKey{Tenant: tenantName, Wrapped: []byte("wrapped"), ShareID: sampleKeyShareID()})
	s.mustApply(&command.BeginEpoch{Tenant: tenantName, Node: "n1", PublicKey: make([]byte, 32)})
	s.nodes[0].hasWorker, s.nodes[0].hasUncommittedReceipts = true, true
	return s
}

// newEmptySim returns a cluster of the given size without a tenant.
func newEmptySim(t testing.TB, nodes int) *sim {
	s := &sim{
		t: t, state: state.New(), now: time.UnixMilli(1_700_000_000_000), faultsByOp: map[int]fault{}, hooksBeforeOp: map[int]func(){},
		seenErasureCertificates: map[string]bool{},
	}
	skey, vkey, err := note.GenerateKey(strings.NewReader(strings.Repeat("seed", 64)), "bank/erasure")
	if err != nil {
		t.Fatal(err)
	}
	s.certificateVerifierKey = vkey
	if s.signer, err = note.NewSigner(skey); err != nil {
		t.Fatal(err)
	}
	for i := range nodes {
		s.addNode(fmt.Sprintf("n%d", i+1))
	}
	s.mustApply(&command.InitCluster{ID: "c1", CACert: []byte("cert"), CAKey: []byte("sealed"), Node: newClusterMember("n1")})
	for _, n := range s.nodes[1:] {
		s.join(n.id)
	}
	s.actsAsLeader = func(n *simNode) bool { return s.nodes[s.leaderNodeIndex] == n }
	return s
}

// tenantObjects returns the manifest objects of the tenant acme.
func tenantObjects() []manifest.Object {
	return []manifest.Object{
		{
			Ref:  manifest.Ref{Kind: manifest.KindTenant, Name: string(tenantName)},
			Spec: &manifest.Tenant{Owner: "owner@acme.example", CostCenter: "CC-1"},
		}, {
			Ref:  manifest.Ref{Kind: manifest.KindProject, Tenant: tenantName, Name: "chat"},
			Spec: &manifest.Project{Environments: map[string]manifest.Environment{"prod": {}}},
		}, {
			Ref:  manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: tenantName, Project: "chat", Name: "bot"},
			Spec: &manifest.ServiceAccount{Owner: "dev@acme.example"},
		},
	}
}

func (s *sim) addNode(id string) *simNode {
	n := &simNode{sim: s, id: id, hasKeyShare: true, hasTenantFiles: true, keyShareID: sampleKeyShareID(), destroyedShareIDs: map[string]bool{}}
	n.start()
	s.nodes = append(s.nodes, n)
	return n
}

func newClusterMember(id string) command.Node {
	return command.Node{ID: id, Addr: id + ".example:8082", Version: "v1", Level: 1, DiskID: "disk-" + id, Boot: "boot-" + id}
}

func (s *sim) join(id string) {
	token, key := "token-"+id, sha256.Sum256([]byte(id))
	s.mustApply(&command.CreateJoinToken{ID: token, Key: key[:], ExpiresAt: s.now.Add(time.Hour).UnixMilli()})
	s.mustApply(&command.JoinNode{Token: token, Node: newClusterMember(id)})
}

// start creates a new erasure Agent and Driver for the node, as a restarted process would.
func (n *simNode) start() {
	var err error
	watch := noopWatcher{}
	n.erasureAgent, err = NewAgent(AgentConfig{
		Node: n.id, Cluster: n, Watch: watch, Shares: n, Tenants: n, Snapshots: n, Audit: n, Now: n.clock,
	})
	if err != nil {
		n.t.Fatal(err)
	}
	n.erasureDriver, err = NewDriver(DriverConfig{
		Node: n.id, Name: "bank", Cluster: n, Watch: watch, Leadership: n, Shares: n, Signer: n.signer, Now: n.clock, Audit: n,
	})
	if err != nil {
		n.t.Fatal(err)
	}
	n.crashed = false
}

type noopWatcher struct{}

func (noopWatcher) Watch() (<-chan struct{}, func()) { return nil, func() {} }

func (s *sim) clock() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.now
}

// apply encodes, decodes and applies a command, as Raft would, and then checks the invariants.
func (s *sim) apply(cmd command.Command) (any, error) {
	s.raftIndex++
	s.now = s.now.Add(time.Millisecond)
	raw, err := state.Encode(cmd, fmt.Sprintf("sim-%d", s.raftIndex), s.now)
	if err != nil {
		s.t.Fatal(err)
	}
	env, err := state.Decode(raw)
	if err != nil {
		s.t.Fatal(err)
	}
	_, wasThere := s.state.View().Tenant(tenantName)
	result, err := s.state.Apply(s.raftIndex, env)
	if _, there := s.state.View().Tenant(tenantName); wasThere && !there {
		s.tenantDeletedAtRaftIndex = s.raftIndex
		for _, n := range s.nodes {
			if !n.down && n.hasKeyShare {
				s.t.Errorf("the tenant was deleted from the state while %s has its share", n.id)
			}
		}
	}
	if p, ok := s.state.View().Erasure(tenantName); ok && len(p.Certificate) > 0 {
		s.seenErasureCertificates[string(p.Certificate)] = true
	}
	return result, err
}

func (s *sim) mustApply(cmd command.Command) any {
	s.t.Helper()
	r, err := s.apply(cmd)
	if err != nil {
		s.t.Fatalf("%T: %v", cmd, err)
	}
	return r
}

// runOpWithFaultInjection runs one numbered operation of the node and applies the fault that is configured for it.
func (n *simNode) runOpWithFaultInjection(name string, proposal command.Command, effect func() error) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.crashed {
		return errSim
	}
	n.opCount++
	n.opNames = append(n.opNames, n.id+" "+name)
	if f := n.hooksBeforeOp[n.opCount]; f != nil {
		f()
	}
	switch n.faultsByOp[n.opCount] {
	case crashBefore:
		n.crashed = true
		return errSim
	case failWithoutEffect:
		return errSim
	case failAndApplyLater:
		if proposal != nil {
			n.delayedRaftProposals = append(n.delayedRaftProposals, proposal)
		}
		return errSim
	case crashAfter:
		effect()
		n.crashed = true
		return errSim
	case failWithEffect:
		effect()
		return errSim
	}
	return effect()
}

// Propose implements Cluster.
func (n *simNode) Propose(_ context.Context, cmd command.Command) (result any, err error) {
	name := fmt.Sprintf("propose %T", cmd)
	if a, ok := cmd.(*command.AdvanceErasure); ok {
		name += " " + a.Step + ">" + a.Next + a.Node
	}
	err = n.runOpWithFaultInjection(name, cmd, func() (err error) {
		result, err = n.apply(cmd)
		return err
	})
	return result, err
}

// State implements Cluster.
func (n *simNode) State() *state.State { return n.state }

// Leading implements Leadership.
func (n *simNode) Leading() bool { return !n.crashed && n.actsAsLeader(n) }

// Record implements AuditRecorder.
func (n *simNode) Record(_ context.Context, log string, e audit.Event) error {
	return n.runOpWithFaultInjection("record "+string(e.Phase), nil, func() error {
		n.auditEvents = append(n.auditEvents, e.Op+" "+string(e.Phase)+" "+e.Action)
		_, err := n.apply(&command.AppendAudit{Entries: []command.AuditEntry{{Log: log, Event: e}}})
		return err
	})
}

// requireDestructionAllowed fails the test unless the replicated state currently allows the tenant's data to be
// destroyed.
func (n *simNode) requireDestructionAllowed(action string) {
	n.t.Helper()
	p, ok := n.state.View().Erasure(tenantName)
	if !ok || stepIndex(p.Step) < stepIndex(command.StepShred) {
		n.t.Fatalf("%s: %s at step %q", n.id, action, p.Step)
	}
	if _, held := n.state.View().LegalHold(tenantName); held {
		n.t.Fatalf("%s: %s under a hold", n.id, action)
	}
	exportPending := p.Recipient != "" && len(p.ExportSHA256) == 0 && !p.ExportLost
	if p.NotBefore > n.now.UnixMilli() || exportPending {
		n.t.Fatalf("%s: %s before retention or export: %+v", n.id, action, p)
	}
	for _, k := range n.state.View().Keys(tenantName) {
		if k.RevokedAt == 0 {
			n.t.Fatalf("%s: %s while key %s is not revoked", n.id, action, k.ID)
		}
	}
}

// Destroy implements Shares.
func (n *simNode) Destroy(tenant bulkhead.TenantID, id []byte) error {
	return n.runOpWithFaultInjection("destroy share", nil, func() error {
		n.requireDestructionAllowed("destroys the share")
		p, _ := n.state.View().Erasure(tenant)
		if intent := p.ID + "/shred/" + n.id + " intent " + ActionErased; stepIndex(p.Step) == stepIndex(command.StepShred) && !n.hasAuditEvent(intent) {
			n.t.Fatalf("%s: share destroyed without %q in the audit log", n.id, intent)
		}
		n.destroyedShareIDs[string(id)], n.hasKeyShare = true, false
		return nil
	})
}

func (s *sim) hasAuditEvent(event string) bool {
	return slices.Contains(s.auditEvents, event)
}

// Destroyed implements Shares.
func (n *simNode) Destroyed(_ bulkhead.TenantID, id []byte) (time.Time, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Time{}, n.destroyedShareIDs[string(id)]
}

// Drain implements Tenants.
func (n *simNode) Drain(context.Context, bulkhead.TenantID) error {
	return n.runOpWithFaultInjection("drain", nil, func() error {
		if n.hasUndecryptableUsageJournal {
			return errors.New("no worker can open the journal")
		}
		n.hasWorker, n.hasUncommittedReceipts = false, false
		return nil
	})
}

// EraseFiles implements Tenants.
func (n *simNode) EraseFiles(context.Context, bulkhead.TenantID) error {
	return n.runOpWithFaultInjection("erase files", nil, func() error {
		n.requireDestructionAllowed("erases files")
		if n.hasUncommittedReceipts {
			n.t.Fatalf("%s: files erased with uncommitted receipts", n.id)
		}
		if n.hasKeyShare {
			n.t.Fatalf("%s: files erased before the share", n.id)
		}
		n.hasTenantFiles, n.hasUndecryptableUsageJournal = false, false
		n.hasWorker = false
		n.filesErased = true
		return nil
	})
}

// Purge implements Snapshots.
func (n *simNode) Purge(context.Context) error {
	return n.runOpWithFaultInjection("purge", nil, func() error { n.snapshotsPurgedAtRaftIndex = n.state.Index(); return nil })
}

// runReconcileRound lets every node reconcile once, applies the delayed proposals and advances the clock.
func (s *sim) runReconcileRound() {
	for i, n := range s.nodes {
		if n.down {
			continue
		}
		n.erasureAgent.reconcile(context.Background())
		n.erasureDriver.reconcile(context.Background())
		if n.crashed {
			n.start()
			if s.leaderNodeIndex == i {
				s.leaderNodeIndex = (s.leaderNodeIndex + 1) % len(s.nodes)
			}
		}
	}
	late := s.delayedRaftProposals
	s.delayedRaftProposals = nil
	for _, cmd := range late {
		s.apply(cmd)
	}
	s.now = s.now.Add(time.Minute)
}

func (s *sim) currentErasure() command.Erasure {
	p, _ := s.state.View().Erasure(tenantName)
	return p
}

// runUntilErased runs rounds until the erasure is done and then checks the result. It simulates the download of
// the export if the erasure waits for it.
func (s *sim) runUntilErased(rounds int) {
	s.t.Helper()
	for range rounds {
		if p := s.currentErasure(); p.Step == command.StepDone {
			s.checkErasureComplete(&p)
			return
		} else if p.Step == command.StepExport && p.Recipient != "" {
			sum := sha256.Sum256([]byte("archive"))
			s.apply(&command.AdvanceErasure{Tenant: tenantName, ID: p.ID, Step: p.Step, ExportSHA256: sum[:]})
		}
		s.runReconcileRound()
	}
	s.t.Fatalf("not done after %d rounds: %+v\n%s", rounds, s.currentErasure(), strings.Join(s.opNames, "\n"))
}

func (s *sim) checkErasureComplete(p *command.Erasure) {
	s.t.Helper()
	if len(s.seenErasureCertificates) != 1 {
		s.t.Fatalf("%d certificates", len(s.seenErasureCertificates))
	}
	c, err := VerifyCertificate(p.Certificate, s.certificateVerifierKey)
	if err != nil {
		s.t.Fatal(err)
	}
	confirmations := map[string]bool{}
	for _, w := range c.Nodes {
		confirmations[w.Node+" "+w.Step] = true
	}
	if c.Share != fmt.Sprintf("%x", sampleKeyShareID()) || c.DataKey == "" || c.KeysRevoked != s.wantRevokedAPIKeyCount || len(c.Steps) != 6 || c.Plan != p.ID {
		s.t.Errorf("certificate of %s: share %s, data key %s, %d steps, %d keys", c.Plan, c.Share, c.DataKey, len(c.Steps), c.KeysRevoked)
	}
	for _, n := range s.nodes {
		if n.down {
			continue
		}
		if n.hasKeyShare || n.hasTenantFiles || n.hasWorker || !n.destroyedShareIDs[string(sampleKeyShareID())] || n.snapshotsPurgedAtRaftIndex < s.tenantDeletedAtRaftIndex {
			s.t.Errorf("%s still has something: share %v, files %v, worker %v, purged at %d of %d", n.id, n.hasKeyShare, n.hasTenantFiles, n.hasWorker, n.snapshotsPurgedAtRaftIndex, s.tenantDeletedAtRaftIndex)
		}
		if !confirmations[n.id+" "+command.StepShred] || !confirmations[n.id+" "+command.StepSnapshots] {
			s.t.Errorf("the certificate does not name %s: %v", n.id, c.Nodes)
		}
	}
}
