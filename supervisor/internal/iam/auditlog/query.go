package auditlog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
)

// Query selects records of one log. A zero field matches all records.
type Query struct {
	Log     string // required
	After   uint64 // only records with a higher number
	Before  uint64 // only records with a lower number
	From    time.Time
	To      time.Time // before
	Action  string
	Actor   string // subject, name or address
	Result  audit.Result
	Request string
	Object  string // or one of those that the record lists
	Changes bool   // only how changes ended, no reads
	Tenant  string
	Limit   int // maximum number of records, the newest; 0 = all
}

// matches reports whether the query selects the record.
func (q *Query) matches(r *audit.Record) bool {
	at := time.UnixMilli(r.At)
	switch {
	case !q.From.IsZero() && at.Before(q.From), !q.To.IsZero() && !at.Before(q.To):
		return false
	case q.Actor != "" && !slices.Contains([]string{r.Actor.Subject, r.Actor.Name, r.Actor.Address}, q.Actor):
		return false
	case q.Changes && r.Phase != audit.Outcome, q.Object != "" && q.Object != r.Object && !slices.Contains(strings.Split(r.Object, ", "), q.Object):
		return false
	}
	return !slices.ContainsFunc([][2]string{
		{q.Action, r.Action}, {string(q.Result), string(r.Result)}, {q.Request, r.Request}, {q.Tenant, string(r.Tenant)},
	}, func(x [2]string) bool { return x[0] != "" && x[0] != x[1] })
}

// Search calls fn for the selected records, newest first, each as a line without a
// newline. It includes everything that was committed before the call. A log that does
// not exist has no records. Memory use is limited to one file. Search fails if ctx
// ends, fn fails or a file cannot be read. It does not verify the records.
func (s *Store) Search(ctx context.Context, q Query, fn func(line []byte) error) error {
	if !validLog(q.Log) {
		return fmt.Errorf("no log is named %.80q", q.Log)
	}
	now := s.now()
	var lines [][]byte
	now.AuditSince(now.last, func(l state.AuditLine) bool { lines = append(lines, l.Line); return true })
	err := q.search(ctx, lines, fn)
	for i := len(now.files); i > 0 && err == nil; i-- {
		if lines, err = s.read(now.files[i-1].SHA256); err == nil {
			err = q.search(ctx, lines, fn)
		}
	}
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}

var errEnough = errors.New("enough")

// search searches lines from their end. It returns errEnough if all earlier records are
// too old or the limit is reached.
func (q *Query) search(ctx context.Context, lines [][]byte, fn func([]byte) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	for _, line := range slices.Backward(lines) {
		if logOf(line) != q.Log {
			continue
		}
		r, err := audit.ReadRecord(line)
		if err != nil {
			continue // a checkpoint, or damage
		}
		if r.Seq <= q.After {
			return errEnough // numbers never go back either
		}
		if q.Before != 0 && r.Seq >= q.Before {
			continue
		}
		if !q.From.IsZero() && time.UnixMilli(r.At).Before(q.From) {
			return errEnough // times never go back in a log
		}
		if !q.matches(&r) {
			continue
		}
		if err := fn(line); err != nil {
			return err
		}
		if q.Limit--; q.Limit == 0 {
			return errEnough
		}
	}
	return nil
}

// validLog reports whether name is a valid name of a log; see command.AuditEntry.
func validLog(name string) bool {
	tenant, ok := strings.CutPrefix(name, audit.TenantLog(""))
	return name == audit.Platform || ok && bulkhead.ValidName(tenant)
}

// LogName returns the name of a tenant's log. It returns false if the tenant's name is
// not valid.
func LogName(tenant string) (string, bool) {
	log := audit.TenantLog(bulkhead.TenantID(tenant))
	return log, validLog(log)
}

// TenantOf returns the tenant of a log. It returns false if the log belongs to no
// tenant.
func TenantOf(log string) (bulkhead.TenantID, bool) {
	tenant, ok := strings.CutPrefix(log, audit.TenantLog(""))
	return bulkhead.TenantID(tenant), ok && validLog(log)
}
