package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

// logsOptions holds the flags of bulkhead logs.
type logsOptions struct {
	query      wire.LogsQuery
	since      time.Duration
	atTimeFlag string
	groupBy    []string
	limit      int
}

func (a *app) logsCommand() *cobra.Command {
	var opts logsOptions
	c := &cobra.Command{
		Use: "logs [--tenant TENANT]", Short: "Search the request log, newest first (-o json prints one object per line)", Args: noArgs,
		Long: "Search the request log, newest first.\n\n" +
			"Without --tenant, platform operators see the time, target and outcome of all tenants' requests, but no content.\n" +
			"With --tenant, -o csv, -o json and the table for a single --request show all recorded fields and attempts.\n\n" +
			"Markers in tables: " + usageAccuracyLegend + ".",
		RunE: func(cmd *cobra.Command, _ []string) error { return a.runLogs(cmd, &opts) },
	}
	f, q := c.Flags(), &opts.query
	f.StringVar(&q.Tenant, "tenant", "", "search this tenant's log")
	f.StringVar(&q.Request, "request", "", "show all details of this request; a prefix of its ID is enough")
	f.StringVar(&q.Project, "project", "", "only this project")
	f.Var((*envFlag)(&q.Env), "env", "only this environment")
	f.StringVar(&q.Key, "key", "", "only this key ID")
	f.StringVar(&q.Model, "model", "", "only this model")
	f.StringVar(&q.Outcome, "outcome", "",
		"only this outcome: served, failed, timed_out, cancelled, refused_limit, refused_policy or refused_auth")
	f.BoolVar(&q.Failed, "failed", false, "only requests that were neither served nor canceled by the client")
	f.BoolVarP(&q.Follow, "follow", "f", false, "print the latest requests, then new requests as they arrive")
	f.BoolVar(&q.Content, "content", false, "include prompts and responses, if the environment logs them")
	f.StringVar(&q.Grep, "grep", "", "only requests whose logged prompt or response contains these words in order, ignoring case")
	durationVar(f, &opts.since, "since", 0, "only requests newer than this, such as 1h")
	f.StringVar(&opts.atTimeFlag, "at", "", `only this minute or hour in local time, such as 10:42, 10h or "2026-12-24 10:42"`)
	f.StringSliceVar(&opts.groupBy, "by", nil, "print totals, highest cost first, grouped by any of "+strings.Join(logGroupByFields(), ","))
	c.MarkFlagsMutuallyExclusive("since", "at")
	c.MarkFlagsMutuallyExclusive("request", "by")
	addLimitFlag(c, &opts.limit)
	return c
}

func (a *app) runLogs(cmd *cobra.Command, opts *logsOptions) error {
	ctx, q := cmd.Context(), opts.query
	if opts.since > 0 {
		q.From = time.Now().Add(-opts.since).UTC().Truncate(time.Second)
	}
	if opts.atTimeFlag != "" {
		from, length, err := parseAtFlag(opts.atTimeFlag, time.Now())
		if err != nil {
			return err
		}
		q.From, q.To = from.UTC(), from.Add(length).UTC()
	}
	api, err := a.newClient()
	if err != nil {
		return err
	}

	if q.Tenant == "" {
		if q.Request == "" || !q.Content {
			return a.printAllRequests(cmd, api,
				wire.RequestsQuery{Request: q.Request, Failed: q.Failed, From: q.From, To: q.To, Limit: max(0, opts.limit)})
		}
		q.Tenant, err = tenantOfRequest(ctx, api, q.Request)
		if err != nil {
			return err
		}
	}
	if len(opts.groupBy) > 0 {
		q.Content, q.Follow = false, false
		return a.printLogTotals(ctx, api, q, opts.groupBy)
	}
	if q.Follow {
		err := api.Logs(ctx, q, a.printLogStream)
		if ctx.Err() != nil {
			return nil // An interrupt is the normal way to stop following.
		}
		return err
	}

	printer := &recordPrinter{app: a, logName: "log", maxRecords: opts.limit}
	q.Limit, err = printer.resolveLimit(cmd)
	if err != nil {
		return err
	}
	return api.Logs(ctx, q, a.logPrinter(printer, q.Request != ""))
}

// tenantOfRequest returns the tenant of the request whose ID starts with idPrefix.
func tenantOfRequest(ctx context.Context, api *client.Client, idPrefix string) (string, error) {
	found, err := api.ListRequests(ctx, wire.RequestsQuery{Request: idPrefix})
	if err != nil {
		return "", fmt.Errorf("find the request without --tenant: %w", err)
	}
	if len(found.Requests) != 1 {
		return "", fmt.Errorf("found %d requests with the ID %q: use the full ID, or --tenant", len(found.Requests), idPrefix)
	}
	return string(found.Requests[0].Tenant), nil
}

