package main

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/invariant"
	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/machine"
	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/record"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// The tokens that the provider reports for each request of a burst. A token costs 0.001 USD.
const (
	burstInputTokens      = 400
	burstOutputTokens     = 2
	burstTokensPerRequest = burstInputTokens + burstOutputTokens
)

// maxTokensCountedPerAbortedRequest is the most tokens that an aborted request can count against a limit. Its actual
// usage is unknown, so the gateway keeps its initial estimate: the prompt bytes, a chat template's
// overhead and its max_tokens.
const maxTokensCountedPerAbortedRequest = 700

// burstNodeConfig raises the node's capacity, so that only the tenants' limits reject requests.
const burstNodeConfig = `gateway: {in_flight: 8000, connections: 8000, buffered_bytes: 1GiB}
worker: {queue_len: 16384, queue_timeout: 60s}`

// limitCase is a limit that a burst of requests is sent against.
type limitCase struct {
	name              string
	limitsYAML        string // the tenant's limits as a YAML mapping
	allowedRequests   int64  // number of requests that fit within the limit
	countsRequests    bool   // the limit counts requests, not tokens or cost
	abortSomeRequests bool   // clients abort a fifth of the requests
}

var limitCases = []limitCase{
	{name: "requests", limitsYAML: `{daily: {requests: 100}}`, allowedRequests: 100, countsRequests: true, abortSomeRequests: true},
	{name: "tokens", limitsYAML: dailyTokenLimit(40 * burstTokensPerRequest), allowedRequests: 40},
	{name: "tokens-aborted", limitsYAML: dailyTokenLimit(40 * burstTokensPerRequest), allowedRequests: 40, abortSomeRequests: true},
	{name: "cost", limitsYAML: `{monthly: {cost: "10.05"}}`, allowedRequests: 25},
	{name: "cost-aborted", limitsYAML: `{monthly: {cost: "10.05"}}`, allowedRequests: 25, abortSomeRequests: true},
}

// burstCounts holds the counts of the clients, the provider and Bulkhead for one tenant.
type burstCounts struct {
	// Counted by the clients.
	clientOK, clientRejected, clientAborted, otherErrors int64

	// Counted by the provider.
	providerCalls, providerCompleted, providerTokens int64

	// Counted by the gateway, in its request log and its ledger.
	admittedRequests       int64 // requests that passed the limits
	servedRequests         int64
	loggedTokens           int64
	unknownOutcomeRequests int64
	interruptedRequests    int64 // admitted but not completed, so their estimated usage counts against the limit
}

// exactLimitsTest checks on a single node that limits admit exactly as many requests as they allow.
type exactLimitsTest struct {
	*harness
	node *node
}

// runExactLimits sends a burst of requests against each limit and compares the counts of the
// clients, the provider and Bulkhead.
func runExactLimits(o *options) error {
	h, err := newHarness(o, "exact")
	if err != nil {
		return err
	}
	defer h.close()
	e := &exactLimitsTest{harness: h}
	if err := e.setUp(); err != nil {
		return err
	}
	defer e.node.shutDown()

	requests := int64(cmp.Or(o.requestCount, 1000))
	fmt.Printf("%d parallel requests against each limit, half of them streaming\n", requests)
	fmt.Printf("%-18s %7s | %7s %8s %7s %6s | %8s %8s | %8s %7s %7s %8s | %s\n", "limit", "allowed",
		"ok", "rejected", "aborted", "other", "provider", "complete", "admitted", "served", "tokens", "unknown", "result")

	var violations []error
	for _, c := range limitCases {
		x, err := e.runBurst(c, requests)
		if err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		result := "exact"
		if err := c.check(x, requests); err != nil {
			violations = append(violations, fmt.Errorf("%s: %w", c.name, err))
			result = "WRONG"
		}
		fmt.Printf("%-18s %7d | %7d %8d %7d %6d | %8d %8d | %8d %7d %7d %8d | %s\n", c.name, c.allowedRequests,
			x.clientOK, x.clientRejected, x.clientAborted, x.otherErrors, x.providerCalls, x.providerCompleted,
			x.admittedRequests, x.servedRequests, x.loggedTokens, x.unknownOutcomeRequests, result)
	}
	if err := e.checkUnderestimatedCharges(); err != nil {
		violations = append(violations, fmt.Errorf("underestimated charges: %w", err))
	}
	return errors.Join(violations...)
}

