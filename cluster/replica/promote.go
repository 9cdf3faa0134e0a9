package replica

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/worker/segment"
	"go.uber.org/zap"
)

// maxPromoteLagRecords is how many records a learner may be behind when its promotion begins. It
// receives the rest while both sets of voters must acknowledge.
const maxPromoteLagRecords = 1024

// promoteLoop promotes learners to voters, one at a time, when they have nearly caught up.
//
// While a promotion is in progress or its result is unknown, a record is committed only if it is
// on a quorum of both the old and the new voters. The promotion is proposed only when a quorum of
// the new voters holds every committed record. A later failover therefore finds all committed
// records, whichever set it contacts.
func (o *owner) promoteLoop(ctx context.Context) {
	if o.cfg.Promote == nil {
		return
	}
	for ctx.Err() == nil {
		o.mu.Lock()
		changed := o.changed
		learner, ready := o.nextPromotableLearnerLocked()
		o.mu.Unlock()
		if !ready {
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}
		if err := o.promoteLearner(ctx, learner); err != nil && ctx.Err() == nil {
			o.store.log.Info("failed to promote a learner; retrying", zap.String("tenant", string(o.cfg.Tenant)),
				zap.String("node", learner.Node), zap.Error(err))
			sleep(ctx, promoteRetryDelay)
		}
	}
}

// sleep waits for the duration d or until ctx ends.
func sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

// nextPromotableLearnerLocked returns a learner that is at most maxPromoteLagRecords records behind, and whether there
// is a promotion to run. If an earlier promotion's result is unknown, it returns the zero Replica
// and true, so that this promotion is retried first.
func (o *owner) nextPromotableLearnerLocked() (command.Replica, bool) {
	if o.committedSeq == 0 {
		return command.Replica{}, false
	}
	if o.proposedVoters != nil {
		return command.Replica{}, true
	}
	for _, learner := range o.replicas.Learners {
		if learner == o.self {
			return learner, true
		}
		if p := o.peers[learner]; p != nil && p.connected && p.countsForQuorum && p.ackedSeq+maxPromoteLagRecords >= o.head.Seq {
			return learner, true
		}
	}
	return command.Replica{}, false
}

// votersAfterPromoting returns the voters after the promotion of learner. The learner replaces the previous
// disk of its node, or else a voter whose node has been removed, if there is one. o.mu must be
// held.
func (o *owner) votersAfterPromoting(learner command.Replica) []command.Replica {
	voters := o.replicas.Voters
	sameNode := slices.ContainsFunc(voters, func(v command.Replica) bool { return v.Node == learner.Node })
	if o.cfg.IsRemoved != nil && !sameNode {
		if i := slices.IndexFunc(voters, o.cfg.IsRemoved); i >= 0 {
			voters = withoutReplica(voters, voters[i])
		}
	}
	return withVoter(voters, learner)
}

// promoteLearner promotes learner, or retries the pending promotion if there is one.
func (o *owner) promoteLearner(ctx context.Context, learner command.Replica) error {
	if learner == o.self {
		if err := o.syncLocal(); err != nil {
			return err
		}
	}
	o.mu.Lock()
	if o.proposedVoters == nil && learner == (command.Replica{}) {
		o.mu.Unlock()
		return nil // The result of the pending promotion has become known in the meantime.
	}
	if o.proposedVoters == nil {
		o.previousVoters = o.replicas.Voters
		o.proposedReplicas = Replicas{o.votersAfterPromoting(learner), withoutReplica(o.replicas.Learners, learner)}
		o.proposedVoters = o.proposedReplicas.Voters
	}
	previous, want := o.previousVoters, o.proposedReplicas
	o.mu.Unlock()
	if err := o.waitForQuorum(ctx, want.Voters); err != nil {
		return err
	}
	set, err := o.cfg.Promote(ctx, previous, want)
	if err != nil {
		return fmt.Errorf("change the set of voters: %w", err)
	}
	o.setReplicas(ctx, set, true)
	return nil
}

// waitForQuorum waits until a quorum of the voters holds every committed record.
func (o *owner) waitForQuorum(ctx context.Context, voters []command.Replica) error {
	for {
		o.mu.Lock()
		held, changed := o.quorumSeqLocked(voters) >= o.committedSeq, o.changed
		o.mu.Unlock()
		if held {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// syncLocal syncs the newest segment on this node. The worker syncs it too, but does not
// report how far.
func (o *owner) syncLocal() error {
	o.mu.Lock()
	newest := o.newestSegmentSeq
	o.mu.Unlock()
	dir, err := o.openDir()
	if err != nil {
		return err
	}
	defer dir.Close()
	name := segment.SegmentName(newest)
	f, err := dir.Open(name, true)
	if err != nil {
		return fmt.Errorf("open segment %s: %w", name, err)
	}
	defer f.Close()
	if err := f.Datasync(); err != nil {
		return fmt.Errorf("sync segment %s: %w", name, err)
	}
	return nil
}

// Status is the replication state of a tenant's journal whose worker runs on this node.
type Status struct {
	Tenant        bulkhead.TenantID
	Epoch         bulkhead.Epoch
	Head          uint64 // sequence number of the last record written
	Committed     uint64 // last sequence number that a quorum has stored; 0 until that includes a record of this epoch
	Reconfiguring bool   // a change of the voters is in progress
	Peers         []PeerStatus
}

// PeerStatus is the state of the replica on one other node.
type PeerStatus struct {
	Replica   command.Replica
	Voter     bool
	Connected bool
	Counted   bool   // the replica has lost no records, so it can count toward a quorum
	Acked     uint64 // sequence number of the last record that the replica has synced
	Lag       uint64 // number of records by which the replica trails Status.Head
	Err       error  // why it is not connected
}

// Status returns the replication state of a tenant's journal, and false if the tenant's worker does not run on
// this node.
func (st *Store) Status(tenant bulkhead.TenantID) (Status, bool) {
	st.mu.Lock()
	tr := st.replicas[tenant]
	st.mu.Unlock()
	if tr == nil {
		return Status{}, false
	}
	tr.ownerMu.Lock()
	o := tr.owner
	tr.ownerMu.Unlock()
	if o == nil {
		return Status{}, false
	}
	return o.status(), true
}

// Statuses returns the replication state of all journals whose workers run on this node, sorted by tenant.
func (st *Store) Statuses() []Status {
	st.mu.Lock()
	var tenants []bulkhead.TenantID
	for t := range st.replicas {
		tenants = append(tenants, t)
	}
	st.mu.Unlock()
	slices.Sort(tenants)
	var all []Status
	for _, t := range tenants {
		if s, ok := st.Status(t); ok {
			all = append(all, s)
		}
	}
	return all
}

func (o *owner) status() Status {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := Status{
		Tenant:        o.cfg.Tenant,
		Epoch:         o.cfg.Epoch,
		Head:          o.head.Seq,
		Committed:     o.committedSeq,
		Reconfiguring: o.proposedVoters != nil,
	}
	for r, p := range o.peers {
		s.Peers = append(s.Peers, PeerStatus{Replica: r, Voter: slices.Contains(o.replicas.Voters, r), Connected: p.connected,
			Counted: p.countsForQuorum, Acked: p.ackedSeq, Lag: o.head.Seq - min(p.ackedSeq, o.head.Seq), Err: p.err})
	}
	slices.SortFunc(s.Peers, func(a, b PeerStatus) int {
		return strings.Compare(a.Replica.Node+a.Replica.DiskID, b.Replica.Node+b.Replica.DiskID)
	})
	return s
}
