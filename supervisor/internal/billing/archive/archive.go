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

// Cluster is what closing needs of the cluster.
type Cluster interface {
	Propose(ctx context.Context, cmd command.Command) (any, error)
	State() *state.State
}

// BlobStore keeps the files on this node, from which the others fetch those that the state names; see
// blob.Store.
type BlobStore interface {
	Put(owner string, limit int64, body io.Reader) (digest string, size int64, err error)
	Open(path string) (*os.File, error)
}

// Keys returns keys of files; see seal.Box.
type Keys interface {
	ArchiveKey(tenant bulkhead.TenantID, salt []byte) ([]byte, error)
}

// Config configures an Archive. All fields but Log are required.
type Config struct {
	Cluster     Cluster
	Files       BlobStore
	Keys        Keys
	ClusterName string      // of the cluster
	Signer      note.Signer // of statements
	IsLeader    func() bool // only the leader closes days
	// ReplicationCheck returns a function that reports whether enough nodes have a file, so that it cannot get lost.
	ReplicationCheck func(ctx context.Context) func(c *command.ArchiveUsage) bool
	Log              *zap.Logger // nil = none
}

const (
	lookEvery = 10 * time.Minute
	dayGrace  = 24 * time.Hour     // after the end of a day; later receipts are in the next file
	grace     = 3 * 24 * time.Hour // after the end of a month; later receipts are in the next statement
	// A file that this node could not get for so long, and that others lack, too, is lost.
	lostAfter = 24 * time.Hour
	// mostMonths is how many months before the present one get a statement of their own. The first has
	// all that is older: a worker in foreign hands may book on any day.
	mostMonths = 36
)

// Archive closes days and months and reads closed ones. Its methods may be called concurrently.
type Archive struct {
	cfg     Config
	started time.Time
}

// New returns an Archive. It closes days and months while Run runs.
func New(cfg Config) *Archive {
	if cfg.Log == nil {
		cfg.Log = zap.NewNop()
	}
	return &Archive{cfg, time.Now()}
}

// Rows adds up the usage rows in a file that agree in their currency and in the given names, which are of
// ledger.Dimensions; nil = all names. It calls fn for the sums, of which several may have the same names; fn must not
// keep them. The error usage_not_available means that this node has not fetched the file yet; fn was not called then.
func (a *Archive) Rows(c *command.ArchiveUsage, names []string, fn func(r *state.UsageRow)) error {
	file, err := a.read(c)
	if err != nil {
		return err
	}
	if err := readTable(file, names, fn); err != nil {
		return fmt.Errorf("usage of %s until %s: %w", c.Tenant, c.Until, err)
	}
	return nil
}

// Statement returns the signed statement of a closed month; see Statement.
func (a *Archive) Statement(tenant bulkhead.TenantID, month string) ([]byte, error) {
	for _, c := range a.cfg.Cluster.State().View().UsageArchives(tenant) {
		if c.Month == month && c.Final {
			file, err := a.read(&c)
			if err != nil {
				return nil, err
			}
			return statementIn(file)
		}
	}
	if month < time.Now().Add(-grace-lookEvery).Format(monthForm) {
		return nil, bulkhead.NewError(bulkhead.CodeStatementNotFound, "The tenant has no statement of "+month+", because it had no usage then.")
	}
	return nil, bulkhead.NewError(bulkhead.CodeStatementNotFound, "The tenant has no statement of "+month+" yet. A month is closed three days after its end.")
}

