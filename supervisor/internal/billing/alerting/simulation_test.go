package alerting_test

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/alerting"
)

// spendingProfile describes a simulated tenant whose daily cost has a log-normal distribution.
type spendingProfile struct {
	name                                 string
	weekdayMedianCost, weekendMedianCost float64
	logNormalSigma, idleDayFraction      float64
	maxFalseSpikeAlerts                  float64 // tolerated false alarms of the rule "spike", per tenant and month
	// Tolerated false alarms of the rule "unusual", per tenant and month.
	maxFalseUnusualCostAlerts float64
	// Fraction of expensive days that each rule must detect; such a day costs 10 times the median for "spike"
	// and 2.9 times for "unusual".
	minDetectionRate map[string]float64
}

func (k *spendingProfile) median(d time.Weekday) float64 {
	if d == time.Saturday || d == time.Sunday {
		return k.weekendMedianCost
	}
	return k.weekdayMedianCost
}

func (k *spendingProfile) randomCost(r *rand.Rand, d time.Weekday) float64 {
	if cost := k.median(d) * math.Exp(k.logNormalSigma*r.NormFloat64()); r.Float64() >= k.idleDayFraction {
		return cost
	}
	return 0
}

// This test simulates five spending profiles and bounds how often the two cost rules fire on ordinary
// days and how often they miss an expensive day.
func TestCostAlertsRarelyFireOnNormalDaysAndDetectExpensiveDays(t *testing.T) {
	const tenants, days = 60, 85
	for _, k := range []spendingProfile{
		{"calm", 100, 100, 0.2, 0, 0.05, 0.6, map[string]float64{"spike": 0.97, "unusual": 0.85}},
		{"busy", 400, 250, 0.35, 0, 0.05, 0.5, map[string]float64{"spike": 0.95}},
		{"wild", 60, 60, 0.8, 0, 0.4, 0.3, map[string]float64{"spike": 0.65}},
		{"office", 80, 0, 0.5, 0, 0.4, 0.4, map[string]float64{"spike": 0.95}},
		{"sparse", 30, 30, 0.6, 0.3, 0.7, 0.6, map[string]float64{"spike": 0.9}},
	} {
		r := rand.New(rand.NewPCG(7, uint64(len(k.name))))
		alarms := map[string]float64{}
		hits := map[string]float64{}
		tries := 0.0
		looked := 0.0
		for range tenants {
			var past [56]alerting.DailyUsage
			day := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
			for n := range days {
				cost := k.randomCost(r, day.Weekday())
				usual := alerting.NewBaseline(&past, day)
				find := func(rule string, cost float64) bool {
					s := alerting.Subject{Level: "tenant", Name: "x"}
					f := &alerting.Facts{Tenant: "x", Now: day, Today: map[alerting.Subject]alerting.DailyUsage{s: {Cost: cost,
						Requests: 9}}, Baselines: map[alerting.Subject]alerting.Baseline{s: usual}}
					return len(alerting.EvaluateRules(f)[rule]) > 0
				}
				if n >= 28 {
					looked++
					median := k.median(day.Weekday())
					if median > 0 {
						tries++
					}
					for _, rule := range []string{"spike", "unusual"} {
						if find(rule, cost) {
							alarms[rule]++
						}
						if times := map[string]float64{"spike": 10, "unusual": 2.9}[rule]; median > 0 && find(rule, times*median) {
							hits[rule]++
						}
					}
				}
				copy(past[1:], past[:55])
				past[0] = alerting.DailyUsage{Cost: cost, Requests: int64(min(cost, 9))}
				day = day.AddDate(0, 0, 1)
			}
		}
		month := looked / 30
		t.Logf("%-7s false alarms a month: spike %.2f, unusual %.2f; found: %.0f %% of 10 times as spike, %.0f %% of 2.9 times as unusual",
			k.name, alarms["spike"]/month, alarms["unusual"]/month, 100*hits["spike"]/tries, 100*hits["unusual"]/tries)
		if alarms["spike"]/month > k.maxFalseSpikeAlerts || alarms["unusual"]/month > k.maxFalseUnusualCostAlerts {
			t.Errorf("%s: more false alarms than %.2f and %.2f", k.name, k.maxFalseSpikeAlerts, k.maxFalseUnusualCostAlerts)
		}
		for rule, least := range k.minDetectionRate {
			if hits[rule]/tries < least {
				t.Errorf("%s: %s finds less than %.0f %%", k.name, rule, 100*least)
			}
		}
	}
}
