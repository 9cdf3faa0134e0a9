package limits

import (
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Kind a limit bounds, and over which time.
type Kind uint8

const (
	requestsPerMinute Kind = iota + 1
	burst
	tokensPerMinute
	concurrency
	dailyRequests // from here on the windows are the calendar's
	dailyTokens
	dailyCost
	monthlyRequests
	monthlyTokens
	monthlyCost
)

// words of a limit: for a sentence, and the error code.
func (w Kind) words() (text string, code bulkhead.Code) {
	switch w {
	case requestsPerMinute:
		return "requests per minute", bulkhead.CodeRequestsPerMinuteExceeded
	case burst:
		return "requests at once", bulkhead.CodeBurstExceeded
	case tokensPerMinute:
		return "tokens per minute", bulkhead.CodeTokensPerMinuteExceeded
	case concurrency:
		return "concurrent requests", bulkhead.CodeConcurrencyExceeded
	case dailyRequests:
		return "requests per day", bulkhead.CodeDailyRequestsExceeded
	case dailyTokens:
		return "tokens per day", bulkhead.CodeDailyTokensExceeded
	case dailyCost:
		return "cost per day", bulkhead.CodeDailyCostExceeded
	case monthlyRequests:
		return "requests per month", bulkhead.CodeMonthlyRequestsExceeded
	case monthlyTokens:
		return "tokens per month", bulkhead.CodeMonthlyTokensExceeded
	case monthlyCost:
		return "cost per month", bulkhead.CodeMonthlyCostExceeded
	}
	panic("internal error: unknown limit")
}

// isCost reports whether a limit is one of money.
func (w Kind) isCost() bool { return w == dailyCost || w == monthlyCost }

// amount prints a count of requests or tokens, or a decimal of money.
func (w Kind) amount(n int64) string {
	if w.isCost() {
		return bulkhead.Money(n).String()
	}
	return strconv.FormatInt(n, 10)
}

// Limit is one ceiling of one scope.
type Limit struct {
	Bucket BucketID
	Kind   Kind
	Max    int64 // requests, tokens or pico-units of money
}

// Describe names a limit and whose it is: "cost per day of project web, which is 5.00".
func (l Limit) Describe(tenant bulkhead.TenantID) string {
	text, _ := l.Kind.words()
	level, name := l.Bucket.holder(tenant)
	return text + " of " + level + " " + name + ", which is " + l.Kind.amount(l.Max)
}

// HeaderValue names a limit and says what is left of it, and until when, for x-bulkhead-limit.
func (l Limit) HeaderValue(tenant bulkhead.TenantID, left int64, now time.Time, reset time.Duration) string {
	text := l.Describe(tenant) + "; " + l.Kind.amount(left) + " is left"
	if reset > 0 && reset < forever {
		text += " until " + now.Add(reset).UTC().Format(time.RFC3339)
	}
	return text
}

// holder is who has the limits of a scope, as people know it.
func (s BucketID) holder(tenant bulkhead.TenantID) (level, name string) {
	switch s.Level {
	case Tenant:
		return "tenant", string(tenant)
	case Project:
		return "project", s.Project
	case Environment:
		return "environment", s.Project + "/" + s.Name
	case ServiceAccount:
		return "service account", s.Project + "/" + s.Name
	case Key:
		return "key", s.Name
	}
	return "policy", s.Name
}

// refusal is the limit that refuses an ask. Of several, the one that lasts
// longest is told, so that a client does not come back for nothing.
type refusal struct {
	Limit
	lasts time.Duration   // until the ask may fit
	rule  *control.Policy // whose limit it is, if that ends

	// Of tokens or money; needs is 0 where requests are counted.
	needs bulkhead.Money // at least, for the prompt and MinOutput
	left  int64          // next to the settled use
}

// forever is how long a limit refuses what is larger than the whole of it.
const forever time.Duration = math.MaxInt64

func (f *fit) refuse(r refusal) {
	switch {
	case r.Max == 0 || int64(r.needs) > r.Max:
		r.lasts = forever
	case r.Kind >= dailyRequests:
		r.lasts = f.cal.lasts(r.Kind)
	}
	if r.rule = f.ending[r.Bucket]; r.rule != nil {
		r.lasts = min(r.lasts, time.Duration(r.rule.Until.UnixNano()-f.cal.seen))
	}
	if !f.refused || r.lasts > f.refusal.lasts {
		f.refusal, f.refused = r, true
	}
}

func (r refusal) error(cal *calendar, tenant bulkhead.TenantID) *bulkhead.Error {
	text, code := r.Kind.words()
	e := &bulkhead.Error{Kind: bulkhead.QuotaExhausted, Code: code, Message: "The request does not fit into the limit of " + r.Describe(tenant)}
	if r.rule != nil && r.rule.Reason != "" {
		slowed := "slowed down"
		if r.Max == 0 {
			slowed = "stopped"
		}
		e.Message = fmt.Sprintf("The tenant is %s until %s (%s) because %s The request does not fit into its limit of %s, which is %s",
			slowed, r.rule.Until.In(cal.loc).Format("15:04"), cal.loc, r.rule.Reason, text, r.Kind.amount(r.Max))
	}
	if r.needs > 0 {
		e.Message += ": it may need " + r.Kind.amount(int64(r.needs)) + ", and " + r.Kind.amount(r.left) + " is left"
	}
	now := time.Unix(0, cal.seen)
	e.Limit = r.HeaderValue(tenant, r.left, now, r.lasts)
	switch {
	case r.lasts == forever:
	case r.Kind < dailyRequests:
		e.Kind, e.RetryAfter = bulkhead.RateLimited, r.lasts
		e.Message += ". Try again in " + (r.lasts + time.Second - 1).Truncate(time.Second).String()
	default:
		e.Message += ". The limit starts anew at " + now.Add(r.lasts).In(cal.loc).Format(time.RFC3339)
	}
	e.Message += "."
	return e
}

func errUnpriced() *bulkhead.Error {
	return bulkhead.NewError(bulkhead.CodeModelUnpriced,
		"The model has no price, and a budget applies to the request.")
}
