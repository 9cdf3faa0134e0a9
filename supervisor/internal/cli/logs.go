package cli

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) logsCommand() *cobra.Command {
	var tenant, request, project, env, key, model, outcome, grep, at string
	var failed, follow bool
	var since time.Duration
	var by []string
	var content bool
	l := &lines{app: a, what: "log"}
	c := &cobra.Command{
		Use: "logs [--tenant TENANT]", Short: "Print requests, newest first; -o json prints one object a line", Args: noArgs,
		Long: "Print requests, newest first. Without --tenant those of all tenants, for who runs the platform: when, where and why\n" +
			"they failed, but nothing of what was in them.\n\nWith --tenant: all that is recorded of a request, and each of its attempts,\n" +
			"is in -o csv, in -o json with one object a line, and in the table of one --request.\nMarks in a table: " + marks + ".",
		RunE: func(cmd *cobra.Command, _ []string) error {
			q := query("tenant", tenant, "request", request, "project", project, "env", env, "key", key, "model", model, "outcome", outcome, "grep", grep)
			if since > 0 {
				q.Set("from", time.Now().Add(-since).UTC().Format(time.RFC3339))
			}
			if at != "" {
				from, length, err := spanOf(at, time.Now())
				if err != nil {
					return err
				}
				q.Set("from", from.UTC().Format(time.RFC3339))
				q.Set("to", from.Add(length).UTC().Format(time.RFC3339))
			}
			if failed {
				q.Set("failed", "true")
			}
			if tenant == "" && request != "" && content {
				if err := a.findTenant(cmd, q); err != nil {
					return err
				}
			} else if tenant == "" {
				return a.allRequests(cmd, q, l.limit)
			}
			if len(by) > 0 {
				return a.logSums(cmd, q, by)
			}
			if content {
				q.Set("content", "true")
			}
			if follow {
				q.Set("follow", "true")
				err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/logs", Query: q, Stream: a.printNew}, nil)
				if cmd.Context().Err() != nil {
					return nil // that is how it ends
				}
				return err
			}
			if err := l.ask(cmd, q); err != nil {
				return err
			}
			return a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/logs", Query: q, Stream: a.logPrinter(l, request != "")}, nil)
		},
	}
	f := c.Flags()
	f.StringVar(&tenant, "tenant", "", "whose log")
	f.StringVar(&request, "request", "", "only this request, with all that is recorded of it; the beginning of its id is enough")
	f.StringVar(&project, "project", "", "only this project")
	f.Var((*envName)(&env), "env", "only this environment")
	f.StringVar(&key, "key", "", "only this key id")
	f.StringVar(&model, "model", "", "only this model")
	f.StringVar(&outcome, "outcome", "", "only requests that ended so: served, failed, timed_out, cancelled, refused_limit, refused_policy, refused_auth")
	f.BoolVar(&failed, "failed", false, "only requests that were neither served nor given up by their clients")
	f.BoolVarP(&follow, "follow", "f", false, "print the last requests, and then each new one")
	f.BoolVar(&content, "content", false, "with the texts of requests and answers, where the environment logs them")
	f.StringVar(&grep, "grep", "", "only requests whose logged prompt or answer has these whole words in this order, in any case")
	durationVar(f, &since, "since", 0, "only the last, such as 1h")
	f.StringVar(&at, "at", "", "only this minute or hour, in local time: 10:42, 10h, \"2026-12-24 10:42\"")
	f.StringSliceVar(&by, "by", nil, "print sums instead, split by any of these, dearest first: "+strings.Join(sumNames(), ","))
	c.MarkFlagsMutuallyExclusive("since", "at")
	c.MarkFlagsMutuallyExclusive("request", "by")
	limitFlag(c, &l.limit)
	return c
}

