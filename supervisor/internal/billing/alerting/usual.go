package alerting

import (
	"math"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
)

// window is how many days before today are looked at. They are whole weeks.
const window = 8 * 7

// The rule unusual speaks only of the calm: those whose costs stray from their weekdays' by a factor
// of e^calm at most, in the median. strays is how many times that is unusual.
const (
	calm   = 0.3
	strays = 4
)

// DailyUsage is what a subject used on one day.
type DailyUsage struct {
	Cost                                                                 float64
	Requests, Served, Failed, Refused, Retried, Unpriced, Unknown, Input int64
	Hours                                                                [24]int64 // requests
}

func (u *DailyUsage) add(r *ledger.Row, hour int) {
	u.Cost += number(r.Cost.String())
	u.Requests, u.Served, u.Failed = u.Requests+r.Requests, u.Served+r.Served, u.Failed+r.Failed+r.TimedOut
	u.Refused, u.Retried = u.Refused+r.RefusedLimit, u.Retried+r.Retried
	u.Unpriced, u.Unknown, u.Input = u.Unpriced+r.Unpriced, u.Unknown+r.Unknown, u.Input+r.InputTokens
	if hour >= 0 {
		u.Hours[hour%24] += r.Requests
	}
}

// many reports whether n is at least leastRequests, and one of share requests.
func (u *DailyUsage) many(n, share int64) bool { return n >= leastRequests && n*share >= u.Requests }

// prompt returns the mean length of a prompt in tokens.
func (u *DailyUsage) prompt() float64 { return float64(u.Input) / float64(max(1, u.Served)) }

// hours returns a bit for each hour with requests, and all 24 if they are not known.
func (u *DailyUsage) hours() (set uint32) {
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

// outside returns the number of requests more than an hour away from the usual hours, and the first
// hour with any.
func (u *DailyUsage) outside(usual uint32) (n int64, first int) {
	usual |= usual<<1 | usual>>1 | usual<<23 | usual>>23 // midnight has neighbours, too
	for h, requests := range slices.Backward(u.Hours[:]) {
		if usual>>h&1 == 0 && requests > 0 {
			n, first = n+requests, h
		}
	}
	return n, first
}

// Baseline sums up the days before today.
type Baseline struct {
	Days             int     // since the first use, today not included
	ActiveDays       int     // of the last 28, days with requests
	DaysWithCost     int     // of the last 28, days with cost
	ThirdHighestCost float64 // third largest cost of the last 28 days
	WeekdayMedian    float64 // median cost of the same day of the week
	LogDeviation     float64 // median distance of a day's cost from that of its weekday, as a logarithm
	MaxMeanPrompt    float64 // longest mean prompt of the last 28 days
	FailureRate      float64 // failed share of the requests of the last 28 days
	ActiveHours      uint32  // a bit for each hour with requests, on weekends or else on other days of the last 28
	MonthToDate      float64 // this month
	RestOfMonth      float64 // what the days of this month after today will cost if each is as its weekday
}

// SpikeFactor is by how much a day's cost must be above its weekday's to be unusual.
func (u *Baseline) SpikeFactor() float64 { return math.Exp(strays * 1.4826 * max(u.LogDeviation, 0.1)) }

// NewBaseline sums up past, of which the first day is yesterday.
func NewBaseline(past *[window]DailyUsage, today time.Time) Baseline {
	var u Baseline
	for i := range past {
		if past[i].Requests > 0 || past[i].Cost > 0 {
			u.Days = i + 1
		}
		if i < today.Day()-1 {
			u.MonthToDate += past[i].Cost
		}
	}
	weekday := func(i int) int { return (int(today.Weekday()) + window - 1 - i) % 7 }
	var median [7]float64
	for d := range median {
		var costs []float64
		for i := range u.Days {
			if weekday(i) == d {
				costs = append(costs, past[i].Cost)
			}
		}
		median[d] = middle(costs)
	}
	u.WeekdayMedian = median[today.Weekday()]
	for d := today.AddDate(0, 0, 1); d.Month() == today.Month(); d = d.AddDate(0, 0, 1) {
		u.RestOfMonth += median[d.Weekday()]
	}
	var costs, distances []float64
	var all DailyUsage // of 4 weeks
	for i := range past[:28] {
		d := &past[i]
		all.Requests, all.Failed = all.Requests+d.Requests, all.Failed+d.Failed
		if d.Served >= leastRequests {
			u.MaxMeanPrompt = max(u.MaxMeanPrompt, d.prompt())
		}
		if d.Requests > 0 {
			u.ActiveDays++
		}
		if weekend(weekday(i)) == weekend(int(today.Weekday())) {
			u.ActiveHours |= d.hours()
		}
		if d.Cost > 0 {
			costs = append(costs, d.Cost)
			if expected := median[weekday(i)]; expected > 0 {
				distances = append(distances, math.Abs(math.Log(d.Cost/expected)))
			}
		}
	}
	slices.Sort(costs)
	u.DaysWithCost, u.LogDeviation = len(costs), middle(distances)
	u.FailureRate = float64(all.Failed) / float64(max(1, all.Requests))
	if len(costs) >= 3 {
		u.ThirdHighestCost = costs[len(costs)-3]
	}
	return u
}

func weekend(day int) bool { return day == int(time.Saturday) || day == int(time.Sunday) }

// middle returns the median, 0 of nothing. It sorts list.
func middle(list []float64) float64 {
	slices.Sort(list)
	n := len(list)
	if n == 0 {
		return 0
	}
	return (list[n/2] + list[(n-1)/2]) / 2
}
