package call

import (
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// Servers such as Ollama silently truncate a prompt that exceeds their context window. A prompt
// counts as truncated if it is larger than minTruncatedPromptBytes bytes and the reported count implies
// more than maxBytesPerToken.
const (
	minTruncatedPromptBytes = 16 << 10
	maxBytesPerToken        = 16
)

// meteredUsage is the usage that is recorded for a response.
type meteredUsage struct {
	counts      bulkhead.Usage
	estimated   bool // part of counts is the gateway's estimate
	implausible bool // some token counts from the provider were implausible and were dropped
}

// meterUsage returns the usage that t reported, completed with estimates for the input or output that it
// did not count. reported is nil if there was no report. estimateOutput is called only if needed.
// An estimate replaces a reported count only if that count is impossible for t's model.
func (d *dispatcher) meterUsage(t *target, reported *bulkhead.Usage, suspect bool, estimateOutput func() int64) *meteredUsage {
	req := d.req
	if req.endpointSpec.Free {
		return &meteredUsage{}
	}
	summary := &req.body.summary
	usage := &meteredUsage{estimated: reported == nil, implausible: suspect}
	if reported != nil {
		usage.counts = *reported
		// Hosted tools add up the prompts of many turns, so any count is possible.
		if !summary.HasHostedTools && !req.configView.Config.UntrustedContext[req.route.Name] {
			usage.dropImplausible(t.spec.Context * summary.Outputs())
		}
		d.applyUsageReport(t, &usage.counts)
	}
	if req.endpointSpec.Unit != 0 && req.addNonTokenUnits(t, &usage.counts) {
		return usage
	}

	generatesText := summary.Outputs() > 0
	if generatesText && usage.counts.OutputTokens() == 0 {
		usage.counts.Output = d.capAtReservation(estimateOutput())
		usage.estimated = usage.estimated || usage.counts.Output > 0
	}
	processedPrompt := usage.estimated || usage.counts.OutputTokens() > 0 || !generatesText
	if processedPrompt && usage.counts.InputTokens() == 0 {
		usage.counts.Input = req.caller.tokenEstimator.Estimate(t.prompt)
		usage.estimated = true
	}
	return usage
}

// applyUsageReport passes the token counts that t reported to the prompt size estimator, and records whether the
// provider truncated the prompt. If the provider generated output that was not visible in the response, such as
// reasoning, it also reserves those tokens as far as the tenant's limits allow.
func (d *dispatcher) applyUsageReport(t *target, reported *bulkhead.Usage) {
	inputTokens := reported.InputTokens()
	d.req.caller.tokenEstimator.Observe(t.prompt, inputTokens, time.Now())
	if d.admission.Bounded() {
		d.admission.TryExtend(reported.OutputTokens())
	}

	promptBytes := d.req.body.summary.PromptBytes
	truncated := inputTokens > 0 && promptBytes > minTruncatedPromptBytes && inputTokens < promptBytes/maxBytesPerToken
	if truncated && !slices.Contains(strings.Fields(t.changedFields), "prompt") {
		t.changedFields = strings.TrimSpace(t.changedFields + " prompt")
	}
}

// capAtReservation caps an estimate of output tokens at the number that was reserved for the request, if a token
// limit or budget applies. In that case, the provider was told not to generate more than that.
func (d *dispatcher) capAtReservation(outputTokens int64) int64 {
	if d.admission.Bounded() {
		return min(outputTokens, d.admission.ReservedOutput())
	}
	return outputTokens
}

// dropImplausible clears the prompt tokens or the generated tokens if their sum exceeds maxTokens.
// A maxTokens of 0 means that the model's context window is unknown.
func (u *meteredUsage) dropImplausible(maxTokens int64) {
	if maxTokens == 0 {
		return
	}
	if u.counts.InputTokens() > maxTokens {
		u.drop(bulkhead.PromptTokens)
	}
	if u.counts.OutputTokens() > maxTokens {
		u.drop(bulkhead.GeneratedTokens)
	}
}

// drop clears all token counts of one kind, such as the prompt's, and marks the usage as implausible.
func (u *meteredUsage) drop(kind bulkhead.ClassKind) {
	for class := range bulkhead.Class(bulkhead.NumClasses) {
		if class.Kind() == kind {
			*u.counts.Counter(class) = 0
		}
	}
	u.implausible = true
}
