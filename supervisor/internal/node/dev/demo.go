package dev

import (
	"context"
	_ "embed"
	"fmt"
	"io"
	"math"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/tenants"
)

// lowBudgetTenantYAML is the manifest of the tenant initech, whose budget runs out during the demo.
//
//go:embed demo_budget.yaml
var lowBudgetTenantYAML string

// demoDuration limits the demo's traffic, in case the user forgets to stop it.
const demoDuration = 30 * time.Minute

// demoClient sends one tenant's requests and counts the outcomes.
type demoClient struct {
	url          string
	apiKey       string
	meanPause    time.Duration // average pause between two requests
	outputTokens int           // number of tokens to request in each response

	servedRequests, rateLimitedRequests, failedRequests atomic.Int64
}

// playDemo sends requests for three tenants, lets a budget run out and kills a worker. It prints
// the clients' results to out, and returns when ctx ends or after demoDuration. keys holds the
// API keys by their names in dev.env.
func playDemo(ctx context.Context, out io.Writer, workers *tenants.Manager, baseURL string, keys map[string]string) {
	ctx, cancel := context.WithTimeout(ctx, demoDuration)
	defer cancel()

	url := baseURL + "/v1/chat/completions"
	acme := &demoClient{url: url, apiKey: keys["ACME_PROD_KEY"], meanPause: 150 * time.Millisecond, outputTokens: 200}
	globex := &demoClient{url: url, apiKey: keys["GLOBEX_PROD_KEY"], meanPause: 250 * time.Millisecond, outputTokens: 100}
	initech := &demoClient{url: url, apiKey: keys["INITECH_PROD_KEY"], meanPause: 350 * time.Millisecond, outputTokens: 500}
	var clients sync.WaitGroup
	defer clients.Wait()
	for _, client := range []*demoClient{acme, globex, initech} {
		clients.Go(func() { client.run(ctx) })
	}
	fmt.Fprintf(out, "demo: acme, globex and initech send requests for %.0f minutes; initech has a small budget\n", demoDuration.Minutes())

	if !waitForCount(ctx, &initech.rateLimitedRequests, 1) || !waitForCount(ctx, &globex.servedRequests, 1) ||
		!waitForCount(ctx, &acme.servedRequests, 1) {
		return
	}
	fmt.Fprintf(out, "demo: initech's budget has run out after %d responses: it gets 429, the others are served\n",
		initech.servedRequests.Load())

	acmeServed, acmeFailed := acme.servedRequests.Load(), acme.failedRequests.Load()
	victim, err := workers.Status("globex")
	if err != nil || victim.PID <= 0 || syscall.Kill(victim.PID, syscall.SIGKILL) != nil {
		fmt.Fprintln(out, "demo: globex has no worker to kill")
		return
	}
	fmt.Fprintf(out, "demo: kill -9 %d, the worker of globex\n", victim.PID)

	// Wait for two responses, because the first may have been in flight during the kill.
	if !waitForCount(ctx, &globex.servedRequests, globex.servedRequests.Load()+2) ||
		!waitForCount(ctx, &acme.servedRequests, acmeServed+2) {
		return
	}
	successor, _ := workers.Status("globex")
	fmt.Fprintf(out, "demo: globex is served by process %d and had %d errors; meanwhile acme had %d responses and %d errors\n",
		successor.PID, globex.failedRequests.Load(), acme.servedRequests.Load()-acmeServed, acme.failedRequests.Load()-acmeFailed)
}

// waitForCount waits until count is at least want. It returns false if ctx ends first.
func waitForCount(ctx context.Context, count *atomic.Int64, want int64) bool {
	for count.Load() < want && ctx.Err() == nil {
		time.Sleep(20 * time.Millisecond)
	}
	return ctx.Err() == nil
}

// run sends requests until ctx ends. The pauses follow a sine wave, so that charts are not flat.
func (c *demoClient) run(ctx context.Context) {
	httpClient := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for i := 0; ; i++ {
		pause := time.Duration(float64(c.meanPause) * (1 - 0.7*math.Sin(float64(i)/10)))
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}

		stream, latencyMS := i%3 == 0, 10+i%7*10
		body := fmt.Sprintf(`{"model":"echo","stream":%t,"messages":[{"role":"user","content":"hello [[echo latency=%dms tokens=%d]]"}]}`,
			stream, latencyMS, c.outputTokens)
		switch c.post(ctx, httpClient, body) {
		case http.StatusOK:
			c.servedRequests.Add(1)
		case http.StatusTooManyRequests:
			c.rateLimitedRequests.Add(1)
		default:
			c.failedRequests.Add(1)
		}
	}
}

// post sends one request and returns the response's status, or 0 if the response is incomplete.
func (c *demoClient) post(ctx context.Context, httpClient *http.Client, body string) int {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url, strings.NewReader(body))
	if err != nil {
		return 0
	}
	req.Header.Set("Authorization", "Bearer "+c.apiKey)
	req.Header.Set("Content-Type", "application/json")
	resp, err := httpClient.Do(req)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()

	text, err := io.ReadAll(resp.Body)
	if err != nil || strings.Contains(string(text), `data: {"error"`) {
		return 0
	}
	return resp.StatusCode
}
