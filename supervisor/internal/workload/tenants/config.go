package tenants

import (
	"context"
	"net/http"
	"os"
	"runtime"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/egress"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"go.uber.org/zap"
)

// Cluster gives access to the replicated state. Both methods may be called
// concurrently.
type Cluster interface {
	// Propose commits a command and returns its result.
	Propose(ctx context.Context, cmd command.Command) (any, error)
	// State returns the applied state.
	State() *state.State
}

// KeyRing creates and opens the secrets that the cluster's state holds sealed. Its
// methods may be called concurrently.
type KeyRing interface {
	// NewDataKey creates a data key. It returns the key, its sealed form for the state,
	// and the id of the key share that is needed to open it. When it returns, the share
	// is stored safely.
	NewDataKey(ctx context.Context, tenant bulkhead.TenantID) (key, wrapped, shareID []byte, err error)
	// UnwrapDataKey opens a tenant's data key. The error is a *bulkhead.Error: of kind
	// Unavailable if the key share cannot be had now, of kind Conflict if it was
	// destroyed.
	UnwrapDataKey(ctx context.Context, tenant bulkhead.TenantID, wrapped, shareID []byte) ([]byte, error)
	// ForgetShare deletes the key share of a data key that did not come into force.
	ForgetShare(tenant bulkhead.TenantID, shareID []byte) error
	// OpenCredential opens a provider's credential; tenant is empty for a
	// provider of the platform.
	OpenCredential(tenant bulkhead.TenantID, provider string, sealed []byte) ([]byte, error)
}

// Ledger books signed batches of receipts.
type Ledger interface {
	// Commit adds a batch to the tenant's ledger and returns the sequence number of the
	// last booked journal record. It retries after temporary errors. An error means
	// that the batch was refused or that ctx has ended.
	Commit(ctx context.Context, tenant bulkhead.TenantID, batch []byte) (appliedSeq uint64, err error)
}

// LeasePage is the node's lease page, which shows until when the node may serve.
type LeasePage interface {
	// File opens the page for reading. The caller closes the file.
	File() (*os.File, error)
}

// Config is the configuration of a Manager. Durations and counts of 0 mean the default,
// except for IdleTimeout.
type Config struct {
	Node      string
	Dir       string          // the tenants' files go below Dir/tenants; must exist
	SocketDir string          // for the workers' sockets; a path of at most 84 bytes, accessible to the supervisor only
	Sandbox   control.Sandbox // sandbox layers that every worker applies, as the spawner reports them
	Tuning    control.Tuning
	CABundle  func() []byte // PEM roots for upstream TLS as they are now; nil = none
	Egress    egress.Config // but for Hosted

	// Hosted connects to the server of a tenant's hosted model; see egress.Config. nil = this
	// node has none.
	Hosted func(ctx context.Context, tenant bulkhead.TenantID, model string) (*os.File, error)

	// Archive takes in receipts with which the journal of a tenant's worker fills; see proof.Prover.
	// The client reaches the worker's query socket. nil = there is no archive, and journals fill up.
	Archive func(ctx context.Context, tenant bulkhead.TenantID, worker *http.Client) error

	// Report takes in the JSON of a worker's control.Report, and must not block. Tuning.ReportMetrics requires it.
	Report func(tenant bulkhead.TenantID, raw []byte)

	Replication Replication // nil = journals have no copies
	Page        LeasePage   // shows until when the node may serve; nil = for ever

	IdleTimeout     time.Duration // time without requests before a worker hibernates, unless the tenant sets another; 0 = never
	StartTimeout    time.Duration // from the start of a worker until it serves; default 20 s
	DrainTimeout    time.Duration // for running requests when a worker hibernates; default 30 s
	SuspendGrace    time.Duration // for running requests when a tenant is suspended; default 2 s
	ConfigTimeout   time.Duration // for a worker to apply a policy before it is killed; default 5 s
	SendTimeout     time.Duration // for a worker to read one message; default 5 s
	RecoverAfter    time.Duration // before a crashed worker restarts without a request; default 1 s
	RecoverAttempts int           // failures in a row after which only a request restarts it; default 5
	ColdStarts      int           // maximum number of workers that start at once; default: twice the number of CPUs
	MaxWaiting      int           // maximum number of requests that wait for one worker; default 256
	Log             *zap.Logger   // default: none
}

func (c Config) withDefaults() Config {
	for _, d := range []struct {
		field *time.Duration
		value time.Duration
	}{
		{&c.StartTimeout, 20 * time.Second}, {&c.DrainTimeout, 30 * time.Second}, {&c.SuspendGrace, 2 * time.Second},
		{&c.ConfigTimeout, 5 * time.Second}, {&c.SendTimeout, 5 * time.Second}, {&c.RecoverAfter, time.Second},
	} {
		if *d.field <= 0 {
			*d.field = d.value
		}
	}
	for _, n := range []struct {
		field *int
		value int
	}{{&c.ColdStarts, 2 * runtime.NumCPU()}, {&c.MaxWaiting, 256}, {&c.RecoverAttempts, 5}} {
		if *n.field <= 0 {
			*n.field = n.value
		}
	}
	if c.CABundle == nil {
		c.CABundle = func() []byte { return nil }
	}
	if c.Log == nil {
		c.Log = zap.NewNop()
	}
	return c
}
