package limits

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Kind identifies the quantity that a limit restricts and its time window. Zero means no limit.
type Kind uint8

const (
	requestsPerMinute Kind = iota + 1
	burst
	tokensPerMinute
	concurrency
	dailyRequests // this and all later kinds use calendar windows
	dailyTokens
	dailyCost
	monthlyRequests
	monthlyTokens
	monthlyCost
)

// limitKindInfos holds the names and the error code of each Kind.
var limitKindInfos = [...]struct {
	quantity string // name in status listings and headers
	title    string // name at the start of an error message
	code     bulkhead.Code
}{
	requestsPerMinute: {"requests per minute", "Requests-per-minute limit", bulkhead.CodeRequestsPerMinuteExceeded},
	burst:             {"requests at once", "Burst limit", bulkhead.CodeBurstExceeded},
	tokensPerMinute:   {"tokens per minute", "Tokens-per-minute limit", bulkhead.CodeTokensPerMinuteExceeded},
	concurrency:       {"concurrent requests", "Concurrency limit", bulkhead.CodeConcurrencyExceeded},
	dailyRequests:     {"requests per day", "Daily request limit", bulkhead.CodeDailyRequestsExceeded},
	dailyTokens:       {"tokens per day", "Daily token limit", bulkhead.CodeDailyTokensExceeded},
	dailyCost:         {"cost per day", "Daily budget", bulkhead.CodeDailyCostExceeded},
	monthlyRequests:   {"requests per month", "Monthly request limit", bulkhead.CodeMonthlyRequestsExceeded},
	monthlyTokens:     {"tokens per month", "Monthly token limit", bulkhead.CodeMonthlyTokensExceeded},
	monthlyCost:       {"cost per month", "Monthly budget", bulkhead.CodeMonthlyCostExceeded},
}

// isCost reports whether k is a budget.
func (k Kind) isCost() bool { return k == dailyCost || k == monthlyCost }

// format formats n as money if k is a budget, and otherwise as an integer.
func (k Kind) format(n int64) string {
	if k.isCost() {
		return bulkhead.Money(n).String()
	}
	return strconv.FormatInt(n, 10)
}

// Limit is a single limit of a bucket.
type Limit struct {
	Bucket BucketID
	Kind   Kind
	Max    int64 // requests, tokens, or money in the unit of bulkhead.Money
}

// formatWithUnit is like format, but adds the currency to money.
func (k Kind) formatWithUnit(n int64, currency string) string {
	if k.isCost() && currency != "" {
		return k.format(n) + " " + currency
	}
	return k.format(n)
}

// Describe returns a description such as `daily budget of 5.00 USD for project "web"`. currency may be empty.
func (l Limit) Describe(tenant bulkhead.TenantID, currency string) string {
	level, name := l.Bucket.displayName(tenant)
	title := strings.ToLower(limitKindInfos[l.Kind].title)
	return fmt.Sprintf("%s of %s for %s %q", title, l.Kind.formatWithUnit(l.Max, currency), level, name)
}

// HeaderValue returns the value of the x-bulkhead-limit header, which is a dictionary as defined in RFC 9651:
//
//	scope=project, name="web", metric=cost-per-day, limit="5.00", remaining="0.25", reset=3600
//
// Amounts of money are strings, because the decimals of RFC 9651 have only three fractional digits. reset is in seconds,
// rounded up, and is omitted unless it is positive.
func (l Limit) HeaderValue(tenant bulkhead.TenantID, remaining int64, reset time.Duration) string {
	level, name := l.Bucket.displayName(tenant)
	quote := ""
	if l.Kind.isCost() {
		quote = `"`
	}

	value := "scope=" + strings.ReplaceAll(level, " ", "-") +
		", name=" + strconv.Quote(name) +
		", metric=" + strings.ReplaceAll(limitKindInfos[l.Kind].quantity, " ", "-") +
		", limit=" + quote + l.Kind.format(l.Max) + quote +
		", remaining=" + quote + l.Kind.format(remaining) + quote
	if reset > 0 && reset < retryNever {
		value += ", reset=" + strconv.FormatInt(int64((reset+time.Second-1)/time.Second), 10)
	}
	return value
}

