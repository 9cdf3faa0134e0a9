package cli

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// usageAccuracyLegend explains the markers that requestLogSummaryCells puts before tokens and costs.
const usageAccuracyLegend = "~ estimated by the gateway, ! implausible usage was discarded, <= upper bound, ? unknown"

// failedAttemptsField is the JSON name of the only field of a log line that is a list: the request's failed upstream
// attempts.
const failedAttemptsField = "tried"

// logFields returns the JSON names and the formatted values of all fields of a log line, in struct order.
func logFields(line *wire.LogLine) (names, cells []string) {
	v := reflect.ValueOf(line).Elem()
	for _, f := range reflect.VisibleFields(v.Type()) {
		if f.Anonymous {
			continue
		}
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		text := fmt.Sprint(v.FieldByIndex(f.Index))
		if name == failedAttemptsField {
			tried := describeAttempts(line)
			text = strings.Join(tried[:max(len(tried)-1, 0)], "; ")
		}
		if classes, ok := v.FieldByIndex(f.Index).Interface().(map[string]int64); ok {
			text = strings.TrimSuffix(strings.TrimPrefix(fmt.Sprint(classes), "map["), "]") // such as input:9 output:2
		}
		if name == "score" {
			text = ""
			if line.Score != nil {
				text = fmt.Sprint(*line.Score)
			}
		}
		names, cells = append(names, name), append(cells, text)
	}
	return names, cells
}

// describeAttempts returns one line per upstream attempt, with its target, outcome, start and duration. The
// last line is the attempt that ended the request. A request that was rejected early has none.
func describeAttempts(line *wire.LogLine) []string {
	if line.Attempts == 0 {
		return nil
	}
	last := receipt.FailedAttempt{Provider: line.Provider, UpstreamModel: line.UpstreamModel, Code: line.Code, StartMS: line.QueueMS}
	if n := len(line.FailedAttempts); n > 0 {
		last.StartMS = line.FailedAttempts[n-1].StartMS + line.FailedAttempts[n-1].LatencyMS
	}
	last.LatencyMS = line.LatencyMS - last.StartMS
	var out []string
	for _, t := range append(slices.Clip(line.FailedAttempts), last) {
		text := fmt.Sprintf("%s/%s %s, started after %d ms, took %d ms", t.Provider,
			t.UpstreamModel, cmp.Or(t.Code, string(line.Outcome)), t.StartMS, t.LatencyMS)
		if t.ProviderError != "" {
			text += ": " + t.ProviderError
		}
		out = append(out, text)
	}
	return out
}

func requestLogSummaryColumns() []string {
	return []string{
		"started_at", "request_id", "project", "env", "model", "provider", "status", "attempts",
		"input_tokens", "output_tokens", "cost", "latency_ms", "code",
	}
}

// requestLogSummaryCells returns the cells for requestLogSummaryColumns. Tokens and cost carry a marker (see usageAccuracyLegend)
// unless they are exactly as the provider reported them.
func requestLogSummaryCells(line *wire.LogLine) []string {
	marker := ""
	switch {
	case line.Estimated:
		marker = "~"
	case line.Suspect:
		marker = "!"
	}
	in := marker + strconv.FormatInt(line.InputTokens, 10)
	out := marker + strconv.FormatInt(line.OutputTokens, 10)
	cost := marker + line.Cost.String()
	if line.Unknown {
		in, out = "?", "?"
		cost = "<=" + line.UpperBound.String()
	}
	if line.Unpriced {
		cost = "?"
	}
	return []string{
		line.StartedAt, string(line.RequestID), line.Project, line.Env, cmp.Or(line.Model, line.RequestedModel),
		line.Provider, strconv.Itoa(line.Status), strconv.Itoa(line.Attempts),
		in, out, cost, strconv.FormatInt(line.LatencyMS, 10), line.Code,
	}
}
