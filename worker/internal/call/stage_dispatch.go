package call

import (
	"errors"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
	"github.com/bulkhead-ai/bulkhead/worker/internal/queue"
	"github.com/bulkhead-ai/bulkhead/worker/internal/routing"
)

// dispatch is the last pipeline stage. It waits until the limits admit the request, sends it to req.targets and
// responds to the client. It returns an error only if the request was not admitted. The dispatcher records and
// reports later errors.
func dispatch(req *request) error {
	d, err := req.admit()
	if err != nil {
		return err
	}
	req.out.responded = true
	req.out.survivesDisconnect.Store(req.idempotencyClaim != nil)
	d.run()
	return nil
}

// admit waits until the limits allow the request, reserves its maximum usage and makes the journal record
// that announces the call durable. The caller must run the returned dispatcher, which settles the
// reservation.
func (req *request) admit() (*dispatcher, error) {
	cfg := &req.caller.cfg
	// A request that has passed a moderation check keeps its place in the queue and gets the full timeout again.
	// Otherwise, under overload, moderation calls would use up the limit and be billed while the requests that
	// they approved time out.
	ticket := queue.Ticket{
		Key:       string(req.key.ID),
		Priority:  req.configView.Priority(req.key),
		Deadline:  req.arrival.Add(req.moderationDuration + cfg.QueueTimeout),
		Waited:    req.moderationDuration,
		Resources: cfg.Accountant.QueueResources(req.limitScope()),
	}

	req.timeline.startPhase(phaseQueue)
	var dequeuedAt time.Duration
	admission, err := cfg.Accountant.Admit(req.ctx, ticket, func() accounting.Plan {
		dequeuedAt = time.Since(req.arrival)
		// Breakers may have opened or closed while the request was waiting.
		req.logDetails.SkippedTargets = routing.Sort(&req.routingSelection, req.targets)
		return req.buildReservationPlan(req.targets)
	})
	if errors.Is(err, limits.ErrUnpriced) {
		return nil, req.errUnpriced()
	}
	if err != nil {
		return nil, err
	}
	req.timeline.startPhaseAt(phaseJournal, dequeuedAt)
	return newDispatcher(req, admission), nil
}

// errUnpriced returns the error for a request under a budget, one of whose targets has no price.
func (req *request) errUnpriced() error {
	i := slices.IndexFunc(req.targets, func(t *target) bool { return len(t.prices) == 0 })
	spec := req.targets[max(i, 0)].spec
	err := bulkhead.CodeModelUnpriced.Errorf("Model %q of provider %q has no price, and a budget applies to the request.",
		spec.Model, spec.Provider)
	if currency := req.configView.Config.Prices.Currency; currency != "" && currency != "USD" {
		err.Message += " The catalog's prices are in USD and do not apply, because the billing currency is " + currency + "."
	}
	return err
}