// setUp starts the provider and the node.
func (e *exactLimitsTest) setUp() error {
	if err := e.startProvider(true); err != nil {
		return err
	}
	c, err := e.newCluster()
	if err != nil {
		return err
	}
	if e.node, err = e.newNode("node", machine.Placement{}); err != nil {
		return err
	}
	if err := c.configureNode(e.node, burstNodeConfig); err != nil {
		return err
	}
	return e.node.startAndWait()
}

// prepareTenant creates a tenant with the given limits and starts its worker.
func (e *exactLimitsTest) prepareTenant(name, limits string) (loadTarget, error) {
	key, err := e.createTenant(e.node.CLI(), testbed.Tenant{Name: name, Limits: limits})
	if err != nil {
		return loadTarget{}, err
	}
	if err := e.node.CLI().Apply(priceBook(1000, "1", "1")); err != nil {
		return loadTarget{}, err
	}
	return e.node.chatTarget(key), e.node.startWorker(key)
}

// burstFlags returns the loadgen flags for requests that the provider charges with inputTokens.
func burstFlags(tenant string, inputTokens int64) []string {
	return []string{
		"-prompt", "0", "-max-tokens", strconv.Itoa(burstOutputTokens), "-mix", "-timeout", "60s", "-d", "60s",
		"-mock", fmt.Sprintf("i=%d o=%d c=1 l=5 k=%s", inputTokens, burstOutputTokens, tenant),
	}
}

func (e *exactLimitsTest) runBurst(c limitCase, requests int64) (burstCounts, error) {
	var counts burstCounts
	to, err := e.prepareTenant(c.name, c.limitsYAML)
	if err != nil {
		return counts, err
	}

	loads := [][]string{{"-burst", "-n", fmt.Sprint(requests)}}
	if c.abortSomeRequests {
		// Aborted requests give back part of the limit that they had reserved. Sequential requests after the
		// burst use up that remainder.
		loads[0] = append(loads[0], "-cancel", "0.2")
		loads = append(loads, []string{"-c", "1", "-n", fmt.Sprint(2 * c.allowedRequests)})
	}
	for _, flags := range loads {
		result, err := e.runLoad(to, slices.Concat(burstFlags(c.name, burstInputTokens), flags)...)
		if err != nil {
			return counts, err
		}
		counts.addClientCounts(result)
	}

	err = e.addGatewayAndProviderCounts(c.name, &counts)
	return counts, err
}

func (x *burstCounts) addClientCounts(result record.LoadResult) {
	rejected := result.Errors["http_429"]
	x.clientOK += int64(result.OK)
	x.clientAborted += int64(result.Canceled)
	x.clientRejected += int64(rejected)
	x.otherErrors += int64(result.Errors.Total() - rejected)
}

// addGatewayAndProviderCounts waits until the tenant's request log and the ledger agree, and then adds their counts
// and the provider's to x.
func (e *exactLimitsTest) addGatewayAndProviderCounts(tenant string, x *burstCounts) error {
	var log invariant.Log
	var ledger map[string]testbed.UsageRow
	err := testbed.Retry(testbed.Timeout, func() (err error) {
		if log, err = readRequestLog(e.node.CLI(), tenant); err != nil {
			return err
		}
		if ledger, err = readUsageTotalsByTenant(e.node.CLI()); err != nil {
			return err
		}
		if invariant.LedgerTotals(ledger[tenant]) != log.Totals() {
			return errors.New("the ledger and the log disagree")
		}
		return nil
	})
	if err != nil {
		return err
	}

	totals := log.Totals()
	x.servedRequests = totals.Served
	x.loggedTokens = totals.InputTokens + totals.OutputTokens
	x.unknownOutcomeRequests = ledger[tenant].Unknown
	for _, records := range log {
		for _, r := range records {
			if r.Attempts == 0 {
				continue
			}
			x.admittedRequests++
			if r.Outcome != invariant.OutcomeServed {
				x.interruptedRequests++
			}
		}
	}

	calls, err := record.ReadLines[record.ProviderCall](e.callLogPath())
	for _, call := range calls {
		if call.Label != tenant || call.Status != http.StatusOK {
			continue
		}
		x.providerCalls++
		x.providerTokens += int64(call.InputTokens + call.OutputTokens)
		if call.Complete {
			x.providerCompleted++
		}
	}
	return err
}

