package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/record"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// measurementTimeAfterDisruption is how long latency measurements continue after a disruption such as a failover.
const measurementTimeAfterDisruption = 500 * time.Millisecond

// warmUpTime returns how long latencies are measured before a disruption such as a node kill or a drain.
func (b *clusterBench) warmUpTime() time.Duration {
	return valueForFullOrShortRun(b.bench, 4*time.Second, time.Second)
}

// prober is a background load generator that sends 50 requests per second and logs each one.
type prober struct {
	loadGenerator *testbed.Child
	logPath       string
}

// startProber probes the tenant through the given node until stop is called.
func (b *clusterBench) startProber(via *node, tenant string) (*prober, error) {
	file, err := os.CreateTemp(b.dir, "probes-")
	if err != nil {
		return nil, err
	}
	file.Close()
	generator, err := b.startLoad(b.layout.Client, via.chatTarget(b.keysByTenant[tenant]),
		"-rate", "50", "-d", "5m", "-timeout", "20s", "-max-tokens", "256", "-out", file.Name())
	return &prober{loadGenerator: generator, logPath: file.Name()}, err
}

// stop kills the prober's load generator. It may be called repeatedly.
func (p *prober) stop() { stopLoad(p.loadGenerator) }

// requests returns the requests that have finished so far, in order of completion.
func (p *prober) requests() ([]record.ClientRequest, error) {
	return record.ReadLines[record.ClientRequest](p.logPath)
}

// waitUntilServed waits for the first successful request that started after since, and returns the
// time from since to its completion.
func (p *prober) waitUntilServed(since time.Time) (time.Duration, error) {
	var elapsed time.Duration
	err := testbed.Retry(testbed.Timeout, func() error {
		requests, err := p.requests()
		if err != nil {
			return err
		}
		for _, req := range requests {
			if req.Served() && req.Start().After(since) {
				elapsed = req.End().Sub(since)
				return nil
			}
		}
		return fmt.Errorf("the tenant is not served: %v", summarizeRequestsInPeriod(requests, since, time.Now()).errors)
	})
	return elapsed, err
}

// periodRequestSummary summarizes the requests that were in flight during a period.
type periodRequestSummary struct {
	latencies []time.Duration // latencies of the successful requests, sorted
	errors    record.ErrorCounts
}

// quantile returns a quantile of the latencies in milliseconds.
func (w periodRequestSummary) quantile(q float64) float64 { return record.Quantile(w.latencies, q) }

func summarizeRequestsInPeriod(requests []record.ClientRequest, from, to time.Time) periodRequestSummary {
	w := periodRequestSummary{errors: record.ErrorCounts{}}
	for _, req := range requests {
		if !req.End().After(from) || !req.Start().Before(to) {
			continue
		}
		if req.Served() {
			w.latencies = append(w.latencies, req.End().Sub(req.Start()))
		} else {
			w.errors[req.Error]++
		}
	}
	slices.Sort(w.latencies)
	return w
}

// nodeLoss is the effect of killing one node on a tenant of that node, and on a bystander tenant
// of another node.
type nodeLoss struct {
	recoveryTime              time.Duration      // from the kill until the tenant is served again
	errors                    record.ErrorCounts // the tenant's failed requests, including those in flight at the kill
	otherTenantBeforeKill     periodRequestSummary
	otherTenantDuringFailover periodRequestSummary
}

// tenantPinnedTo returns the name of the tenant that is pinned to n.
func tenantPinnedTo(n *node) string { return "bystander-" + n.ID }

// measureFailovers prints the effect of killing followers and leaders.
func (b *clusterBench) measureFailovers() error {
	for _, n := range b.cluster.nodes {
		if err := b.addTenant(tenantPinnedTo(n), false, n); err != nil {
			return err
		}
	}
	fmt.Println("\nNode loss (kill -9 of all its processes): ms until its tenant is served through another node.")
	fmt.Println("On the right, a tenant of a third node at 50 requests/s: its longest latency meanwhile, compared with its p99 before.")
	fmt.Printf("%-34s %3s %8s %8s %8s | %9s %8s %7s %9s\n", "killed", "n", "p50", "max", "failed", "longest", "p99 bef.", "ratio", "failed")

	for _, c := range []struct {
		name     string
		isLeader bool
		rounds   int
	}{
		{"a follower that owns the tenant", false, valueForFullOrShortRun(b.bench, 8, 2)},
		{"the leader that owns the tenant", true, valueForFullOrShortRun(b.bench, 8, 1)},
	} {
		var losses []nodeLoss
		for range c.rounds {
			owner, err := b.setLeadershipOfTenantNode(c.isLeader)
			if err != nil {
				return err
			}
			loss, err := b.killAndRestart(owner)
			if err != nil {
				return fmt.Errorf("%s: %w", c.name, err)
			}
			losses = append(losses, loss)
		}
		b.unaffectedTenantErrors += printNodeLosses(c.name, losses)
	}
	fmt.Println("Reference: tenants return after 4-5 s (a 4 s lease, failover and start) and others are unaffected;")
	fmt.Println("the next admin write succeeds after 0.95 s (p50), 1.3 s (max)")
	return nil
}