// Run closes days and months until ctx ends. It may be called once.
func (a *Archive) Run(ctx context.Context) {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for {
		if a.cfg.IsLeader() {
			if err := a.ClosePeriods(ctx, time.Now()); err != nil && ctx.Err() == nil {
				a.cfg.Log.Warn("close days", zap.Error(err))
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// ClosePeriods moves the usage of all days that are over at the given time out of the state, and signs the
// statements of months that are over, or takes the next step: first a file is written and named,
// then, once enough nodes have it, the rows leave the state.
func (a *Archive) ClosePeriods(ctx context.Context, now time.Time) error {
	view := a.cfg.Cluster.State().View()
	held := a.cfg.ReplicationCheck(ctx)
	var errs []error
	for _, id := range view.Tenants() {
		for more := true; more; {
			var err error
			if more, err = a.step(ctx, id, now, held); err != nil {
				errs = append(errs, fmt.Errorf("tenant %s: %w", id, err))
			}
		}
	}
	return errors.Join(errs...)
}

// step takes the next step for a tenant. It reports whether there may be another.
func (a *Archive) step(ctx context.Context, id bulkhead.TenantID, now time.Time, held func(*command.ArchiveUsage) bool) (more bool, err error) {
	view := a.cfg.Cluster.State().View()
	var last, named *command.ArchiveUsage
	for _, c := range view.UsageArchives(id) {
		if c.Moved {
			last = &c
		} else {
			named = &c
		}
	}
	oldest := ""
	view.UsageOf(id, func(r state.UsageRow) bool {
		if oldest == "" || r.Day < oldest {
			oldest = r.Day
		}
		return true
	})
	if oldest == "" && named == nil && (last == nil || last.Final) {
		return false, nil
	}
	tenant, live := view.Tenant(id)
	if !live || tenant.Erasing {
		return false, nil // its usage stays in the state, as sums
	}
	if named != nil {
		if held(named) {
			done := *named
			done.Moved = true
			return a.propose(ctx, &done)
		}
		if f, err := a.cfg.Files.Open(path(named)); err == nil { // else it is written again
			return false, f.Close() // the next look goes on
		}
	}
	zone, err := time.LoadLocation(tenant.Spec.TimeZone)
	if err != nil {
		return false, fmt.Errorf("time zone: %w", err)
	}
	if last != nil && last.Final {
		oldest, last = max(oldest, after(last.Month)), nil // what is older came late
	}
	c := due(last, oldest, now.In(zone))
	if c == nil {
		return false, nil
	}
	var old []state.UsageRow
	if last != nil {
		err = a.Rows(last, nil, func(r *state.UsageRow) { old = append(old, *r) })
		if err != nil && now.Sub(a.started) > lostAfter && !held(last) {
			old, err = view.ArchivedTotals(last), nil
		}
	}
	if err != nil {
		return false, err
	}
	return a.write(ctx, &tenant, c, old, now.In(zone))
}

// due returns what is to be closed next: days of the month that last has begun, or else of the
// first month with usage since oldest. It returns nil if nothing is.
func due(last *command.ArchiveUsage, oldest string, now time.Time) *command.ArchiveUsage {
	c := new(command.ArchiveUsage)
	if last != nil {
		c.Month = last.Month
	} else {
		c.Month = max(oldest, now.AddDate(0, -mostMonths, 0).Format(monthForm))[:len(monthForm)]
	}
	c.Final = c.Month < now.Add(-grace).Format(monthForm)
	c.Until = min(c.Month+"-31", now.Add(-dayGrace).AddDate(0, 0, -1).Format(time.DateOnly))
	if last != nil {
		c.Until = max(c.Until, last.Until) // the tenant's time zone may have changed
	}
	if c.Until < c.Month || !c.Final && (oldest == "" || oldest > c.Until || last != nil && last.Until == c.Until) {
		return nil // what came late waits for the next day
	}
	return c
}

// write makes the file of c, with the rows of the month's file before it, and has the state name it.
// It reports whether that was done.
func (a *Archive) write(ctx context.Context, tenant *state.Tenant, c *command.ArchiveUsage, rows []state.UsageRow, now time.Time) (bool, error) {
	c.Tenant, c.First, c.RegisteredAt = tenant.ID, "~", time.Now().UnixMilli()
	c.Digest = a.cfg.Cluster.State().View().UsageUntil(tenant.ID, c.Until, func(r *state.UsageRow) { rows = append(rows, *r) })
	var plain bytes.Buffer
	t := newTable(&plain)
	for i := range rows {
		c.First, c.Last = min(c.First, rows[i].Day), max(c.Last, rows[i].Day)
		if err := t.add(&rows[i]); err != nil {
			return false, err
		}
	}
	if c.Final {
		shared, err := a.share(ctx, c.Month, now)
		if err != nil {
			return false, err
		}
		statement, err := a.sign(tenant, c.Month, now, rows, shared)
		if err != nil {
			return false, err
		}
		t.SetKeyValueMetadata(statementName, string(statement))
	}
	if err := t.Close(); err != nil {
		return false, fmt.Errorf("write usage as Parquet: %w", err)
	}
	sealed, salt, err := a.seal(tenant.ID, plain.Bytes())
	if err != nil {
		return false, err
	}
	c.Salt = salt
	if c.File, c.Size, err = a.cfg.Files.Put(string(tenant.ID), int64(len(sealed)), bytes.NewReader(sealed)); err != nil {
		return false, err
	}
	return a.propose(ctx, c)
}

// propose proposes a command and reports whether it was applied. If receipts for its days have come
// while the file was written, the next look writes it again.
func (a *Archive) propose(ctx context.Context, c *command.ArchiveUsage) (bool, error) {
	_, err := a.cfg.Cluster.Propose(ctx, c)
	var refused *bulkhead.Error
	if errors.As(err, &refused) && refused.Code == bulkhead.CodeUsageChanged {
		return false, nil
	}
	return err == nil, err
}

const monthForm = "2006-01"

func after(month string) string {
	t, err := time.Parse(monthForm, month)
	if err != nil {
		return "~" // no month of the state is written so
	}
	return t.AddDate(0, 1, 0).Format(monthForm)
}
