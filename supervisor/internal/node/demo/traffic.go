package demo

import (
	"context"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/tenants"
)

// trafficDuration limits the live traffic, in case the user forgets to stop the demo.
const trafficDuration = 30 * time.Minute

// Traffic is the live part of the demo. All fields are required.
type Traffic struct {
	URL     string            // base URL of the inference API, without /v1
	Keys    map[string]string // API keys by Application.KeyVariable
	State   *state.State
	Workers *tenants.Manager
	Out     io.Writer // receives the commentary
}

// Run sends the applications' requests, kills one worker, and prints what the clients observe. It returns when ctx
// ends, or after 30 minutes.
func (t *Traffic) Run(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, trafficDuration)
	defer cancel()

	var running sync.WaitGroup
	defer running.Wait()
	clients := map[bulkhead.TenantID]*client{}
	for _, app := range Applications() {
		if app.livePrompt != "" {
			c := &client{traffic: t, app: app}
			clients[app.Tenant] = c
			running.Go(func() { c.run(ctx) })
		}
	}
	fmt.Fprintf(t.Out, "demo: %d tenants send live requests for %.0f minutes. Press Ctrl-C to stop.\n",
		len(clients), trafficDuration.Minutes())

	running.Go(func() {
		if waitForCount(ctx, &clients[overspentTenant].rateLimited, 1) {
			fmt.Fprintf(t.Out, "demo: %s has used up its daily budget and gets 429.\n", overspentTenant)
		}
	})
	t.killWorker(ctx, clients[crashingTenant], clients[maskingTenant])
}

// killWorker kills the worker of victim's tenant, and reports the effect on both clients.
func (t *Traffic) killWorker(ctx context.Context, victim, neighbor *client) {
	if !waitForCount(ctx, &victim.served, 1) || !waitForCount(ctx, &neighbor.served, 1) {
		return
	}
	tenant := victim.app.Tenant
	servedBefore, failedBefore := neighbor.served.Load(), neighbor.failed.Load()
	killed, err := t.Workers.Status(tenant)
	if err != nil || killed.PID <= 0 || syscall.Kill(killed.PID, syscall.SIGKILL) != nil {
		fmt.Fprintf(t.Out, "demo: %s has no worker to kill.\n", tenant)
		return
	}
	fmt.Fprintf(t.Out, "demo: kill -9 %d, the worker of %s.\n", killed.PID, tenant)

	// Wait for two responses, because the first may have been in flight during the kill.
	if !waitForCount(ctx, &victim.served, victim.served.Load()+2) || !waitForCount(ctx, &neighbor.served, servedBefore+2) {
		return
	}
	successor, _ := t.Workers.Status(tenant)
	fmt.Fprintf(t.Out, "demo: process %d now serves %s (failed requests: %d). Meanwhile %s got %d responses (failed requests: %d).\n",
		successor.PID, tenant, victim.failed.Load(),
		neighbor.app.Tenant, neighbor.served.Load()-servedBefore, neighbor.failed.Load()-failedBefore)
}

// waitForCount waits until count is at least want. It returns false if ctx ends first.
func waitForCount(ctx context.Context, count *atomic.Int64, want int64) bool {
	for count.Load() < want && ctx.Err() == nil {
		time.Sleep(20 * time.Millisecond)
	}
	return ctx.Err() == nil
}

// client sends one application's requests and counts the outcomes.
type client struct {
	traffic *Traffic
	app     Application

	served, rateLimited, failed atomic.Int64
}

// run sends requests until ctx ends. The pauses follow a sine wave, so that the request rate is not flat.
func (c *client) run(ctx context.Context) {
	const meanPause = 500 * time.Millisecond
	httpClient := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for phase := 2 * math.Pi * rand.Float64(); ; phase += 0.3 {
		pause := time.Duration(float64(meanPause) * (1 - 0.9*math.Sin(phase)))
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		if !isSimulated(c.traffic.State.View(), c.app.Tenant, c.app.model) {
			continue
		}

		switch c.post(ctx, httpClient) {
		case http.StatusOK:
			c.served.Add(1)
		case http.StatusTooManyRequests:
			c.rateLimited.Add(1)
		default:
			c.failed.Add(1)
		}
	}
}

// isSimulated reports whether the tenant has a route for model, and all its targets use the echo adapter, and no policy
// calls a guardrail service. The user may have changed the objects, and the demo must never spend money at a real provider.
func isSimulated(view *state.View, tenant bulkhead.TenantID, model string) bool {
	lookup := func(kind manifest.Kind, name string) any {
		object, _, isOwn := view.Object(manifest.Ref{Kind: kind, Tenant: tenant, Name: name})
		if !isOwn {
			object, _, _ = view.Object(manifest.Ref{Kind: kind, Name: name})
		}
		return object.Spec
	}
	isReal := func(target manifest.Target) bool {
		provider, exists := lookup(manifest.KindProvider, target.Provider).(*manifest.Provider)
		return !exists || provider.Adapter != "echo"
	}
	callsService := func(policy manifest.Object) bool { return policy.Spec.(*manifest.Policy).Check != nil }
	policies := slices.Concat(view.ObjectsOf(manifest.KindPolicy, ""), view.ObjectsOf(manifest.KindPolicy, tenant))
	route, exists := lookup(manifest.KindRoute, model).(*manifest.Route)
	return exists && !slices.ContainsFunc(route.Targets, isReal) && !slices.ContainsFunc(policies, callsService)
}

// post sends one request and returns the response's status, or 0 if the response is incomplete.
func (c *client) post(ctx context.Context, httpClient *http.Client) int {
	body := strings.NewReader(c.newBody())
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.traffic.URL+"/v1/chat/completions", body)
	if err != nil {
		return 0
	}
	req.Header.Set("Authorization", "Bearer "+c.traffic.Keys[c.app.KeyVariable()])
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("X-Bulkhead-Feature", c.app.feature)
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

// newBody returns a request body with a random size and latency. The requests are short, because they are far more
// frequent than those of the history.
func (c *client) newBody() string {
	// The overspent tenant's requests are larger, so that they soon use up the rest of its daily budget.
	instructions, outputTokens := 2+rand.IntN(10), 15+rand.IntN(40)
	if c.app.Tenant == overspentTenant {
		instructions *= 50
	}
	system := strings.Repeat("You are a helpful assistant. Keep your response short and precise. ", instructions)
	directive := fmt.Sprintf("[[echo latency=%dms tokens=%d]]", 200+10*outputTokens, outputTokens)
	return fmt.Sprintf(`{"model":%q,"stream":%t,"messages":[{"role":"system","content":%q},{"role":"user","content":%q}]}`,
		c.app.model, rand.IntN(3) == 0, system, c.app.livePrompt+" "+directive)
}
