package call

import (
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
)

const (
	// defaultMaxOutputTokens is the assumed maximum of output tokens per choice if the target specifies none.
	defaultMaxOutputTokens = 16 << 10

	// initialStreamReservationTokens is the number of output tokens per choice that a stream reserves against the
	// tenant's limits when it starts. It reserves more as the output grows.
	initialStreamReservationTokens = 4096

	// lowestOutputTokenLimit is the lowest output limit that all providers accept (OpenAI's Responses API sets
	// it). If the limits leave less, the request is rejected instead of clamped.
	lowestOutputTokenLimit = 16
)

// buildReservationPlan returns what accounting needs to admit the request: a description of the attempt at the first
// target, and the tokens and cost to reserve, which suffice for any of the targets. The accountant calls it
// each time the request reaches the head of the queue, because token estimates improve with every response.
func (req *request) buildReservationPlan(targets []*target) accounting.Plan {
	summary := &req.body.summary
	reservation := limits.Request{Scope: req.limitScope(), Now: time.Now(), Choices: summary.Outputs(), Priced: true}
	if !req.endpointSpec.Free {
		for _, t := range targets {
			req.raiseReservationToCoverTarget(&reservation, t)
		}
		if summary.HasPrediction { // rejected prediction tokens are charged as output
			reservation.PriceIn = max(reservation.PriceIn, reservation.PriceOut)
		}
	}
	return accounting.Plan{Attempt: req.describeAttempt(targets[0]), Limits: reservation}
}

// raiseReservationToCoverTarget raises the amounts and prices in r to the most that the request can use at t.
func (req *request) raiseReservationToCoverTarget(r *limits.Request, t *target) {
	summary := &req.body.summary
	units := req.usageForUnits(t, req.maxNonTokenUnits())

	maxInput, likelyInput := req.caller.tokenEstimator.Bound(t.prompt, r.Now)
	if t.upstreamRequest != nil && t.upstreamRequest.InputBound > 0 {
		maxInput, likelyInput = t.upstreamRequest.InputBound, t.upstreamRequest.InputBound
	}
	maxInput += units.InputTokens()
	likelyInput += units.InputTokens()
	r.InputTokens = max(r.InputTokens, maxInput)
	r.LikelyInput = max(r.LikelyInput, likelyInput)

	output := req.maxOutputTokens(t)
	minOutput := min(output, max(summary.MinOutput, lowestOutputTokenLimit))
	if summary.Stream {
		output = max(minOutput, min(output, initialStreamReservationTokens))
	}
	r.OutputTokens = max(r.OutputTokens, output*summary.Outputs()+units.OutputTokens())
	r.MinOutput = max(r.MinOutput, minOutput*summary.Outputs()+units.OutputTokens())

	if len(t.prices) == 0 {
		r.Priced = false
		return
	}
	rates := t.prices.MaxRates(maxInput, req.isStandardTier())
	r.PriceIn = max(r.PriceIn, rates.MaxRate(bulkhead.PromptTokens))
	r.PriceOut = max(r.PriceOut, rates.MaxRate(bulkhead.GeneratedTokens))
	if units.Total() == 0 { // the target prices images, seconds or characters directly, not as tokens
		r.FixedCost = max(r.FixedCost, rates.Cost(units))
	}
}

// isStandardTier reports whether the request explicitly selects a tier without a surcharge. It
// returns false if service_tier is absent, because the provider account's default then applies.
func (req *request) isStandardTier() (standard bool) {
	for _, f := range req.body.summary.Fields {
		switch string(f.Key) {
		case "service_tier":
			tier, _ := rawjson.String(req.body.data[f.Start:f.End])
			standard = slices.Contains([]string{"default", "flex", "standard", "standard_only"}, tier)
		case "speed": // Anthropic's fast mode
			return false
		}
	}
	return standard
}

// maxOutputTokens returns the most output tokens that t can generate for one choice of the request:
// the lower of the client's limit and the model's.
func (req *request) maxOutputTokens(t *target) int64 {
	summary := &req.body.summary
	modelLimit, clientLimit := t.spec.MaxOutput, summary.StandardMaxOutput

	var limit int64
	switch {
	case modelLimit > 0 && clientLimit > 0:
		limit = min(modelLimit, clientLimit)
	case modelLimit > 0:
		limit = modelLimit
	case clientLimit > 0:
		limit = clientLimit
	default:
		limit = max(defaultMaxOutputTokens, summary.MaxOutput)
	}
	return max(limit, summary.MinOutput)
}

// describeAttempt returns the facts about an attempt at t that are known before it is made.
func (req *request) describeAttempt(t *target) accounting.Attempt {
	attempt := accounting.Attempt{
		Receipt:     req.receipt,
		Details:     req.logDetails,
		Prices:      t.prices,
		Currency:    req.configView.Config.Prices.Currency,
		Started:     req.arrival,
		Idempotency: req.idempotencyClaim,
	}
	attempt.Receipt.Provider = t.spec.Provider
	attempt.Receipt.UpstreamModel = t.spec.Model
	attempt.Details.Changed = t.changedFields

	if req.endpointSpec.Free {
		attempt.Prices = control.PriceSchedule{{}} // a price of zero, as opposed to no price
	} else if len(t.prices) > 0 {
		attempt.PriceBook, _, _ = strings.Cut(t.prices[0].PriceBook, "#")
	}
	return attempt
}
