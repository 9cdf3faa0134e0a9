package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/danielgtaylor/huma/v2"
)

// Membership administers the cluster of which this node is a member. Its methods may be
// called on any member and concurrently; they pass tasks of the leader on to it. Errors
// that clients may read are *bulkhead.Error. cluster.ErrUnknownOutcome means that a
// change may have been made or not.
type Membership interface {
	// Status returns the state of the cluster. It does not wait for nodes that do not
	// answer.
	Status(ctx context.Context) (wire.ClusterStatus, error)
	// NewToken creates a join token that expires after ttl. op is the command id.
	NewToken(ctx context.Context, op string, ttl time.Duration) (wire.JoinToken, error)
	// SetDraining starts or ends the draining of a node. It returns when that is
	// decided, not when the tenants have moved.
	SetDraining(ctx context.Context, op, node string, draining bool) error
	// Transfer makes node the leader, or the most suitable voter if node is empty. It
	// returns the id of the new leader.
	Transfer(ctx context.Context, node string) (string, error)
	// Remove removes node from the cluster for ever. The caller has checked that enough
	// voters remain. Remove fails if a tenant's journal would lose the majority of its
	// copies, unless acceptLoss is set: then records that only the lost copies held are
	// given up. With acceptLoss it may be repeated until it returns nil.
	Remove(ctx context.Context, op, node string, acceptLoss bool) error
}

// Limits of cluster operations.
const (
	defaultTokenTTL = time.Hour
	minLiveVoters   = 2 // minimum that a removal must leave, so that the cluster can still decide
)

type removeNodeInput struct {
	WriteInput
	ID         string `path:"id" maxLength:"63"`
	AcceptLoss bool   `query:"accept_loss" doc:"go on with the copies of journals that are left, where a majority of them is lost with the node; what only the lost ones held is gone"`
}

type drainInput struct {
	WriteInput
	ID   string `path:"id" maxLength:"63"`
	Body wire.Drain
}

func (a *API) clusterRoutes() {
	guarded(a, operation("cluster-status", http.MethodGet, "/cluster", "Members, leader, leases and placement"), ofPlatform[struct{}](""), a.clusterStatus)
	token := operation("create-join-token", http.MethodPost, "/cluster/tokens", "Create a token with which one node may join; the answer is the only time that it is shown")
	token.DefaultStatus = http.StatusCreated
	guarded(a, token, func(_ context.Context, in *bodyInput[wire.CreateJoinToken]) (subject, error) {
		return subject{object: "join token", after: in.Body}, nil
	}, a.createToken)
	guarded(a, operation("drain-node", http.MethodPost, "/cluster/nodes/{id}/drain", "Move a node's tenants to others, or let them come again"),
		func(_ context.Context, in *drainInput) (subject, error) {
			return subject{object: "Node " + in.ID, after: in.Body}, nil
		}, a.drain)
	guarded(a, operation("transfer-leadership", http.MethodPost, "/cluster/transfer", "Hand leadership to another node"),
		func(_ context.Context, in *bodyInput[wire.Transfer]) (subject, error) {
			return subject{object: "leadership", after: in.Body}, nil
		}, a.transfer)
	guarded(a, operation("remove-node", http.MethodDelete, "/cluster/nodes/{id}", "End a node's membership for ever"),
		func(_ context.Context, in *removeNodeInput) (subject, error) {
			return subject{object: "Node " + in.ID, after: map[string]bool{"accept_loss": in.AcceptLoss}}, nil
		}, a.removeNode)
}

// standalone returns the error of a node that is not a member of a cluster.
func standalone() error {
	return huma.Error409Conflict("this node is alone, not a member of a cluster; `bulkhead cluster init` begins one")
}

func (a *API) clusterStatus(ctx context.Context, _ *struct{}) (*reply[wire.ClusterStatus], error) {
	if a.cfg.Fleet == nil {
		return answer(a.alone()), nil
	}
	st, err := a.cfg.Fleet.Status(ctx)
	if err != nil {
		return nil, a.fail("cluster status", err)
	}
	if st.Nodes == nil {
		st.Nodes = []wire.NodeStatus{}
	}
	return answer(st), nil
}

// alone returns the status of a node that is not a member of a cluster.
func (a *API) alone() wire.ClusterStatus {
	view := a.cfg.Cluster.State().View()
	n := wire.NodeStatus{ID: a.cfg.Node, Version: a.cfg.Version, Voter: true, Leader: true, Alive: true, Tenants: len(view.Tenants())}
	if a.cfg.Resting != nil {
		n.Cooldown = a.cfg.Resting()
	}
	st := wire.ClusterStatus{Node: a.cfg.Node, Leader: a.cfg.Node, Index: view.Index(), Nodes: []wire.NodeStatus{n}}
	if a.cfg.Failing != nil {
		st.Unassigned = a.cfg.Failing()
	}
	return st
}

