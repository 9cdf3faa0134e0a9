package invoice

import (
	"cmp"
	"encoding/json"
	"maps"
	"math/big"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// LedgerRow is a row of a usage report: one tenant's usage of an upstream model on one day.
type LedgerRow struct {
	Tenant         bulkhead.TenantID `json:"tenant"`
	Day            string            `json:"day"`
	Currency       string            `json:"currency"`
	Provider       string            `json:"provider"`
	Model          string            `json:"upstream_model"`
	Input          int64             `json:"input_tokens"`
	Output         int64             `json:"output_tokens"`
	CacheRead      int64             `json:"cache_read_tokens"`
	CacheWrite     int64             `json:"cache_write_tokens"`
	CacheWriteHour int64             `json:"cache_write_hour_tokens"`
	Cost           bulkhead.Total    `json:"cost"`
	Unpriced       int64             `json:"unpriced"`
	Unknown        int64             `json:"unknown"`
	UnknownCost    bulkhead.Total    `json:"unknown_cost"`
	Estimated      int64             `json:"estimated_tokens"`
	Suspect        int64             `json:"suspect"`
	Corrections    bulkhead.Total    `json:"corrections"`
}

// Result is the outcome of comparing a provider's files with the ledger.
type Result struct {
	Files    []*File   `json:"files"`
	Coverage string    `json:"coverage"` // percentage of the files' tokens that is in the ledger; empty if they have no tokens
	Findings []Finding `json:"findings"` // mismatches first, then by descending cost
	// Resolved lists proposed ledger corrections for interrupted upstream attempts, whose charge was unknown
	// until the invoice arrived. Each correction accounts for the whole difference of a model on a day, is
	// within the attempts' maximum cost, and belongs to the only tenant that had such attempts.
	Resolved []command.CorrectUsage `json:"resolved"`
}

// Finding is the verdict for some days of a model, or of a charge that is not for a model. If the cost
// is in several currencies, there is one Finding per currency, each with the same token counts.
type Finding struct {
	// The model's name in the ledger, or in the provider's file if the ledger has no usage.
	Model         string          `json:"model"`
	Verdict       Verdict         `json:"verdict"`
	Reason        string          `json:"why"`
	First         string          `json:"first"` // the first day with this verdict
	Last          string          `json:"last"`
	Days          int             `json:"days"` // number of days from First to Last that have this verdict
	InvoiceTokens Counts          `json:"there"`
	LedgerTokens  Counts          `json:"here"`
	InvoiceCost   *bulkhead.Total `json:"charged"` // nil if the files have no cost in this currency
	LedgerCost    *bulkhead.Total `json:"booked"`  // nil if the ledger has no cost in this currency
	Currency      string          `json:"currency"`
	// token difference, or cost difference if the tokens match, in percent of the larger side
	DiffPercent string `json:"off"`
}

// Compare compares a provider's files with the ledger rows of the same days. If one of the files is a
// usage export without costs, the token counts of the cost files are ignored, so that tokens are not
// counted twice. Differences on days that the provider may still update at the time now get the
// verdict Early.
func Compare(files []*File, rows []LedgerRow, now time.Time) *Result {
	models := groupByModel(files, rows)
	matchingTiers, delay := classifyDays(models), 0
	for _, f := range files {
		delay = max(delay, f.daysUntilUsageIsFinal)
	}
	firstOpenDay := now.UTC().AddDate(0, 0, -delay).Format(time.DateOnly)
	r := &Result{Files: files, Coverage: tokenCoveragePercent(models)}
	for _, key := range slices.Sorted(maps.Keys(models)) {
		m := models[key]
		byVerdict := map[Verdict]*comparison{}
		for _, day := range slices.Sorted(maps.Keys(m.comparisonsByDay)) {
			c := m.comparisonsByDay[day]
			switch {
			case !c.verdict.OK() && day >= firstOpenDay:
				c.verdict = Early
			case c.verdict == Price && len(matchingTiers) > 0 &&
				slices.ContainsFunc(c.serviceTiers, func(t string) bool { return !matchingTiers[t] }):
				c.verdict = Tier
			case c.verdict == Unknown && len(c.unknownChargeRows) == 1:
				o := c.unknownChargeRows[0]
				r.Resolved = append(r.Resolved, command.CorrectUsage{
					Tenant: o.Tenant, Day: day, Provider: o.Provider, Model: o.Model, Kind: string(Unknown),
					Amount: *toTotal(c.costDifference(o.Currency)), Currency: o.Currency, Evidence: c.invoiceFileHash,
				})
			}
			if byVerdict[c.verdict] == nil {
				byVerdict[c.verdict] = new(comparison)
			}
			byVerdict[c.verdict].merge(c, day)
		}
		for v, c := range byVerdict {
			for _, currency := range currencies(c.invoice, c.ledger) {
				r.Findings = append(r.Findings, c.finding(m.name, v, currency))
			}
		}
	}
	slices.SortFunc(r.Findings, compareFindings)
	return r
}

// compareFindings orders mismatches before matches, and then by descending cost.
func compareFindings(a, b Finding) int {
	if a.Verdict.OK() != b.Verdict.OK() {
		if a.Verdict.OK() {
			return 1
		}
		return -1
	}
	cost := func(f *Finding) bulkhead.Total { return *cmp.Or(f.InvoiceCost, f.LedgerCost, new(bulkhead.Total)) }
	return cmp.Or(
		cost(&b).Cmp(cost(&a)), cmp.Compare(a.Model, b.Model), cmp.Compare(a.Verdict, b.Verdict), cmp.Compare(a.Currency, b.Currency))
}

// classifyDays sets the verdict of every day of the models. It returns the service tiers that occur
// on matching days, and includes "" if any day matches.
func classifyDays(models map[string]*modelDailyComparisons) map[string]bool {
	matchingTiers := map[string]bool{}
	for _, m := range models {
		m.markDaysWithOffsettingDifferences()
		for _, c := range m.comparisonsByDay {
			c.verdict = cmp.Or(c.verdict, c.classify())
			if c.verdict.OK() {
				matchingTiers[""] = true
				for _, t := range c.serviceTiers {
					matchingTiers[t] = true
				}
			}
		}
	}
	return matchingTiers
}

// modelDailyComparisons holds the daily comparisons of a model, or of a charge that is not for a model.
type modelDailyComparisons struct {
	name             string
	comparisonsByDay map[string]*comparison
}

// groupByModel groups the invoice lines and ledger rows by model and day.
func groupByModel(files []*File, rows []LedgerRow) map[string]*modelDailyComparisons {
	models, keys := map[string]*modelDailyComparisons{}, map[string]string{}
	comparisonFor := func(name, item, day string) *comparison {
		key, ok := keys[name]
		if !ok {
			key = normalizeModelName(name)
			keys[name] = key
		}
		if name == "" && item != "" {
			name, key = item, "\x00"+item // The NUL keeps it distinct from every model key.
		}
		if models[key] == nil {
			models[key] = &modelDailyComparisons{name: name, comparisonsByDay: map[string]*comparison{}}
		}
		if models[key].comparisonsByDay[day] == nil {
			models[key].comparisonsByDay[day] = new(comparison)
		}
		return models[key].comparisonsByDay[day]
	}
	for i := range rows {
		if r := &rows[i]; r.Input+r.Output > 0 || !r.Cost.IsZero() || !r.UnknownCost.IsZero() {
			comparisonFor(r.Model, "", r.Day).addLedgerRow(r)
		}
	}
	hasUsageExport := slices.ContainsFunc(files, func(f *File) bool { return len(f.Lines) > 0 && f.Lines[0].Cost == nil })
	for _, f := range files {
		for _, l := range f.Lines {
			if hasUsageExport && l.Cost != nil {
				l.Counts, l.HasTokens = Counts{}, false
			}
			c := comparisonFor(l.Model, l.Item, l.Day)
			c.addInvoiceLine(&l)
			if l.Cost != nil {
				c.invoiceFileHash = f.SHA256
			}
		}
	}
	return models
}

// markDaysWithOffsettingDifferences gives the verdict Clock to each run of consecutive days whose token
// differences add up to zero in every token category. The invoice and the ledger then only disagree about the
// day of some requests.
func (m *modelDailyComparisons) markDaysWithOffsettingDifferences() {
	days := slices.Sorted(maps.Keys(m.comparisonsByDay))
	for i := 0; i < len(days); i++ {
		sum, last := Counts{}, i
		for j := i; j < len(days) && (j == i || nextDay(days[j-1]) == days[j]); j++ {
			d := m.comparisonsByDay[days[j]].tokenDifference()
			sum = sum.plus(d, 1)
			if d == (Counts{}) {
				break
			}
			if sum == (Counts{}) {
				last = j
				break
			}
		}
		for ; i < last; i++ {
			m.comparisonsByDay[days[i]].verdict, m.comparisonsByDay[days[i+1]].verdict = Clock, Clock
		}
	}
}

func nextDay(day string) string {
	t, err := time.Parse(time.DateOnly, day)
	if err != nil {
		return ""
	}
	return t.AddDate(0, 0, 1).Format(time.DateOnly)
}

// tokenCoveragePercent returns the percentage of the invoiced tokens that is in the ledger, or "" if there are none.
func tokenCoveragePercent(models map[string]*modelDailyComparisons) string {
	var have, all int64
	for _, m := range models {
		for _, c := range m.comparisonsByDay {
			all += c.invoice.Total()
			have += min(c.invoice.Total(), c.ledger.Total())
		}
	}
	if all == 0 {
		return ""
	}
	return new(big.Rat).Mul(big.NewRat(have, all), big.NewRat(100, 1)).FloatString(2)
}

// MarshalJSON encodes the counts as an object with one field per token category.
func (c Counts) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]int64{"input": c[Prompt], "cache_read": c[CacheRead], "cache_write": c[CacheWrite], "output": c[Output]})
}
