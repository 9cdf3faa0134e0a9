package relay

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/bulkhead-ai/bulkhead"
)

// waitAppliedRequest asks another node, through MethodApplied, to respond once the change at a Raft index is in
// effect there.
type waitAppliedRequest struct {
	Index   uint64              `json:"index"`
	Tenants []bulkhead.TenantID `json:"tenants,omitempty"` // tenants whose workers must apply the change; empty means all
}

// waitAppliedResponse is the response of MethodApplied: the Raft index that the called node has applied.
type waitAppliedResponse struct {
	Index uint64 `json:"index"`
}

const (
	waitAppliedCallTimeout = 10 * time.Second       // time limit for a node to apply a change, per call
	waitAppliedRetryDelay  = 200 * time.Millisecond // pause before a failed call is repeated

	// delayBeforeAwaitingLeaseExpiry is how long WaitApplied waits for a node to confirm a change before it also starts
	// waiting for the node's lease, its time-limited right to serve requests, to expire.
	delayBeforeAwaitingLeaseExpiry = time.Second
)

// WaitApplied blocks until the change at the Raft index is in effect on every node that may still
// serve requests, both in its key table and in its workers. If a node does not respond, it waits
// until that node's lease has certainly expired; the node must catch up before it gets a new lease.
// If WaitApplied fails, usually because ctx ended, the change may be in effect on some nodes only.
func (r *Router) WaitApplied(ctx context.Context, index uint64) error {
	return r.WaitAppliedFor(ctx, index)
}

// WaitAppliedFor is like WaitApplied, but waits only for the workers of the given tenants. Without
// tenants, it waits for all workers.
func (r *Router) WaitAppliedFor(ctx context.Context, index uint64, tenants ...bulkhead.TenantID) error {
	req := waitAppliedRequest{Index: index, Tenants: tenants}
	if r.cfg.Caller == nil || r.cfg.Members == nil || r.cfg.WaitLeaseExpired == nil {
		return errors.New("relay: WaitApplied requires Caller, Members and WaitLeaseExpired")
	}
	members := r.cfg.Members()
	failures := make([]error, len(members)+1)
	var wg sync.WaitGroup
	for i, node := range members {
		if node != r.cfg.Node {
			wg.Go(func() { failures[i] = r.waitAppliedRemote(ctx, node, &req) })
		}
	}
	failures[len(members)] = r.waitAppliedLocal(ctx, &req)
	wg.Wait()
	return errors.Join(failures...)
}

// ServeApplied handles another node's MethodApplied call. It responds once the change at the requested Raft
// index is in effect on this node.
func (r *Router) ServeApplied(ctx context.Context, _ string, raw json.RawMessage) (any, error) {
	var in waitAppliedRequest
	if err := json.Unmarshal(raw, &in); err != nil {
		return nil, fmt.Errorf("decode request: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, waitAppliedCallTimeout)
	defer cancel()
	if err := r.waitAppliedLocal(ctx, &in); err != nil {
		return nil, err
	}
	return waitAppliedResponse{Index: r.cfg.Table.Index()}, nil
}

// waitAppliedLocal waits until the configuration change at the Raft index in req is in effect on this node.
func (r *Router) waitAppliedLocal(ctx context.Context, req *waitAppliedRequest) error {
	if err := r.cfg.Table.Wait(ctx, req.Index); err != nil {
		return err
	}
	tenants := req.Tenants
	if len(tenants) == 0 {
		tenants = r.cfg.Table.Tenants()
	}
	for _, id := range tenants {
		if err := r.cfg.Workers.WaitConfig(ctx, id, req.Index); err != nil {
			return fmt.Errorf("node %s: %w", r.cfg.Node, err)
		}
	}
	return nil
}

// waitAppliedRemote waits until node confirms that the configuration change in req is in effect, or until its
// lease (its time-limited right to serve tenants) has expired.
func (r *Router) waitAppliedRemote(ctx context.Context, node string, req *waitAppliedRequest) error {
	callCtx, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()

	confirmed, firstErr := make(chan struct{}), make(chan error, 1)
	running.Go(func() {
		for callCtx.Err() == nil {
			err := r.callRemoteWaitApplied(callCtx, node, req)
			if err == nil {
				close(confirmed)
				return
			}
			select {
			case firstErr <- err:
			default: // Only the first error is needed.
			}
			select {
			case <-time.After(waitAppliedRetryDelay):
			case <-callCtx.Done():
			}
		}
	})

	delay := time.NewTimer(delayBeforeAwaitingLeaseExpiry)
	defer delay.Stop()
	err := errChangeNotConfirmed
	select {
	case <-confirmed:
		return nil
	case err = <-firstErr:
	case <-delay.C:
	case <-ctx.Done():
	}
	r.cfg.Log.Warn("node has not confirmed a change", zap.String("node", node), zap.Uint64("index", req.Index), zap.Error(err))
	leaseExpired := make(chan struct{})
	running.Go(func() {
		if r.cfg.WaitLeaseExpired(callCtx, node) == nil {
			close(leaseExpired)
		}
	})
	select {
	case <-confirmed:
	case <-leaseExpired:
	case <-ctx.Done():
		return fmt.Errorf("node %s did not confirm that change %d is in effect: %w", node, req.Index, errors.Join(ctx.Err(), err))
	}
	return nil
}

var errChangeNotConfirmed = errors.New("no response")

func (r *Router) callRemoteWaitApplied(ctx context.Context, node string, req *waitAppliedRequest) error {
	var out waitAppliedResponse
	if err := r.cfg.Caller.Call(ctx, node, MethodApplied, req, &out); err != nil {
		return err
	}
	if out.Index < req.Index {
		return fmt.Errorf("node %s has only applied index %d", node, out.Index)
	}
	return nil
}
