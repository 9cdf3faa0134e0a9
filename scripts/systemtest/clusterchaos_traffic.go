package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/record"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

const (
	dialTimeout       = time.Second
	probeInterval     = 250 * time.Millisecond
	maxProbesInFlight = 40 // maximum number of concurrent availability probes per tenant
)

// traffic runs two clients for each tenant of the cluster test. One mixes streaming, non-streaming
// and aborted requests, and retries on other nodes. The other probes at a fixed rate, which
// measures the length of outages.
type traffic struct {
	cluster    *cluster
	faultyNode atomic.Pointer[node] // the node under a fault, which probes avoid; may be nil
	cancel     context.CancelFunc
	clients    sync.WaitGroup

	mu                               sync.Mutex
	log                              *os.File                          // every request, for diagnosis only
	requestsByTenant                 map[string][]record.ClientRequest // requests whose response had a request ID
	servedOrRateLimitedTimesByTenant map[string][]time.Time            // by tenant: when it was served or rate-limited
	outcomeCounts                    map[string]int
}

func startTraffic(c *cluster, tenants []*chaosTenant, logPath string) (*traffic, error) {
	log, err := os.Create(logPath)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	tr := &traffic{
		cluster:                          c,
		cancel:                           cancel,
		log:                              log,
		requestsByTenant:                 map[string][]record.ClientRequest{},
		servedOrRateLimitedTimesByTenant: map[string][]time.Time{},
		outcomeCounts:                    map[string]int{},
	}
	for _, t := range tenants {
		tr.servedOrRateLimitedTimesByTenant[t.name] = nil // A tenant that is never served must still count as an outage.
	}
	for _, t := range tenants {
		tr.clients.Go(func() { tr.sendMixedRequestKinds(ctx, t) })
		tr.clients.Go(func() { tr.runProber(ctx, t) })
	}
	return tr, nil
}

// stop waits for the requests in flight and stops the clients.
func (tr *traffic) stop() {
	tr.cancel()
	tr.clients.Wait()
}

func (tr *traffic) closeLog() { tr.log.Close() }

// newHTTPClient returns a client with its own connection pool that gives up quickly on a dead host.
func newHTTPClient() *http.Client {
	return &http.Client{Transport: &http.Transport{
		DialContext:         (&net.Dialer{Timeout: dialTimeout}).DialContext,
		MaxIdleConnsPerHost: maxProbesInFlight,
		IdleConnTimeout:     5 * time.Second,
	}}
}

// requestKind selects the form of one chat request.
type requestKind struct {
	stream     bool
	abortEarly bool // the client disconnects after a random time of up to 120 ms
}

// sendMixedRequestKinds sends one request after another until ctx ends.
func (tr *traffic) sendMixedRequestKinds(ctx context.Context, t *chaosTenant) {
	client := newHTTPClient()
	defer client.CloseIdleConnections()
	for ctx.Err() == nil {
		kind := requestKind{stream: rand.IntN(2) == 0, abortEarly: rand.IntN(10) == 0}
		for _, n := range tr.cluster.shuffledNodes() {
			// A retry on the next node is a separate request with its own ID.
			if status := tr.sendRequest(client, n, t, kind); status != 0 && status != http.StatusServiceUnavailable {
				break
			}
		}
		time.Sleep(time.Duration(50+rand.IntN(200)) * time.Millisecond)
	}
}

// runProber starts a request every probeInterval, without waiting for earlier ones, until ctx ends.
func (tr *traffic) runProber(ctx context.Context, t *chaosTenant) {
	client := newHTTPClient()
	defer client.CloseIdleConnections()
	var probes sync.WaitGroup
	defer probes.Wait()
	ticker := time.NewTicker(probeInterval)
	defer ticker.Stop()

	var inFlight atomic.Int64
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if inFlight.Load() >= maxProbesInFlight {
			continue
		}

		inFlight.Add(1)
		probes.Go(func() {
			defer inFlight.Add(-1)
			healthy := tr.cluster.otherNodes(tr.faultyNode.Load())
			tr.sendRequest(client, healthy[rand.IntN(len(healthy))], t, requestKind{})
		})
	}
}

