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

// Config is the configuration of a Keeper. Fields without a default are required.
type Config struct {
	Node    string
	Cluster Cluster
	Driver  gpu.Driver    // nil = the node has no GPU
	Host    gpu.Resources // what the node offers to all model servers together
	BootID  string        // the kernel's boot id
	Dir     string        // for the node's own record; it is created

	// Charge hands held time to the tenant's worker. It returns nil once the worker has it
	// on disk. The same interval may come twice, with the same ID.
	Charge func(ctx context.Context, tenant bulkhead.TenantID, h control.SliceUsage) error
	Clock  lease.Clock // nil = lease.BootTime
	Log    *zap.Logger // nil = none
}

// Manager keeps the slices of a node. Its methods may be called concurrently.
type Manager struct {
	cfg    Config
	leases atomic.Uint64 // that the node has had
	lease  atomic.Uint64 // number of the present one; 0 = none
	poke   chan struct{} // wakes bindAll
	look   chan struct{} // wakes watchCards
	pay    chan struct{} // wakes meterTime

	mu       sync.Mutex // of all below; never held during a call of Cluster.Propose, Driver or Charge
	closed   bool
	changed  chan struct{}    // closed and replaced at each change
	news     bool             // something has changed since the last bind began
	search   bool             // this bind looks for places again, for something has changed
	synced   uint64           // index of the state that holdings follow; 0 = look again
	holdings []*holding       // at most one of each claim that is not old
	returned map[claimID]bool // given back by their models, until the next Acquire
	meters   map[claimID]*meter
	seen     gpu.Inventory     // when the driver answered last; without Host
	looked   bool              // the driver was asked once; true without one
	loads    []Load            // of the last sample; never changed, only replaced
	trouble  string            // why the driver does not answer
	faults   map[string]int    // by card: looks in a row that found a fault
	failed   map[string]string // cards out of service, and why
}

// Open reads the node's record. Run starts the work. A member of a cluster calls Serve(false)
// before, for it has no lease yet.
func Open(cfg Config) (*Manager, error) {
	if cfg.Node == "" || cfg.Cluster == nil || cfg.BootID == "" || cfg.Dir == "" || cfg.Charge == nil {
		return nil, errors.New("slices: node, cluster, boot, dir and charge are required")
	}
	if cfg.Clock == nil {
		cfg.Clock = lease.BootTime{}
	}
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("make the folder of slices: %w", err)
	}
	k := &Manager{
		cfg: cfg, poke: make(chan struct{}, 1), look: make(chan struct{}, 1), pay: make(chan struct{}, 1), changed: make(chan struct{}),
		returned: map[claimID]bool{}, meters: map[claimID]*meter{}, looked: cfg.Driver == nil, faults: map[string]int{}, failed: map[string]string{},
	}
	k.SetServing(true)
	return k, k.load()
}

// SetServing says whether the node holds its lease; one that stands alone always does. Without it
// another node may have the tenants: claims are left as they are, and no time is charged. It
// does not block.
func (k *Manager) SetServing(on bool) {
	if !on {
		k.lease.Store(0)
		return
	}
	k.lease.Store(k.leases.Add(1))
	wake(k.poke)
}

// Run keeps the slices until ctx ends. Then all servers lose theirs; the MIG instances
// stay for the next start. It may be called once.
func (k *Manager) Run(ctx context.Context) {
	var parts sync.WaitGroup
	parts.Go(func() { k.bindAll(ctx) })
	parts.Go(func() { k.meterTime(ctx) })
	if k.cfg.Driver != nil {
		parts.Go(func() { k.watchCards(ctx) })
		parts.Go(func() { k.hearCards(ctx) })
	}
	parts.Wait()
	k.close()
}

// close ends the use of all slices. Cards that had failed get another chance at the next
// start, for an orderly end is taken for an operator's word; a crash is not.
func (k *Manager) close() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.closed = true
	for _, h := range k.holdings {
		k.measure(h, k.now())
		k.end(h)
	}
	clear(k.failed)
	k.note()
	k.touch()
}

// touch wakes all who wait for a change. k.mu is held.
func (k *Manager) touch() {
	k.news = true
	close(k.changed)
	k.changed = make(chan struct{})
	wake(k.poke)
	wake(k.look)
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// pause returns how long to wait after so many failures in a row: 1 s to 5 min.
func pause(failures int) time.Duration {
	return min(5*time.Minute, time.Second<<min(max(failures-1, 0), 10))
}
