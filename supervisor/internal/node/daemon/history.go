package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/worker/control"

	"golang.org/x/sync/errgroup"
)

// HistoryFunc returns the simulated requests of a tenant, oldest first.
type HistoryFunc func(view *state.View, tenant bulkhead.TenantID) []control.SimulatedRequest

// loadSimulatedHistory has the workers record Options.SimulatedHistory, if that is set, and then closes past months
// and evaluates the alert rules. It must run before the node serves and before the billing tasks start: a worker
// ignores history that is older than a real request, and a month must not be closed while its usage is incomplete.
func (n *Node) loadSimulatedHistory(ctx context.Context) error {
	if n.simulatedHistory == nil {
		return nil
	}

	view := n.view()
	group, groupCtx := errgroup.WithContext(ctx)
	for _, id := range view.Tenants() {
		if tenant, _ := view.Tenant(id); tenant.Suspended || tenant.Erasing {
			continue
		}
		group.Go(func() error {
			if err := n.sendSimulatedHistory(groupCtx, id); err != nil {
				return fmt.Errorf("load the simulated history of tenant %s: %w", id, err)
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	n.waitForUsageInLedger(ctx, n.tenants.Flush(ctx, nil))

	if err := n.usageArchive.ClosePeriods(ctx, time.Now()); err != nil {
		return fmt.Errorf("close the months of the simulated history: %w", err)
	}
	if err := n.alerts.Evaluate(ctx, time.Now()); err != nil {
		return fmt.Errorf("evaluate the alert rules on the simulated history: %w", err)
	}
	return nil
}

// sendSimulatedHistory sends a tenant's simulated requests to its worker, and waits until they are in its journal.
func (n *Node) sendSimulatedHistory(ctx context.Context, tenant bulkhead.TenantID) error {
	var body bytes.Buffer
	encoder := json.NewEncoder(&body)
	for _, request := range n.simulatedHistory(n.view(), tenant) {
		if err := encoder.Encode(&request); err != nil {
			return fmt.Errorf("encode request: %w", err)
		}
	}
	if body.Len() == 0 {
		return nil
	}

	client, release, err := n.router.Query(ctx, tenant)
	if err != nil {
		return fmt.Errorf("start the worker: %w", err)
	}
	defer release()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://worker/history", &body)
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusNoContent {
		const maxReasonBytes = 512
		reason, _ := io.ReadAll(io.LimitReader(resp.Body, maxReasonBytes))
		return fmt.Errorf("the worker responded with %s: %q", resp.Status, bytes.TrimSpace(reason))
	}
	return nil
}
