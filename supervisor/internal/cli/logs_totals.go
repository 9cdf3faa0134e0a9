package cli

import (
	"cmp"
	"context"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
)

// atFlagTimeLayouts lists the formats of the --at flag, each with the length of the period that it denotes.
var atFlagTimeLayouts = []struct {
	layout string
	length time.Duration
}{
	{"15:04", time.Minute},
	{"15h", time.Hour},
	{"2006-01-02 15:04", time.Minute},
	{"2006-01-02T15:04", time.Minute},
	{"2006-01-02 15h", time.Hour},
	{time.DateOnly, 24 * time.Hour},
}

// parseAtFlag returns the minute, hour or day that text denotes in the time zone of now. A time without a
// date means its most recent occurrence.
func parseAtFlag(text string, now time.Time) (from time.Time, length time.Duration, err error) {
	for _, form := range atFlagTimeLayouts {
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
	return from, 0, usageErrorf("--at: %q is not a time such as 10:42, 10h or %q", text, "2026-12-24 10:42")
}

// logGroupByFields returns the fields by which logs --by can group. Some, such as user and feature, exist only
// in the tenant's request log and not in the ledger.
func logGroupByFields() []string {
	return []string{"user", "feature", "endpoint", "code", "outcome", "client", "key_id", "key_owner",
		"service_account", "project", "env", "model", "provider", "instructions", "found", "hour"}
}

// requestGroupTotals holds the totals of the requests that have the same dimension values and currency.
type requestGroupTotals struct {
	dimensionValues                                     []string
	requests, servedRequests, inputTokens, outputTokens int64
	cost                                                bulkhead.Total
	currency                                            string
	scoredRequests                                      int64   // requests that a client rated via /v1/feedback
	scoreSum                                            float64 // sum of the feedback ratings, each from -1 to 1
}

// printLogTotals prints the totals of the requests that q selects, grouped by the dimensions in by.
func (a *app) printLogTotals(ctx context.Context, api *client.Client, q wire.LogsQuery, by []string) error {
	for _, name := range by {
		if !slices.Contains(logGroupByFields(), name) {
			return usageErrorf("--by: unknown field %q; use any of %s", name, strings.Join(logGroupByFields(), ","))
		}
	}
	sums := map[string]*requestGroupTotals{}
	err := api.Logs(ctx, q, func(r io.Reader) error {
		return decodeEach(r, "log", func(line *wire.LogLine) { addLogLineToTotals(sums, line, by) })
	})
	if err != nil {
		return err
	}

	list := make([]*requestGroupTotals, 0, len(sums))
	for _, key := range slices.Backward(slices.Sorted(maps.Keys(sums))) {
		s := sums[key]
		// Requests without a cost have no currency. Merge them into a row with the same dimension values.
		if n := len(list); n > 0 && s.currency == "" && slices.Equal(list[n-1].dimensionValues, s.dimensionValues) {
			list[n-1].requests += s.requests
			list[n-1].servedRequests += s.servedRequests
			list[n-1].inputTokens += s.inputTokens
			list[n-1].outputTokens += s.outputTokens
			list[n-1].scoredRequests += s.scoredRequests
			list[n-1].scoreSum += s.scoreSum
			continue
		}
		list = append(list, s)
	}
	slices.SortFunc(list, func(x, y *requestGroupTotals) int {
		return cmp.Or(y.cost.Cmp(x.cost), cmp.Compare(y.requests, x.requests), slices.Compare(x.dimensionValues, y.dimensionValues))
	})
	t := output.Table{Columns: append(slices.Clone(by), "requests", "served", "input_tokens", "output_tokens", "cost", "currency")}
	if slices.ContainsFunc(list, func(s *requestGroupTotals) bool { return s.scoredRequests > 0 }) {
		t.Columns = append(t.Columns, "scored", "mean_score")
	}
	for _, s := range list {
		mean := ""
		if s.scoredRequests > 0 {
			mean = strconv.FormatFloat(s.scoreSum/float64(s.scoredRequests), 'f', 2, 64)
		}
		n := func(i int64) string { return strconv.FormatInt(i, 10) }
		t.Add(append(s.dimensionValues, n(s.requests), n(s.servedRequests), n(s.inputTokens), n(s.outputTokens),
			s.cost.String(), s.currency, n(s.scoredRequests), mean)[:len(t.Columns)]...)
	}
	return a.print(t, t.Records())
}

func addLogLineToTotals(sums map[string]*requestGroupTotals, line *wire.LogLine, by []string) {
	names, cells := logFields(line)
	values := make([]string, len(by))
	for i, name := range by {
		if at := slices.Index(names, name); at >= 0 {
			values[i] = cells[at]
		} else { // The only --by value that is not a field of the log line is "hour".
			values[i] = line.StartedAt[:len("2006-01-02T15")]
		}
	}
	key := strings.Join(append(slices.Clone(values), line.Currency), "\x00")
	s := sums[key]
	if s == nil {
		s = &requestGroupTotals{dimensionValues: values, currency: line.Currency}
		sums[key] = s
	}
	s.requests++
	if line.Outcome == bulkhead.Served {
		s.servedRequests++
	}
	if line.Score != nil {
		s.scoredRequests++
		s.scoreSum += *line.Score
	}
	s.inputTokens += line.InputTokens
	s.outputTokens += line.OutputTokens
	s.cost = s.cost.Add(line.Cost)
}
