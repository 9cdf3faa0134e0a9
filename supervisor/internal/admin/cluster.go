package admin

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/danielgtaylor/huma/v2"
)

// Membership manages the members of the cluster. Its methods can be called on any member and forward work
// to the leader as needed. Errors that clients may read are *bulkhead.Error. cluster.ErrUnknownOutcome means
// that a change may or may not have been made.
type Membership interface {
	// Status returns the status of the cluster. It does not wait for unresponsive nodes.
	Status(ctx context.Context) (wire.ClusterStatus, error)
	// NewToken creates a join token that expires after ttl.
	NewToken(ctx context.Context, commandID string, ttl time.Duration) (wire.JoinToken, error)
	// SetDraining starts or stops draining a node. It returns once that is committed, without waiting for
	// the tenants to move.
	SetDraining(ctx context.Context, commandID, node string, draining bool) error
	// Transfer makes node the leader, or the most suitable voter if node is empty. It returns the ID of the
	// new leader.
	Transfer(ctx context.Context, node string) (string, error)
	// Remove removes node from the cluster permanently. The caller must check that enough voters remain. Remove fails
	// if a tenant's journal would lose the majority of its replicas. With acceptLoss it instead discards the records
	// that only the lost replicas held, and can be repeated until it succeeds.
	Remove(ctx context.Context, commandID, node string, acceptLoss bool) error
}

const (
	defaultJoinTokenTTL = time.Hour
	// minLiveVoters is the number of live voters that must remain after a voter is removed.
	minLiveVoters = 2
)

// clusterHandlers serves the operations on the status and the members of the cluster.
type clusterHandlers struct {
	*handlerBase
	membership Membership
	nodeID     string // ID of this node
	version    string

	inferenceAddr string // listen address of this node's inference API
}

func (h *clusterHandlers) register(api *API) {
	registerOperation(api, get("status", "/status"), authzResourceFuncForPlatform[nodeStatusInput](""), h.showNodeStatus)
	registerOperation(api, get("cluster-status", "/cluster"), authzResourceFuncForPlatform[noInput](""), h.showClusterStatus)
	registerOperation(api, post("create-join-token", "/cluster/tokens").withStatusCreated(), authzResourceForJoinToken, h.createJoinToken)
	registerOperation(api, post("drain-node", "/cluster/nodes/{id}/drain"), authzResourceForDrain, h.drainNode)
	registerOperation(api, post("transfer-leadership", "/cluster/transfer"), authzResourceForLeaderTransfer, h.transferLeadership)
	registerOperation(api, del("remove-node", "/cluster/nodes/{id}"), authzResourceForRemoveNode, h.removeNode)
}

// clusterStatus returns the status of the cluster, or the error for the client.
func (b *handlerBase) clusterStatus(ctx context.Context, membership Membership) (*wire.ClusterStatus, error) {
	status, err := membership.Status(ctx)
	if err != nil {
		return nil, b.toHTTPError("cluster status", err)
	}
	if status.Nodes == nil {
		status.Nodes = []wire.NodeStatus{}
	}
	return &status, nil
}

// findNode returns the member with the given ID.
func findNode(status *wire.ClusterStatus, id string) (wire.NodeStatus, bool) {
	i := slices.IndexFunc(status.Nodes, func(node wire.NodeStatus) bool { return node.ID == id })
	if i < 0 {
		return wire.NodeStatus{}, false
	}
	return status.Nodes[i], true
}

func nodeNotFound(id string) error {
	return problem.NotFound(bulkhead.CodeNodeNotFound, "The cluster has no node %.63q.", id)
}

// memberStatus returns the current status of one member, or the error for the client.
func (h *clusterHandlers) memberStatus(ctx context.Context, id string) (wire.NodeStatus, error) {
	status, err := h.clusterStatus(ctx, h.membership)
	if err != nil {
		return wire.NodeStatus{}, err
	}
	node, ok := findNode(status, id)
	if !ok {
		return node, nodeNotFound(id)
	}
	return node, nil
}

type nodeStatusInput struct {
	Digest bool `query:"digest" doc:"Also compute a hash of the applied state, which can be slow."`
}

func (h *clusterHandlers) showNodeStatus(_ context.Context, in *nodeStatusInput) (*response[wire.Status], error) {
	view := h.stateSnapshot()
	status := wire.Status{Version: h.version, Node: h.nodeID, Healthy: true, Index: view.Index(), Tenants: len(view.Tenants())}
	status.InferenceAddr = h.inferenceAddr
	if err := h.cluster.Healthy(); err != nil {
		status.Healthy = false
		status.Reason = err.Error()
	}

	if in.Digest {
		sum, err := view.Sum()
		if err != nil {
			return nil, h.toHTTPError("hash the state", err)
		}
		status.Digest = hex.EncodeToString(sum[:])
	}
	return respond(status), nil
}

