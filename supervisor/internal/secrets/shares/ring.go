package shares

import (
	"context"
	"errors"
	"sync"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
)

// Ring creates and decrypts the tenants' data keys (the keys that encrypt their stored data), using the cluster key
// and the tenants' key shares. It implements tenants.KeyRing and is safe for concurrent use.
type Ring struct {
	clusterKeyBox *seal.Box
	shareExchange *Exchange

	mu sync.Mutex
	// pendingShares records the key shares of data keys that are not in the replicated state yet. A retry reuses
	// the share, so that failed attempts do not leave unused shares on other cluster members.
	pendingShares map[bulkhead.TenantID]pendingShare
}

// pendingShare identifies the key share of a data key that is being created. It includes the number that the
// cluster assigned to the tenant at its creation (state.Tenant.Slot), which distinguishes the tenant from a later
// one with the same name.
type pendingShare struct {
	uniqueTenantNumber uint32
	id                 []byte
}

// NewRing returns a Ring that stores and fetches shares through exchange.
func NewRing(box *seal.Box, exchange *Exchange) *Ring {
	return &Ring{clusterKeyBox: box, shareExchange: exchange, pendingShares: map[bulkhead.TenantID]pendingShare{}}
}

// NewDataKey returns a new data key for a tenant, its wrapped form for the replicated state and the ID of the key
// share that is needed to unwrap it. When it returns, a majority of the cluster members has the share on disk. If a
// different data key is committed to the state, the caller must call ForgetShare.
func (r *Ring) NewDataKey(ctx context.Context, tenant bulkhead.TenantID) (key, wrapped, shareID []byte, err error) {
	share := r.pendingOrNewShare(tenant)
	defer clear(share)
	shareID = seal.ShareID(share)
	if err := r.shareExchange.Replicate(ctx, tenant, shareID, share); err != nil {
		return nil, nil, nil, err
	}
	key, wrapped, err = r.clusterKeyBox.NewDataKey(ctx, tenant, share)
	if err != nil {
		return nil, nil, nil, err
	}
	return key, wrapped, shareID, nil
}

// pendingOrNewShare returns the key share for a tenant's new data key. It reuses the share of an earlier attempt,
// if that is on this node.
func (r *Ring) pendingOrNewShare(tenant bulkhead.TenantID) []byte {
	t, _ := r.shareExchange.cfg.Cluster.State().View().Tenant(tenant)
	r.mu.Lock()
	defer r.mu.Unlock()
	if b := r.pendingShares[tenant]; b.id != nil && b.uniqueTenantNumber == t.Slot {
		if share, err := r.shareExchange.cfg.Store.Get(tenant, b.id); err == nil {
			return share
		}
	}
	share := seal.NewShare()
	r.pendingShares[tenant] = pendingShare{t.Slot, seal.ShareID(share)}
	return share
}

// clearPendingShare removes the note of which key share to reuse if the creation of the tenant's data key is retried.
func (r *Ring) clearPendingShare(tenant bulkhead.TenantID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.pendingShares, tenant)
}

// UnwrapDataKey returns a tenant's data key. If the key share is not on this node, it fetches the share from
// another cluster member. Errors are share_destroyed (Conflict) and share_unreachable (Unavailable), both
// *bulkhead.Error, and seal.ErrOpen.
func (r *Ring) UnwrapDataKey(ctx context.Context, tenant bulkhead.TenantID, wrapped, shareID []byte) ([]byte, error) {
	share, err := r.shareExchange.Get(ctx, tenant, shareID)
	if err != nil {
		return nil, err
	}
	defer clear(share)
	r.clearPendingShare(tenant)
	return r.clusterKeyBox.UnwrapDataKey(ctx, tenant, wrapped, share)
}

// ForgetShare deletes a key share from NewDataKey that was never used, because a different data key was committed.
// It affects only this node; the copies on other cluster members decrypt nothing.
func (r *Ring) ForgetShare(tenant bulkhead.TenantID, shareID []byte) error {
	if t, ok := r.shareExchange.cfg.Cluster.State().View().Tenant(tenant); ok && string(t.ShareID) == string(shareID) {
		return errors.New("forget key share: it is in use")
	}
	r.clearPendingShare(tenant)
	return r.shareExchange.cfg.Store.Forget(tenant, shareID)
}

// OpenCredential decrypts a provider's credential. tenant is empty for a provider of
// the platform.
func (r *Ring) OpenCredential(tenant bulkhead.TenantID, provider string, sealed []byte) ([]byte, error) {
	return r.clusterKeyBox.OpenCredential(tenant, provider, sealed)
}
