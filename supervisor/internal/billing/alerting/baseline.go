package alerting

import (
	"math"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
)

// baselineHistoryDays is the number of days before today that a Baseline covers. It is a whole number of weeks.
const baselineHistoryDays = 8 * 7

// baselineRecentDays is the number of most recent days from which most statistics of a tenant's normal usage (Baseline)
// are computed.
const baselineRecentDays = 4 * 7

const (
	// maxSteadySpendingDeviation is the largest day-to-day variation of cost (Baseline.LogDeviation) at which spending
	// counts as steady. The alert rule "unusual" applies only to tenants and service accounts with steady
	// spending.
	maxSteadySpendingDeviation = 0.3
	// unusualCostStdDevs is the number of standard deviations above the median at which a cost is unusual.
	unusualCostStdDevs = 4
	// madToSigma converts a median absolute deviation to the standard deviation of a normal distribution.
	madToSigma = 1.4826
)

// DailyUsage is one day's usage of a Subject, such as a tenant, an API key or a model.
type DailyUsage struct {
	Cost     float64
	Requests int64
	Served   int64
	Failed   int64     // number of failed requests, including timeouts
	Refused  int64     // number of requests that a limit rejected
	Retried  int64     // number of additional upstream attempts
	Unpriced int64     // number of charges for which no price was configured
	Unknown  int64     // number of attempts that the provider may or may not charge for
	Input    int64     // input tokens
	Hours    [24]int64 // requests per hour of the day
}

// add adds a report row to u. hour is -1 if it is unknown.
func (u *DailyUsage) add(r *ledger.Row, hour int) {
	u.Cost += parseDecimal(r.Cost.String())
	u.Requests += r.Requests
	u.Served += r.Served
	u.Failed += r.Failed + r.TimedOut
	u.Refused += r.RefusedLimit
	u.Retried += r.Retried
	u.Unpriced += r.Unpriced
	u.Unknown += r.Unknown
	u.Input += r.InputTokens
	if hour >= 0 {
		u.Hours[hour%24] += r.Requests
	}
}

// isSignificantShareOfRequests reports whether n is at least minRequestsForAlert and at least 1/oneIn of the
// day's requests.
func (u *DailyUsage) isSignificantShareOfRequests(n, oneIn int64) bool {
	return n >= minRequestsForAlert && n*oneIn >= u.Requests
}

// meanPromptTokens returns the mean number of input tokens per served request.
func (u *DailyUsage) meanPromptTokens() float64 { return float64(u.Input) / float64(max(1, u.Served)) }

// activeHourMask returns a bit set of the hours with requests. If the hours of the requests are unknown,
// all 24 bits are set.
func (u *DailyUsage) activeHourMask() (set uint32) {
	for h, n := range u.Hours {
		if n > 0 {
			set |= 1 << h
		}
	}
	if set == 0 && u.Requests > 0 {
		set = 1<<24 - 1
	}
	return set
}

// offHoursRequests counts the requests that are more than an hour away from the bit set of usual
// hours. It also returns the first hour with such a request.
func (u *DailyUsage) offHoursRequests(usual uint32) (n int64, first int) {
	usual |= usual<<1 | usual>>1 | usual<<23 | usual>>23 // Add the adjacent hours, wrapping at midnight.
	for h, requests := range slices.Backward(u.Hours[:]) {
		if usual>>h&1 == 0 && requests > 0 {
			n, first = n+requests, h
		}
	}
	return n, first
}

// Baseline describes the normal usage of a Subject, such as a tenant or a service account, based on the days
// before today. "Recent" means the last 28 days.
type Baseline struct {
	Days             int     // days since the first use, excluding today
	ActiveDays       int     // number of days with requests among the last 28
	DaysWithCost     int     // number of days with a cost among the last 28
	ThirdHighestCost float64 // the third highest cost of a recent day
	WeekdayMedian    float64 // median cost on today's day of the week
	// Day-to-day variation of cost: the median of |ln(cost / weekday median)| over the last 28 days.
	LogDeviation  float64
	MaxMeanPrompt float64 // the highest mean prompt size of a recent day, in tokens
	FailureRate   float64 // fraction of the recent requests that failed
	ActiveHours   uint32  // bit set of the hours with requests on recent days like today (weekend or workday)
	MonthToDate   float64 // cost of the current month before today
	RestOfMonth   float64 // projected cost of the month's remaining days, each at its weekday median
}

// SpikeFactor returns the factor by which a day's cost must exceed WeekdayMedian to be unusual.
func (b *Baseline) SpikeFactor() float64 {
	return math.Exp(unusualCostStdDevs * madToSigma * max(b.LogDeviation, 0.1))
}

// NewBaseline computes a baseline from past days. past[0] is yesterday.
func NewBaseline(past *[baselineHistoryDays]DailyUsage, today time.Time) Baseline {
	var b Baseline
	for i := range past {
		if past[i].Requests > 0 || past[i].Cost > 0 {
			b.Days = i + 1
		}
		if i < today.Day()-1 {
			b.MonthToDate += past[i].Cost
		}
	}

	weekday := func(i int) int { return (int(today.Weekday()) + baselineHistoryDays - 1 - i) % 7 }
	var medians [7]float64
	for d := range medians {
		var costs []float64
		for i := range b.Days {
			if weekday(i) == d {
				costs = append(costs, past[i].Cost)
			}
		}
		medians[d] = median(costs)
	}
	b.WeekdayMedian = medians[today.Weekday()]
	for d := today.AddDate(0, 0, 1); d.Month() == today.Month(); d = d.AddDate(0, 0, 1) {
		b.RestOfMonth += medians[d.Weekday()]
	}

	var costs, deviations []float64
	var requests, failed int64
	for i := range baselineRecentDays {
		d := &past[i]
		requests += d.Requests
		failed += d.Failed
		if d.Served >= minRequestsForAlert {
			b.MaxMeanPrompt = max(b.MaxMeanPrompt, d.meanPromptTokens())
		}
		if d.Requests > 0 {
			b.ActiveDays++
		}
		if isWeekend(weekday(i)) == isWeekend(int(today.Weekday())) {
			b.ActiveHours |= d.activeHourMask()
		}
		if d.Cost > 0 {
			costs = append(costs, d.Cost)
			if expected := medians[weekday(i)]; expected > 0 {
				deviations = append(deviations, math.Abs(math.Log(d.Cost/expected)))
			}
		}
	}

	slices.Sort(costs)
	b.DaysWithCost = len(costs)
	b.LogDeviation = median(deviations)
	b.FailureRate = float64(failed) / float64(max(1, requests))
	if len(costs) >= 3 {
		b.ThirdHighestCost = costs[len(costs)-3]
	}
	return b
}

func isWeekend(day int) bool { return day == int(time.Saturday) || day == int(time.Sunday) }

// median sorts list and returns its median, or 0 if it is empty.
func median(list []float64) float64 {
	slices.Sort(list)
	n := len(list)
	if n == 0 {
		return 0
	}
	return (list[n/2] + list[(n-1)/2]) / 2
}
