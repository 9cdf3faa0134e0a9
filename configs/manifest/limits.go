package manifest

import (
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
)

// maxRateLimitOrQuotaValue is the largest value of a limit. It keeps sums of limits from overflowing.
const maxRateLimitOrQuotaValue = 1 << 50

// Window holds the limits for one calendar day or month. A nil field means no limit, and a limit
// of 0 rejects every request.
type Window struct {
	Requests *int64          `json:"requests,omitempty" doc:"Maximum number of requests."`
	Tokens   *int64          `json:"tokens,omitempty" doc:"Maximum number of input and output tokens."`
	Cost     *bulkhead.Money `json:"cost,omitempty" doc:"Budget as a decimal amount in the currency of the price book, such as 25.00."`
}

// Limits holds the rate limits and budgets of a tenant, project, environment, service account or
// key. A request must satisfy all limits that apply to it. A nil field means no limit.
//
// The per-minute limits use a sliding window of 60 seconds, not calendar minutes.
type Limits struct {
	RequestsPerMinute *int64  `json:"requests_per_minute,omitempty" doc:"Maximum number of requests in any 60-second window."`
	TokensPerMinute   *int64  `json:"tokens_per_minute,omitempty" doc:"Maximum number of tokens in any 60-second window."`
	Burst             *int64  `json:"burst,omitempty" doc:"Number of requests that may be admitted at once above the steady rate. Requires requests_per_minute."`
	Concurrency       *int64  `json:"concurrency,omitempty" doc:"Maximum number of requests in flight."`
	Daily             *Window `json:"daily,omitempty" doc:"Limits per calendar day in the tenant's time zone."`
	Monthly           *Window `json:"monthly,omitempty" doc:"Limits per calendar month in the tenant's time zone."`
}

// Problems validates limits that are not part of a manifest object, such as those of a key. field
// is the path under which problems are reported. l may be nil.
func (l *Limits) Problems(field string) []Problem {
	var c objectChecker
	c.checkLimits(field, l)
	return c.problems
}

func (c *objectChecker) checkLimits(field string, l *Limits) {
	if l == nil {
		return
	}
	c.checkOptionalLimitValue(field+".requests_per_minute", l.RequestsPerMinute)
	c.checkOptionalLimitValue(field+".tokens_per_minute", l.TokensPerMinute)
	c.checkOptionalLimitValue(field+".burst", l.Burst)
	c.checkOptionalLimitValue(field+".concurrency", l.Concurrency)
	if l.Burst != nil && l.RequestsPerMinute == nil {
		c.addProblem(field+".burst", "requires requests_per_minute, which sets the steady rate")
	}
	c.checkDailyOrMonthlyLimits(field+".daily", l.Daily)
	c.checkDailyOrMonthlyLimits(field+".monthly", l.Monthly)
}

func (c *objectChecker) checkDailyOrMonthlyLimits(field string, w *Window) {
	if w == nil {
		return
	}
	c.checkOptionalLimitValue(field+".requests", w.Requests)
	c.checkOptionalLimitValue(field+".tokens", w.Tokens)
	if w.Cost != nil && *w.Cost < 0 {
		c.addProblem(field+".cost", "must not be negative")
	}
}

func (c *objectChecker) checkOptionalLimitValue(field string, n *int64) {
	if n != nil && (*n < 0 || *n > maxRateLimitOrQuotaValue) {
		c.addProblem(field, fmt.Sprintf("must be between 0 and %d", int64(maxRateLimitOrQuotaValue)))
	}
}