// setLeadershipOfTenantNode returns the node that runs the worker of unpinnedTenant, after making sure that this node
// is the Raft leader if makeLeader is true, and a follower otherwise.
func (b *clusterBench) setLeadershipOfTenantNode(makeLeader bool) (*node, error) {
	owner, err := b.cluster.workerNode(unpinnedTenant, b.keysByTenant[unpinnedTenant])
	if err != nil {
		return nil, err
	}
	nextLeader := owner
	if !makeLeader {
		nextLeader = b.cluster.otherNodes(owner)[0]
	}

	return owner, testbed.Retry(testbed.Timeout, func() error {
		status, err := b.cluster.cli().ClusterStatus()
		if err != nil {
			return err
		}
		if status.Leader == "" {
			return errors.New("there is no leader")
		}
		if ownerLeads := status.Leader == owner.ID; ownerLeads == makeLeader {
			return nil
		}
		return errors.Join(fmt.Errorf("%s is the leader", status.Leader), b.cluster.runClusterCommand("transfer", nextLeader.ID))
	})
}

// killAndRestart kills the node of unpinnedTenant, measures the failover, and restores the cluster.
func (b *clusterBench) killAndRestart(owner *node) (nodeLoss, error) {
	survivors := b.cluster.otherNodes(owner)
	tenant, err := b.startProber(survivors[0], unpinnedTenant)
	if err != nil {
		return nodeLoss{}, err
	}
	defer tenant.stop()
	bystander, err := b.startProber(survivors[1], tenantPinnedTo(survivors[1]))
	if err != nil {
		return nodeLoss{}, err
	}
	defer bystander.stop()

	start := time.Now()
	if _, err := tenant.waitUntilServed(start); err != nil {
		return nodeLoss{}, err
	}
	time.Sleep(b.warmUpTime())

	_, err = owner.Freeze()
	killedAt := time.Now()
	if err := errors.Join(err, owner.killAll()); err != nil {
		return nodeLoss{}, err
	}
	recovery, err := tenant.waitUntilServed(killedAt)
	if err != nil {
		return nodeLoss{}, err
	}
	time.Sleep(measurementTimeAfterDisruption)
	end := time.Now()
	tenant.stop()
	bystander.stop()

	tenantRequests, tenantErr := tenant.requests()
	bystanderRequests, bystanderErr := bystander.requests()
	if err := errors.Join(tenantErr, bystanderErr); err != nil {
		return nodeLoss{}, err
	}
	loss := nodeLoss{
		recoveryTime:              recovery,
		errors:                    summarizeRequestsInPeriod(tenantRequests, killedAt, end).errors,
		otherTenantBeforeKill:     summarizeRequestsInPeriod(bystanderRequests, start.Add(b.warmUpTime()/4), killedAt),
		otherTenantDuringFailover: summarizeRequestsInPeriod(bystanderRequests, killedAt, end),
	}
	if len(loss.otherTenantBeforeKill.latencies) == 0 || len(loss.otherTenantDuringFailover.latencies) == 0 {
		return nodeLoss{}, errors.New("the bystander was never served")
	}
	return loss, errors.Join(owner.startAndWait(), b.cluster.waitUntilHealthy(0))
}

// printNodeLosses prints a table row that summarizes the effects of repeated node kills. It returns the
// number of failed requests of bystanders, the tenants on the nodes that were not killed.
func printNodeLosses(rowName string, losses []nodeLoss) int {
	var recoveries []time.Duration
	var longest, p99Before, ratios []float64
	tenantErrors := record.ErrorCounts{}
	bystanderErrors := record.ErrorCounts{}
	for _, loss := range losses {
		recoveries = append(recoveries, loss.recoveryTime)
		tenantErrors.Add(loss.errors)
		bystanderErrors.Add(loss.otherTenantBeforeKill.errors)
		bystanderErrors.Add(loss.otherTenantDuringFailover.errors)
		longest = append(longest, loss.otherTenantDuringFailover.quantile(1))
		p99Before = append(p99Before, loss.otherTenantBeforeKill.quantile(0.99))
		ratios = append(ratios, loss.otherTenantDuringFailover.quantile(1)/loss.otherTenantBeforeKill.quantile(0.99))
	}

	slices.Sort(recoveries)
	fmt.Printf("%-34s %3d %8.0f %8.0f %8d | %9.2f %8.2f %7.2f %9d\n", rowName, len(losses),
		record.Quantile(recoveries, 0.5), record.Quantile(recoveries, 1), tenantErrors.Total(),
		slices.Max(longest), median(p99Before), median(ratios), bystanderErrors.Total())
	if len(tenantErrors)+len(bystanderErrors) > 0 {
		fmt.Printf("  errors of the tenant: %v; of the bystander: %v\n", tenantErrors, bystanderErrors)
	}
	return bystanderErrors.Total()
}

