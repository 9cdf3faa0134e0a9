package gpuslice

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/lease"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/worker/control"

	"go.uber.org/zap"
)

// Cluster gives access to the replicated state. Its methods may be called concurrently.
type Cluster interface {
	// Propose commits a command and returns its result.
	Propose(ctx context.Context, cmd command.Command) (any, error)
	// State returns the applied state.
	State() *state.State
	// Watch returns a channel that gets a value after the state changed.
	Watch() (changed <-chan struct{}, stop func())
}

// Config configures a Manager. Fields without a default are required.
type Config struct {
	Node    string
	Cluster Cluster
	Driver  gpu.Driver    // nil if the node has no GPU
	Host    gpu.Resources // CPU and memory that the node offers to all model servers together
	BootID  string        // the kernel's boot id
	Dir     string        // directory of the saved state; it is created if necessary

	// Charge passes an interval of slice time to the tenant's worker, and returns nil once the
	// worker has stored it durably. The same interval may be passed twice, with the same ID.
	Charge func(ctx context.Context, tenant bulkhead.TenantID, h control.SliceUsage) error
	Clock  lease.Clock // defaults to lease.BootTime
	Log    *zap.Logger // nil disables logging
}

// Manager divides a node's GPUs, CPU and memory into slices for model servers, and meters their use. It is
// safe for concurrent use.
type Manager struct {
	cfg Config
	// Number of times that the node has acquired its lease, the permission to serve tenants.
	nodeLeaseAcquisitions   atomic.Uint64
	currentLeaseNum         atomic.Uint64 // value of nodeLeaseAcquisitions when the node acquired its current lease; 0 while it has none
	wakeAllocationPublisher chan struct{} // wakes publishSliceAllocationsLoop
	wakeGPUPoller           chan struct{} // wakes reconcileGPUs
	wakeMeterLoop           chan struct{} // wakes usageMeteringLoop

	// mu protects the following fields. It is never held during a call of Cluster.Propose, the
	// Driver or Charge.
	mu                            sync.Mutex
	closed                        bool
	changed                       chan struct{} // closed and replaced at each change
	slicesChangedSinceLastPublish bool          // the slices have changed since the last call of publishSliceAllocations began
	// True if the running publishSliceAllocations call must retry the claims for which no slice was free before.
	retryUnschedulableClaims bool
	syncedRaftIndex          uint64           // index of the cluster state that reservations reflect; 0 forces a new sync
	reservations             []*reservation   // each claim has at most one reservation that is not retired
	relinquishedClaims       map[claimID]bool // claims whose models have released their slices, until the next Acquire
	meters                   map[claimID]*usageMeter
	lastInventory            gpu.Inventory     // result of the last successful poll, without Host
	hasPolledDriver          bool              // the driver has been polled at least once, or there is no driver
	sliceUtilization         []Load            // latest GPU utilization of each slice; replaced as a whole, never modified
	driverErr                string            // error message of the last poll; empty if it succeeded
	consecutiveFaultsByGPU   map[string]int    // consecutive polls that found a fault, by GPU UUID
	failedGPUs               map[string]string // reasons for which GPUs are out of service, by UUID
}

// Open returns a Manager with the state that is saved in cfg.Dir. Run starts it. The Manager is
// initially serving, so a caller that has no lease yet must call SetServing(false) before Run.
func Open(cfg Config) (*Manager, error) {
	if cfg.Node == "" || cfg.Cluster == nil || cfg.BootID == "" || cfg.Dir == "" || cfg.Charge == nil {
		return nil, errors.New("gpuslice: Node, Cluster, BootID, Dir and Charge are required")
	}
	if cfg.Clock == nil {
		cfg.Clock = lease.BootTime{}
	}
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("create slice state directory: %w", err)
	}
	m := &Manager{
		cfg:                     cfg,
		wakeAllocationPublisher: make(chan struct{}, 1),
		wakeGPUPoller:           make(chan struct{}, 1),
		wakeMeterLoop:           make(chan struct{}, 1),
		changed:                 make(chan struct{}),
		relinquishedClaims:      map[claimID]bool{},
		meters:                  map[claimID]*usageMeter{},
		hasPolledDriver:         cfg.Driver == nil,
		consecutiveFaultsByGPU:  map[string]int{},
		failedGPUs:              map[string]string{},
	}
	m.SetServing(true)
	return m, m.loadState()
}

// SetServing records whether the node holds its lease. Without the lease, its tenants may have
// moved to another node, so the Manager leaves claims unchanged and charges no time. SetServing
// does not block.
func (m *Manager) SetServing(on bool) {
	if !on {
		m.currentLeaseNum.Store(0)
		return
	}
	m.currentLeaseNum.Store(m.nodeLeaseAcquisitions.Add(1))
	wake(m.wakeAllocationPublisher)
}

// Run manages the slices until ctx ends, and then revokes them from their servers. The MIG
// instances are kept for the next start. Run may be called only once.
func (m *Manager) Run(ctx context.Context) {
	var parts sync.WaitGroup
	parts.Go(func() { m.publishSliceAllocationsLoop(ctx) })
	parts.Go(func() { m.usageMeteringLoop(ctx) })
	if m.cfg.Driver != nil {
		parts.Go(func() { m.reconcileGPUs(ctx) })
		parts.Go(func() { m.watchGPUEvents(ctx) })
	}
	parts.Wait()
	m.close()
}

// close revokes all slices. It also clears the list of failed GPUs: a clean shutdown is taken as
// the operator's request to try them again, whereas a crash is not.
func (m *Manager) close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
	for _, r := range m.reservations {
		m.recordReservationUsage(r, m.now())
		m.revoke(r)
	}
	clear(m.failedGPUs)
	m.trySaveState()
	m.notifyChanged()
}

// notifyChanged wakes the loops and all callers that wait for a change. m.mu must be held.
func (m *Manager) notifyChanged() {
	m.slicesChangedSinceLastPublish = true
	close(m.changed)
	m.changed = make(chan struct{})
	wake(m.wakeAllocationPublisher)
	wake(m.wakeGPUPoller)
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// backoff returns the delay after this many consecutive failures, from 1 s to 5 min.
func backoff(failures int) time.Duration {
	return min(5*time.Minute, time.Second<<min(max(failures-1, 0), 10))
}
