package shares

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"go.uber.org/zap"
)

// Cluster provides the replicated state. Implementations must be safe for concurrent use.
type Cluster interface {
	State() *state.State
	// Watch returns a channel that receives a value after the replicated state has changed.
	Watch() (changed <-chan struct{}, stop func())
}

// Peers calls other members; see cluster/transport.
type Peers interface {
	Call(ctx context.Context, node, method string, in, out any) error
}

// Config configures an Exchange. Node, Store, Cluster and Peers are required.
type Config struct {
	Node    string // ID of the local node
	Store   *Store
	Cluster Cluster
	Peers   Peers

	// CallTimeout limits one call to another cluster member. It defaults to 5 seconds.
	CallTimeout time.Duration
	// Retry is the initial delay before missing key shares are requested again. The delay doubles up to a minute.
	// It defaults to 1 second.
	Retry time.Duration
	// Sweep is the interval at which Run verifies all key share files. It defaults to 10 minutes.
	Sweep time.Duration
	// Log may be nil. Shares are never logged.
	Log *zap.Logger
}

// Exchange replicates key shares so that every member has all of them. It is safe for concurrent use.
type Exchange struct {
	cfg Config

	mu              sync.Mutex
	closed          bool
	backgroundTasks sync.WaitGroup
	ctx             context.Context // context of the background tasks; canceled by Close
	stop            context.CancelFunc
	// Tenants that should have an intact key share on this node but do not; nil before Run's first check.
	tenantsMissingKeyShare map[bulkhead.TenantID]struct{}
}

// NewExchange returns an Exchange. The caller must call Register, so that other cluster members can reach this
// node, and start Run.
func NewExchange(cfg Config) (*Exchange, error) {
	if cfg.Store == nil || cfg.Cluster == nil || cfg.Peers == nil {
		return nil, errors.New("key shares: Store, Cluster and Peers are required")
	}
	cfg.CallTimeout = cmp.Or(cfg.CallTimeout, 5*time.Second)
	cfg.Retry = cmp.Or(cfg.Retry, time.Second)
	cfg.Sweep = cmp.Or(cfg.Sweep, 10*time.Minute)
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	x := &Exchange{cfg: cfg}
	x.ctx, x.stop = context.WithCancel(context.Background())
	return x, nil
}

// Close stops background tasks and waits for them. It is idempotent.
func (x *Exchange) Close() {
	x.mu.Lock()
	x.closed = true
	x.mu.Unlock()
	x.stop()
	x.backgroundTasks.Wait()
}

// runInBackground runs f in a goroutine with a context that Close cancels. It returns false without
// running f if the exchange is closed.
func (x *Exchange) runInBackground(f func(ctx context.Context)) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.closed {
		x.backgroundTasks.Go(func() { f(x.ctx) })
	}
	return !x.closed
}

var errClosed = errors.New("this node is shutting down")

// Errors that a client or an operator may see.
var (
	errShareDestroyed = bulkhead.NewError(bulkhead.CodeShareDestroyed,
		"The tenant's key share was destroyed, so its data can no longer be decrypted.")
	errKeyShareUnreachable = &bulkhead.Error{
		Kind: bulkhead.Unavailable, Code: bulkhead.CodeShareUnreachable,
		Message: "No member that has the tenant's key share can be reached. Try again.", RetryAfter: time.Second,
	}
	errKeyShareNotReplicated = &bulkhead.Error{
		Kind: bulkhead.Unavailable, Code: bulkhead.CodeShareNotReplicated,
		Message: "Too few members can store the tenant's key share. Try again.", RetryAfter: time.Second,
	}
)

func keyShareDestroyedError(err error) error { return errShareDestroyed.WithCause(err) }

// isDestroyedError reports whether an error, of this node or another one, means that the key share was destroyed.
func isDestroyedError(err error) bool {
	var apiErr *bulkhead.Error
	remotelyDestroyed := errors.As(err, &apiErr) && apiErr.Code == errShareDestroyed.Code
	return remotelyDestroyed || errors.Is(err, ErrDestroyed)
}

// isMarkedForDestruction reports whether the tenant's erasure has reached the step that destroys the key share.
func isMarkedForDestruction(view *state.View, tenant bulkhead.TenantID, id []byte) bool {
	e, ok := view.Erasure(tenant)
	return ok && bytes.Equal(e.ShareID, id) && isDestructionStarted(e.Step)
}

// isDestructionStarted reports whether an erasure at this step has begun to destroy data.
func isDestructionStarted(step string) bool {
	switch step {
	case command.StepShred, command.StepDeleteState, command.StepSnapshots, command.StepCertify, command.StepDone:
		return true
	}
	return false
}

