package alerting

import (
	"cmp"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// Finding is a problem in a tenant's usage, such as a cost spike, that an alert rule has detected.
type Finding struct {
	Subject
	Text    string // describes the condition; in the alert, it follows the name of the Subject
	Percent int    // the percentage of a budget that is used; 0 if the finding is not about a budget
	Monthly bool   // the alert is raised once a month instead of once a day
}

// rule is a built-in alert condition.
type rule struct {
	name, description string
	evaluate          func(*Facts) []Finding
}

// EvaluateRules evaluates every built-in rule on a tenant's usage. It returns the findings by the name
// of the rule, each list sorted by subject.
func EvaluateRules(f *Facts) map[string][]Finding {
	findings := make(map[string][]Finding, len(rules))
	for _, r := range rules {
		found := r.evaluate(f)
		slices.SortFunc(found, func(a, b Finding) int { return cmp.Compare(a.Subject.String(), b.Subject.String()) })
		findings[r.name] = found
	}
	return findings
}

// Thresholds below which the built-in alert rules do not fire.
const (
	minDailyCostForSpikeAlert = 5  // daily cost, in currency units, that a spike or an unusual cost must exceed
	minRequestsForAlert       = 20 // fewest requests in a day for which the rules that count requests fire
	minActiveDaysForBaseline  = 14 // days with usage in the last 4 weeks that a comparison with the baseline needs
	minHistoryDaysForBaseline = 7  // days that must pass after the first use before usage is compared with past usage
)

// rules lists the built-in alert conditions. To add one, add an entry here and write its evaluate function.
var rules = [...]rule{
	{"budget", "50, 80, 95 or 100 % of a daily or monthly limit is used", findReachedBudgetThresholds},
	{"projection", "the monthly cost will exceed its limit if spending continues as usual", findProjectedBudgetOverruns},
	{"spike", "the day's cost is more than 3 times the third highest of the last 4 weeks",
		ruleForEachSubject(checkCostSpike, subjectLevelTenant, subjectLevelServiceAccount)},
	{"unusual", "the day's cost is far above the usual cost for its weekday, after steady spending",
		ruleForEachSubject(checkUnusualCost, subjectLevelTenant, subjectLevelServiceAccount)},
	{
		"prompts",
		"prompts are more than 3 times as long as on any day of the last 4 weeks",
		ruleForEachSubject(checkPromptSize, subjectLevelServiceAccount),
	},
	{
		"off_hours",
		"requests arrive at an hour, or on a weekend, that usually has none",
		ruleForEachSubject(checkOffHoursUsage, subjectLevelServiceAccount),
	},
	{"new_model", "an upstream model is used for the first time in 8 weeks", ruleForEachSubject(checkNewModel, subjectLevelModel)},
	{"key_networks", "a key is used from several networks, so it may be shared or leaked (once a month)", findKeysUsedFromManyNetworks},
	{
		"errors",
		"a quarter of the requests fail, far more than usual",
		ruleForEachSubject(checkRequestFailureRate, subjectLevelServiceAccount),
	},
	{"retries", "a quarter of the requests need a retry", ruleForEachSubject(checkRetryRate, subjectLevelServiceAccount)},
	{
		"refusals",
		"half of the requests exceed a limit, which is too low or hit by a retry loop",
		ruleForEachSubject(checkLimitRejectionRate, subjectLevelServiceAccount),
	},
	{"unpriced", "some usage has no price and is therefore not billed", ruleForEachSubject(checkUnpricedUsage, subjectLevelTenant)},
	{
		"unknown",
		"the provider's charge is unknown for more than 1 % of the requests",
		ruleForEachSubject(checkUnknownCharges, subjectLevelTenant),
	},
}

// alertConditionFunc tests an alert condition for one Subject, such as a tenant or a model, given its usage today
// and its normal usage. It returns a description of the problem, or "" if there is none.
type alertConditionFunc func(f *Facts, today *DailyUsage, baseline *Baseline) string

// ruleForEachSubject returns a rule function that applies check to every entity of the given kinds (levels), such
// as every service account.
func ruleForEachSubject(check alertConditionFunc, levels ...string) func(*Facts) []Finding {
	return func(f *Facts) (out []Finding) {
		for s, today := range f.Today {
			if !slices.Contains(levels, s.Level) {
				continue
			}
			baseline := f.Baselines[s]
			if text := check(f, &today, &baseline); text != "" {
				out = append(out, Finding{Subject: s, Text: text})
			}
		}
		return out
	}
}

func checkCostSpike(f *Facts, today *DailyUsage, baseline *Baseline) string {
	threshold := float64(minDailyCostForSpikeAlert)
	if baseline.DaysWithCost < minActiveDaysForBaseline {
		threshold *= 10 // The history is too short for a reliable comparison.
	}
	if today.Cost <= threshold || today.Cost <= 3*baseline.ThirdHighestCost {
		return ""
	}
	return fmt.Sprintf("has cost %s today; the third highest daily cost of the last 4 weeks was %s",
		f.formatMoney(today.Cost), f.formatMoney(baseline.ThirdHighestCost))
}

func checkUnusualCost(f *Facts, today *DailyUsage, baseline *Baseline) string {
	isSteady := baseline.DaysWithCost >= minActiveDaysForBaseline && baseline.LogDeviation <= maxSteadySpendingDeviation &&
		baseline.WeekdayMedian > 0
	isSpike := today.Cost > 3*baseline.ThirdHighestCost // checkCostSpike already alerts on such a day.
	isHigh := today.Cost > minDailyCostForSpikeAlert && today.Cost > baseline.WeekdayMedian*baseline.SpikeFactor()
	if !isSteady || isSpike || !isHigh {
		return ""
	}
	return fmt.Sprintf("has cost %s today; a %s usually costs %s", f.formatMoney(today.Cost),
		f.Now.Weekday(), f.formatMoney(baseline.WeekdayMedian))
}

func checkPromptSize(_ *Facts, today *DailyUsage, baseline *Baseline) string {
	if today.Served < minRequestsForAlert || baseline.MaxMeanPrompt <= 0 || today.meanPromptTokens() <= 3*baseline.MaxMeanPrompt {
		return ""
	}
	return fmt.Sprintf("sends %.0f tokens per request today; the highest daily mean of the last 4 weeks was %.0f",
		today.meanPromptTokens(), baseline.MaxMeanPrompt)
}

func checkOffHoursUsage(_ *Facts, today *DailyUsage, baseline *Baseline) string {
	n, firstHour := today.offHoursRequests(baseline.ActiveHours)
	if n < minRequestsForAlert || baseline.ActiveDays < minActiveDaysForBaseline {
		return ""
	}
	return fmt.Sprintf("has had %d requests outside its usual hours, starting at %02d:00", n, firstHour)
}

func checkNewModel(f *Facts, today *DailyUsage, baseline *Baseline) string {
	isNewTenant := f.Baselines[Subject{subjectLevelTenant, string(f.Tenant)}].Days < minHistoryDaysForBaseline
	if isNewTenant || today.Served == 0 || baseline.Days != 0 {
		return ""
	}
	return fmt.Sprintf("is used for the first time in 8 weeks: %d requests today", today.Requests)
}

func findKeysUsedFromManyNetworks(f *Facts) (out []Finding) {
	for key, networks := range f.KeyNetworks {
		if s := (Subject{"key", string(key)}); f.Today[s].Requests >= minRequestsForAlert {
			text := fmt.Sprintf("is used from %d networks; see bulkhead logs --by key_id,client", networks)
			out = append(out, Finding{Subject: s, Text: text, Monthly: true})
		}
	}
	return out
}

func checkRequestFailureRate(_ *Facts, today *DailyUsage, baseline *Baseline) string {
	usualFailures := baseline.FailureRate * float64(today.Requests)
	if !today.isSignificantShareOfRequests(today.Failed, 4) || float64(today.Failed) <= 2*usualFailures {
		return ""
	}
	return fmt.Sprintf("has had %d of %d requests fail today", today.Failed, today.Requests)
}

func checkRetryRate(_ *Facts, today *DailyUsage, _ *Baseline) string {
	if !today.isSignificantShareOfRequests(today.Retried, 4) {
		return ""
	}
	return fmt.Sprintf("has needed %d retries for %d requests today", today.Retried, today.Requests)
}

func checkLimitRejectionRate(_ *Facts, today *DailyUsage, _ *Baseline) string {
	if !today.isSignificantShareOfRequests(today.Refused, 2) {
		return ""
	}
	return fmt.Sprintf("has had %d of %d requests rejected by a limit today", today.Refused, today.Requests)
}

func checkUnpricedUsage(_ *Facts, today *DailyUsage, _ *Baseline) string {
	if today.Unpriced <= 0 {
		return ""
	}
	return fmt.Sprintf("has had %d charges without a price today", today.Unpriced)
}

func checkUnknownCharges(_ *Facts, today *DailyUsage, _ *Baseline) string {
	if today.Unknown <= 2 || today.Unknown*100 <= today.Requests {
		return ""
	}
	return fmt.Sprintf("has had %d requests today for which the provider's charge is not known yet", today.Unknown)
}

// Suffixes of control.LimitStatus.Limit that identify the period of a limit.
const (
	dailyLimitSuffix   = " per day"
	monthlyLimitSuffix = " per month"
)

// findReachedBudgetThresholds reports, for each daily or monthly limit, the highest threshold (50, 80, 95 or 100%) that
// its usage has reached.
func findReachedBudgetThresholds(f *Facts) (out []Finding) {
	for _, c := range f.Limits {
		used, limit := parseDecimal(c.Used), parseDecimal(c.Max)
		for _, percent := range []int{100, 95, 80, 50} {
			if limit > 0 && used*100 >= limit*float64(percent) {
				text := fmt.Sprintf("has used %d %% of its %s: %s of %s", percent, c.Limit, c.Used, c.Max)
				out = append(out, Finding{Subject{c.Level, c.Name}, text, percent, strings.HasSuffix(c.Limit, monthlyLimitSuffix)})
				break
			}
		}
	}
	return out
}

// findProjectedBudgetOverruns reports the monthly budgets that are not exhausted yet but are projected to be.
func findProjectedBudgetOverruns(f *Facts) (out []Finding) {
	for _, c := range f.Limits {
		s := Subject{c.Level, c.Name}
		baseline := f.Baselines[s]
		projected := baseline.MonthToDate + max(f.Today[s].Cost, baseline.WeekdayMedian) + baseline.RestOfMonth
		willExceed := projected > parseDecimal(c.Max) && parseDecimal(c.Used) < parseDecimal(c.Max)
		if c.Limit == "cost"+monthlyLimitSuffix && baseline.Days >= minHistoryDaysForBaseline && willExceed {
			text := fmt.Sprintf("is projected to cost %s by the end of the month; its limit is %s", f.formatMoney(projected), c.Max)
			out = append(out, Finding{Subject: s, Text: text, Monthly: true})
		}
	}
	return out
}

// DescribeRules returns help text with one line for each built-in rule.
func DescribeRules() string {
	var b strings.Builder
	for _, r := range append(rules[:], rule{name: command.DigestRule, description: "the daily report"}) {
		fmt.Fprintf(&b, "  %-13s %s\n", r.name, r.description)
	}
	return b.String()
}

// Validate reports AlertRules that name an unknown built-in rule, or that have a private address
// without allow_private. These checks are not part of manifest validation, because objects that are
// already stored must stay loadable even if they fail them.
func Validate(objects []manifest.Object) (out []manifest.Problem) {
	for _, o := range objects {
		spec, ok := o.Spec.(*manifest.AlertRule)
		if !ok {
			continue
		}
		if u, err := url.Parse(spec.URL); err == nil && !spec.AllowPrivate {
			if ip, _ := netip.ParseAddr(u.Hostname()); ip.Unmap().IsPrivate() || ip.Unmap().IsLoopback() {
				out = append(out,
					manifest.Problem{Ref: o.Ref, Field: "spec.url", Reason: "is a private address, which requires allow_private"})
			}
		}
		for i := range spec.Rules {
			if !strings.Contains(DescribeRules(), "  "+spec.Rules[i]+" ") {
				out = append(out, manifest.Problem{
					Ref:    o.Ref,
					Field:  fmt.Sprintf("spec.rules[%d]", i),
					Reason: fmt.Sprintf("%.40q is not a known rule; see bulkhead alerts --help", spec.Rules[i]),
				})
			}
		}
	}
	return out
}
