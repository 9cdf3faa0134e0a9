package admin

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/proof"
	"go.uber.org/zap"
)

// Config holds the dependencies of an API, grouped by subject. All of them must be safe for concurrent
// use. They are required unless marked optional; operations respond with 501 if they need an optional
// dependency that is nil.
type Config struct {
	Node    string // ID of this node
	Version string
	Log     *zap.Logger // optional

	InferenceAddr string // host:port on which this node serves the inference API; optional

	Auth      authz.Config
	Sessions  SessionConfig
	State     StateConfig
	Cluster   ClusterConfig
	Workloads WorkloadConfig
	Billing   BillingConfig
	Uploads   UploadConfig

	// AuditStore reads this node's replica of the audit logs. It is optional.
	AuditStore AuditStore
}

// SessionConfig describes how users sign in to the CLI and the console.
type SessionConfig struct {
	// SignIn lists the identity providers, if any.
	SignIn wire.SignIn
	// NewConsoleLink returns a one-time link to a console session of user, which will call the API
	// with bearerToken. It is optional.
	NewConsoleLink func(user, bearerToken string) wire.ConsoleLink
}

// StateConfig gives handlers access to the replicated state.
type StateConfig struct {
	Cluster     Cluster
	DataPlane   DataPlane
	Propagation Propagation
	Vault       Vault
}

// ClusterConfig holds the dependencies of the operations under /cluster.
type ClusterConfig struct {
	Membership Membership
	Snapshots  Snapshots // optional
	Shares     KeyShares // optional
	// Rekey re-encrypts every stored secret with the new cluster key, which is the first in each node's key file. It
	// is optional.
	Rekey func(ctx context.Context) (wire.Rekeyed, error)
}

// WorkloadConfig gives handlers access to the processes and data of tenants.
type WorkloadConfig struct {
	Workers  Workers
	Models   Models   // optional
	Exporter Exporter // optional
	// WorkerStatus describes a tenant's worker without starting it. It is optional.
	WorkerStatus func(ctx context.Context, tenant bulkhead.TenantID) (wire.Worker, error)
}

// BillingConfig holds the dependencies of usage reports, statements and alerts.
type BillingConfig struct {
	Usage      Usage
	Statements Statements
	Receipts   *proof.Prover
	Alerter    Alerter
	// FlushLedger returns once the ledger includes all completed requests. It may be nil if the ledger is always up
	// to date.
	FlushLedger func()
}

// UploadConfig holds the stores for uploaded files.
type UploadConfig struct {
	Plugins BlobStore // plugin binaries, which belong to no tenant
	Weights BlobStore // model weights, in one directory per owner; see weights.OwnerDir
	// CheckPlugin returns an error if the binary cannot run as a plugin on this node.
	CheckPlugin func(name, digest string, binary *os.File) error
}

// validate returns an error that names every required dependency that is missing.
func (c *Config) validate() error {
	var missing []string
	for name, isSet := range map[string]bool{
		"State.Cluster":       c.State.Cluster != nil,
		"State.DataPlane":     c.State.DataPlane != nil,
		"State.Propagation":   c.State.Propagation != nil,
		"State.Vault":         c.State.Vault != nil,
		"Cluster.Membership":  c.Cluster.Membership != nil,
		"Workloads.Workers":   c.Workloads.Workers != nil,
		"Billing.Usage":       c.Billing.Usage != nil,
		"Billing.Statements":  c.Billing.Statements != nil,
		"Billing.Receipts":    c.Billing.Receipts != nil,
		"Billing.Alerter":     c.Billing.Alerter != nil,
		"Uploads.Plugins":     c.Uploads.Plugins != nil,
		"Uploads.Weights":     c.Uploads.Weights != nil,
		"Uploads.CheckPlugin": c.Uploads.CheckPlugin != nil,
	} {
		if !isSet {
			missing = append(missing, name)
		}
	}
	if len(missing) > 0 {
		slices.Sort(missing)
		return fmt.Errorf("missing dependencies: %s", strings.Join(missing, ", "))
	}
	return nil
}
