// Package record defines the JSON lines that the load generator and the mock provider write and
// that the system tests read. The tests compare these independent records with Bulkhead's own.
package record

import (
	"bufio"
	"encoding/json"
	"os"
	"time"
)

// LoadResult summarizes one run of the load generator. Latencies are in milliseconds and cover
// successful requests only.
type LoadResult struct {
	Name       string      `json:"name"`
	OK         int         `json:"ok"`
	Canceled   int         `json:"canceled,omitempty"` // requests that the generator aborted on purpose
	Errors     ErrorCounts `json:"errors,omitempty"`
	Seconds    float64     `json:"seconds"`
	PerSecond  float64     `json:"per_second"`
	P50        float64     `json:"p50_ms"`
	P99        float64     `json:"p99_ms"`
	Max        float64     `json:"max_ms"`
	HeadersP50 float64     `json:"headers_p50_ms"`               // median time to the response headers
	CPU        float64     `json:"cpu_us_per_request,omitempty"` // measured processes' CPU time, in microseconds
	RSS        int64       `json:"rss_kib,omitempty"`            // their resident memory at the end, in KiB
}

// ErrorCounts maps an error message to the number of requests that failed with it.
type ErrorCounts map[string]int

// Total returns the number of failed requests.
func (c ErrorCounts) Total() int {
	total := 0
	for _, n := range c {
		total += n
	}
	return total
}

// Add adds the counts in other to c, which must not be nil.
func (c ErrorCounts) Add(other ErrorCounts) {
	for message, n := range other {
		c[message] += n
	}
}

// ClientRequest is one inference request as its client observed it.
type ClientRequest struct {
	ID             string `json:"request_id"` // empty if no response headers arrived
	Status         int    `json:"status"`     // 0 if no response headers arrived
	Complete       bool   `json:"complete"`   // the response was received to its last byte
	Error          string `json:"error,omitempty"`
	StartMicros    int64  `json:"at_us"` // scheduled start, in Unix microseconds
	DurationMicros int64  `json:"took_us"`
	Tenant         string `json:"tenant,omitempty"` // sending tenant; cluster test only
	Node           string `json:"node,omitempty"`   // node that was called; cluster test only
}

// Served reports whether the client received a complete response with status 200.
func (r ClientRequest) Served() bool { return r.Complete && r.Status == 200 }

// Start returns the time at which the request was scheduled to start.
func (r ClientRequest) Start() time.Time { return time.UnixMicro(r.StartMicros) }

// End returns the time at which the request finished or failed.
func (r ClientRequest) End() time.Time { return time.UnixMicro(r.StartMicros + r.DurationMicros) }

// ProviderCall is one request as the mock provider observed and billed it.
type ProviderCall struct {
	ClientRequestID string `json:"client_request_id"` // "<request ID>-<attempt>", from X-Client-Request-Id
	Label           string `json:"label"`             // the k= value of the prompt's [[mock ...]] directive
	Complete        bool   `json:"complete"`          // the entire response was written
	Status          int    `json:"status"`            // 0 if the provider never responded
	InputTokens     int    `json:"input"`
	OutputTokens    int    `json:"output"`
	Peer            string `json:"peer"` // the caller's IP address
	ArrivalMicros   int64  `json:"at"`   // when the request arrived, in Unix microseconds
}

// ReadLines decodes a file of JSON lines. It skips malformed lines, because the writer may have
// been killed, or may still be writing, in the middle of one.
func ReadLines[T any](path string) ([]T, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	var values []T
	lines := bufio.NewScanner(file)
	for lines.Scan() {
		var value T
		if json.Unmarshal(lines.Bytes(), &value) == nil {
			values = append(values, value)
		}
	}
	return values, lines.Err()
}

// Quantile returns the q-quantile (0 to 1) of sorted durations in milliseconds, or 0 if there are
// none.
func Quantile(sorted []time.Duration, q float64) float64 {
	if len(sorted) == 0 {
		return 0
	}
	i := min(int(q*float64(len(sorted))), len(sorted)-1)
	return float64(sorted[i].Microseconds()) / 1000
}
