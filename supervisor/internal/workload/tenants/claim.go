package tenants

import (
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
)

// PrepareDir prepares the tenant's folder on this node. It must be called before copies of
// the tenant's journal are stored there. It deletes the files of another log under the same
// name, and then returns true. The error wraps ErrNoTenant if the state has no such tenant.
func (m *Manager) PrepareDir(id bulkhead.TenantID) (deleted bool, err error) {
	t, ok := m.env.cluster.State().View().Tenant(id)
	if !ok {
		return false, fmt.Errorf("claim the folder of %s: %w", id, ErrNoTenant)
	}
	was := m.env.dirs.owner(id)
	_, err = m.env.dirs.prepare(id, t.LogID())
	return was != "" && was != m.env.dirs.owner(id), err
}
