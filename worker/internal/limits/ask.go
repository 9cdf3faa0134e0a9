package limits

import (
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// maxTokens caps one side of an ask. It is beyond any model and keeps sums far
// from overflow.
const maxTokens = 1 << 44

// Request is what one attempt may use.
type Request struct {
	Scope

	InputTokens  int64 // upper bound of prompt tokens
	LikelyInput  int64 // prompt tokens to reserve where InputTokens leave too little for the output; 0 = InputTokens
	OutputTokens int64 // output tokens wanted, over all answers; lowered to what is left
	MinOutput    int64 // output tokens without which the ask is refused, at most OutputTokens
	Choices      int64 // answers, which share the output evenly. 0 where there is no output (embeddings)

	PriceIn, PriceOut bulkhead.Money // per token, the highest over all reachable targets
	FixedCost         bulkhead.Money // cost of what is not charged by tokens
	Priced            bool           // a price is known; without one, limits of money refuse

	Retry bool      // another attempt of a request that is counted already: no request, no concurrency
	Now   time.Time // with its monotonic reading, where there is one
}

// clean makes impossible values harmless.
func (a *Request) clean() {
	a.InputTokens = min(max(0, a.InputTokens), maxTokens)
	a.OutputTokens = min(max(0, a.OutputTokens), maxTokens)
	a.MinOutput = min(max(0, a.MinOutput), a.OutputTokens)
	a.Choices = max(1, a.Choices)
	a.PriceIn, a.PriceOut, a.FixedCost = max(0, a.PriceIn), max(0, a.PriceOut), max(0, a.FixedCost)
}

// Decision is the answer to an Ask: exactly one of Reservation and Refusal is
// set, or neither, and then Wait says what to wait for. Only a reservation
// counts anything.
type Decision struct {
	Reservation *Reservation
	Refusal     *bulkhead.Error
	Wait        Wait
}

// Wait says why an ask that fits next to the settled use cannot pass now.
type Wait struct {
	Limit                   // that is in the way
	BlocksAll bool          // nothing of its scope can pass now, however small
	After     time.Duration // > 0: passing time alone may make room then
}

// Reservation is what an admitted request holds. The exported fields are set
// once and say what was granted; settle or cancel it exactly once.
type Reservation struct {
	ID        uint64 // grows with every reservation of the tenant; the intent record carries it
	Input     int64  // tokens
	Output    int64  // tokens granted over all answers
	MaxOutput int64  // output tokens that fitted when it was made, Output included: an extension may reach them
	Bounded   bool   // a limit of tokens or money is in force: the provider must not go beyond Left
	Counted   bool   // a limit of requests, tokens or money is in force
	Cost      bulkhead.Money

	// Guarded by the limiter's mutex.
	ask     Request
	tokens  int64 // held now, extensions included
	cost    bulkhead.Money
	settled bool
	shares  []share  // one for each level that it counts in
	few     [4]share // room for shares where no policy applies
}

// share is what a reservation holds at one level, and where.
type share struct {
	level      *level
	day, month *window
	slot       int64 // of the reservation
	extraSlot  int64 // of its latest extension
	extra      int64 // tokens of all extensions
	paceBase   int64
}

// requests is 1 when the reservation counts as a request.
func (r *Reservation) requests() int64 {
	if r.ask.Retry {
		return 0
	}
	return 1
}

// fit collects what all levels say about an ask.
type fit struct {
	ask     Request
	cal     *calendar
	ending  map[BucketID]*control.Policy // see Limiter
	settled int64                        // output tokens that fit next to the settled use, -1 = not even the input
	now     int64                        // output tokens that fit next to everything
	tight   Wait                         // where now comes from

	unpriced bool    // a limit of money is in force, and there is no price
	refusal  refusal // set if refused
	refused  bool
	waiting  Wait
	waits    bool
}

// bound lowers the output to what a ceiling of tokens or money leaves next to the
// prompt. retry and next are how long until the ask fits, and until anything changes.
func (f *fit) bound(lv *level, w Kind, c count, limit int64, retry, next time.Duration) {
	prompt, price := bulkhead.Money(f.ask.InputTokens), bulkhead.Money(1)
	if w.isCost() {
		prompt, price = f.ask.PriceIn.Times(f.ask.InputTokens).Plus(f.ask.FixedCost), f.ask.PriceOut
	}
	output := func(room int64) int64 {
		switch room -= int64(prompt); {
		case room < 0:
			return -1
		case price == 0:
			return none
		}
		return room / int64(price)
	}
	left := c.used.room(limit)
	settled, now := output(left), output(c.used.plus(c.held).room(limit))
	if settled < f.ask.MinOutput {
		f.refuse(refusal{Limit: lv.limit(w, limit), lasts: retry, needs: prompt.Plus(price.Times(f.ask.MinOutput)), left: max(0, left)})
	}
	f.settled = min(f.settled, settled)
	if now < f.now {
		f.now = now
		f.tight = Wait{Limit: lv.limit(w, limit), After: next}
	}
}

func (f *fit) wait(w Wait) {
	if !f.waits {
		f.waiting, f.waits = w, true
	}
}

// grant returns how many output tokens to give: what is wanted, or what the settled
// use leaves of it. Where others hold a part of that, waiting is better.
func (f *fit) grant() int64 {
	a := &f.ask
	if f.settled >= a.OutputTokens {
		return a.OutputTokens
	}
	return max(f.settled/a.Choices*a.Choices, a.MinOutput)
}
