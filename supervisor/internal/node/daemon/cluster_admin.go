package daemon

import (
	"context"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/transport"
	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/member"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"

	"go.uber.org/zap"
)

// leadershipTransferTimeout limits how long Transfer waits for a new leader.
const leadershipTransferTimeout = 5 * time.Second

// clusterAdmin implements admin.Membership. The parameter opID of its methods identifies the
// operator's request, so that a retry is applied only once.
type clusterAdmin struct {
	cluster   *cluster.Node
	transport *transport.Transport
	secretBox *seal.Box
	status    func(context.Context) wire.ClusterStatus
	log       *zap.Logger
}

func (n *Node) newClusterAdmin() *clusterAdmin {
	return &clusterAdmin{cluster: n.cluster, transport: n.transport, secretBox: n.secretBox, status: n.controller.Status, log: n.log}
}

// Status implements admin.Membership.
func (a *clusterAdmin) Status(ctx context.Context) (wire.ClusterStatus, error) {
	return a.status(ctx), nil
}

// NewToken implements admin.Membership.
func (a *clusterAdmin) NewToken(ctx context.Context, opID string, ttl time.Duration) (wire.JoinToken, error) {
	view := a.cluster.State().View()
	info, ok := view.Cluster()
	if !ok {
		return wire.JoinToken{},
			bulkhead.NewError(bulkhead.CodeClusterUnavailable, "This node has not received the cluster state yet. Try again.")
	}
	var addrs []string
	for _, node := range view.Nodes() {
		if node.Addr == "" {
			return wire.JoinToken{}, bulkhead.NewError(bulkhead.CodeClusterPortClosed,
				"Other nodes cannot reach node "+node.ID+". Set cluster.advertise in its configuration and restart it.")
		}
		addrs = append(addrs, node.Addr)
	}

	authority, err := member.OpenCA(a.secretBox, info)
	if err != nil {
		return wire.JoinToken{}, err
	}
	token, err := ca.NewToken(authority.SPKI(), addrs...)
	if err != nil {
		return wire.JoinToken{}, fmt.Errorf("create a join token: %w", err)
	}
	expires := time.Now().Add(ttl).Truncate(time.Millisecond)
	_, err = a.cluster.ProposeID(ctx, opID, &command.CreateJoinToken{ID: token.ID, Key: token.Key(), ExpiresAt: expires.UnixMilli()})
	if err != nil {
		return wire.JoinToken{}, err
	}
	return wire.JoinToken{ID: token.ID, Token: token.Encode(), ExpiresAt: expires.UTC()}, nil
}

// SetDraining implements admin.Membership.
func (a *clusterAdmin) SetDraining(ctx context.Context, opID, node string, draining bool) error {
	_, err := a.cluster.ProposeID(ctx, opID, &command.SetDraining{ID: node, Draining: draining})
	return err
}

// Transfer implements admin.Membership. It returns the new leader once there is one.
func (a *clusterAdmin) Transfer(ctx context.Context, target string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, leadershipTransferTimeout)
	defer cancel()
	changed, stop := a.cluster.LeaderChanged()
	defer stop()

	oldLeader, _ := a.cluster.Leader()
	if oldLeader == "" {
		return "", noLeaderError()
	}
	if oldLeader == target {
		return oldLeader, nil
	}
	if err := a.transport.Call(ctx, oldLeader, callTransferLeader, target, nil); err != nil {
		return "", err
	}

	for {
		if leader, _ := a.cluster.Leader(); leader != "" && leader != oldLeader {
			return leader, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			err := bulkhead.NewError(bulkhead.CodeTransferUnknown, "No new leader was observed in time. Check the cluster status.")
			return "", err.WithCause(ctx.Err())
		}
	}
}

func noLeaderError() error {
	return bulkhead.NewError(bulkhead.CodeNoLeader, "The cluster has no leader now. Try again.")
}