// measureDrainsAndLeadershipTransfers prints how long drains and leadership transfers delay requests.
func (b *clusterBench) measureDrainsAndLeadershipTransfers() error {
	fmt.Println("\nPlanned operations: longest latency in ms during each, and the usual latency")
	fmt.Printf("%-34s %3s %8s %8s %8s %8s\n", "operation", "n", "p50", "max", "failed", "usual")

	var before, during []periodRequestSummary
	for range valueForFullOrShortRun(b.bench, 8, 1) {
		beforeDrain, duringDrain, err := b.measureDrain()
		if err != nil {
			return err
		}
		before = append(before, beforeDrain)
		during = append(during, duringDrain)
	}
	printPlannedOperation("drain: a request of a tenant", before, during)

	if err := b.measureLeadershipTransfers(); err != nil {
		return err
	}
	fmt.Println("Reference: a leadership transfer takes 7 ms (p50), 14 ms (max); a drain fails no request")
	return nil
}

// printPlannedOperation prints a table row with the request latencies before and during a node drain or a
// leadership transfer. during has one element for each repetition of the operation.
func printPlannedOperation(rowName string, before, during []periodRequestSummary) {
	var usual, longest []float64
	failed := 0
	for _, w := range before {
		usual = append(usual, w.quantile(0.5))
	}
	for _, w := range during {
		longest = append(longest, w.quantile(1))
		failed += w.errors.Total()
	}
	fmt.Printf("%-34s %3d %8.2f %8.2f %8d %8.2f\n", rowName, len(during), median(longest), slices.Max(longest), failed, median(usual))
}

// measureDrain drains the node of unpinnedTenant while probing that tenant.
func (b *clusterBench) measureDrain() (before, during periodRequestSummary, err error) {
	owner, err := b.cluster.workerNode(unpinnedTenant, b.keysByTenant[unpinnedTenant])
	if err != nil {
		return periodRequestSummary{}, periodRequestSummary{}, err
	}
	probes, err := b.startProber(b.cluster.otherNodes(owner)[0], unpinnedTenant)
	if err != nil {
		return periodRequestSummary{}, periodRequestSummary{}, err
	}
	defer probes.stop()
	time.Sleep(b.warmUpTime())

	start := time.Now()
	if err := b.cluster.runClusterCommand("drain", owner.ID, "--wait", "--timeout", "50s"); err != nil {
		return periodRequestSummary{}, periodRequestSummary{}, err
	}
	time.Sleep(measurementTimeAfterDisruption)
	end := time.Now()
	probes.stop()

	requests, err := probes.requests()
	err = errors.Join(err, b.cluster.runClusterCommand("drain", owner.ID, "--off"))
	return summarizeRequestsInPeriod(requests, time.Time{}, start), summarizeRequestsInPeriod(requests, start, end), err
}

// measureLeadershipTransfers transfers the leadership repeatedly while API keys are being created.
func (b *clusterBench) measureLeadershipTransfers() error {
	ctx, stopWriting := context.WithCancel(context.Background())
	defer stopWriting()
	var writes []record.ClientRequest
	var writer sync.WaitGroup
	writer.Go(func() { writes = createKeysUntilDone(ctx, b.cluster.nodes[0]) })
	time.Sleep(b.warmUpTime())

	type period struct{ from, to time.Time }
	var transfers []period
	for range valueForFullOrShortRun(b.bench, 8, 3) {
		from := time.Now()
		if err := b.cluster.runClusterCommand("transfer"); err != nil {
			return err
		}
		time.Sleep(measurementTimeAfterDisruption)
		transfers = append(transfers, period{from, time.Now()})
		time.Sleep(measurementTimeAfterDisruption)
	}
	stopWriting()
	writer.Wait()

	var during []periodRequestSummary
	for _, transfer := range transfers {
		during = append(during, summarizeRequestsInPeriod(writes, transfer.from, transfer.to))
	}
	printPlannedOperation("leadership: an admin write", []periodRequestSummary{
		summarizeRequestsInPeriod(writes, time.Time{}, transfers[0].from),
	}, during)
	return nil
}

// createKeysUntilDone creates one API key after another through a node until ctx ends, and returns
// the timing of each request.
func createKeysUntilDone(ctx context.Context, via *node) []record.ClientRequest {
	body := fmt.Sprintf(`{"tenant":%q,"project":%q,"env":"prod","service_account":%q}`,
		unpinnedTenant, testbed.Project, testbed.ServiceAccount)
	var writes []record.ClientRequest
	for ctx.Err() == nil {
		start := time.Now()
		_, err := via.callAdmin("keys", body)
		write := record.ClientRequest{StartMicros: start.UnixMicro(), DurationMicros: time.Since(start).Microseconds()}
		if err != nil {
			write.Error = err.Error()
		} else {
			write.Status = http.StatusOK
			write.Complete = true
		}
		writes = append(writes, write)
		time.Sleep(2 * time.Millisecond)
	}
	return writes
}
