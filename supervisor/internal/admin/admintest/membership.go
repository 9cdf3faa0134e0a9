package admintest

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// fakeSnapshot is the content of the only snapshot that a Membership saves and restores.
const fakeSnapshot = "snapshot"

// Membership is a fake of admin.Membership, admin.Propagation and admin.Snapshots. It returns a status that
// the test controls, and records its calls.
type Membership struct {
	mu       sync.Mutex
	status   wire.ClusterStatus
	calls    []string
	err      error
	onStatus func(*wire.ClusterStatus)
}

// NewMembership returns a cluster of the live voters n1, n2 and n3, of which n1 is the leader.
func NewMembership() *Membership { return newMembership(nodeID, "n2", "n3") }

// newMembership returns a cluster of live voters with the given IDs, which must include nodeID.
func newMembership(ids ...string) *Membership {
	status := wire.ClusterStatus{ID: "c1", Node: nodeID, Leader: nodeID, Term: 3, Index: 40, FailureTolerance: (len(ids) - 1) / 2}
	for _, id := range ids {
		status.Nodes = append(status.Nodes, wire.NodeStatus{
			ID:            id,
			Addr:          id + ".example:8082",
			Version:       "test",
			Voter:         true,
			Leader:        id == nodeID,
			Alive:         true,
			LeaseLeftMS:   2500,
			LastContactMS: 120,
			Tenants:       2,
		})
	}
	return &Membership{status: status}
}

// UpdateStatus calls update to change the status.
func (m *Membership) UpdateStatus(update func(*wire.ClusterStatus)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	update(&m.status)
}

// OnStatus sets a function that changes the status after each call of Status.
func (m *Membership) OnStatus(update func(*wire.ClusterStatus)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.onStatus = update
}

// Fail makes every later call fail with err, or succeed again if err is nil.
func (m *Membership) Fail(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.err = err
}

// Calls returns a description of each call since the last call of Calls, except for calls of Status.
func (m *Membership) Calls() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	calls := m.calls
	m.calls = nil
	return calls
}

// recordCall adds an entry for Calls and returns the error that was set with Fail.
func (m *Membership) recordCall(format string, args ...any) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.calls = append(m.calls, fmt.Sprintf(format, args...))
	return m.err
}

// Status implements admin.Membership.
func (m *Membership) Status(context.Context) (wire.ClusterStatus, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	status := m.status
	status.Nodes = slices.Clone(status.Nodes)
	if m.onStatus != nil {
		m.onStatus(&m.status)
	}
	return status, m.err
}

// NewToken implements admin.Membership.
func (m *Membership) NewToken(_ context.Context, _ string, ttl time.Duration) (wire.JoinToken, error) {
	token := wire.JoinToken{ID: "t1", Token: "bh1.pin.t1.secret", ExpiresAt: time.Unix(1_800_000_000, 0).UTC()}
	return token, m.recordCall("token %s", ttl)
}

// SetDraining implements admin.Membership.
func (m *Membership) SetDraining(_ context.Context, _, node string, draining bool) error {
	if err := m.recordCall("draining %s %t", node, draining); err != nil {
		return err
	}
	m.UpdateStatus(func(status *wire.ClusterStatus) {
		for i := range status.Nodes {
			if status.Nodes[i].ID == node {
				status.Nodes[i].Draining = draining
			}
		}
	})
	return nil
}

// Transfer implements admin.Membership. If no node is named, leadership goes to n2.
func (m *Membership) Transfer(_ context.Context, node string) (string, error) {
	node = cmp.Or(node, "n2")
	return node, m.recordCall("transfer %s", node)
}

// Remove implements admin.Membership.
func (m *Membership) Remove(_ context.Context, _, node string, acceptLoss bool) error {
	if acceptLoss {
		return m.recordCall("remove %s accepting loss", node)
	}
	return m.recordCall("remove %s", node)
}

// WaitApplied implements admin.Propagation.
func (m *Membership) WaitApplied(_ context.Context, index uint64) error {
	return m.recordCall("everywhere %d", index)
}

// SaveSnapshot implements admin.Snapshots. It writes the snapshot to w even if it returns an error afterwards.
func (m *Membership) SaveSnapshot(_ context.Context, w io.Writer) error {
	_, err := io.WriteString(w, fakeSnapshot)
	return cmp.Or(m.recordCall("save"), err)
}

// DrillSnapshot implements admin.Snapshots. It fakes the dry run of a snapshot restore.
func (m *Membership) DrillSnapshot(context.Context, io.Reader) (wire.SnapshotDrill, error) {
	return wire.SnapshotDrill{}, m.recordCall("drill")
}

// RestoreSnapshot implements admin.Snapshots.
func (m *Membership) RestoreSnapshot(_ context.Context, r io.Reader) error {
	raw, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	if string(raw) != fakeSnapshot {
		return bulkhead.NewError(bulkhead.CodeInvalidSnapshot, "The file is not a complete snapshot.")
	}
	return m.recordCall("restore")
}
