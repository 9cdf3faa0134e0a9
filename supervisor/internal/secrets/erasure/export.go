package erasure

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"filippo.io/age"
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
)

// Workers connects to the query sockets of the tenants' workers.
type Workers interface {
	// Query returns an HTTP client that sends all requests to the tenant's worker, regardless of their
	// host name, and a function that releases the worker. It starts the worker if necessary.
	Query(ctx context.Context, tenant bulkhead.TenantID) (*http.Client, func(), error)
}

// AuditLogs exports audit logs; see auditlog.Store.
type AuditLogs interface {
	// Export writes a log so that it can be verified offline. If the log does not exist,
	// it writes nothing and returns a *bulkhead.Error of kind NotFound.
	Export(ctx context.Context, log string, w io.Writer) error
}

// ExporterConfig configures an Exporter.
type ExporterConfig struct {
	Cluster     interface{ State() *state.State }
	Workers     Workers
	Usage       Usage
	Audit       AuditLogs // if nil, the audit log is not exported
	VerifierKey string    // public key that verifies erasure certificates
}

// Usage reads the usage of tenants; see ledger.Ledger.
type Usage interface {
	Rows(tenant bulkhead.TenantID, fn func(r *state.UsageRow)) error
}

// Exporter writes encrypted archives of a tenant's data. It is safe for concurrent use.
type Exporter struct {
	cfg      ExporterConfig
	pageSize int // number of request log entries requested per query
}

// NewExporter returns an Exporter.
func NewExporter(cfg ExporterConfig) *Exporter { return &Exporter{cfg, defaultPageSize} }

// VerifierKey returns the public key that verifies certificates, in the format for VerifyCertificate.
func (e *Exporter) VerifierKey() string { return e.cfg.VerifierKey }

// Approximate sizes in bytes of the parts of a tenant's export archive, for EstimateSize.
const (
	estimatedBytesPerRequest    = 900
	estimatedBytesPerAuditEvent = 700
	estimatedFixedArchiveBytes  = 16 << 10
)

// EstimateSize returns the approximate size of the tenant's archive in bytes.
func (e *Exporter) EstimateSize(tenant bulkhead.TenantID) int64 {
	view := e.cfg.Cluster.State().View()
	t, _ := view.Tenant(tenant)
	log, _ := view.AuditLog(audit.TenantLog(tenant))
	return estimatedFixedArchiveBytes + int64(t.TreeSize)*estimatedBytesPerRequest + int64(log.Size)*estimatedBytesPerAuditEvent
}

// CheckRecipient returns an error unless recipient is an age X25519 public key.
func CheckRecipient(recipient string) error {
	_, err := parseRecipient(recipient)
	return err
}

func parseRecipient(s string) (age.Recipient, error) {
	r, err := age.ParseX25519Recipient(s)
	if err != nil {
		// err is not wrapped because it quotes the input, which may be a secret key.
		const message = "recipient: must be an age public key such as age1..."
		return nil, bulkhead.NewError(bulkhead.CodeInvalidRecipient, message).WithParam("recipient")
	}
	return r, nil
}

// Export writes all data of a tenant to w as a tar archive, encrypted to the age key
// recipient. It stores nothing on disk and needs a few megabytes of memory. An
// incomplete archive cannot be decrypted to its end. After an error, w holds no valid
// archive. Export may be repeated; the bytes differ each time.
//
// The archive never contains provider credentials, API keys or their hashes.
func (e *Exporter) Export(ctx context.Context, w io.Writer, tenant bulkhead.TenantID, recipient string) error {
	to, err := parseRecipient(recipient)
	if err != nil {
		return err
	}
	view := e.cfg.Cluster.State().View()
	t, ok := view.Tenant(tenant)
	if !ok {
		return bulkhead.CodeTenantNotFound.Errorf("Tenant %q was not found.", tenant)
	}
	pages := &requestLogPager{tenant: tenant, pageSize: e.pageSize}
	// Connect to the worker before writing anything, so that a failure can still be sent as an error response.
	if t.Epoch != 0 {
		client, release, err := e.cfg.Workers.Query(ctx, tenant)
		if err != nil {
			return fmt.Errorf("export %s: %w", tenant, err)
		}
		defer release()
		pages.client = client
	}
	sealed, err := age.Encrypt(w, to)
	if err != nil {
		return fmt.Errorf("encrypt export of %s: %w", tenant, err)
	}
	out := &archive{tar: tar.NewWriter(sealed), modTime: view.Time()}
	if err := e.writeFiles(ctx, out, view, tenant, pages); err != nil {
		return fmt.Errorf("export %s: %w", tenant, err)
	}
	if err := errors.Join(out.tar.Close(), sealed.Close()); err != nil {
		return fmt.Errorf("end export of %s: %w", tenant, err)
	}
	return nil
}

// writeFiles writes the files of the archive.
func (e *Exporter) writeFiles(ctx context.Context, out *archive, view *state.View, id bulkhead.TenantID, pages *requestLogPager) error {
	if err := out.addFile("README.txt", []byte(exportReadmeText(id, view))); err != nil {
		return err
	}
	if err := out.addSplitFile("objects", ".yaml", func(w io.Writer) error { return writeTenantManifests(w, view, id) }); err != nil {
		return err
	}
	if err := out.addSplitFile("keys", ".csv", func(w io.Writer) error { return writeAPIKeysCSV(w, view, id) }); err != nil {
		return err
	}
	if err := out.addSplitFile("usage", ".ndjson", func(w io.Writer) error { return writeUsage(w, e.cfg.Usage, id) }); err != nil {
		return err
	}
	if e.cfg.Audit != nil {
		name := audit.TenantLog(id)
		if err := out.addSplitFile("audit", ".ndjson", func(w io.Writer) error {
			err := e.cfg.Audit.Export(ctx, name, w)
			if err != nil && bulkhead.AsError(err).Kind == bulkhead.NotFound {
				return nil
			}
			return err
		}); err != nil {
			return err
		}
	}
	if pages.client == nil { // the tenant never had a worker, so it has no request log
		return nil
	}
	return out.addSplitFile("requests", ".ndjson", func(w io.Writer) error { return pages.copyAll(ctx, w) })
}

func exportReadmeText(tenant bulkhead.TenantID, view *state.View) string {
	return fmt.Sprintf(`Export of tenant %s from Bulkhead, as of %s.

objects-*.yaml     desired state: tenant, projects, service accounts, providers, routes, policies (no credentials)
keys-*.csv         API keys by ID, with project, owner, scopes and lifetime (never the keys or their hashes)
usage-*.ndjson     usage totals: one object per project, environment, service account, key, model, day and currency
audit-*.ndjson     the audit log, oldest first, with its signed checkpoint; verify it offline with bulkhead audit verify
requests-*.ndjson  the request log, newest first: one receipt per line, with any logged content (fields after the salt are not signed)

Large files are split into numbered parts at line boundaries. Concatenate the parts in the order of their names.
`, tenant, view.Time().UTC().Format("2006-01-02T15:04:05Z"))
}
