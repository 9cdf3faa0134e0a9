package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

// spanOf returns the minute, hour or day that text names, in the time zone of now. A time without
// a date is the last one before now.
func spanOf(text string, now time.Time) (from time.Time, length time.Duration, err error) {
	for _, form := range []struct {
		layout string
		length time.Duration
	}{{"15:04", time.Minute}, {"15h", time.Hour}, {"2006-01-02 15:04", time.Minute}, {"2006-01-02T15:04", time.Minute}, {"2006-01-02 15h", time.Hour}, {time.DateOnly, 24 * time.Hour}} {
		t, err := time.ParseInLocation(form.layout, text, now.Location())
		if err != nil {
			continue
		}
		if t.Year() == 0 {
			t = time.Date(now.Year(), now.Month(), now.Day(), t.Hour(), t.Minute(), 0, 0, now.Location())
			if t.After(now) {
				t = t.AddDate(0, 0, -1)
			}
		}
		return t, form.length, nil
	}
	return from, 0, usagef("--at: %q is no time such as 10:42, 10h or %q", text, "2026-12-24 10:42")
}

// sumNames are the names by which a log can be summed. Those of people and of features are in a
// tenant's own log only, and so in no report of the ledger.
func sumNames() []string {
	return []string{"user", "feature", "endpoint", "code", "outcome", "client", "key_id", "key_owner", "service_account", "project", "env", "model", "provider", "instructions", "hour"}
}

// logSum is what the requests of a log that agree in some names add up to.
type logSum struct {
	values                          []string
	requests, served, input, output int64
	cost                            bulkhead.Total
	currency                        string
	scored                          int64   // requests with a score
	scores                          float64 // their sum
}

// logSums prints the sums of the log that q selects.
func (a *app) logSums(cmd *cobra.Command, q url.Values, by []string) error {
	for _, name := range by {
		if !slices.Contains(sumNames(), name) {
			return usagef("--by: %q: want any of %s", name, strings.Join(sumNames(), ","))
		}
	}
	sums := map[string]*logSum{}
	read := func(r io.Reader) error {
		d := json.NewDecoder(r)
		for {
			var line wire.LogLine
			switch err := d.Decode(&line); {
			case err == io.EOF:
				return nil
			case err != nil:
				return fmt.Errorf("the log was cut off: %w", err)
			}
			addLine(sums, &line, by)
		}
	}
	if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/logs", Query: q, Stream: read}, nil); err != nil {
		return err
	}
	list := make([]*logSum, 0, len(sums))
	for _, key := range slices.Backward(slices.Sorted(maps.Keys(sums))) {
		s := sums[key]
		// What cost nothing has no currency. It counts into the line of what its like cost.
		if n := len(list); n > 0 && s.currency == "" && slices.Equal(list[n-1].values, s.values) {
			list[n-1].requests += s.requests
			list[n-1].served += s.served
			list[n-1].input += s.input
			list[n-1].output += s.output
			list[n-1].scored += s.scored
			list[n-1].scores += s.scores
			continue
		}
		list = append(list, s)
	}
	slices.SortFunc(list, func(x, y *logSum) int {
		return cmp.Or(y.cost.Cmp(x.cost), cmp.Compare(y.requests, x.requests), slices.Compare(x.values, y.values))
	})
	t := output.Table{Columns: append(slices.Clone(by), "requests", "served", "input_tokens", "output_tokens", "cost", "currency")}
	if slices.ContainsFunc(list, func(s *logSum) bool { return s.scored > 0 }) {
		t.Columns = append(t.Columns, "scored", "mean_score")
	}
	for _, s := range list {
		mean := ""
		if s.scored > 0 {
			mean = strconv.FormatFloat(s.scores/float64(s.scored), 'f', 2, 64)
		}
		n := func(i int64) string { return strconv.FormatInt(i, 10) }
		t.Add(append(s.values, n(s.requests), n(s.served), n(s.input), n(s.output), s.cost.String(), s.currency, n(s.scored), mean)[:len(t.Columns)]...)
	}
	return a.print(t, t.Records())
}

func addLine(sums map[string]*logSum, line *wire.LogLine, by []string) {
	names, cells := logFields(line)
	values := make([]string, len(by))
	for i, name := range by {
		if at := slices.Index(names, name); at >= 0 {
			values[i] = cells[at]
		} else { // hour
			values[i] = line.StartedAt[:len("2006-01-02T15")]
		}
	}
	key := strings.Join(append(slices.Clone(values), line.Currency), "\x00")
	s := sums[key]
	if s == nil {
		s = &logSum{values: values, currency: line.Currency}
		sums[key] = s
	}
	s.requests++
	if line.Outcome == bulkhead.Served {
		s.served++
	}
	if line.Score != nil {
		s.scored++
		s.scores += *line.Score
	}
	s.input += line.InputTokens
	s.output += line.OutputTokens
	s.cost = s.cost.Add(line.Cost)
}
