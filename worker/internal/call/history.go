package call

import (
	"context"
	"errors"
	"net/http"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
)

// RecordSimulated prices a simulated request of the past, counts it against the limits and writes its receipt; see
// accounting.Accountant.RecordSimulated. The receipt's started_at is the simulated time, and its settled_at the real one.
//
// It ignores a request without a valid key, and one whose route does not lead to the echo adapter, so that no
// simulated usage is ever attributed to a real provider.
func (c *Caller) RecordSimulated(ctx context.Context, sim *control.SimulatedRequest) error {
	meta := control.RequestMeta{Request: bulkhead.NewRequestID(sim.At), Key: sim.Key}
	req := c.newRequest(ctx, Request{Meta: meta, Endpoint: sim.Endpoint, User: sim.User, Feature: sim.Feature}, nil)
	req.arrival = sim.At
	req.configView = c.policies.View()
	t := req.simulatedTarget(sim.Model)
	if t == nil {
		return nil
	}

	req.setReceiptSender(req.configView)
	req.receipt.StartedAt = sim.At.UnixMilli()
	req.receipt.Model = req.route.Name
	req.receipt.Masked = sim.Masked

	plan := accounting.Plan{
		Attempt: req.describeAttempt(t),
		Limits: limits.Request{
			Scope:        req.limitScope(),
			Now:          sim.At,
			InputTokens:  sim.Usage.InputTokens(),
			OutputTokens: sim.Usage.OutputTokens(),
			MinOutput:    sim.Usage.OutputTokens(),
		},
	}
	if price := t.prices.Lookup("", sim.Usage.InputTokens()); price != nil {
		plan.Limits.Priced = true
		plan.Limits.FixedCost = price.Cost(sim.Usage)
	}

	err := c.cfg.Accountant.RecordSimulated(plan, simulatedResult(sim), sim.Latency)
	refusal, isRefusal := errors.AsType[*bulkhead.Error](err)
	if !isRefusal {
		return err
	}
	outcome := refusalOutcome(refusal)
	req.describeRefusal(refusal, outcome)
	req.receipt.LatencyMS = 0 // describeRefusal measures up to the real time
	return c.cfg.Accountant.RecordRefusal(req.receipt, req.logDetails, outcome)
}

// simulatedTarget sets req.key and req.route, and returns the first target of the model's route. It returns nil if
// the request must not be simulated.
func (req *request) simulatedTarget(model string) *target {
	view := req.configView
	var err error
	req.key, err = view.ValidKey(req.in.Meta.Key, req.arrival)
	if err != nil || req.endpointSpec == nil {
		return nil
	}
	req.route, err = view.Route(req.key, model)
	if err != nil {
		return nil
	}

	spec := req.route.Targets[0]
	p := view.Provider(spec.Provider)
	if p == nil || p.Adapter != "echo" {
		return nil
	}
	return &target{spec: spec, provider: p, prices: view.PriceSchedule(p.Name, spec.Model, req.arrival)}
}

// simulatedResult returns the result of the request's only attempt.
func simulatedResult(sim *control.SimulatedRequest) accounting.Result {
	if sim.Failure == "" {
		return accounting.Result{Outcome: bulkhead.Served, Status: http.StatusOK, Usage: &sim.Usage}
	}
	failure := bulkhead.NewError(sim.Failure, sim.Failure.Message())
	return accounting.Result{Outcome: refusalOutcome(failure), Code: failure.Code, Status: failure.Status(), Reason: "simulated failure"}
}
