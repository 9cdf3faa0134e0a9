package replica

import (
	"errors"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
)

// DeleteTenant closes this node's replica of a tenant that is being erased, so that the caller
// can remove its files. It durably promises never to accept records of epoch or older again, and
// only that promise remains. A later tenant of the same name starts above epoch, with an empty
// replica that counts toward a quorum. The caller must have stopped the tenant's worker on this
// node. DeleteTenant is idempotent.
func (st *Store) DeleteTenant(tenant bulkhead.TenantID, epoch bulkhead.Epoch) error {
	tr, err := st.replicaFor(tenant)
	if err != nil {
		return fmt.Errorf("delete replica of %q: %w", tenant, err)
	}
	tr.mu.Lock()
	defer tr.mu.Unlock()

	tr.ownerMu.Lock()
	tr.failoverCompletedEpoch = 0
	if tr.owner != nil {
		tr.owner.stop(fmt.Errorf("%w: the tenant's data is destroyed", ErrFenced))
	}
	tr.ownerMu.Unlock()

	// A replica that a disk error has disabled can be deleted too: the state of its files no longer matters.
	if err := errors.Join(tr.loadPromiseOnce(), tr.close()); err != nil && tr.fatalDiskErr == nil {
		return fmt.Errorf("delete replica of %s: %w", tenant, err)
	}
	p := epochPromise{epoch: max(tr.promise.epoch, epoch+1)}
	if p != tr.promise {
		if err := tr.savePromise(p); err != nil {
			return fmt.Errorf("delete replica of %s: %w", tenant, err)
		}
	}
	tr.fencedEpoch, tr.localWriterEpoch = 0, 0
	tr.lastErr = tr.fatalDiskErr
	return nil
}
