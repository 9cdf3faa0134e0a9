package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"go.uber.org/zap"
	"golang.org/x/mod/sumdb/note"
)

// Cluster is the part of the Raft cluster that the archive uses.
type Cluster interface {
	Propose(ctx context.Context, cmd command.Command) (any, error)
	State() *state.State
}

// BlobStore stores files on this node. Other nodes fetch a file once the cluster state refers to it.
type BlobStore interface {
	Put(owner string, limit int64, body io.Reader) (digest string, size int64, err error)
	Open(path string) (*os.File, error)
}

// Keys derives the encryption key of an archive file. seal.Box implements it.
type Keys interface {
	ArchiveKey(tenant bulkhead.TenantID, salt []byte) ([]byte, error)
}

// Config configures an Archive. All fields but Log are required.
type Config struct {
	Cluster     Cluster
	Files       BlobStore
	Keys        Keys
	ClusterName string      // printed on the monthly bills (statements)
	Signer      note.Signer // signs the monthly bills (statements)
	IsLeader    func() bool // reports whether this node is the Raft leader, the only node that archives usage
	// ReplicationCheck returns a function that reports whether a file is on enough nodes to be durable.
	ReplicationCheck func(ctx context.Context) func(c *command.ArchiveUsage) bool
	Log              *zap.Logger // optional
}

const (
	archiveRunInterval = 10 * time.Minute
	// dayArchiveDelay is how long after the end of a day its usage is archived. Usage that is reported later
	// goes into the next version of the month's archive file.
	dayArchiveDelay = 24 * time.Hour
	// StatementDelay is how long after the end of a month its bill (statement) is issued. Usage that is
	// reported later goes into the next statement.
	StatementDelay = 3 * 24 * time.Hour
	// missingFileFetchTimeout is how long this node tries to fetch a file that is not replicated before it treats
	// the file as lost.
	missingFileFetchTimeout = 24 * time.Hour
	// maxPastMonthsWithStatement is the number of past months that get their own statement. The earliest statement
	// includes all older usage, because a compromised worker can report any date.
	maxPastMonthsWithStatement = 36
)

// Archive moves the usage of past days from the cluster state into encrypted files, issues the monthly
// statements, and reads both back. This is called closing a day or month. Its methods may be called
// concurrently.
type Archive struct {
	cfg       Config
	startedAt time.Time
}

// New returns an Archive. It archives nothing until Run or ClosePeriods is called.
func New(cfg Config) *Archive {
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	return &Archive{cfg, time.Now()}
}

// Rows reads an archive file and calls fn with its rows, summed by currency and by the given
// dimensions (see ledger.Dimensions; nil means all). Several sums may have the same dimension values.
// fn must not retain the row. If this node has not fetched the file yet, Rows returns the error
// usage_not_available without calling fn.
func (a *Archive) Rows(c *command.ArchiveUsage, names []string, fn func(r *state.UsageRow)) error {
	file, err := a.readFile(c)
	if err != nil {
		return err
	}
	if err := ReadParquet(file, names, fn); err != nil {
		return fmt.Errorf("usage of %s until %s: %w", c.Tenant, c.Until, err)
	}
	return nil
}

// Statement returns a tenant's signed bill for a month (YYYY-MM) that has been archived. VerifyStatement
// decodes it.
func (a *Archive) Statement(tenant bulkhead.TenantID, month string) ([]byte, error) {
	for _, c := range a.cfg.Cluster.State().View().UsageArchives(tenant) {
		if c.Month == month && c.Final {
			file, err := a.readFile(&c)
			if err != nil {
				return nil, err
			}
			return readStatement(file)
		}
	}
	if month < time.Now().Add(-StatementDelay-archiveRunInterval).Format(monthLayout) {
		return nil, bulkhead.NewError(bulkhead.CodeStatementNotFound, "The tenant has no statement for "+month+" because it had no usage.")
	}
	return nil, bulkhead.NewError(bulkhead.CodeStatementNotFound,
		"The tenant has no statement for "+month+" yet. A month is closed three days after it ends.")
}

