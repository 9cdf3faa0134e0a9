package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/record"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// generator performs one run and collects its measurements.
type generator struct {
	config
	addr          string // host:port of the target
	plainRequest  []byte // complete HTTP request for a non-streaming response
	streamRequest []byte // complete HTTP request for a streaming response
	requestSeq    atomic.Int64

	mu              sync.Mutex
	latencies       []time.Duration // total duration of each successful request
	headerLatencies []time.Duration // time to the response headers of successful requests
	errors          record.ErrorCounts
	canceledCount   int
	requestLog      *json.Encoder // writes one JSON line per request; nil without the -out flag
}

func newGenerator(c config) (*generator, error) {
	target, err := url.Parse(c.url)
	if err != nil {
		return nil, err
	}
	if ip := net.ParseIP(target.Hostname()); ip == nil || !ip.IsLoopback() {
		return nil, fmt.Errorf("%q is not a loopback address", target.Host)
	}

	g := &generator{config: c, addr: target.Host, errors: record.ErrorCounts{}}
	if g.plainRequest, err = c.buildRequest(target, false); err != nil {
		return nil, err
	}
	if g.streamRequest, err = c.buildRequest(target, true); err != nil {
		return nil, err
	}
	if c.outPath != "" {
		file, err := os.OpenFile(c.outPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			return nil, err
		}
		g.requestLog = json.NewEncoder(file)
	}
	return g, nil
}

// buildRequest returns the bytes of an HTTP/1.1 chat request.
func (c config) buildRequest(target *url.URL, stream bool) ([]byte, error) {
	prompt := "[[mock " + c.mockDirective + "]]"
	if padding := c.promptBytes - len(prompt); padding > 0 {
		prompt += strings.Repeat(cmp.Or(c.promptText, "z"), padding)[:padding]
	}

	fields := map[string]any{"model": c.model, "messages": []map[string]string{{"role": "user", "content": prompt}}}
	if stream {
		fields["stream"] = true
	}
	if c.maxTokens > 0 {
		fields["max_tokens"] = c.maxTokens
	}
	body, err := json.Marshal(fields)
	if err != nil {
		return nil, err
	}

	const format = "POST %s HTTP/1.1\r\nHost: %s\r\nAuthorization: Bearer %s\r\n" +
		"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n%s"
	return fmt.Appendf(nil, format, target.Path, target.Host, c.apiKey, len(body), body), nil
}

func (g *generator) run() (record.LoadResult, error) {
	cpuBefore, _, err := testbed.ResourceUsage(g.pids...)
	if err != nil {
		return record.LoadResult{}, err
	}

	start := time.Now()
	switch {
	case g.burst:
		g.runBurst()
	case g.requestsPerSecond > 0:
		g.runOpenLoop(start)
	default:
		g.runClosedLoop(start)
	}
	result := g.summarize(time.Since(start))

	requests := result.OK + result.Canceled
	if len(g.pids) == 0 || requests == 0 {
		return result, nil
	}
	time.Sleep(g.finalCPUReadingDelay)
	cpuAfter, rss, err := testbed.ResourceUsage(g.pids...)
	result.CPU = float64((cpuAfter - cpuBefore).Microseconds()) / float64(requests)
	result.RSS = rss
	return result, err
}

// runClosedLoop sends the next request on each connection as soon as the previous one finishes.
func (g *generator) runClosedLoop(start time.Time) {
	var remaining atomic.Int64
	remaining.Store(int64(g.totalRequests))
	claimRequest := func() bool { return g.totalRequests == 0 || remaining.Add(-1) >= 0 }

	var wg sync.WaitGroup
	for range g.connections {
		wg.Go(func() {
			var conn connection
			defer conn.close()
			for time.Since(start) < g.duration && claimRequest() {
				g.sendRequest(&conn, time.Now())
			}
		})
	}
	wg.Wait()
}

// runOpenLoop starts requests at a fixed rate, regardless of how many are still in flight.
func (g *generator) runOpenLoop(start time.Time) {
	var wg sync.WaitGroup
	idle := make(chan *connection, 4096)
	for i := range int(g.requestsPerSecond * g.duration.Seconds()) {
		scheduled := start.Add(time.Duration(float64(i) / g.requestsPerSecond * float64(time.Second)))
		time.Sleep(time.Until(scheduled))

		var conn *connection
		select {
		case conn = <-idle:
		default:
			conn = &connection{}
		}
		wg.Go(func() {
			g.sendRequest(conn, scheduled)
			select {
			case idle <- conn:
			default:
				conn.close()
			}
		})
	}
	wg.Wait()
}

// runBurst starts all requests simultaneously, each on its own connection.
func (g *generator) runBurst() {
	var wg sync.WaitGroup
	begin := make(chan struct{})
	for range g.totalRequests {
		wg.Go(func() {
			var conn connection
			defer conn.close()
			<-begin
			g.sendRequest(&conn, time.Now())
		})
	}
	close(begin)
	wg.Wait()
}

func (g *generator) summarize(elapsed time.Duration) record.LoadResult {
	slices.Sort(g.latencies)
	slices.Sort(g.headerLatencies)
	return record.LoadResult{
		Name:       g.name,
		OK:         len(g.latencies),
		Canceled:   g.canceledCount,
		Errors:     g.errors,
		Seconds:    elapsed.Seconds(),
		PerSecond:  float64(len(g.latencies)) / elapsed.Seconds(),
		P50:        record.Quantile(g.latencies, 0.5),
		P99:        record.Quantile(g.latencies, 0.99),
		Max:        record.Quantile(g.latencies, 1),
		HeadersP50: record.Quantile(g.headerLatencies, 0.5),
	}
}
