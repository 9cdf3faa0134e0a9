package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/spf13/cobra"
)

// auditFilter holds the flags of bulkhead audit.
type auditFilter struct {
	tenant, log, from, to                    string
	action, actor, object, result, requestID string
	since                                    time.Duration
	changesOnly, allLogs                     bool
	afterSeq                                 uint64
}

func (a *app) auditCommand() *cobra.Command {
	var f auditFilter
	l := &recordPrinter{app: a, logName: "audit log", toCells: auditRecordTableCells}
	l.Columns = []string{"at", "seq", "phase", "action", "actor", "role", "address", "object", "result", "reason", "request", "log"}
	l.defaultTableColumns = []string{"at", "action", "actor", "object", "result", "reason"}
	c := &cobra.Command{
		Use: "audit", Short: "Search the audit log, newest first (-o json prints one object per line)", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			q, err := f.query()
			if err != nil {
				return err
			}
			q.Limit, err = l.resolveLimit(cmd)
			if err != nil {
				return err
			}
			api, err := a.newClient()
			if err != nil {
				return err
			}
			if f.allLogs {
				l.defaultTableColumns = append(l.defaultTableColumns, "log")
				return searchAllAuditLogs(cmd.Context(), api, q, l.print)
			}
			return api.SearchAudit(cmd.Context(), q, l.print)
		},
	}
	flags := c.Flags()
	flags.StringVar(&f.tenant, "tenant", "", "search this tenant's log (default: the platform log)")
	flags.StringVar(&f.log, "log", "", "log to search: platform or tenant/NAME (instead of --tenant)")
	flags.BoolVar(&f.allLogs, "all", false, "search the platform log and all tenant logs that you may read")
	flags.Uint64Var(&f.afterSeq, "after", 0, "only records with a higher sequence number, for polling without gaps or duplicates")
	flags.StringVar(&f.from, "from", "", "start of the range: YYYY-MM-DD or a time such as 2006-01-02T15:04:05Z")
	flags.StringVar(&f.to, "to", "", "end of the range; a date is inclusive")
	durationVar(flags, &f.since, "since", 0, "only records newer than this, such as 1h (instead of --from)")
	flags.StringVar(&f.action, "action", "", "only this action, such as create-key")
	flags.StringVar(&f.actor, "actor", "", "only this actor: a subject, email address or client address")
	flags.StringVar(&f.object, "object", "", `only this object; "Tenant acme" also selects that tenant's log`)
	flags.BoolVar(&f.changesOnly, "changes", false, "only the outcomes of changes, without reads")
	flags.StringVar(&f.result, "result", "", "only this result: pending, done, denied, failed or unknown")
	flags.StringVar(&f.requestID, "request", "", "only this request ID")
	for _, one := range []string{"tenant", "log", "after"} {
		c.MarkFlagsMutuallyExclusive("all", one)
	}
	addLimitFlag(c, &l.maxRecords)
	c.AddCommand(a.auditVerifyCommand(), a.auditExportCommand(), a.auditPublicKeyCommand(), a.auditComplianceControlsCommand())
	return c
}

// query validates the flags and converts them to an API query.
func (f *auditFilter) query() (q wire.AuditQuery, err error) {
	if f.tenant != "" && f.log != "" {
		return q, usageErrorf("--log and --tenant cannot be used together")
	}
	if name, ok := strings.CutPrefix(f.object, "Tenant "); ok && f.tenant+f.log == "" && !f.allLogs {
		f.tenant = name
	}
	results := []audit.Result{"", audit.Pending, audit.Done, audit.Denied, audit.Failed, audit.Unknown}
	if !slices.Contains(results, audit.Result(f.result)) {
		return q, usageErrorf("--result %q: expected pending, done, denied, failed or unknown", f.result)
	}

	q = wire.AuditQuery{
		AuditLogQuery: wire.AuditLogQuery{Tenant: f.tenant, Log: f.log},
		Action:        f.action, Actor: f.actor, Object: f.object, Result: f.result, Request: f.requestID,
		After: f.afterSeq, Changes: f.changesOnly,
	}
	if f.since > 0 {
		q.From = time.Now().Add(-f.since).UTC().Truncate(time.Second)
	}
	if f.from != "" {
		q.From, err = parseTimeFlag("from", f.from, false)
		if err != nil {
			return q, err
		}
	}
	if f.to != "" {
		q.To, err = parseTimeFlag("to", f.to, true)
	}
	return q, err
}

// searchAllAuditLogs runs q on every log that the caller may read, and passes the merged records to read,
// newest first.
func searchAllAuditLogs(ctx context.Context, api *client.Client, q wire.AuditQuery, read client.StreamFunc) error {
	tenants, err := api.ListObjects(ctx, wire.ObjectsQuery{Kind: string(manifest.KindTenant)})
	if err != nil {
		return err
	}
	logs := []string{audit.Platform}
	for _, t := range tenants.Objects {
		logs = append(logs, audit.TenantLog(bulkhead.TenantID(t.Name)))
	}

	var records []json.RawMessage
	for _, log := range logs {
		q.Log = log
		err := api.SearchAudit(ctx, q, func(r io.Reader) error {
			return decodeEach(r, log+" log", func(record *json.RawMessage) { records = append(records, *record) })
		})
		if err != nil && !hasStatus(err, http.StatusForbidden) {
			return err
		}
	}

	timeOf := func(record json.RawMessage) int64 {
		var r struct{ At int64 }
		_ = json.Unmarshal(record, &r) // An invalid record is reported when it is printed.
		return r.At
	}
	slices.SortStableFunc(records, func(x, y json.RawMessage) int { return cmp.Compare(timeOf(y), timeOf(x)) })
	var text bytes.Buffer
	for _, record := range records {
		text.Write(append(record, '\n'))
	}
	return read(&text)
}

// parseTimeFlag parses an RFC 3339 time or a date in UTC. A date means the start of that day or, if
// endOfDay is set, the start of the next day.
func parseTimeFlag(flag, value string, endOfDay bool) (time.Time, error) {
	if day, err := time.Parse(time.DateOnly, value); err == nil {
		if endOfDay {
			day = day.AddDate(0, 0, 1)
		}
		return day, nil
	}
	t, err := time.Parse(time.RFC3339Nano, value)
	if err != nil {
		return t, usageErrorf("--%s %q: expected YYYY-MM-DD or a time such as 2006-01-02T15:04:05Z", flag, value)
	}
	return t.UTC(), nil
}

// auditRecordTableCells converts an audit record in JSON to table cells. It ignores fields that a newer node added.
func auditRecordTableCells(line []byte) ([]string, error) {
	var r audit.Record
	if err := json.Unmarshal(line, &r); err != nil {
		return nil, fmt.Errorf("read record: %w", err)
	}
	result := string(r.Result)
	if r.Code != "" {
		result += " (" + r.Code + ")"
	}
	if r.Count > 1 {
		result += " x" + strconv.FormatInt(r.Count, 10)
	}
	actor := cmp.Or(r.Actor.Name, r.Actor.Subject, strings.ToLower(r.Actor.Method))
	return []string{
		wire.FormatMillis(r.At), strconv.FormatUint(r.Seq, 10), string(r.Phase), r.Action,
		actor, r.Actor.Role, r.Actor.Address, r.Object, result, r.Reason, r.Request, r.Log,
	}, nil
}
