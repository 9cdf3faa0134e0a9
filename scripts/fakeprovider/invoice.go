package fakeprovider

import (
	"cmp"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"time"
)

// Line is a line of an invoice: what a meter of a model has counted on a day.
type Line struct {
	Day    string // YYYY-MM-DD in UTC
	Model  string // "" = a tool, which Item names
	Item   string
	Tier   string // "" = the usual one
	Meter  Meter
	Tokens int64
	Cost   *big.Rat // in dollars
	Digits int      // of Cost after the point; 0 = 12
}

// Lines adds up charges by day, model and meter, in this order. Reasoning is output on an invoice.
func Lines(charges []Charge) []Line {
	var lines []Line
	at := map[Line]int{}
	for i := range charges {
		for m, n := range charges[i].Tokens {
			key := Line{Day: charges[i].At.UTC().Format(time.DateOnly), Model: charges[i].Model, Meter: Meter(m)}
			if key.Meter == Hidden {
				key.Meter = Visible
			}
			if n == 0 {
				continue
			}
			if _, ok := at[key]; !ok {
				at[key] = len(lines)
				lines = append(lines, key)
				lines[at[key]].Cost = new(big.Rat)
			}
			l := &lines[at[key]]
			l.Tokens += n
			l.Cost.Add(l.Cost, Price(l.Model, Meter(m), n))
		}
	}
	slices.SortFunc(lines, func(a, b Line) int {
		return cmp.Or(cmp.Compare(a.Day, b.Day), cmp.Compare(a.Model, b.Model), cmp.Compare(a.Meter, b.Meter))
	})
	return lines
}

// Costs writes lines as OpenAI's export of costs by line item.
func Costs(lines []Line) string {
	names := [Meters]string{"input", "cached input", "cache write input", "cache write input", "output", "output", "web search"}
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

// Usage writes lines as OpenAI's export of usage by model and service tier, which has no money.
func Usage(lines []Line) string {
	var s strings.Builder
	s.WriteString("start_time_iso,num_model_requests,model,service_tier,input_tokens,output_tokens,input_cached_tokens,input_cache_write_tokens\n")
	for _, l := range lines {
		if l.Model == "" {
			continue
		}
		var in, out, cached, written int64
		switch l.Meter {
		case Visible, Hidden:
			out = l.Tokens
		case Cached:
			in, cached = l.Tokens, l.Tokens
		case Written, WrittenHr:
			in, written = l.Tokens, l.Tokens
		default:
			in = l.Tokens
		}
		fmt.Fprintf(&s, "%sT00:00:00+00:00,1.0,%s,%s,%d.0,%d.0,%d.0,%d.0\n", l.Day, l.Model, cmp.Or(l.Tier, "default"), in, out, cached, written)
	}
	return s.String()
}