func (a *API) createToken(ctx context.Context, in *bodyInput[wire.CreateJoinToken]) (*reply[wire.JoinToken], error) {
	if a.cfg.Fleet == nil {
		return nil, standalone()
	}
	ttl := defaultTokenTTL
	if in.Body.ExpiresIn > 0 {
		ttl = time.Duration(in.Body.ExpiresIn) * time.Second
	}
	t, err := a.cfg.Fleet.NewToken(ctx, in.op(), ttl)
	if err != nil {
		return nil, a.fail("create join token", err)
	}
	noteAfter(ctx, map[string]any{"id": t.ID, "expires_at": t.ExpiresAt})
	return answer(t), nil
}

func (a *API) drain(ctx context.Context, in *drainInput) (*reply[wire.NodeStatus], error) {
	if _, _, err := a.member(ctx, in.ID); err != nil {
		return nil, err
	}
	if err := a.cfg.Fleet.SetDraining(ctx, in.op(), in.ID, !in.Body.Off); err != nil {
		return nil, a.fail("drain node", err)
	}
	_, n, err := a.member(ctx, in.ID)
	if err != nil {
		return nil, err
	}
	return answer(n), nil
}

func (a *API) transfer(ctx context.Context, in *bodyInput[wire.Transfer]) (*reply[wire.Transferred], error) {
	if a.cfg.Fleet == nil {
		return nil, standalone()
	}
	if in.Body.To != "" {
		_, n, err := a.member(ctx, in.Body.To)
		if err != nil {
			return nil, err
		}
		if !n.Voter || !n.Alive {
			return nil, huma.Error409Conflict(fmt.Sprintf("node %s cannot lead: it must be alive and a voter", n.ID))
		}
	}
	leader, err := a.cfg.Fleet.Transfer(ctx, in.Body.To)
	if err != nil {
		return nil, a.fail("transfer leadership", err)
	}
	noteAfter(ctx, wire.Transferred{Leader: leader})
	return answer(wire.Transferred{Leader: leader}), nil
}

// removeNode removes a node from the cluster. It refuses to if fewer than minLiveVoters
// would remain. Nodes without a vote can always be removed, such as lost ones after a
// recovery.
func (a *API) removeNode(ctx context.Context, in *removeNodeInput) (*struct{}, error) {
	st, gone, err := a.member(ctx, in.ID)
	var unknown huma.StatusError
	if in.AcceptLoss && errors.As(err, &unknown) && unknown.GetStatus() == http.StatusNotFound {
		gone.ID, err = in.ID, nil // a removal that failed midway may be repeated
	}
	if err != nil {
		return nil, err
	}
	live := 0
	for _, n := range st.Nodes {
		if n.Voter && n.Alive && n.ID != gone.ID {
			live++
		}
	}
	if gone.Voter && live < minLiveVoters {
		return nil, huma.Error409Conflict(fmt.Sprintf("without %s the cluster would have %d live voters; want %d at least: let another node join first", gone.ID, live, minLiveVoters))
	}
	if err := a.cfg.Fleet.Remove(ctx, in.op(), gone.ID, in.AcceptLoss); err != nil {
		return nil, a.fail("remove node", err)
	}
	return nil, nil
}

// member returns the status of the cluster and that of the node with the given id.
func (a *API) member(ctx context.Context, id string) (wire.ClusterStatus, wire.NodeStatus, error) {
	if a.cfg.Fleet == nil {
		return wire.ClusterStatus{}, wire.NodeStatus{}, standalone()
	}
	st, err := a.cfg.Fleet.Status(ctx)
	if err != nil {
		return st, wire.NodeStatus{}, a.fail("cluster status", err)
	}
	for _, n := range st.Nodes {
		if n.ID == id {
			return st, n, nil
		}
	}
	return st, wire.NodeStatus{}, huma.Error404NotFound(fmt.Sprintf("the cluster has no node %.63q", id))
}

// Propagation waits for the other nodes of the cluster.
type Propagation interface {
	// WaitApplied returns once every node that may still serve has applied the log up to
	// index, and its data plane and workers act on it. For an unreachable node it waits
	// until the node's lease has expired.
	WaitApplied(ctx context.Context, index uint64) error
}

// alone implements Everywhere for a standalone node.
type alone struct{}

func (alone) WaitApplied(context.Context, uint64) error { return nil }

// spread limits how long the response with a new key waits for the other nodes. It is
// longer than a lease, after which an unreachable node serves nothing. The response
// must come in any case: the key works and can be shown only now.
const spread = 6 * time.Second

// everywhere waits until all nodes act on the current state.
func (a *API) everywhere(ctx context.Context) error {
	return a.cfg.Everywhere.WaitApplied(ctx, a.cfg.Cluster.State().Index())
}