// Run periodically archives past days and issues the statements of past months, until ctx ends. It may be
// called once.
func (a *Archive) Run(ctx context.Context) {
	tick := time.NewTicker(archiveRunInterval)
	defer tick.Stop()
	for {
		if a.cfg.IsLeader() {
			if err := a.ClosePeriods(ctx, time.Now()); err != nil && ctx.Err() == nil {
				a.cfg.Log.Warn("failed to close billing periods", zap.Error(err))
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// ClosePeriods archives the usage of the days that have ended by now, and signs the statements of the
// months that have ended. Archiving takes two steps: a file is written and registered, and once it is
// replicated, its rows are removed from the state. ClosePeriods does not wait for replication; a
// later call takes the second step.
func (a *Archive) ClosePeriods(ctx context.Context, now time.Time) error {
	view := a.cfg.Cluster.State().View()
	isReplicated := a.cfg.ReplicationCheck(ctx)
	var errs []error
	for _, id := range view.Tenants() {
		for more := true; more; {
			var err error
			if more, err = a.archiveNextStep(ctx, id, now, isReplicated); err != nil {
				errs = append(errs, fmt.Errorf("tenant %s: %w", id, err))
			}
		}
	}
	return errors.Join(errs...)
}

// archiveNextStep takes the next archiving step for a tenant and reports whether more may follow.
func (a *Archive) archiveNextStep(
	ctx context.Context, id bulkhead.TenantID, now time.Time, isReplicated func(*command.ArchiveUsage) bool,
) (more bool, err error) {
	view := a.cfg.Cluster.State().View()
	var last, pending *command.ArchiveUsage
	for _, c := range view.UsageArchives(id) {
		if c.Moved {
			last = &c
		} else {
			pending = &c
		}
	}
	oldest := oldestUnarchivedDay(view, id)
	if oldest == "" && pending == nil && (last == nil || last.Final) {
		return false, nil
	}
	tenant, exists := view.Tenant(id)
	if !exists || tenant.Erasing {
		return false, nil // Nothing is archived; the tenant's usage totals stay in the cluster state.
	}
	if pending != nil {
		if isReplicated(pending) {
			done := *pending
			done.Moved = true
			return a.propose(ctx, &done)
		}
		if f, err := a.cfg.Files.Open(blobPath(pending)); err == nil {
			return false, f.Close() // This node has the file; a later run continues once it is replicated.
		}
		// The archive file is listed in the cluster state but not replicated, and this node does not have it, so
		// write it again.
	}
	zone, err := time.LoadLocation(tenant.Spec.TimeZone)
	if err != nil {
		return false, fmt.Errorf("time zone: %w", err)
	}
	if last != nil && last.Final {
		// Usage that was reported after its month was billed goes into the next month.
		oldest, last = max(oldest, nextMonth(last.Month)), nil
	}
	c := nextPeriodToArchive(last, oldest, now.In(zone))
	if c == nil {
		return false, nil
	}
	var archivedRows []state.UsageRow
	if last != nil {
		err = a.Rows(last, nil, func(r *state.UsageRow) { archivedRows = append(archivedRows, *r) })
		if err != nil && now.Sub(a.startedAt) > missingFileFetchTimeout && !isReplicated(last) {
			archivedRows, err = view.ArchivedTotals(last), nil
		}
	}
	if err != nil {
		return false, err
	}
	return a.writeFile(ctx, &tenant, c, archivedRows, now.In(zone))
}

// oldestUnarchivedDay returns the earliest day for which the state has usage rows of a tenant, or "".
func oldestUnarchivedDay(view *state.View, id bulkhead.TenantID) string {
	oldest := ""
	view.UsageOf(id, func(r state.UsageRow) bool {
		if oldest == "" || r.Day < oldest {
			oldest = r.Day
		}
		return true
	})
	return oldest
}

// nextPeriodToArchive returns the next period to archive, or nil if none is due. It continues the month of last,
// the most recent file. If last is nil, it starts the month of oldest, the earliest unarchived day.
func nextPeriodToArchive(last *command.ArchiveUsage, oldest string, now time.Time) *command.ArchiveUsage {
	c := new(command.ArchiveUsage)
	if last != nil {
		c.Month = last.Month
	} else {
		c.Month = max(oldest, now.AddDate(0, -maxPastMonthsWithStatement, 0).Format(monthLayout))[:len(monthLayout)]
	}
	c.Final = c.Month < now.Add(-StatementDelay).Format(monthLayout)
	c.Until = min(c.Month+"-31", now.Add(-dayArchiveDelay).AddDate(0, 0, -1).Format(time.DateOnly))
	if last != nil {
		c.Until = max(c.Until, last.Until) // The tenant's time zone may have changed.
	}
	hasNoClosedDay := oldest == "" || oldest > c.Until
	// Usage that is reported late is archived together with the next day.
	isAlreadyWritten := last != nil && last.Until == c.Until
	hasNothingNew := !c.Final && (hasNoClosedDay || isAlreadyWritten)
	if c.Until < c.Month || hasNothingNew {
		return nil
	}
	return c
}

// writeFile writes the archive file for c and registers it in the state. rows holds the content of the
// month's previous file. writeFile reports whether the file was registered.
func (a *Archive) writeFile(
	ctx context.Context, tenant *state.Tenant, c *command.ArchiveUsage, rows []state.UsageRow, now time.Time,
) (bool, error) {
	c.Tenant = tenant.ID
	c.First = afterAllDates
	c.RegisteredAt = time.Now().UnixMilli()
	c.Digest = a.cfg.Cluster.State().View().UsageUntil(tenant.ID, c.Until, func(r *state.UsageRow) { rows = append(rows, *r) })
	var plain bytes.Buffer
	t := NewParquetWriter(&plain)
	for i := range rows {
		c.First, c.Last = min(c.First, rows[i].Day), max(c.Last, rows[i].Day)
		if err := t.Add(&rows[i]); err != nil {
			return false, err
		}
	}
	if c.Final {
		shared, err := a.allocateSharedCosts(ctx, c.Month, now)
		if err != nil {
			return false, err
		}
		statement, err := a.signStatement(tenant, c.Month, now, rows, shared)
		if err != nil {
			return false, err
		}
		t.SetKeyValueMetadata(statementMetadataKey, string(statement))
	}
	if err := t.Close(); err != nil {
		return false, fmt.Errorf("write usage as Parquet: %w", err)
	}
	sealed, salt, err := a.sealFile(tenant.ID, plain.Bytes())
	if err != nil {
		return false, err
	}
	c.Salt = salt
	if c.File, c.Size, err = a.cfg.Files.Put(string(tenant.ID), int64(len(sealed)), bytes.NewReader(sealed)); err != nil {
		return false, err
	}
	return a.propose(ctx, c)
}

// propose submits the archive command c to Raft and reports whether it was applied. It returns false without
// an error if more usage was reported for the days in c while their file was written; the next run writes the
// file again.
func (a *Archive) propose(ctx context.Context, c *command.ArchiveUsage) (bool, error) {
	_, err := a.cfg.Cluster.Propose(ctx, c)
	var apiErr *bulkhead.Error
	if errors.As(err, &apiErr) && apiErr.Code == bulkhead.CodeUsageChanged {
		return false, nil
	}
	return err == nil, err
}

const (
	monthLayout = "2006-01"
	// afterAllDates sorts after every day and month.
	afterAllDates = "~"
)

// nextMonth returns the month that follows month, both as YYYY-MM.
func nextMonth(month string) string {
	t, err := time.Parse(monthLayout, month)
	if err != nil {
		return afterAllDates // The state contains only valid months.
	}
	return t.AddDate(0, 1, 0).Format(monthLayout)
}