// check verifies that a burst of the given size never exceeded the limit, and used all of it
// except for the reservations of interrupted requests.
func (c limitCase) check(x burstCounts, requests int64) error {
	var violations []error
	report := func(format string, args ...any) { violations = append(violations, fmt.Errorf(format, args...)) }

	if x.otherErrors > 0 {
		report("%d requests were neither served nor rejected", x.otherErrors)
	}
	if x.providerCalls > x.admittedRequests {
		report("the provider received %d requests, but the limits admitted %d", x.providerCalls, x.admittedRequests)
	}
	if x.clientOK > x.servedRequests {
		report("clients received %d responses, but %d are logged as served", x.clientOK, x.servedRequests)
	}
	if c.countsRequests {
		if x.admittedRequests != c.allowedRequests {
			report("%d requests passed a limit of %d", x.admittedRequests, c.allowedRequests)
		}
		return errors.Join(violations...)
	}

	if x.providerCalls > c.allowedRequests {
		report("the provider charged %d requests, but the limit allows %d", x.providerCalls, c.allowedRequests)
	}
	limit := c.allowedRequests * burstTokensPerRequest
	if unused := limit - x.loggedTokens; unused < 0 ||
		unused >= burstTokensPerRequest+x.interruptedRequests*maxTokensCountedPerAbortedRequest {
		report("%d of %d tokens are logged, with %d interrupted requests", x.loggedTokens, limit, x.interruptedRequests)
	}
	allAgree := x.clientOK == c.allowedRequests && x.clientRejected == requests-c.allowedRequests &&
		x.providerCompleted == c.allowedRequests && x.servedRequests == c.allowedRequests
	if !c.abortSomeRequests && !allAgree {
		report("clients received %d responses and %d rejections, the provider completed %d, the log has %d; want %d served",
			x.clientOK, x.clientRejected, x.providerCompleted, x.servedRequests, c.allowedRequests)
	}
	return errors.Join(violations...)
}

// checkUnderestimatedCharges lets the provider charge far more input tokens than the gateway can
// estimate from the prompt. All of them must be recorded, and the limit may be exceeded only by
// the requests that were in flight.
func (e *exactLimitsTest) checkUnderestimatedCharges() error {
	const (
		tenant        = "underestimated"
		limit         = 150_000
		connections   = 4
		largestCharge = 50_000
	)
	to, err := e.prepareTenant(tenant, dailyTokenLimit(limit))
	if err != nil {
		return err
	}

	var x burstCounts
	for _, inputTokens := range []int64{400, 2000, 10_000, largestCharge} {
		result, err := e.runLoad(to, append(burstFlags(tenant, inputTokens), "-c", strconv.Itoa(connections), "-n", "8")...)
		if err != nil {
			return err
		}
		x.addClientCounts(result)
	}
	if err := e.addGatewayAndProviderCounts(tenant, &x); err != nil {
		return err
	}
	fmt.Printf("provider charges more than was reserved, %d connections: limit %d tokens, charged %d, logged %d, %d served, %d rejected\n",
		connections, limit, x.providerTokens, x.loggedTokens, x.clientOK, x.clientRejected)

	const largestRequest = largestCharge + burstOutputTokens
	switch {
	case x.otherErrors > 0:
		return fmt.Errorf("%d requests were neither served nor rejected", x.otherErrors)
	case x.loggedTokens != x.providerTokens:
		return fmt.Errorf("the provider charged %d tokens, but %d are logged", x.providerTokens, x.loggedTokens)
	case x.loggedTokens > limit+connections*largestRequest:
		return fmt.Errorf("%d of %d tokens were used, more than the requests in flight explain", x.loggedTokens, limit)
	case x.clientRejected == 0 || x.loggedTokens < limit-2*largestRequest:
		return errors.New("the limit was not reached")
	}
	return nil
}