// findTenant adds to q the tenant of the request that q names.
func (a *app) findTenant(cmd *cobra.Command, q url.Values) error {
	var all wire.Requests
	if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/requests", Query: query("request", q.Get("request"))}, &all); err != nil {
		return fmt.Errorf("find the request without --tenant: %w", err)
	}
	if len(all.Requests) != 1 {
		return fmt.Errorf("found %d requests with the id %q: give the whole id, or --tenant", len(all.Requests), q.Get("request"))
	}
	q.Set("tenant", string(all.Requests[0].Tenant))
	return nil
}

// allRequests prints requests of all tenants.
func (a *app) allRequests(cmd *cobra.Command, q url.Values, limit int) error {
	for _, name := range []string{"project", "env", "key", "model", "outcome", "by", "follow", "content", "grep"} {
		if cmd.Flags().Changed(name) {
			return usagef("%s: --%s needs --tenant", cmd.CommandPath(), name)
		}
	}
	if limit > 0 {
		q.Set("limit", strconv.Itoa(limit))
	}
	var all wire.Requests
	if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/requests", Query: q}, &all); err != nil {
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
	if a.isTableOutput() {
		if q.Has("request") && len(t.Rows) == 1 {
			card := output.NewTable("name", "value")
			for i, name := range t.Columns {
				card.Add(name, t.Rows[0][i])
			}
			t = card
		} else {
			t = t.Select("started_at", "tenant", "project", "env", "service_account", "model", "provider", "status", "code", "latency_ms", "request_id")
		}
	}
	if all.More {
		fmt.Fprintln(a.streams.Err, "bulkhead: there are older ones: see --limit and --at")
	}
	for _, id := range all.Unresponsive {
		fmt.Fprintf(a.streams.Err, "bulkhead: the log of %s cannot be asked: see bulkhead tenant list\n", output.Printable(string(id)))
	}
	if a.output == output.FormatJSON { // an object a line, as of one tenant
		return output.Write(a.streams.Out, slices.Concat(rows...))
	}
	return a.print(t, all.Requests)
}

// printNew prints the lines of a log as they come.
func (a *app) printNew(r io.Reader) error {
	out, err := a.outputFormat(output.FormatTable, output.FormatTable, output.FormatJSON)
	if err != nil {
		return err
	}
	in := bufio.NewScanner(r)
	in.Buffer(make([]byte, 64<<10), maxLine)
	for in.Scan() {
		text := slices.Clone(in.Bytes())
		if out == output.FormatTable {
			var line wire.LogLine
			if err := json.Unmarshal(text, &line); err != nil {
				return fmt.Errorf("read log: %w", err)
			}
			text = []byte(output.Printable(strings.Join(shortLine(&line), "  ")))
		}
		if err := output.Write(a.streams.Out, append(text, '\n')); err != nil {
			return err
		}
	}
	return in.Err()
}

// logPrinter returns the function that prints the lines of a log. A table has what fits
// a terminal or, if only one request is asked for, a row for each of its fields.
func (a *app) logPrinter(l *lines, one bool) func(io.Reader) error {
	full := !a.isTableOutput()
	if one && !full {
		return a.printRequest
	}
	marked := false
	l.Columns, l.short = shortColumns(), []string{"started_at", "request_id", "model", "status", "cost", "latency_ms", "code"}
	if full {
		l.Columns, _ = logFields(new(wire.LogLine))
	}
	l.cells = func(raw []byte) ([]string, error) {
		var line wire.LogLine
		if err := json.Unmarshal(raw, &line); err != nil {
			return nil, fmt.Errorf("read log: %w", err)
		}
		if full {
			_, cells := logFields(&line)
			return cells, nil
		}
		marked = marked || line.Estimated || line.Suspect || line.Unknown || line.Unpriced
		return shortLine(&line), nil
	}
	return func(r io.Reader) error {
		err := l.print(r)
		if marked {
			fmt.Fprintln(a.streams.Err, "bulkhead: "+marks)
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
			if name != triedColumn {
				t.Add(name, cells[i])
			}
		}
		all := attempts(&line)
		for i, text := range all {
			t.Add(fmt.Sprintf("attempt %d", line.Attempts-len(all)+i+1), text)
		}
	}
	return a.print(t, nil)
}
