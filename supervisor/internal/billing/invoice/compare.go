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

// LedgerRow is what the ledger has of a provider's model on a day: a row of a usage report.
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

// Result says whether the files of a provider match the ledger.
type Result struct {
	Files    []*File   `json:"files"`
	Coverage string    `json:"coverage"` // how much of the tokens in the files the ledger has, in percent; "" if they have none
	Findings []Finding `json:"findings"` // what differs first, then the largest amounts first
	// Resolved are charges for attempts whose charge was not known. Each explains all that differs in a
	// model on a day, is within the bound, and was of the only tenant with such attempts.
	Resolved []command.CorrectUsage `json:"resolved"`
}

// Finding is the verdict on some days of a model, or of an item that is charged beside models. With money in several
// currencies there is one for each; all of them have the same tokens.
type Finding struct {
	Model         string          `json:"model"` // as the ledger names it; as the file does where the ledger has none
	Verdict       Verdict         `json:"verdict"`
	Reason        string          `json:"why"`
	First         string          `json:"first"` // day with the verdict
	Last          string          `json:"last"`
	Days          int             `json:"days"` // with the verdict, from First to Last
	InvoiceTokens Counts          `json:"there"`
	LedgerTokens  Counts          `json:"here"`
	InvoiceCost   *bulkhead.Total `json:"charged"` // by the file, to the pico; nil = it has none in the currency
	LedgerCost    *bulkhead.Total `json:"booked"`  // by the ledger; nil = it has none in the currency
	Currency      string          `json:"currency"`
	DiffPercent   string          `json:"off"` // the difference in percent of the larger side: of its tokens or, if those are equal, its money
}

// Compare compares the files of a provider with the ledger's rows of the same days. Where one of
// them has tokens and no money, the tokens of those with money are not used. Days to which the
// provider may still add at the time now raise no alarm.
func Compare(files []*File, rows []LedgerRow, now time.Time) *Result {
	models := gather(files, rows)
	usual, delay := usualTiers(models), 0
	for _, f := range files {
		delay = max(delay, f.delay)
	}
	early := now.UTC().AddDate(0, 0, -delay).Format(time.DateOnly)
	r := &Result{Files: files, Coverage: coverage(models)}
	for _, key := range slices.Sorted(maps.Keys(models)) {
		m := models[key]
		classes := map[Verdict]*cell{}
		for _, day := range slices.Sorted(maps.Keys(m.days)) {
			c := m.days[day]
			switch {
			case !c.verdict.OK() && day >= early:
				c.verdict = Early
			case c.verdict == Price && len(usual) > 0 && slices.ContainsFunc(c.tiers, func(t string) bool { return !usual[t] }):
				c.verdict = Tier
			case c.verdict == Unknown && len(c.open) == 1:
				o := c.open[0]
				r.Resolved = append(r.Resolved, command.CorrectUsage{
					Tenant: o.Tenant, Day: day, Provider: o.Provider, Model: o.Model, Kind: string(Unknown), Amount: *total(c.above(o.Currency)), Currency: o.Currency, Evidence: c.evidence,
				})
			}
			if classes[c.verdict] == nil {
				classes[c.verdict] = new(cell)
			}
			classes[c.verdict].join(c, day)
		}
		for v, c := range classes {
			for _, currency := range currencies(c.there, c.here) {
				r.Findings = append(r.Findings, c.finding(m.name, v, currency))
			}
		}
	}
	amount := func(f *Finding) bulkhead.Total { return *cmp.Or(f.InvoiceCost, f.LedgerCost, new(bulkhead.Total)) }
	slices.SortFunc(r.Findings, func(a, b Finding) int {
		if a.Verdict.OK() != b.Verdict.OK() {
			return map[bool]int{false: -1, true: 1}[a.Verdict.OK()]
		}
		return cmp.Or(amount(&b).Cmp(amount(&a)), cmp.Compare(a.Model, b.Model), cmp.Compare(a.Verdict, b.Verdict), cmp.Compare(a.Currency, b.Currency))
	})
	return r
}

// usualTiers judges each day of the models. It returns the tiers on days without a difference, ""
// for days that name none.
func usualTiers(models map[string]*model) map[string]bool {
	usual := map[string]bool{}
	for _, m := range models {
		m.shifted()
		for _, c := range m.days {
			if c.verdict = cmp.Or(c.verdict, c.judge()); c.verdict.OK() {
				usual[""] = true
				for _, t := range c.tiers {
					usual[t] = true
				}
			}
		}
	}
	return usual
}

// model has the days of a model, or of an item beside models.
type model struct {
	name string
	days map[string]*cell
}

// gather returns the models and items of both sides.
func gather(files []*File, rows []LedgerRow) map[string]*model {
	models, keys := map[string]*model{}, map[string]string{}
	at := func(name, item, day string) *cell {
		key, ok := keys[name]
		if !ok {
			key = modelKey(name)
			keys[name] = key
		}
		if name == "" && item != "" {
			name, key = item, "\x00"+item // no model's key has a NUL
		}
		if models[key] == nil {
			models[key] = &model{name: name, days: map[string]*cell{}}
		}
		if models[key].days[day] == nil {
			models[key].days[day] = new(cell)
		}
		return models[key].days[day]
	}
	for i := range rows {
		if r := &rows[i]; r.Input+r.Output > 0 || !r.Cost.IsZero() || !r.UnknownCost.IsZero() {
			at(r.Model, "", r.Day).addRow(r)
		}
	}
	usage := slices.ContainsFunc(files, func(f *File) bool { return len(f.Lines) > 0 && f.Lines[0].Cost == nil })
	for _, f := range files {
		for _, l := range f.Lines {
			if usage && l.Cost != nil {
				l.Counts, l.HasTokens = Counts{}, false
			}
			c := at(l.Model, l.Item, l.Day)
			if c.addLine(&l); l.Cost != nil {
				c.evidence = f.SHA256
			}
		}
	}
	return models
}

// shifted finds tokens that the two sides have on different days next to each other: differences
// in a row that add up to 0 in each meter.
func (m *model) shifted() {
	days := slices.Sorted(maps.Keys(m.days))
	for i := 0; i < len(days); i++ {
		sum, last := Counts{}, i
		for j := i; j < len(days) && (j == i || nextDay(days[j-1]) == days[j]); j++ {
			d := m.days[days[j]].difference()
			if sum = sum.plus(d, 1); d == (Counts{}) {
				break
			}
			if sum == (Counts{}) {
				last = j
				break
			}
		}
		for ; i < last; i++ {
			m.days[days[i]].verdict, m.days[days[i+1]].verdict = Clock, Clock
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

// coverage returns the part of the files' tokens that is in the ledger, in percent; "" if they have none.
func coverage(models map[string]*model) string {
	var have, all int64
	for _, m := range models {
		for _, c := range m.days {
			all += c.there.Total()
			have += min(c.there.Total(), c.here.Total())
		}
	}
	if all == 0 {
		return ""
	}
	return new(big.Rat).Mul(big.NewRat(have, all), big.NewRat(100, 1)).FloatString(2)
}

// MarshalJSON names the meters.
func (c Counts) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]int64{"input": c[Prompt], "cache_read": c[CacheRead], "cache_write": c[CacheWrite], "output": c[Output]})
}
