package clustertest

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

const tenant = bulkhead.TenantID("acme")

// proposalLog records the outcomes of proposals. Each proposed command increments one tenant's epoch, so
// the final epoch reveals a command that was lost or applied twice.
type proposalLog struct {
	mu                  sync.Mutex
	ackedEpochs         []bulkhead.Epoch // results of the acknowledged commands
	unknownOutcomeCount int              // number of commands whose outcome stayed unknown

	// hasCompleteHistory is true if every command since the tenant was created is recorded here, so that check
	// can compare their number with the final epoch. Restoring a snapshot clears it.
	hasCompleteHistory bool
}

func newProposalLog() *proposalLog { return &proposalLog{} }

func (l *proposalLog) ack(e bulkhead.Epoch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ackedEpochs = append(l.ackedEpochs, e)
}

// reset discards the recorded outcomes after a snapshot was restored.
func (l *proposalLog) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ackedEpochs = nil
	l.unknownOutcomeCount = 0
	l.hasCompleteHistory = false
}

// check verifies the recorded outcomes against the tenant's final epoch.
func (l *proposalLog) check(final bulkhead.Epoch) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	slices.Sort(l.ackedEpochs)
	for i, e := range l.ackedEpochs {
		if i > 0 && e == l.ackedEpochs[i-1] {
			return fmt.Errorf("two commands both returned epoch %d", e)
		}
		if e > final {
			return fmt.Errorf("epoch %d was acknowledged, the state is at %d", e, final)
		}
	}
	if !l.hasCompleteHistory {
		return nil // after a restore, the recorded outcomes lack the earlier commands
	}
	if n := uint64(len(l.ackedEpochs)); uint64(final) < n || uint64(final) > n+uint64(l.unknownOutcomeCount) {
		return fmt.Errorf("%d commands acknowledged, %d unknown, %d applied", n, l.unknownOutcomeCount, final)
	}
	return nil
}

func beginEpoch() command.Command {
	return &command.BeginEpoch{Tenant: tenant, Node: "n1", PublicKey: make([]byte, 32)}
}

// ensureTenant creates the test tenant and initializes the cluster state with the tenant assigned to node n1,
// unless that has been done.
func (s *scenario) ensureTenant(ctx context.Context, n *cluster.Node) error {
	if _, ok := n.State().View().Cluster(); ok {
		return nil
	}
	s.proposals.mu.Lock()
	s.proposals.hasCompleteHistory = true
	s.proposals.mu.Unlock()
	_, err := n.ProposeID(ctx, "the-tenant", &command.Apply{Upsert: []manifest.Object{
		{
			Ref:  manifest.Ref{Kind: manifest.KindTenant, Name: string(tenant)},
			Spec: &manifest.Tenant{Owner: "o@acme.example", CostCenter: "CC-1"},
		},
		{Ref: manifest.Ref{Kind: manifest.KindProject, Tenant: tenant, Name: "chat"},
			Spec: &manifest.Project{Environments: map[string]manifest.Environment{"prod": {}}}},
		{Ref: manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: tenant, Project: "chat", Name: "bot"},
			Spec: &manifest.ServiceAccount{Owner: "dev@acme.example"}},
	}})
	if err != nil {
		return err
	}
	first := command.Node{ID: "n1", Level: state.Level(), DiskID: "disk-n1"}
	_, err = n.ProposeID(ctx, "the-cluster", &command.InitCluster{ID: "c1", CACert: []byte("cert"), CAKey: []byte("sealed"), Node: first})
	return err
}

