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

// Describe returns a description such as "cost per day of project web (limit 5.00)".
func (l Limit) Describe(tenant bulkhead.TenantID) string {
	level, name := l.Bucket.displayName(tenant)
	return limitKindInfos[l.Kind].quantity + " of " + level + " " + name + " (limit " + l.Kind.format(l.Max) + ")"
}

// HeaderValue returns the value of the x-bulkhead-limit header: the description of l, the remaining
// amount and, if reset is positive, the time at which the limit resets.
func (l Limit) HeaderValue(tenant bulkhead.TenantID, remaining int64, now time.Time, reset time.Duration) string {
	text := l.Describe(tenant) + "; " + l.Kind.format(remaining) + " remaining"
	if reset > 0 && reset < retryNever {
		text += " until " + now.Add(reset).UTC().Format(time.RFC3339)
	}
	return text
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
		Limit: r.HeaderValue(tenant, r.remaining, now, r.retryAfter),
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

	value := r.Kind.format(r.Max)
	if r.Kind.isCost() && currency != "" {
		value += " " + currency
	}
	level, name := r.Bucket.displayName(tenant)
	fmt.Fprintf(&msg, "%s of %s exceeded for %s %q.", limitKindInfos[r.Kind].title, value, level, name)
	if r.neededAmount > 0 {
		fmt.Fprintf(&msg, " The request may need %s, with %s remaining.", r.Kind.format(int64(r.neededAmount)), r.Kind.format(r.remaining))
	}

	switch {
	case r.retryAfter == retryNever: // retrying cannot help
	case r.Kind < dailyRequests:
		err.Kind = bulkhead.RateLimited
		err.RetryAfter = r.retryAfter
		fmt.Fprintf(&msg, " Try again in %s.", (r.retryAfter + time.Second - 1).Truncate(time.Second))
	default:
		fmt.Fprintf(&msg, " The limit resets at %s.", now.Add(r.retryAfter).In(cal.loc).Format(time.RFC3339))
	}
	err.Message = msg.String()
	return err
}

func errModelHasNoPrice() *bulkhead.Error {
	return bulkhead.NewError(bulkhead.CodeModelUnpriced,
		"The model has no price, but a budget applies to this request. Ask an administrator to add the model to the price book.")
}
