package auditlog

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
)

// Query selects records of one audit log. Log is required, and every other field matches all records if it is zero.
type Query struct {
	Log     string
	After   uint64    // exclusive lower bound on the sequence number
	Before  uint64    // exclusive upper bound on the sequence number
	From    time.Time // inclusive
	To      time.Time // exclusive
	Action  string
	Actor   string // subject, name or IP address of whoever performed the action
	Result  audit.Result
	Request string
	Object  string // the record's object, or one item of its comma-separated list
	Changes bool   // select only records that report the result of a modifying operation
	Tenant  string
	Limit   int // maximum number of records, starting with the newest
}

// isOlderThanRange reports whether r precedes the selected range. Sequence numbers and times never decrease within
// an audit log, so all earlier records then do as well.
func (q *Query) isOlderThanRange(r *audit.Record) bool {
	return r.Seq <= q.After || (!q.From.IsZero() && time.UnixMilli(r.At).Before(q.From))
}

func (q *Query) isNewerThanRange(r *audit.Record) bool {
	if q.Before != 0 && r.Seq >= q.Before {
		return true
	}
	return !q.To.IsZero() && !time.UnixMilli(r.At).Before(q.To)
}

// matchesFields reports whether r satisfies all conditions of q other than the range.
func (q *Query) matchesFields(r *audit.Record) bool {
	if q.Changes && r.Phase != audit.Outcome {
		return false
	}
	return matchesAny(q.Action, r.Action) &&
		matchesAny(q.Result, r.Result) &&
		matchesAny(q.Request, r.Request) &&
		matchesAny(q.Tenant, string(r.Tenant)) &&
		matchesAny(q.Actor, r.Actor.Subject, r.Actor.Name, r.Actor.Address) &&
		matchesAny(q.Object, append(strings.Split(r.Object, ", "), r.Object)...)
}

// matchesAny reports whether filter is empty or equal to one of values.
func matchesAny[T ~string](filter T, values ...T) bool {
	return filter == "" || slices.Contains(values, filter)
}

// Search calls fn with each selected record, newest first, as a JSON line without the newline. It holds one archive
// file in memory at a time and does not verify the records. An audit log that does not exist has no records. Search
// fails if ctx is canceled, fn fails or a file cannot be read.
func (s *Store) Search(ctx context.Context, q Query, fn func(line []byte) error) error {
	if err := checkLogName(q.Log); err != nil {
		return err
	}
	logs := s.snapshot()
	search := &search{query: q, emit: fn}

	var unarchived [][]byte
	logs.AuditSince(logs.lastArchivedIndex, func(record state.AuditLine) bool {
		unarchived = append(unarchived, record.Line)
		return true
	})
	if done, err := search.emitMatchingRecords(ctx, unarchived); done || err != nil {
		return err
	}

	for _, file := range slices.Backward(logs.archiveFiles) {
		lines, err := s.readArchiveFile(file.SHA256)
		if err != nil {
			return err
		}
		if done, err := search.emitMatchingRecords(ctx, lines); done || err != nil {
			return err
		}
	}
	return nil
}

// search is the state of one call of Store.Search.
type search struct {
	query        Query
	emit         func(line []byte) error
	emittedCount int
}

// emitMatchingRecords passes the audit records in lines that match the query to s.emit, last line first. It returns
// true if no older record can be selected.
func (s *search) emitMatchingRecords(ctx context.Context, lines [][]byte) (done bool, err error) {
	if err := ctx.Err(); err != nil {
		return false, err
	}
	for _, line := range slices.Backward(lines) {
		if logNameInJSONLine(line) != s.query.Log {
			continue
		}
		record, err := audit.ReadRecord(line)
		if err != nil {
			continue // The line is a checkpoint or is damaged.
		}
		if s.query.isOlderThanRange(&record) {
			return true, nil
		}
		if s.query.isNewerThanRange(&record) || !s.query.matchesFields(&record) {
			continue
		}

		if err := s.emit(line); err != nil {
			return false, err
		}
		s.emittedCount++
		if s.emittedCount == s.query.Limit {
			return true, nil
		}
	}
	return false, nil
}

// isValidLogName reports whether name is that of the platform's audit log or of a possible tenant's log.
func isValidLogName(name string) bool {
	_, isTenantLog := TenantOf(name)
	return isTenantLog || name == audit.Platform
}

func checkLogName(name string) error {
	if !isValidLogName(name) {
		return fmt.Errorf("invalid audit log name %.80q", name)
	}
	return nil
}

// LogName returns the name of a tenant's audit log, and whether tenant is a valid name.
func LogName(tenant string) (string, bool) {
	return audit.TenantLog(bulkhead.TenantID(tenant)), bulkhead.ValidName(tenant)
}

// TenantOf returns the tenant of an audit log. It returns false if log is not the name of a tenant's log.
func TenantOf(log string) (bulkhead.TenantID, bool) {
	tenant, ok := strings.CutPrefix(log, audit.TenantLog(""))
	return bulkhead.TenantID(tenant), ok && bulkhead.ValidName(tenant)
}