// proposeOnce proposes one command through n, records its outcome and verifies that n has applied it.
func (s *scenario) proposeOnce(ctx context.Context, n *cluster.Node) error {
	if err := s.ensureTenant(ctx, n); err != nil {
		return err
	}
	r, err := n.Propose(ctx, beginEpoch())
	for range 20 {
		var unknownErr *cluster.UnknownOutcomeError
		if !errors.As(err, &unknownErr) || ctx.Err() != nil {
			break
		}
		r, err = n.ProposeID(ctx, unknownErr.ID, beginEpoch()) // returns the cached result if the command was applied
	}
	switch {
	case errors.Is(err, cluster.ErrUnknownOutcome):
		s.proposals.mu.Lock()
		s.proposals.unknownOutcomeCount++
		s.proposals.mu.Unlock()
		return err
	case err != nil:
		return err
	}
	epoch, ok := r.(bulkhead.Epoch)
	if !ok {
		return fmt.Errorf("result %T", r)
	}
	s.proposals.ack(epoch)
	if t, _ := n.State().View().Tenant(tenant); t.Epoch < epoch {
		return fmt.Errorf("epoch %d was returned, but the node's state is at %d", epoch, t.Epoch)
	}
	return nil
}

func (s *scenario) propose(a []string) error {
	n := s.Node(a[0])
	if n == nil {
		return fmt.Errorf("%s is down", a[0])
	}
	count := 1
	if len(a) > 1 {
		var err error
		if count, err = strconv.Atoi(a[1]); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(s.ctx, 6*time.Second)
	defer cancel()
	for range count {
		if err := s.proposeOnce(ctx, n); err != nil {
			return err
		}
	}
	return nil
}

// beginLoad proposes commands continuously in the background until endLoad is called.
func (s *scenario) beginLoad(a []string) error {
	n := s.Node(a[0])
	if n == nil {
		return fmt.Errorf("%s is down", a[0])
	}
	ctx, cancel := context.WithCancel(s.ctx)
	var done sync.WaitGroup
	for range 3 {
		done.Go(func() {
			for ctx.Err() == nil {
				began := time.Now()
				err := s.proposeOnce(ctx, n)
				if took := time.Since(began); took > 500*time.Millisecond && ctx.Err() == nil {
					s.logf("          a proposal took %s: %v", took.Round(time.Millisecond), err)
				}
				time.Sleep(s.LoadInterval)
			}
		})
	}
	s.stopLoad = func() { cancel(); done.Wait() }
	return nil
}

func (s *scenario) endLoad() {
	if s.stopLoad != nil {
		s.stopLoad()
		s.stopLoad = nil
	}
}

func (s *scenario) revokeKey(a []string) error {
	n := s.Node(a[0])
	if n == nil {
		return fmt.Errorf("%s is down", a[0])
	}
	if err := s.ensureTenant(s.ctx, n); err != nil {
		return err
	}
	hash := sha256.Sum256([]byte(a[1]))
	_, err := n.Propose(s.ctx, &command.CreateKey{Key: command.Key{
		ID: bulkhead.KeyID(a[1]), Hash: hash[:], Display: "bh_...", Tenant: tenant, Project: "chat", Env: "prod", Account: "bot",
	}})
	if err != nil {
		return err
	}
	_, err = n.Propose(s.ctx, &command.RevokeKey{ID: bulkhead.KeyID(a[1])})
	return err
}

// checkFinalState ends every scenario. It verifies that the cluster accepts another command, that all
// states are equal, and that each acknowledged command was applied exactly once.
func (s *scenario) checkFinalState() error {
	s.Net.Heal()
	if err := s.eventually(s.expectAnyLeader); err != nil {
		return fmt.Errorf("at the end: %w", err)
	}
	if err := s.propose([]string{s.Running()[0]}); err != nil {
		return fmt.Errorf("at the end, propose: %w", err)
	}
	if err := s.eventually(s.expectEqualStates); err != nil {
		return fmt.Errorf("at the end: %w", err)
	}
	t, _ := s.Node(s.Running()[0]).State().View().Tenant(tenant)
	if err := s.proposals.check(t.Epoch); err != nil {
		return fmt.Errorf("at the end: %w", err)
	}
	return nil
}
