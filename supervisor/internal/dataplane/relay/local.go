package relay

import (
	"context"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/tenants"
)

// Local implements Workers with the tenants.Manager of this node.
type Local struct{ Manager *tenants.Manager }

var _ Workers = Local{}

// Acquire implements Workers.
func (l Local) Acquire(ctx context.Context, tenant bulkhead.TenantID) (WorkerHandle, error) {
	handle, err := l.Manager.Acquire(ctx, tenant)
	if err != nil {
		return nil, err // Returning the nil pointer would make a non-nil interface.
	}
	return handle, nil
}

// WaitConfig implements Workers.
func (l Local) WaitConfig(ctx context.Context, tenant bulkhead.TenantID, rev uint64) error {
	return l.Manager.WaitConfig(ctx, tenant, rev)
}
