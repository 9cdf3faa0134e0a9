package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/member"

	"go.uber.org/zap"
)

const (
	// joinAttemptTimeout limits one attempt to join. It is also the lifetime of the attempt's join token.
	joinAttemptTimeout = 5 * time.Minute

	// The pause between attempts doubles from the minimum to the maximum.
	minJoinRetryDelay = 250 * time.Millisecond
	maxJoinRetryDelay = 10 * time.Second
)

// joinCluster makes a new node a member of the cluster in cluster.join. It does what an operator does with
// `cluster token` and `cluster join`, and retries until ctx ends, so that nodes may start in any order.
func (n *Node) joinCluster(ctx context.Context) error {
	_, err := member.Open(n.cfg.DataDir)
	if len(n.cfg.Cluster.Join) == 0 || !errors.Is(err, member.ErrNotMember) {
		return nil // loadIdentity reports a damaged membership
	}
	api, err := n.newJoinClient()
	if err != nil {
		return configs.Invalidf("cluster.join: %w", err)
	}

	for delay := minJoinRetryDelay; ; delay = min(2*delay, maxJoinRetryDelay) {
		err := n.attemptJoin(ctx, api)
		if err == nil {
			n.log.Info("joined the cluster")
			return nil
		}
		if isJoinRejected(err) {
			return configs.Invalidf("cluster.join: %w", err)
		}

		n.log.Warn("failed to join the cluster; will retry", zap.Error(err))
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return fmt.Errorf("join the cluster: %w", ctx.Err())
		}
	}
}

// newJoinClient returns a client for the admin ports in cluster.join that uses this node's admin token.
func (n *Node) newJoinClient() (*client.Client, error) {
	token, err := wire.ReadToken(member.AdminTokenFile(n.cfg))
	if err != nil {
		return nil, err
	}
	return client.New(client.Config{
		Addrs:  n.cfg.Cluster.Join,
		Token:  token,
		Reason: "first start of node " + n.cfg.NodeID,
		CAFile: n.cfg.TLS.CAFile,
		Hints:  client.Hints{Addr: "cluster.join", Token: "admin.token_file", CA: "tls.ca_file"},
	})
}

func (n *Node) attemptJoin(ctx context.Context, api *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, joinAttemptTimeout)
	defer cancel()

	token, err := api.CreateJoinToken(ctx, wire.CreateJoinToken{ExpiresIn: int64(joinAttemptTimeout / time.Second)})
	if err != nil {
		return fmt.Errorf("get a join token: %w", err)
	}
	return member.Setup{Config: n.cfg, Version: n.version}.Join(ctx, token.Token, nil)
}

// isJoinRejected reports whether an attempt to join would fail again for the same reason.
func isJoinRejected(err error) bool {
	if _, ok := errors.AsType[*configs.InvalidError](err); ok {
		return true
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return true
	}
	if problem, ok := errors.AsType[*client.Problem](err); ok {
		return problem.Status < http.StatusInternalServerError && problem.Status != http.StatusTooManyRequests
	}
	refusal, ok := errors.AsType[*bulkhead.Error](err)
	return ok && refusal.Kind != bulkhead.Unavailable && refusal.Kind != bulkhead.Internal
}