func (h *clusterHandlers) showClusterStatus(ctx context.Context, _ *noInput) (*response[wire.ClusterStatus], error) {
	status, err := h.clusterStatus(ctx, h.membership)
	if err != nil {
		return nil, err
	}
	return respond(*status), nil
}

func authzResourceForJoinToken(_ context.Context, in *bodyInput[wire.CreateJoinToken]) (authz.Resource, error) {
	return authz.Resource{Object: "join token", After: in.Body}, nil
}

func (h *clusterHandlers) createJoinToken(ctx context.Context, in *bodyInput[wire.CreateJoinToken]) (*response[wire.JoinToken], error) {
	ttl := defaultJoinTokenTTL
	if in.Body.ExpiresIn > 0 {
		ttl = time.Duration(in.Body.ExpiresIn) * time.Second
	}
	token, err := h.membership.NewToken(ctx, in.commandID, ttl)
	if err != nil {
		return nil, h.toHTTPError("create join token", err)
	}
	authz.CallerFrom(ctx).SetAuditAfter(map[string]any{"id": token.ID, "expires_at": token.ExpiresAt})
	return respond(token), nil
}

type drainInput struct {
	WriteInput
	ID   string `path:"id" maxLength:"63"`
	Body wire.Drain
}

func authzResourceForDrain(_ context.Context, in *drainInput) (authz.Resource, error) {
	return authz.Resource{Object: "Node " + in.ID, After: in.Body}, nil
}

func (h *clusterHandlers) drainNode(ctx context.Context, in *drainInput) (*response[wire.NodeStatus], error) {
	if _, err := h.memberStatus(ctx, in.ID); err != nil {
		return nil, err
	}
	if err := h.membership.SetDraining(ctx, in.commandID, in.ID, !in.Body.Off); err != nil {
		return nil, h.toHTTPError("drain node", err)
	}
	node, err := h.memberStatus(ctx, in.ID)
	return respond(node), err
}

func authzResourceForLeaderTransfer(_ context.Context, in *bodyInput[wire.Transfer]) (authz.Resource, error) {
	return authz.Resource{Object: "leadership", After: in.Body}, nil
}

func (h *clusterHandlers) transferLeadership(ctx context.Context, in *bodyInput[wire.Transfer]) (*response[wire.Transferred], error) {
	if in.Body.To != "" {
		node, err := h.memberStatus(ctx, in.Body.To)
		if err != nil {
			return nil, err
		}
		if !node.Voter || !node.Alive {
			return nil, huma.Error409Conflict(fmt.Sprintf("node %s cannot become the leader: it must be alive and a voter", node.ID))
		}
	}

	leader, err := h.membership.Transfer(ctx, in.Body.To)
	if err != nil {
		return nil, h.toHTTPError("transfer leadership", err)
	}
	out := wire.Transferred{Leader: leader}
	authz.CallerFrom(ctx).SetAuditAfter(out)
	return respond(out), nil
}

type removeNodeInput struct {
	WriteInput
	ID         string `path:"id" maxLength:"63"`
	AcceptLoss bool   `query:"accept_loss" doc:"Remove the node even if journals lose the majority of their replicas. Records that only the lost replicas held are discarded."`
}

func authzResourceForRemoveNode(_ context.Context, in *removeNodeInput) (authz.Resource, error) {
	return authz.Resource{Object: "Node " + in.ID, After: map[string]bool{"accept_loss": in.AcceptLoss}}, nil
}

// removeNode removes a node from the cluster, unless it is a voter and fewer than minLiveVoters would remain.
// A non-voter, such as a node that was dropped from the voters when the cluster was recovered from a lost quorum,
// can always be removed.
func (h *clusterHandlers) removeNode(ctx context.Context, in *removeNodeInput) (*noContent, error) {
	status, err := h.clusterStatus(ctx, h.membership)
	if err != nil {
		return nil, err
	}
	// With accept_loss the node need not be a member, so that a removal that failed midway can be repeated.
	removed, isMember := findNode(status, in.ID)
	if !isMember && !in.AcceptLoss {
		return nil, nodeNotFound(in.ID)
	}

	remainingVoters := 0
	for _, node := range status.Nodes {
		if node.Voter && node.Alive && node.ID != in.ID {
			remainingVoters++
		}
	}
	if removed.Voter && remainingVoters < minLiveVoters {
		return nil, huma.Error409Conflict(fmt.Sprintf(
			"without %s the cluster would have %d live voters, but it needs at least %d; add another node first",
			in.ID, remainingVoters, minLiveVoters))
	}

	if err := h.membership.Remove(ctx, in.commandID, in.ID, in.AcceptLoss); err != nil {
		return nil, h.toHTTPError("remove node", err)
	}
	return nil, nil
}
