package control

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

// HeaderTrace carries the TraceContext of the gateway's span to the worker. Without it the worker traces nothing.
const HeaderTrace = "X-Bulkhead-Trace"

// TraceContext names a span, as the header traceparent does (W3C Trace Context, section 3.2).
type TraceContext struct {
	Trace   string // 32 lower-case hex digits; "" = there is no span
	Span    uint64
	Sampled bool
}

// ParseTraceContext reads a value of traceparent. It returns the zero value if s is invalid.
func ParseTraceContext(s string) TraceContext {
	if len(s) < 55 || len(s) > 55 && (s[:2] == "00" || s[55] != '-') || s[:2] == "ff" || s[2] != '-' || s[35] != '-' || s[52] != '-' ||
		strings.Count(s[:55], "-") != 3 || strings.Trim(s[:55], "0123456789abcdef-") != "" || strings.Trim(s[3:35], "0") == "" || strings.Trim(s[36:52], "0") == "" {
		return TraceContext{}
	}
	span, _ := strconv.ParseUint(s[36:52], 16, 64)
	return TraceContext{Trace: s[3:35], Span: span, Sampled: strings.Contains("13579bdf", s[54:55])}
}

// String returns c as a value of traceparent.
func (c TraceContext) String() string {
	if c.Sampled {
		return fmt.Sprintf("00-%s-%016x-01", c.Trace, c.Span)
	}
	return fmt.Sprintf("00-%s-%016x-00", c.Trace, c.Span)
}

// Span is a step of a request.
type Span struct {
	Name       string
	ID, Parent uint64         // Parent 0 = none
	Start, End int64          // Unix nanoseconds
	Attributes map[string]any `json:",omitempty"` // by the names of OpenTelemetry's conventions; strings and numbers, of which zero values say nothing
}

// Trace is the spans of one request in one process.
type Trace struct {
	ID    string // as TraceContext.Trace
	Spans []Span
}

// The bounds of a Report in bytes.
const (
	MaxReport    = 768 << 10 // of its JSON
	MaxAttribute = 16 << 10  // of a string in Span.Attributes
)

// Report is what a worker has measured since its last one. It is sent with a Status, if Tuning.ReportMetrics is set.
type Report struct {
	Traces  []json.RawMessage // each a Trace
	Dropped uint16            // traces that did not fit
	Samples map[string][]byte // pairs of uvarints, a Measure and its value; the key is operation, API, provider, model and type of error, separated by newlines
}

// Measure is a quantity in Report.Samples. Times are microseconds.
type Measure uint64

// The measures.
const (
	AttemptTime Measure = iota
	RequestTime
	FirstTokenTime
	InputTokens
	OutputTokens
	NumMeasures // their number
)
