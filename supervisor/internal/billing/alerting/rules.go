package alerting

import (
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// Finding is what a rule has seen.
type Finding struct {
	Subject
	Text    string // goes on after the subject's name
	Percent int    // used part of a budget; 0 = it is about no budget
	Monthly bool   // it is told once a month, not once a day
}

type rule struct {
	name, doc string
	find      func(*Facts) []Finding
}

// The least that a rule needs to speak up.
const (
	leastCost     = 5  // of a spike, in the currency
	leastRequests = 20 // of what is a share of requests
	leastDays     = 14 // in use, of the last 4 weeks
	firstWeek     = 7  // days since the first use, before which nothing is usual
)

// rules are all that is looked for. A row is all that a rule needs.
var rules = [...]rule{
	{"budget", "50, 80, 95 or 100 % of a limit of a day or month are used", budgets},
	{"projection", "the month's cost will be above its limit if every day costs what its weekday usually does", projections},
	{"spike", "a day costs more than 3 times the third dearest of 4 weeks", each(func(f *Facts, now *DailyUsage, usual *Baseline) string {
		least := float64(leastCost)
		if usual.DaysWithCost < leastDays {
			least *= 10 // there is little to compare it with
		}
		return when(now.Cost > least && now.Cost > 3*usual.ThirdHighestCost, "has cost %s today; the third dearest day of the last 4 weeks was %s", f.money(now.Cost), f.money(usual.ThirdHighestCost))
	}, tenant, account)},
	{"unusual", "a day costs far more than its weekday does, of somebody with even costs", each(func(f *Facts, now *DailyUsage, usual *Baseline) string {
		even := usual.DaysWithCost >= leastDays && usual.LogDeviation <= calm && usual.WeekdayMedian > 0 && now.Cost <= 3*usual.ThirdHighestCost // else it is a spike
		return when(even && now.Cost > leastCost && now.Cost > usual.WeekdayMedian*usual.SpikeFactor(),
			"has cost %s today; a %s usually costs %s", f.money(now.Cost), f.Now.Weekday(), f.money(usual.WeekdayMedian))
	}, tenant, account)},
	{"prompts", "requests are more than 3 times as long as on any day of 4 weeks", each(func(_ *Facts, now *DailyUsage, usual *Baseline) string {
		return when(now.Served >= leastRequests && usual.MaxMeanPrompt > 0 && now.prompt() > 3*usual.MaxMeanPrompt,
			"sends %.0f tokens a request today; on no day of the last 4 weeks it was more than %.0f", now.prompt(), usual.MaxMeanPrompt)
	}, account)},
	{"off_hours", "requests at a time of the day, or on a weekend, that usually has none", each(func(_ *Facts, now *DailyUsage, usual *Baseline) string {
		n, at := now.outside(usual.ActiveHours)
		return when(n >= leastRequests && usual.ActiveDays >= leastDays, "has had %d requests from %02d:00 on, when there usually are none", n, at)
	}, account)},
	{"new_model", "the first use of a provider's model in 8 weeks", each(func(f *Facts, now *DailyUsage, usual *Baseline) string {
		old := f.Baselines[Subject{tenant, string(f.Tenant)}].Days >= firstWeek
		return when(old && now.Served > 0 && usual.Days == 0, "is used for the first time in 8 weeks: %d requests today", now.Requests)
	}, model)},
	{"places", "a key is used from several networks: programs share it, or somebody else has it; told once a month", func(f *Facts) (out []Finding) {
		for key, networks := range f.KeyNetworks {
			if s := (Subject{"key", string(key)}); f.Today[s].Requests >= leastRequests {
				out = append(out, Finding{Subject: s, Text: fmt.Sprintf("is used from %d networks; see bulkhead logs --by key_id,client", networks), Monthly: true})
			}
		}
		return out
	}},
	{"errors", "a quarter of the requests fail, and usually far fewer do", each(func(_ *Facts, now *DailyUsage, usual *Baseline) string {
		return when(now.many(now.Failed, 4) && float64(now.Failed) > 2*usual.FailureRate*float64(now.Requests), "has seen %d of %d requests fail today", now.Failed, now.Requests)
	}, account)},
	{"retries", "a quarter of the requests need another attempt", each(func(_ *Facts, now *DailyUsage, _ *Baseline) string {
		return when(now.many(now.Retried, 4), "has needed %d more attempts for %d requests today", now.Retried, now.Requests)
	}, account)},
	{"refusals", "half of the requests do not fit into a limit: it is too small, or a program repeats them", each(func(_ *Facts, now *DailyUsage, _ *Baseline) string {
		return when(now.many(now.Refused, 2), "has had %d of %d requests today that did not fit into a limit", now.Refused, now.Requests)
	}, account)},
	{"unpriced", "charges without a price, which are on no bill", each(func(_ *Facts, now *DailyUsage, _ *Baseline) string {
		return when(now.Unpriced > 0, "has had %d charges today for which there is no price", now.Unpriced)
	}, tenant)},
	{"unknown", "it is open whether the provider charges for more than 1 % of the requests", each(func(_ *Facts, now *DailyUsage, _ *Baseline) string {
		return when(now.Unknown > 2 && now.Unknown*100 > now.Requests, "has had %d requests today of which nobody knows yet whether they are charged", now.Unknown)
	}, tenant)},
}

// each returns a rule that looks at every subject of some levels by itself. say returns the finding's
// text, or "".
func each(say func(f *Facts, now *DailyUsage, usual *Baseline) string, levels ...string) func(*Facts) []Finding {
	return func(f *Facts) (out []Finding) {
		for s, now := range f.Today {
			usual := f.Baselines[s]
			if slices.Contains(levels, s.Level) {
				if text := say(f, &now, &usual); text != "" {
					out = append(out, Finding{Subject: s, Text: text})
				}
			}
		}
		return out
	}
}

// when returns a text if seen, else "".
func when(seen bool, format string, args ...any) string {
	if !seen {
		return ""
	}
	return fmt.Sprintf(format, args...)
}

// Ends of the name of a control.LimitStatus.
const (
	perDay   = " per day"
	perMonth = " per month"
)

func budgets(f *Facts) (out []Finding) {
	for _, c := range f.Limits {
		used, most := number(c.Used), number(c.Max)
		for _, percent := range []int{100, 95, 80, 50} {
			if most > 0 && used*100 >= most*float64(percent) {
				text := fmt.Sprintf("has used %d %% of its %s: %s of %s", percent, c.Limit, c.Used, c.Max)
				out = append(out, Finding{Subject{c.Level, c.Name}, text, percent, strings.HasSuffix(c.Limit, perMonth)})
				break
			}
		}
	}
	return out
}

func projections(f *Facts) (out []Finding) {
	for _, c := range f.Limits {
		s := Subject{c.Level, c.Name}
		usual := f.Baselines[s]
		end := usual.MonthToDate + max(f.Today[s].Cost, usual.WeekdayMedian) + usual.RestOfMonth
		if c.Limit == "cost"+perMonth && usual.Days >= firstWeek && end > number(c.Max) && number(c.Used) < number(c.Max) {
			text := fmt.Sprintf("will have cost about %s by the end of the month; its limit is %s", f.money(end), c.Max)
			out = append(out, Finding{Subject: s, Text: text, Monthly: true})
		}
	}
	return out
}

// DescribeRules describes every rule, a line each.
func DescribeRules() string {
	var b strings.Builder
	for _, r := range append(rules[:], rule{name: command.DigestRule, doc: "the daily report"}) {
		fmt.Fprintf(&b, "  %-11s %s\n", r.name, r.doc)
	}
	return b.String()
}

// Validate reports the rules of Watches that this build does not have, and private addresses without
// allow_private. manifest.Check cannot: what is in force may have them.
func Validate(objects []manifest.Object) (out []manifest.Problem) {
	for _, o := range objects {
		w, ok := o.Spec.(*manifest.AlertRule)
		if !ok {
			continue
		}
		if u, err := url.Parse(w.URL); err == nil && !w.AllowPrivate {
			if ip, _ := netip.ParseAddr(u.Hostname()); ip.Unmap().IsPrivate() || ip.Unmap().IsLoopback() {
				out = append(out, manifest.Problem{Ref: o.Ref, Field: "spec.url", Reason: "is a private address, which wants allow_private"})
			}
		}
		for i := range w.Rules {
			if !strings.Contains(DescribeRules(), "  "+w.Rules[i]+" ") {
				out = append(out, manifest.Problem{Ref: o.Ref, Field: fmt.Sprintf("spec.rules[%d]", i), Reason: fmt.Sprintf("%.40q is no rule; see bulkhead alerts --help", w.Rules[i])})
			}
		}
	}
	return out
}