// printAllRequests prints the metadata of all tenants' requests that match q.
func (a *app) printAllRequests(cmd *cobra.Command, api *client.Client, q wire.RequestsQuery) error {
	for _, name := range []string{"project", "env", "key", "model", "outcome", "by", "follow", "content", "grep"} {
		if cmd.Flags().Changed(name) {
			return commandErrorf(cmd, "--%s requires --tenant", name)
		}
	}
	all, err := api.ListRequests(cmd.Context(), q)
	if err != nil {
		return err
	}

	var rows []json.RawMessage
	for _, r := range all.Requests {
		raw, err := output.EncodeJSON(r)
		if err != nil {
			return err
		}
		rows = append(rows, raw)
	}
	t, err := output.TableFromJSON(rows)
	if err != nil {
		return err
	}
	switch {
	case a.isTableOutput() && q.Request != "" && len(t.Rows) == 1:
		details := output.NewTable("name", "value")
		for i, name := range t.Columns {
			details.Add(name, t.Rows[0][i])
		}
		t = details
	case a.isTableOutput():
		t = t.Select("started_at", "tenant", "project", "env", "service_account", "model",
			"provider", "status", "code", "latency_ms", "request_id")
	}

	if all.More {
		fmt.Fprintln(a.streams.Err, "bulkhead: older requests were omitted; see --limit and --at")
	}
	for _, id := range all.Unresponsive {
		fmt.Fprintf(a.streams.Err, "bulkhead: the log of %s is unavailable; see bulkhead tenant list\n", output.Printable(string(id)))
	}
	if a.outputFlag == output.FormatJSON { // One object per line, as for a single tenant.
		return output.Write(a.streams.Out, slices.Concat(rows...))
	}
	return a.print(t, all.Requests)
}

// printLogStream prints each log line in r as soon as it arrives.
func (a *app) printLogStream(r io.Reader) error {
	out, err := a.outputFormat(output.FormatTable, output.FormatJSON)
	if err != nil {
		return err
	}
	in := bufio.NewScanner(r)
	in.Buffer(make([]byte, 64<<10), maxRecordBytes)
	for in.Scan() {
		text := slices.Clone(in.Bytes())
		if out == output.FormatTable {
			var line wire.LogLine
			if err := json.Unmarshal(text, &line); err != nil {
				return fmt.Errorf("read log: %w", err)
			}
			text = []byte(output.Printable(strings.Join(requestLogSummaryCells(&line), "  ")))
		}
		if err := output.Write(a.streams.Out, append(text, '\n')); err != nil {
			return err
		}
	}
	return in.Err()
}

// logPrinter returns a function that prints a stream of log lines. The table format shows summary columns
// or, if singleRequest is set, one row per field.
func (a *app) logPrinter(l *recordPrinter, singleRequest bool) func(io.Reader) error {
	full := !a.isTableOutput()
	if singleRequest && !full {
		return a.printRequest
	}
	marked := false
	l.Columns = requestLogSummaryColumns()
	l.defaultTableColumns = []string{"started_at", "request_id", "model", "status", "cost", "latency_ms", "code"}
	if full {
		l.Columns, _ = logFields(new(wire.LogLine))
	}
	l.toCells = func(raw []byte) ([]string, error) {
		var line wire.LogLine
		if err := json.Unmarshal(raw, &line); err != nil {
			return nil, fmt.Errorf("read log: %w", err)
		}
		if full {
			_, cells := logFields(&line)
			return cells, nil
		}
		marked = marked || line.Estimated || line.Suspect || line.Unknown || line.Unpriced
		return requestLogSummaryCells(&line), nil
	}
	return func(r io.Reader) error {
		err := l.print(r)
		if marked {
			fmt.Fprintln(a.streams.Err, "bulkhead: "+usageAccuracyLegend)
		}
		return err
	}
}

// printRequest prints a row for each field and each attempt of a request.
func (a *app) printRequest(r io.Reader) error {
	t := output.NewTable("name", "value")
	for d := json.NewDecoder(r); d.More(); {
		var line wire.LogLine
		if err := d.Decode(&line); err != nil {
			return fmt.Errorf("read log: %w", err)
		}
		names, cells := logFields(&line)
		for i, name := range names {
			if name != failedAttemptsField {
				t.Add(name, cells[i])
			}
		}
		all := describeAttempts(&line)
		for i, text := range all {
			t.Add(fmt.Sprintf("attempt %d", line.Attempts-len(all)+i+1), text)
		}
	}
	return a.print(t, nil)
}
