package limits

import (
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// maxRequestTokens caps the input and the output tokens of a Request. It is far above the capacity of any
// model, and low enough that sums cannot overflow.
const maxRequestTokens = 1 << 44

// Request describes the usage that an upstream attempt wants to reserve.
type Request struct {
	Scope

	InputTokens int64 // upper bound of the prompt's tokens
	// LikelyInput is a realistic estimate of the prompt's tokens. It is reserved instead of
	// InputTokens if those would leave too little for the output. Zero disables the fallback.
	LikelyInput  int64
	OutputTokens int64 // desired output tokens, summed over all choices; the limiter may grant fewer
	MinOutput    int64 // fewest output tokens that are acceptable, at most OutputTokens
	Choices      int64 // number of choices, which share the output evenly; 0 if there is no output

	PriceIn, PriceOut bulkhead.Money // highest price per token among the possible targets
	FixedCost         bulkhead.Money // cost that does not depend on tokens, such as that of images
	Priced            bool           // whether a price is known; budgets refuse unpriced requests

	// Retry is set for a further attempt of an admitted request. It counts neither against request
	// limits nor against concurrency limits.
	Retry bool
	Now   time.Time // current time, with a monotonic clock reading if available
}

// normalize clamps the fields of req to their valid ranges.
func (req *Request) normalize() {
	req.InputTokens = min(max(0, req.InputTokens), maxRequestTokens)
	req.OutputTokens = min(max(0, req.OutputTokens), maxRequestTokens)
	req.MinOutput = min(max(0, req.MinOutput), req.OutputTokens)
	req.Choices = max(1, req.Choices)
	req.PriceIn = max(0, req.PriceIn)
	req.PriceOut = max(0, req.PriceOut)
	req.FixedCost = max(0, req.FixedCost)
}

// Decision is the result of Limiter.Reserve. The request is admitted if Reservation is set and refused
// if Refusal is set. If neither is set, it must wait as described by Wait. Only an admitted request
// changes the counters.
type Decision struct {
	Reservation *Reservation
	Refusal     *bulkhead.Error
	Wait        Wait
}

// Wait describes why a request that may fit later cannot be admitted now.
type Wait struct {
	Limit                   // the limit that blocks the request
	BlocksAll bool          // no other request of Limit.Bucket can be admitted now, however small
	After     time.Duration // if positive, the request may fit after this time even if nothing is released
}

// Reservation is the usage that is held for an admitted request. The exported fields describe the
// initial grant. The caller must settle or cancel every reservation.
type Reservation struct {
	// ID increases with each of the tenant's reservations. It identifies the reservation in the journal.
	ID        uint64
	Input     int64 // reserved input tokens
	Output    int64 // granted output tokens, summed over all choices
	MaxOutput int64 // most output tokens that the limits had room for; Extend may reach this
	Bounded   bool  // a token limit or budget applies, so the output must not exceed MaxOutput
	Counted   bool  // a request, token or cost limit applies, not only a concurrency limit
	Cost      bulkhead.Money

	// The following fields are guarded by Limiter.mu.
	request            Request
	tokens             int64 // currently reserved tokens, including extensions
	cost               bulkhead.Money
	settled            bool
	bucketReservations []bucketReservation // one per bucket that the request counts in
	// inlineBucketReservations is the backing array of bucketReservations. It avoids an allocation unless a policy
	// or an API key adds further limits.
	inlineBucketReservations [4]bucketReservation
}

// bucketReservation records where one set of limit counters (a bucket) counts a reservation: in which day, month and
// part of the per-minute window.
type bucketReservation struct {
	bucket     *bucket
	day, month *calendarWindow
	// initialMinuteSlotIndex is the 100 ms interval of the per-minute window that counts the initial reservation.
	initialMinuteSlotIndex int64
	// extensionMinuteSlotIndex is the 100 ms interval of the per-minute window that counts tokensAddedDuringStream.
	extensionMinuteSlotIndex int64
	tokensAddedDuringStream  int64 // tokens that a running stream reserved after its start
	burstPeriodStartNanos    int64 // burst limiter state at admission, needed to undo a canceled request
}

// requestCount returns the number of requests that r counts as: 1, or 0 for a retry.
func (r *Reservation) requestCount() int64 {
	if r.request.Retry {
		return 0
	}
	return 1
}

// limitEvaluation accumulates the result of checking a request against all of its buckets.
type limitEvaluation struct {
	request          Request
	cal              *calendar
	expiringPolicies map[BucketID]*control.Policy // policies whose limits have an expiry time

	// The following two fields count the output tokens that all limits leave room for. They are -1 if not even the
	// prompt fits.
	outputTokensIgnoringReservations int64 // output tokens that fit if running requests are ignored
	availableOutputTokens            int64 // output tokens that fit beside the reservations of running requests
	tightestLimit                    Wait  // the limit that determines availableOutputTokens

	budgetLacksPrice bool    // a budget applies, but the request has no price
	refusal          refusal // valid if refused is set
	refused          bool
	wait             Wait // valid if mustWait is set
	mustWait         bool
}

// capOutputTokens lowers the possible output to the amount that a token limit or budget leaves after the
// prompt. current is the usage in the limit's window. retryAfter is the time until the request fits
// into the settled usage, and nextChange the time until any usage leaves the window.
func (eval *limitEvaluation) capOutputTokens(b *bucket, kind Kind, current windowUsage, limit int64, retryAfter, nextChange time.Duration) {
	// A token limit is treated as a budget in which every token costs 1.
	prompt, price := bulkhead.Money(eval.request.InputTokens), bulkhead.Money(1)
	if kind.isCost() {
		prompt = eval.request.PriceIn.Times(eval.request.InputTokens).Plus(eval.request.FixedCost)
		price = eval.request.PriceOut
	}
	outputFor := func(remaining int64) int64 {
		remaining -= int64(prompt)
		switch {
		case remaining < 0:
			return -1
		case price == 0:
			return unlimited
		}
		return remaining / int64(price)
	}

	remaining := current.used.remaining(limit)
	possible := outputFor(remaining)
	if possible < eval.request.MinOutput {
		eval.refuse(refusal{
			Limit: b.limit(kind, limit), retryAfter: retryAfter,
			neededAmount: prompt.Plus(price.Times(eval.request.MinOutput)), remaining: max(0, remaining),
		})
	}
	eval.outputTokensIgnoringReservations = min(eval.outputTokensIgnoringReservations, possible)

	available := outputFor(current.used.plus(current.reserved).remaining(limit))
	if available < eval.availableOutputTokens {
		eval.availableOutputTokens = available
		eval.tightestLimit = Wait{Limit: b.limit(kind, limit), After: nextChange}
	}
}

// waitFor records that the request must wait. The first reason is kept.
func (eval *limitEvaluation) waitFor(w Wait) {
	if !eval.mustWait {
		eval.wait, eval.mustWait = w, true
	}
}

// outputTokensToGrant returns the desired output tokens or, if the settled usage leaves fewer, as many as
// fit. It ignores open reservations, because waiting for them is better than shortening the output.
func (eval *limitEvaluation) outputTokensToGrant() int64 {
	req := &eval.request
	if eval.outputTokensIgnoringReservations >= req.OutputTokens {
		return req.OutputTokens
	}
	return max(eval.outputTokensIgnoringReservations/req.Choices*req.Choices, req.MinOutput)
}
