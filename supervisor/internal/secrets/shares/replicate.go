package shares

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"go.uber.org/zap"
)

// Method names of the calls between members.
const (
	MethodGet = "share/get" // fetches a key share: shareRequest -> shareMessage
	MethodPut = "share/put" // stores a key share: shareMessage -> empty response
)

type shareRequest struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	ID     []byte            `json:"id"`
}

type shareMessage struct {
	Tenant bulkhead.TenantID `json:"tenant"`
	ID     []byte            `json:"id"`
	Share  []byte            `json:"share"`
}

// Mux registers handlers for calls from other members; see cluster/transport, which
// authenticates them.
type Mux interface {
	HandleCall(method string, handle func(ctx context.Context, peer string, in json.RawMessage) (any, error))
}

// Register registers the handlers for other cluster members.
func (x *Exchange) Register(m Mux) {
	m.HandleCall(MethodGet, func(_ context.Context, peer string, in json.RawMessage) (any, error) {
		var n shareRequest
		if err := json.Unmarshal(in, &n); err != nil {
			return nil, fmt.Errorf("decode request for a key share: %w", err)
		}
		return x.handleGet(peer, n)
	})
	m.HandleCall(MethodPut, func(_ context.Context, _ string, in json.RawMessage) (any, error) {
		var s shareMessage
		defer clear(in)
		if err := json.Unmarshal(in, &s); err != nil {
			return nil, errors.New("decode key share: malformed") // the decoder's error could quote the key share
		}
		defer clear(s.Share)
		return struct{}{}, x.storeLocally(s.Tenant, s.ID, s.Share)
	})
}

func (x *Exchange) handleGet(peer string, n shareRequest) (any, error) {
	if err := x.checkNotDestroyed(n.Tenant, n.ID); err != nil {
		return nil, err
	}
	share, err := x.cfg.Store.Get(n.Tenant, n.ID)
	if errors.Is(err, ErrNotFound) {
		return nil, bulkhead.NewError(bulkhead.CodeShareNotFound, "This member does not have the key share.")
	}
	if err != nil {
		x.cfg.Log.Error("failed to read a key share that a member requested", zap.String("peer", peer), zap.Error(err))
		return nil, err
	}
	return shareMessage{Tenant: n.Tenant, ID: n.ID, Share: share}, nil
}

// storeLocally stores a key share, unless it was destroyed or is about to be.
func (x *Exchange) storeLocally(tenant bulkhead.TenantID, id, share []byte) error {
	if err := x.checkNotDestroyed(tenant, id); err != nil {
		return err
	}
	if err := x.cfg.Store.Put(tenant, id, share); err != nil {
		if isDestroyedError(err) {
			return keyShareDestroyedError(err)
		}
		return err
	}
	return nil
}

// Replicate stores a key share on this node and sends it to the other cluster members. It returns nil as soon as a
// majority of the members has stored it durably; the remaining calls continue in the background. It fails with
// share_destroyed (Conflict) if a member has destroyed the share, and with share_not_replicated (Unavailable) if no
// majority stores it.
func (x *Exchange) Replicate(ctx context.Context, tenant bulkhead.TenantID, id, share []byte) error {
	if err := x.storeLocally(tenant, id, share); err != nil {
		return err
	}
	nodes, majority := x.otherMembers()
	if len(nodes) == 0 {
		return nil
	}
	copies := 1
	message := shareMessage{tenant, id, append([]byte(nil), share...)}
	results := make(chan peerCallResult, len(nodes))
	x.runInBackground(func(exchangeCtx context.Context) {
		x.sendToAll(exchangeCtx, nodes, message, results)
	})
	var errs []error
	for range nodes {
		select {
		case result := <-results:
			switch {
			case result.err == nil:
				copies++
				if copies >= majority {
					return nil
				}
			case isDestroyedError(result.err):
				return keyShareDestroyedError(fmt.Errorf("member %s: %w", result.node, result.err))
			default:
				errs = append(errs, fmt.Errorf("member %s: %w", result.node, result.err))
			}
		case <-ctx.Done():
			return errKeyShareNotReplicated.WithCause(errors.Join(append(errs, ctx.Err())...))
		case <-x.ctx.Done():
			return errKeyShareNotReplicated.WithCause(errClosed)
		}
	}
	return errKeyShareNotReplicated.WithCause(fmt.Errorf("stored on %d members, but a majority is %d: %w", copies, majority,
		errors.Join(errs...)))
}

// sendToAll sends a key share to the nodes and forwards each call's result to results. Members that do not respond
// fetch the share later; see Run.
func (x *Exchange) sendToAll(ctx context.Context, nodes []string, m shareMessage, results chan<- peerCallResult) {
	defer clear(m.Share)
	pending := x.callNodesConcurrently(ctx, nodes, func(ctx context.Context, node string) ([]byte, error) {
		return nil, x.cfg.Peers.Call(ctx, node, MethodPut, m, nil)
	})
	for range nodes {
		result := <-pending
		if result.err != nil && ctx.Err() == nil {
			x.cfg.Log.Warn("failed to send a key share to a member", zap.String("node", result.node),
				zap.String("tenant", string(m.Tenant)), zap.Error(result.err))
		}
		results <- result
	}
}