// checkNotDestroyed returns an error if a key share must not be used, because it was destroyed or is about to be.
func (x *Exchange) checkNotDestroyed(tenant bulkhead.TenantID, id []byte) error {
	if isMarkedForDestruction(x.cfg.Cluster.State().View(), tenant, id) {
		return keyShareDestroyedError(fmt.Errorf("key share %s.%s is marked for destruction", tenant, hex.EncodeToString(id)))
	}
	if at, destroyed := x.cfg.Store.Destroyed(tenant, id); destroyed {
		return keyShareDestroyedError(fmt.Errorf("key share %s.%s: %w on %s", tenant, hex.EncodeToString(id), ErrDestroyed,
			at.UTC().Format(time.RFC3339)))
	}
	return nil
}

// otherMembers returns the IDs of the other cluster members and the number of copies, including this node's, that
// are required for a majority of the members to have a key share.
func (x *Exchange) otherMembers() (nodes []string, majority int) {
	members := x.cfg.Cluster.State().View().Nodes()
	for _, member := range members {
		if member.ID != x.cfg.Node {
			nodes = append(nodes, member.ID)
		}
	}
	majority = len(members)/2 + 1
	if len(nodes) == len(members) {
		majority++ // this node is not a cluster member, so its copy does not count
	}
	return nodes, majority
}

// Get returns a key share from this node or another cluster member. It stores a fetched share on this node. The
// caller should clear the result after use. Errors are *bulkhead.Error: share_destroyed (Conflict) and
// share_unreachable (Unavailable).
func (x *Exchange) Get(ctx context.Context, tenant bulkhead.TenantID, id []byte) ([]byte, error) {
	if err := x.checkNotDestroyed(tenant, id); err != nil {
		return nil, err
	}
	share, err := x.cfg.Store.Get(tenant, id)
	if err == nil {
		return share, nil
	}
	if !errors.Is(err, ErrNotFound) {
		x.cfg.Log.Error("failed to read a key share; requesting it from other members", zap.Error(err))
	}
	share, fetchErr := x.fetchShare(ctx, tenant, id)
	if fetchErr != nil {
		if isDestroyedError(fetchErr) {
			return nil, keyShareDestroyedError(fetchErr)
		}
		return nil, errKeyShareUnreachable.WithCause(errors.Join(err, fetchErr))
	}
	if err := x.checkNotDestroyed(tenant, id); err != nil { // the destruction may have begun during the fetch
		clear(share)
		return nil, err
	}
	if err := x.cfg.Store.Put(tenant, id, share); err != nil {
		if isDestroyedError(err) {
			clear(share)
			return nil, keyShareDestroyedError(err)
		}
		x.cfg.Log.Error("failed to store a key share fetched from another member", zap.Error(err))
	}
	return share, nil
}

// peerCallResult is the result of a call to one cluster member.
type peerCallResult struct {
	node  string
	share []byte
	err   error
}

// callNodesConcurrently calls all nodes concurrently. The returned channel receives one result per node.
func (x *Exchange) callNodesConcurrently(
	ctx context.Context, nodes []string, call func(ctx context.Context, node string) ([]byte, error),
) <-chan peerCallResult {
	results := make(chan peerCallResult, len(nodes))
	for _, node := range nodes {
		began := x.runInBackground(func(exchangeCtx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, x.cfg.CallTimeout)
			defer cancel()
			defer context.AfterFunc(exchangeCtx, cancel)()
			share, err := call(ctx, node)
			results <- peerCallResult{node, share, err}
		})
		if !began {
			results <- peerCallResult{node: node, err: errClosed}
		}
	}
	return results
}

// fetchShare requests a key share from all other cluster members. It returns the first valid share, or an error if
// a member reports first that the share was destroyed.
func (x *Exchange) fetchShare(ctx context.Context, tenant bulkhead.TenantID, id []byte) ([]byte, error) {
	k, err := newTenantShareID(tenant, id)
	if err != nil {
		return nil, err
	}
	nodes, _ := x.otherMembers()
	if len(nodes) == 0 {
		return nil, errors.New("there is no other member")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := x.callNodesConcurrently(ctx, nodes, func(ctx context.Context, node string) ([]byte, error) {
		var out shareMessage
		err := x.cfg.Peers.Call(ctx, node, MethodGet, shareRequest{tenant, id}, &out)
		return out.Share, err
	})
	var errs []error
	for range nodes {
		result := <-results
		err := result.err
		if err == nil {
			err = k.verifyShare(result.share)
		}
		if err == nil {
			return result.share, nil
		}
		if isDestroyedError(err) {
			return nil, err
		}
		errs = append(errs, fmt.Errorf("member %s: %w", result.node, err))
	}
	return nil, errors.Join(errs...)
}
