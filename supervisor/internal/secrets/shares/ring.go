package shares

import (
	"context"
	"errors"
	"sync"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
)

// Ring creates and unwraps the tenants' data keys with the cluster key and the tenants'
// key shares. It implements tenants.KeyRing. Its methods may be called concurrently.
type Ring struct {
	box      *seal.Box
	exchange *Exchange

	mu sync.Mutex
	// begun names the shares of data keys that are not in the state yet: who tries
	// again uses the same one, so that failures do not leave shares behind on other
	// members.
	begun map[bulkhead.TenantID]begun
}

// begun is the share for the data key of a tenant: of the one with this slot, for
// a name can be given again.
type begun struct {
	slot uint32
	id   []byte
}

// NewRing returns a Ring. In a cluster, Exchange.Run must run.
func NewRing(box *seal.Box, exchange *Exchange) *Ring {
	return &Ring{box: box, exchange: exchange, begun: map[bulkhead.TenantID]begun{}}
}

// NewDataKey returns a new data key for a tenant, its wrapped form for the state, and
// the id of the key share needed to unwrap it. By then, a majority of the members has
// the share on disk. If the state ends up with another share, the caller must call
// ForgetShare.
func (r *Ring) NewDataKey(ctx context.Context, tenant bulkhead.TenantID) (key, wrapped, shareID []byte, err error) {
	share := r.begin(tenant)
	defer clear(share)
	shareID = seal.ShareID(share)
	if err := r.exchange.Replicate(ctx, tenant, shareID, share); err != nil {
		return nil, nil, nil, err
	}
	key, wrapped, err = r.box.NewDataKey(ctx, tenant, share)
	if err != nil {
		return nil, nil, nil, err
	}
	return key, wrapped, shareID, nil
}

// begin returns the share for a tenant's new data key. It reuses the share of an
// earlier attempt, if that is on this node.
func (r *Ring) begin(tenant bulkhead.TenantID) []byte {
	t, _ := r.exchange.cfg.Cluster.State().View().Tenant(tenant)
	r.mu.Lock()
	defer r.mu.Unlock()
	if b := r.begun[tenant]; b.id != nil && b.slot == t.Slot {
		if share, err := r.exchange.cfg.Store.Get(tenant, b.id); err == nil {
			return share
		}
	}
	share := seal.NewShare()
	r.begun[tenant] = begun{t.Slot, seal.ShareID(share)}
	return share
}

// end forgets the share of an attempt to create a data key.
func (r *Ring) end(tenant bulkhead.TenantID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.begun, tenant)
}

// UnwrapDataKey returns a tenant's data key. If the share is not on this node, it
// fetches the share from another member. Errors are share_destroyed (Conflict) and
// share_unreachable (Unavailable), both *bulkhead.Error, and seal.ErrOpen.
func (r *Ring) UnwrapDataKey(ctx context.Context, tenant bulkhead.TenantID, wrapped, shareID []byte) ([]byte, error) {
	share, err := r.exchange.Get(ctx, tenant, shareID)
	if err != nil {
		return nil, err
	}
	defer clear(share)
	r.end(tenant)
	return r.box.UnwrapDataKey(ctx, tenant, wrapped, share)
}

// ForgetShare deletes an unused share of NewDataKey from this node, because the state
// has another one. Other members keep their copies, which decrypt nothing.
func (r *Ring) ForgetShare(tenant bulkhead.TenantID, shareID []byte) error {
	if t, ok := r.exchange.cfg.Cluster.State().View().Tenant(tenant); ok && string(t.ShareID) == string(shareID) {
		return errors.New("forget key share: it is in use")
	}
	r.end(tenant)
	return r.exchange.cfg.Store.Forget(tenant, shareID)
}

// OpenCredential decrypts a provider's credential. tenant is empty for a provider of
// the platform.
func (r *Ring) OpenCredential(tenant bulkhead.TenantID, provider string, sealed []byte) ([]byte, error) {
	return r.box.OpenCredential(tenant, provider, sealed)
}
