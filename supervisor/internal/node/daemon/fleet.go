package daemon

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/member"
)

// callTransfer is the call that asks the leader to transfer the leadership.
const callTransfer = "raft/transfer"

// transferWait limits how long Transfer waits for a new leader.
const transferWait = 5 * time.Second

// fleet implements admin.Membership.
type fleet struct {
	n      *Node
	status func(context.Context) wire.ClusterStatus
}

// fleet returns nil on a standalone node.
func (n *Node) fleet() admin.Membership {
	if n.member == nil {
		return nil
	}
	return &fleet{n, n.member.steward.Status}
}

func (f *fleet) Status(ctx context.Context) (wire.ClusterStatus, error) {
	return f.status(ctx), nil
}

func (f *fleet) NewToken(ctx context.Context, op string, ttl time.Duration) (wire.JoinToken, error) {
	view := f.n.cluster.State().View()
	c, ok := view.Cluster()
	if !ok {
		return wire.JoinToken{}, bulkhead.NewError(bulkhead.CodeClusterUnavailable, "This node does not know its cluster yet. Try again.")
	}
	root, err := member.OpenCA(f.n.box, c)
	if err != nil {
		return wire.JoinToken{}, err
	}
	var addrs []string
	for _, n := range view.Nodes() {
		addrs = append(addrs, n.Addr)
	}
	token, err := ca.NewToken(root.SPKI(), addrs...)
	if err != nil {
		return wire.JoinToken{}, fmt.Errorf("make a join token: %w", err)
	}
	expires := time.Now().Add(ttl).Truncate(time.Millisecond)
	_, err = f.n.cluster.ProposeID(ctx, op, &command.CreateJoinToken{ID: token.ID, Key: token.Key(), ExpiresAt: expires.UnixMilli()})
	if err != nil {
		return wire.JoinToken{}, err
	}
	return wire.JoinToken{ID: token.ID, Token: token.Encode(), ExpiresAt: expires.UTC()}, nil
}

func (f *fleet) SetDraining(ctx context.Context, op, node string, draining bool) error {
	_, err := f.n.cluster.ProposeID(ctx, op, &command.SetDraining{ID: node, Draining: draining})
	return err
}

// Transfer implements admin.Membership. It returns once there is a new leader.
func (f *fleet) Transfer(ctx context.Context, to string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, transferWait)
	defer cancel()
	changed, stop := f.n.cluster.LeaderChanged()
	defer stop()
	was, _ := f.n.cluster.Leader()
	if was == "" {
		return "", bulkhead.NewError(bulkhead.CodeNoLeader, "The cluster has no leader now. Try again.")
	}
	if was == to {
		return was, nil
	}
	if err := f.n.member.transport.Call(ctx, was, callTransfer, to, new(struct{})); err != nil {
		return "", err
	}
	for {
		if now, _ := f.n.cluster.Leader(); now != "" && now != was {
			return now, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return "", bulkhead.NewError(bulkhead.CodeTransferUnknown, "No new leader was observed in time. Check the cluster status.").WithCause(ctx.Err())
		}
	}
}

// everywhere returns nil on a standalone node.
func (n *Node) everywhere() admin.Propagation {
	if n.member == nil {
		return nil
	}
	return n.router
}

// readAdminToken returns the admin token, and creates it if there is none.
func (n *Node) readAdminToken() (string, error) {
	if _, err := admin.OpenToken(n.tokenFile()); err != nil {
		return "", err
	}
	token, err := wire.ReadToken(n.tokenFile())
	return strings.TrimSpace(token), err
}