// displayName returns the kind and name of the object that the bucket belongs to, as users see them.
func (id BucketID) displayName(tenant bulkhead.TenantID) (level, name string) {
	switch id.Level {
	case Tenant:
		return "tenant", string(tenant)
	case Project:
		return "project", id.Project
	case Environment:
		return "environment", id.Project + "/" + id.Name
	case ServiceAccount:
		return "service account", id.Project + "/" + id.Name
	case Key:
		return "key", id.Name
	}
	return "policy", id.Name
}

// refusal describes a limit that a request exceeds.
type refusal struct {
	Limit
	retryAfter time.Duration   // time until the request may fit
	policy     *control.Policy // the policy that sets the limit; nil unless it has an expiry time

	// The following fields are set only for token limits and budgets.
	neededAmount bulkhead.Money // tokens or money that the prompt and the shortest allowed output need
	remaining    int64          // the limit minus the settled usage
}

// retryNever is the retryAfter of a request that exceeds a limit even when nothing has been used.
const retryNever time.Duration = math.MaxInt64

// refuse records that the request exceeds a limit. If it exceeds several, the one with the longest
// wait is reported, so that the client does not retry in vain.
func (eval *limitEvaluation) refuse(r refusal) {
	switch {
	case r.Max == 0 || int64(r.neededAmount) > r.Max:
		r.retryAfter = retryNever
	case r.Kind >= dailyRequests:
		r.retryAfter = eval.cal.untilReset(r.Kind)
	}

	r.policy = eval.expiringPolicies[r.Bucket]
	if r.policy != nil {
		r.retryAfter = min(r.retryAfter, time.Duration(r.policy.Until.UnixNano()-eval.cal.latestUnixNanos))
	}

	if !eval.refused || r.retryAfter > eval.refusal.retryAfter {
		eval.refusal, eval.refused = r, true
	}
}

// clientError returns the error that tells the client which limit was exceeded and when to retry.
func (r refusal) clientError(cal *calendar, tenant bulkhead.TenantID, currency string) *bulkhead.Error {
	now := time.Unix(0, cal.latestUnixNanos)
	err := &bulkhead.Error{
		Kind:  bulkhead.QuotaExhausted,
		Code:  limitKindInfos[r.Kind].code,
		Limit: r.HeaderValue(tenant, r.remaining, r.retryAfter),
	}

	var msg strings.Builder
	if r.policy != nil && r.policy.Reason != "" {
		state := "throttled"
		if r.Max == 0 {
			state = "blocked"
		}
		until := r.policy.Until.In(cal.loc).Format("15:04")
		fmt.Fprintf(&msg, "The tenant is %s until %s (%s) because %s ", state, until, cal.loc, r.policy.Reason)
	}

	value := r.Kind.formatWithUnit(r.Max, currency)
	level, name := r.Bucket.displayName(tenant)
	fmt.Fprintf(&msg, "%s of %s exceeded for %s %q.", limitKindInfos[r.Kind].title, value, level, name)
	if r.neededAmount > 0 {
		needed := r.Kind.formatWithUnit(int64(r.neededAmount), currency)
		fmt.Fprintf(&msg, " The request may need %s, with %s remaining.", needed, r.Kind.formatWithUnit(r.remaining, currency))
	}

	switch {
	case r.retryAfter == retryNever && r.Max == 0:
		msg.WriteString(" Ask for a higher limit.")
	case r.retryAfter == retryNever:
		msg.WriteString(" Send a smaller request, or ask for a higher limit.")
	case r.Kind < dailyRequests:
		err.Kind = bulkhead.RateLimited
		err.RetryAfter = r.retryAfter
		fmt.Fprintf(&msg, " Try again in %s.", (r.retryAfter + time.Second - 1).Truncate(time.Second))
	default:
		resetAt := now.Add(r.retryAfter).In(cal.loc)
		fmt.Fprintf(&msg, " It resets at %s on %s.", resetAt.Format("15:04 MST"), resetAt.Format(time.DateOnly))
	}
	err.Message = msg.String()
	return err
}

// ErrUnpriced refuses a request that has no price although a budget applies to it.
var ErrUnpriced = bulkhead.CodeModelUnpriced.Err()
