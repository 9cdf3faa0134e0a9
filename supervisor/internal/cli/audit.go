package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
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

// auditFilter are the flags of bulkhead audit.
type auditFilter struct {
	tenant, log, from, to                   string
	action, actor, object, result, withinID string
	since                                   time.Duration
	changes, all                            bool
	after                                   uint64
}

func (a *app) auditCommand() *cobra.Command {
	var f auditFilter
	l := &lines{app: a, what: "audit trail", cells: auditCells}
	l.Columns = []string{"at", "seq", "phase", "action", "actor", "role", "address", "object", "result", "reason", "request", "log"}
	l.short = []string{"at", "action", "actor", "object", "result", "reason"}
	c := &cobra.Command{
		Use: "audit", Short: "Who did what, newest first; -o json prints one object a line", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			q, err := f.query()
			if err == nil {
				err = l.ask(cmd, q)
			}
			if err != nil {
				return err
			}
			if f.all {
				l.short = append(l.short, "log")
				return a.allAudits(cmd.Context(), q, l.print)
			}
			return a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/audit", Query: q, Stream: l.print}, nil)
		},
	}
	flags := c.Flags()
	flags.StringVar(&f.tenant, "tenant", "", "this tenant's log (default: the platform's)")
	flags.StringVar(&f.log, "log", "", "platform, or tenant/NAME; instead of --tenant")
	flags.BoolVar(&f.all, "all", false, "the platform's log and those of all tenants in one list, as far as you may read them")
	flags.Uint64Var(&f.after, "after", 0, "only records with a higher seq: with the highest one seen, nothing is read twice or left out")
	flags.StringVar(&f.from, "from", "", "not before: YYYY-MM-DD, or a time as 2006-01-02T15:04:05Z")
	flags.StringVar(&f.to, "to", "", "before; a day is included")
	durationVar(flags, &f.since, "since", 0, "only the last, such as 1h; instead of --from")
	flags.StringVar(&f.action, "action", "", "only this action, such as create-key")
	flags.StringVar(&f.actor, "actor", "", "only this subject, e-mail address or client address")
	flags.StringVar(&f.object, "object", "", `only this object, such as "Tenant acme", whose log it then reads`)
	flags.BoolVar(&f.changes, "changes", false, "only how changes ended, no reads")
	flags.StringVar(&f.result, "result", "", "only pending, done, denied, failed or unknown")
	flags.StringVar(&f.withinID, "request", "", "only this request")
	for _, one := range []string{"tenant", "log", "after"} {
		c.MarkFlagsMutuallyExclusive("all", one)
	}
	limitFlag(c, &l.limit)
	c.AddCommand(a.auditVerifyCommand(), a.auditExportCommand(), a.auditKeyCommand(), a.auditCoverageCommand())
	return c
}

func (f *auditFilter) query() (url.Values, error) {
	if f.tenant != "" && f.log != "" {
		return nil, usagef("--log and --tenant: want one of them")
	}
	if name, ok := strings.CutPrefix(f.object, "Tenant "); ok && f.tenant+f.log == "" && !f.all {
		f.tenant = name
	}
	results := []audit.Result{"", audit.Pending, audit.Done, audit.Denied, audit.Failed, audit.Unknown}
	if !slices.Contains(results, audit.Result(f.result)) {
		return nil, usagef("--result %q: want pending, done, denied, failed or unknown", f.result)
	}
	q := query("tenant", f.tenant, "log", f.log, "action", f.action, "actor", f.actor, "object", f.object, "result", f.result, "request", f.withinID)
	if f.after > 0 {
		q.Set("after", strconv.FormatUint(f.after, 10))
	}
	if f.changes {
		q.Set("changes", "true")
	}
	if f.since > 0 && f.from == "" {
		q.Set("from", time.Now().Add(-f.since).UTC().Format(time.RFC3339))
	}
	for flag, value := range map[string]string{"from": f.from, "to": f.to} {
		if value == "" {
			continue
		}
		at, err := parseMoment(value, flag == "to")
		if err != nil {
			return nil, usagef("--%s %q: want a day as YYYY-MM-DD, or a time as 2006-01-02T15:04:05Z", flag, value)
		}
		q.Set(flag, at.UTC().Format(time.RFC3339Nano))
	}
	return q, nil
}

// allAudits gives print the selected records of every log that the person may read, newest first.
func (a *app) allAudits(ctx context.Context, q url.Values, print func(io.Reader) error) error {
	var tenants wire.Objects
	if err := a.do(ctx, client.Call{Method: http.MethodGet, Path: "/objects", Query: query("kind", string(manifest.KindTenant))}, &tenants); err != nil {
		return err
	}
	logs := []string{audit.Platform}
	for _, t := range tenants.Objects {
		logs = append(logs, audit.TenantLog(bulkhead.TenantID(t.Name)))
	}
	var all []json.RawMessage
	for _, log := range logs {
		q.Set("log", log)
		err := a.do(ctx, client.Call{Method: http.MethodGet, Path: "/audit", Query: q, Stream: func(r io.Reader) error {
			for in := json.NewDecoder(r); ; {
				var line json.RawMessage
				if err := in.Decode(&line); errors.Is(err, io.EOF) {
					return nil
				} else if err != nil {
					return fmt.Errorf("the %s log was cut off: %w", log, err)
				}
				all = append(all, line)
			}
		}}, nil)
		if p, ok := errors.AsType[*client.Problem](err); err != nil && (!ok || p.Status != http.StatusForbidden) {
			return err
		}
	}
	at := func(line json.RawMessage) int64 {
		var r struct{ At int64 }
		_ = json.Unmarshal(line, &r) // print reads it again
		return r.At
	}
	slices.SortStableFunc(all, func(x, y json.RawMessage) int { return cmp.Compare(at(y), at(x)) })
	var text bytes.Buffer
	for _, line := range all {
		text.Write(append(line, '\n'))
	}
	return print(&text)
}

// parseMoment reads a time, or a day in UTC: its beginning, or its end.
func parseMoment(s string, end bool) (time.Time, error) {
	day, err := time.Parse(time.DateOnly, s)
	if err != nil {
		return time.Parse(time.RFC3339Nano, s)
	}
	if end {
		day = day.AddDate(0, 0, 1)
	}
	return day, nil
}

// auditCells shows a record to people. A newer node's record may have more
// members than this program knows.
func auditCells(line []byte) ([]string, error) {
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
	actor := firstOf(r.Actor.Name, r.Actor.Subject, strings.ToLower(r.Actor.Method))
	return []string{
		wire.FormatMillis(r.At), strconv.FormatUint(r.Seq, 10), string(r.Phase), r.Action,
		actor, r.Actor.Role, r.Actor.Address, r.Object, result, r.Reason, r.Request, r.Log,
	}, nil
}
