package cli

import (
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// marks explains the marks of shortLine.
const marks = "~ the gateway's estimate, ! a provider's report without what was not believable, <= the most that it can be, ? not known"

// triedColumn is the one field of a log line that is a list.
const triedColumn = "tried"

// logFields returns the names of all fields of a log line, in a fixed order, and their
// values as text.
func logFields(line *wire.LogLine) (names, cells []string) {
	v := reflect.ValueOf(line).Elem()
	for _, f := range reflect.VisibleFields(v.Type()) {
		if f.Anonymous {
			continue
		}
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		text := fmt.Sprint(v.FieldByIndex(f.Index))
		if name == triedColumn {
			tried := attempts(line)
			text = strings.Join(tried[:max(len(tried)-1, 0)], "; ")
		}
		if classes, ok := v.FieldByIndex(f.Index).Interface().(map[string]int64); ok {
			text = strings.TrimSuffix(strings.TrimPrefix(fmt.Sprint(classes), "map["), "]") // such as input:9 output:2
		}
		if name == "score" {
			if text = ""; line.Score != nil {
				text = fmt.Sprint(*line.Score)
			}
		}
		names, cells = append(names, name), append(cells, text)
	}
	return names, cells
}

// attempts returns a text about each attempt: its target, why it failed, when it began
// and how long it took. The last text is about the attempt that ended the request. There is
// none if the request was refused before any.
func attempts(line *wire.LogLine) []string {
	if line.Attempts == 0 {
		return nil
	}
	last := receipt.FailedAttempt{Provider: line.Provider, UpstreamModel: line.UpstreamModel, Code: line.Code, StartMS: line.QueueMS}
	if n := len(line.FailedAttempts); n > 0 {
		last.StartMS = line.FailedAttempts[n-1].StartMS + line.FailedAttempts[n-1].LatencyMS
	}
	last.LatencyMS = line.LatencyMS - last.StartMS
	var out []string
	for _, t := range append(line.FailedAttempts[:len(line.FailedAttempts):len(line.FailedAttempts)], last) {
		out = append(out, fmt.Sprintf("%s/%s %s, began after %d ms, took %d ms", t.Provider, t.UpstreamModel, firstOf(t.Code, string(line.Outcome)), t.StartMS, t.LatencyMS))
	}
	return out
}

func shortColumns() []string {
	return []string{
		"started_at", "request_id", "project", "env", "model", "provider", "status", "attempts", "input_tokens", "output_tokens", "cost", "latency_ms", "code",
	}
}

// shortLine returns the cells of shortColumns. Tokens and cost have a mark unless they
// are what a provider reported.
func shortLine(line *wire.LogLine) []string {
	in, out, cost := strconv.FormatInt(line.InputTokens, 10), strconv.FormatInt(line.OutputTokens, 10), line.Cost.String()
	switch {
	case line.Unknown:
		in, out, cost = "?", "?", "<="+line.UpperBound.String()
	case line.Estimated:
		in, out, cost = "~"+in, "~"+out, "~"+cost
	case line.Suspect:
		in, out, cost = "!"+in, "!"+out, "!"+cost
	}
	if line.Unpriced {
		cost = "?"
	}
	return []string{
		line.StartedAt, string(line.RequestID), line.Project, line.Env, firstOf(line.Model, line.RequestedModel), line.Provider, strconv.Itoa(line.Status), strconv.Itoa(line.Attempts),
		in, out, cost, strconv.FormatInt(line.LatencyMS, 10), line.Code,
	}
}