// waitUntilAvailable sends requests until the tenant is served or rate-limited.
func (tr *traffic) waitUntilAvailable(t *chaosTenant) error {
	client := newHTTPClient()
	defer client.CloseIdleConnections()
	return testbed.Retry(time.Minute, func() error {
		status := tr.sendRequest(client, tr.cluster.shuffledNodes()[0], t, requestKind{})
		if status != http.StatusOK && status != http.StatusTooManyRequests {
			return fmt.Errorf("tenant %s is unavailable: status %d", t.name, status)
		}
		return nil
	})
}

// sendRequest sends one request through n and records it. It returns the status, or 0 if no response
// arrived.
func (tr *traffic) sendRequest(client *http.Client, n *node, t *chaosTenant, kind requestKind) int {
	timeout := requestTimeout
	if kind.abortEarly {
		timeout = time.Duration(rand.IntN(120)) * time.Millisecond
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	start := time.Now()
	req, err := sendChat(ctx, client, n.URL+chatPath, t, kind.stream)
	req.Node = n.placement.Host
	req.StartMicros = start.UnixMicro()
	req.DurationMicros = time.Since(start).Microseconds()
	if err != nil {
		req.Error = err.Error()
	}

	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.outcomeCounts[describeOutcome(req, kind)]++
	if req.Served() || req.Status == http.StatusTooManyRequests {
		tr.servedOrRateLimitedTimesByTenant[t.name] = append(tr.servedOrRateLimitedTimesByTenant[t.name], req.End())
	}
	if req.ID != "" {
		tr.requestsByTenant[t.name] = append(tr.requestsByTenant[t.name], req)
	}
	json.NewEncoder(tr.log).Encode(req)
	return req.Status
}

func describeOutcome(req record.ClientRequest, kind requestKind) string {
	switch {
	case kind.abortEarly && !req.Complete:
		return "aborted"
	case req.Status == 0:
		return "no response"
	case req.Status == http.StatusOK && !req.Complete:
		return "truncated"
	default:
		return http.StatusText(req.Status)
	}
}

// sendChat sends a chat request for the tenant and reads the entire response. The returned record
// is meaningful even if there is an error.
func sendChat(ctx context.Context, client *http.Client, url string, t *chaosTenant, stream bool) (record.ClientRequest, error) {
	result := record.ClientRequest{Tenant: t.name}

	// i=8 makes the mock provider report 8 input tokens. A higher count could exceed the tokens that a newly
	// started worker reserves for this prompt, and so overshoot the tenant's limit.
	const format = `{"model":"mock","max_tokens":256,"stream":%t,"messages":[{"role":"user","content":"[[mock l=5 c=10 d=5 i=8 k=%s]]"}]}`
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(fmt.Sprintf(format, stream, t.name)))
	if err != nil {
		return result, err
	}
	req.Header.Set("Authorization", "Bearer "+t.apiKey)
	req.Header.Set("Content-Type", "application/json")

	resp, err := client.Do(req)
	if err != nil {
		return result, err
	}
	defer resp.Body.Close()
	result.Status = resp.StatusCode
	result.ID = resp.Header.Get("X-Request-Id")

	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return result, err
	}
	result.Complete = isCompleteBody(body, stream && resp.StatusCode == http.StatusOK)
	if !result.Complete {
		return result, errors.New("truncated response")
	}
	return result, nil
}

// isCompleteBody reports whether body is a stream that ends with [DONE], or else valid JSON.
func isCompleteBody(body []byte, stream bool) bool {
	if stream {
		return bytes.HasSuffix(bytes.TrimRight(body, "\n"), []byte("data: [DONE]"))
	}
	return json.Valid(body)
}

// longestOutage returns the longest period between from and to in which a tenant was unavailable,
// and that tenant.
func (tr *traffic) longestOutage(from, to time.Time) (longest time.Duration, tenant string) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for name, times := range tr.servedOrRateLimitedTimesByTenant {
		if gap := longestGap(times, from, to); gap > longest {
			longest = gap
			tenant = name
		}
	}
	return longest, tenant
}

// longestGap returns the longest period between from and to that contains none of times. It sorts
// times in place.
func longestGap(times []time.Time, from, to time.Time) time.Duration {
	slices.SortFunc(times, time.Time.Compare)
	var longest time.Duration
	previous := from
	for _, current := range times {
		if current.Before(from) || current.After(to) {
			continue
		}
		longest = max(longest, current.Sub(previous))
		previous = current
	}
	return max(longest, to.Sub(previous))
}
