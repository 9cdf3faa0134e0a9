package control

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

// HeaderTrace carries the TraceContext of the gateway's span to the worker. The worker traces only
// requests that have this header.
const HeaderTrace = "X-Bulkhead-Trace"

// TraceContext identifies a span, like the traceparent header of W3C Trace Context, section 3.2.
type TraceContext struct {
	Trace   string // trace ID as 32 lowercase hex digits; empty if there is no span
	Span    uint64
	Sampled bool
}

// traceparentSize is the length of a version 00 traceparent: "VERSION-TRACE-SPAN-FLAGS".
const traceparentSize = 55

// ParseTraceContext parses a traceparent header value. It returns the zero value if s is invalid.
func ParseTraceContext(s string) TraceContext {
	if len(s) < traceparentSize {
		return TraceContext{}
	}
	version := s[:2]
	trace := s[3:35]
	spanHex := s[36:52]

	// Only versions after 00 may have further fields, and version ff is forbidden.
	validEnd := len(s) == traceparentSize || (version != "00" && s[traceparentSize] == '-')
	validDashes := s[2] == '-' && s[35] == '-' && s[52] == '-' && strings.Count(s[:traceparentSize], "-") == 3
	validDigits := strings.Trim(s[:traceparentSize], "0123456789abcdef-") == ""
	hasZeroID := strings.Trim(trace, "0") == "" || strings.Trim(spanHex, "0") == ""
	if version == "ff" || !validEnd || !validDashes || !validDigits || hasZeroID {
		return TraceContext{}
	}

	span, _ := strconv.ParseUint(spanHex, 16, 64) // the digits were checked above
	flags, _ := strconv.ParseUint(s[53:55], 16, 8)
	return TraceContext{Trace: trace, Span: span, Sampled: flags&1 != 0}
}

// String formats c as a traceparent header value.
func (c TraceContext) String() string {
	if c.Sampled {
		return fmt.Sprintf("00-%s-%016x-01", c.Trace, c.Span)
	}
	return fmt.Sprintf("00-%s-%016x-00", c.Trace, c.Span)
}

// Span is a timed step in the handling of a request.
type Span struct {
	Name       string
	ID, Parent uint64 // Parent is 0 for a root span
	Start, End int64  // Unix nanoseconds
	// Attributes use OpenTelemetry's names. Values are strings or numbers, and zero values are ignored.
	Attributes map[string]any `json:",omitempty"`
}

// Trace holds the spans that one process recorded for one request.
type Trace struct {
	ID    string // same format as TraceContext.Trace
	Spans []Span
}

// Size limits of a Report, in bytes.
const (
	MaxReport    = 768 << 10 // maximum size of the report's JSON encoding
	MaxAttribute = 16 << 10  // maximum size of a string value in Span.Attributes
)

// Report carries the traces and metric samples that a worker has collected since its last Report. It
// is sent along with a Status if Tuning.ReportMetrics is set.
type Report struct {
	Traces  []json.RawMessage // JSON-encoded Trace values
	Dropped uint16            // number of traces left out to keep the report within MaxReport bytes
	// Samples holds the measurements of each metric series, encoded as pairs of uvarints: a Measure, then its value.
	// The map key identifies the series. It joins the operation, API format, provider, model and error type with
	// newlines.
	Samples map[string][]byte
}

// Measure identifies a quantity in Report.Samples. Durations are in microseconds.
type Measure uint64

// The quantities that a worker measures.
const (
	AttemptTime Measure = iota
	RequestTime
	FirstTokenTime
	InputTokens
	OutputTokens
	NumMeasures // number of measures
)
