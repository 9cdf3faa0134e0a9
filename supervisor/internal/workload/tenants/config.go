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

// Cluster gives access to the replicated state. It must be safe for concurrent use.
type Cluster interface {
	// Propose commits a command and returns its result.
	Propose(ctx context.Context, cmd command.Command) (any, error)
	// State returns the state that this node has applied.
	State() *state.State
}

// KeyRing creates and decrypts the secrets that are sealed in the replicated state. It must be safe
// for concurrent use.
type KeyRing interface {
	// NewDataKey creates a data key. It returns the key, its wrapped form for the state, and the ID of
	// the key share that is needed to unwrap it. The share is stored durably by then.
	NewDataKey(ctx context.Context, tenant bulkhead.TenantID) (key, wrapped, shareID []byte, err error)
	// UnwrapDataKey decrypts a tenant's data key. The error is a *bulkhead.Error of kind Unavailable
	// if the key share is unreachable, or of kind Conflict if it was destroyed.
	UnwrapDataKey(ctx context.Context, tenant bulkhead.TenantID, wrapped, shareID []byte) ([]byte, error)
	// ForgetShare deletes the key share of a data key that was never used.
	ForgetShare(tenant bulkhead.TenantID, shareID []byte) error
	// OpenCredential decrypts a provider's credential. tenant is empty for a platform provider.
	OpenCredential(tenant bulkhead.TenantID, provider string, sealed []byte) ([]byte, error)
}

// Ledger commits signed batches of receipts, the workers' records of billable usage, to the cluster's billing data.
type Ledger interface {
	// Commit adds a batch to the tenant's ledger and returns the sequence number of the last committed
	// journal record. It retries temporary errors, so an error means that the batch was rejected or
	// that ctx has ended.
	Commit(ctx context.Context, tenant bulkhead.TenantID, batch []byte) (appliedSeq uint64, err error)
}

// LeasePage is the shared memory from which workers read the deadline of the node's lease.
type LeasePage interface {
	// File opens the page for reading. The caller closes the file.
	File() (*os.File, error)
}

// Config configures a Manager. A zero duration or count selects the default, except for IdleTimeout.
type Config struct {
	Node      string          // ID of this node
	Dir       string          // existing directory; the tenants' files are in its subdirectory tenants
	SocketDir string          // private directory for the workers' sockets; the path may have at most 84 bytes
	Sandbox   control.Sandbox // sandbox layers that every worker applies, as reported by the spawner
	Tuning    control.Tuning  // settings that are passed on to every worker
	CABundle  func() []byte   // returns the current root certificates for upstream TLS as PEM; may be nil
	Egress    egress.Config   // egress settings of each tenant; the Manager sets the field Hosted

	Replication Replication // replicates the journals to other nodes; required
	Page        LeasePage   // shared memory that tells workers when the node's lease expires; required

	// Hosted connects to the server of a tenant's hosted model; see egress.Config. It is nil if the
	// node hosts no models.
	Hosted func(ctx context.Context, tenant bulkhead.TenantID, model string) (*os.File, error)

	// Archive moves old receipts from a worker's journal to the archive; see proof.Prover. The client
	// connects to the worker's query socket. If Archive is nil, journals eventually fill up.
	Archive func(ctx context.Context, tenant bulkhead.TenantID, worker *http.Client) error

	// Report receives the JSON of a worker's control.Report and must not block. It is required if
	// Tuning.ReportMetrics is set.
	Report func(tenant bulkhead.TenantID, raw []byte)

	IdleTimeout     time.Duration // default time without requests before a worker hibernates; 0 means never
	StartTimeout    time.Duration // time for a worker to become ready; default 20 s
	DrainTimeout    time.Duration // time for running requests when a worker is stopped; default 30 s
	SuspendGrace    time.Duration // time for running requests when a tenant is suspended or moved; default 2 s
	ConfigTimeout   time.Duration // time for a worker to apply a configuration before it is killed; default 5 s
	SendTimeout     time.Duration // time for a worker to read one control message; default 5 s
	RecoverAfter    time.Duration // delay before a crashed worker restarts without a request; default 1 s
	RecoverAttempts int           // consecutive failures after which only a request restarts a worker; default 5
	ColdStarts      int           // maximum number of workers that start at once; default twice the number of CPUs
	MaxWaiting      int           // maximum number of requests that wait for one worker; default 256
	Log             *zap.Logger   // nil disables logging
}

// withDefaults returns c with the defaults filled in.
func (c Config) withDefaults() Config {
	setDefault(&c.StartTimeout, 20*time.Second)
	setDefault(&c.DrainTimeout, 30*time.Second)
	setDefault(&c.SuspendGrace, 2*time.Second)
	setDefault(&c.ConfigTimeout, 5*time.Second)
	setDefault(&c.SendTimeout, 5*time.Second)
	setDefault(&c.RecoverAfter, time.Second)
	setDefault(&c.RecoverAttempts, 5)
	setDefault(&c.ColdStarts, 2*runtime.NumCPU())
	setDefault(&c.MaxWaiting, 256)
	if c.CABundle == nil {
		c.CABundle = func() []byte { return nil }
	}
	if c.Log == nil {
		c.Log = zap.NewNop()
	}
	return c
}

// setDefault sets *field to value unless it is positive.
func setDefault[T int | time.Duration](field *T, value T) {
	if *field <= 0 {
		*field = value
	}
}
