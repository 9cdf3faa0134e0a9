package fakeprovider

import (
	"cmp"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"time"
)

// InvoiceLine is the total of one kind of usage, such as output tokens, for one model on one day.
type InvoiceLine struct {
	Day    string // YYYY-MM-DD in UTC
	Model  string // empty for a tool charge
	Item   string // name of the tool, if Model is empty
	Tier   string // service tier; empty means the default
	Meter  Meter
	Tokens int64
	Cost   *big.Rat // in USD
	Digits int      // decimal places with which Cost is printed; 0 means 12
}

// InvoiceLines sums charges by day, model and meter, and sorts them in that order. Reasoning tokens
// are invoiced as output.
func InvoiceLines(charges []Charge) []InvoiceLine {
	var lines []InvoiceLine
	indexes := map[InvoiceLine]int{}
	for i := range charges {
		for m, n := range charges[i].Tokens {
			key := InvoiceLine{Day: charges[i].At.UTC().Format(time.DateOnly), Model: charges[i].Model, Meter: Meter(m)}
			if key.Meter == Reasoning {
				key.Meter = Output
			}
			if n == 0 {
				continue
			}
			if _, ok := indexes[key]; !ok {
				indexes[key] = len(lines)
				lines = append(lines, key)
				lines[indexes[key]].Cost = new(big.Rat)
			}
			l := &lines[indexes[key]]
			l.Tokens += n
			l.Cost.Add(l.Cost, Price(l.Model, Meter(m), n))
		}
	}
	slices.SortFunc(lines, func(a, b InvoiceLine) int {
		return cmp.Or(cmp.Compare(a.Day, b.Day), cmp.Compare(a.Model, b.Model), cmp.Compare(a.Meter, b.Meter))
	})
	return lines
}

// CostsCSV formats lines like OpenAI's export of costs by line item.
func CostsCSV(lines []InvoiceLine) string {
	names := [NumMeters]string{"input", "cached input", "cache write input", "cache write input", "output", "output", "web search"}
	var s strings.Builder
	s.WriteString("start_time_iso,amount_value,amount_currency,quantity,quantity_unit,line_item\n")
	for _, l := range lines {
		item, unit := l.Model+", "+names[l.Meter], "tokens"
		if l.Model == "" {
			item, unit = l.Item, "calls"
		}
		fmt.Fprintf(&s, "%sT00:00:00+00:00,%s,usd,%d.0,%s,\"%s\"\n", l.Day, l.Cost.FloatString(cmp.Or(l.Digits, 12)), l.Tokens, unit, item)
	}
	return s.String()
}

// UsageCSV formats lines like OpenAI's export of usage by model and service tier, which has no amounts.
func UsageCSV(lines []InvoiceLine) string {
	var s strings.Builder
	s.WriteString("start_time_iso,num_model_requests,model,service_tier," +
		"input_tokens,output_tokens,input_cached_tokens,input_cache_write_tokens\n")
	for _, l := range lines {
		if l.Model == "" {
			continue
		}
		var in, out, cached, written int64
		switch l.Meter {
		case Output, Reasoning:
			out = l.Tokens
		case CacheRead:
			in, cached = l.Tokens, l.Tokens
		case CacheWrite5m, CacheWrite1h:
			in, written = l.Tokens, l.Tokens
		default:
			in = l.Tokens
		}
		fmt.Fprintf(&s, "%sT00:00:00+00:00,1.0,%s,%s,%d.0,%d.0,%d.0,%d.0\n",
			l.Day, l.Model, cmp.Or(l.Tier, "default"), in, out, cached, written)
	}
	return s.String()
}
