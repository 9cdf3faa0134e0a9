package invoice

import (
	"fmt"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// dailyCharge is a provider's charge for one model on one day. price is in millionths of the currency per token.
type dailyCharge struct {
	day, model string
	counts     Counts
	price      Counts
	tier       string
}

func (c *dailyCharge) costMicros() (sum int64) {
	for m := range c.counts {
		sum += c.counts[m] * c.price[m]
	}
	return sum
}

func formatMicros(micros int64) string { return big.NewRat(micros, 1_000_000).FloatString(6) }

// novemberCharges returns 30 days of charges for two models.
func novemberCharges() (all []dailyCharge) {
	for day := range 30 {
		for i, model := range []string{"gpt-4o-2024-08-06", "claude-sonnet-4-5-20250929"} {
			n := int64(1000*(day+1) + 17*i)
			all = append(all, dailyCharge{
				day: fmt.Sprintf("2026-11-%02d", day+1), model: model,
				counts: Counts{5 * n, 3 * n, n, 2 * n}, price: Counts{4, 1, 5, 12 + int64(i)},
			})
		}
	}
	return all
}

func ledgerRowsOf(all []dailyCharge) (rows []LedgerRow) {
	for _, c := range all {
		cost, err := bulkhead.ParseTotal(formatMicros(c.costMicros()))
		if err != nil {
			panic(err)
		}
		prompt := c.counts[Prompt] + c.counts[CacheRead] + c.counts[CacheWrite]
		rows = append(rows, LedgerRow{
			Day: c.day, Model: c.model, Currency: "USD", Input: prompt, Output: c.counts[Output],
			CacheRead: c.counts[CacheRead], CacheWrite: c.counts[CacheWrite] / 2,
			CacheWriteHour: c.counts[CacheWrite] - c.counts[CacheWrite]/2, Cost: cost,
		})
	}
	return rows
}

func unixSeconds(day string) int64 {
	t, err := time.Parse(time.DateOnly, day)
	if err != nil {
		panic(err)
	}
	return t.Unix()
}

// cloudModelNames maps each model to its name in the charge descriptions on cloud vendors' invoices.
var cloudModelNames = map[string]string{"claude-sonnet-4-5-20250929": "Claude4.5Sonnet", "gpt-4o-2024-08-06": "gpt-4o"}

// invoiceRenderersByFormat render charges in each provider's file format.
var invoiceRenderersByFormat = map[string]func([]dailyCharge) string{
	"OpenAI's activity": func(all []dailyCharge) string {
		s := "start_time,start_time_iso,num_model_requests,model,input_tokens,output_tokens,input_cached_tokens,input_cache_write_tokens\n1,2026-11-30T00:00:00,,,,,,\n"
		for _, c := range all {
			s += fmt.Sprintf("1,%sT00:00:00+00:00,3.0,%s,%d.0,%d.0,%d.0,%d.0\n", c.day, c.model,
				c.counts[Prompt]+c.counts[CacheRead]+c.counts[CacheWrite], c.counts[Output], c.counts[CacheRead], c.counts[CacheWrite])
		}
		return s
	},
	"OpenAI's costs": func(all []dailyCharge) string {
		s := "start_time_iso,amount_value,amount_currency,quantity,quantity_unit,line_item\n2026-11-30T00:00:00,,,,,\n"
		for _, c := range all {
			for m, name := range []string{"input", "cached input", "cache write input", "output"} {
				s += fmt.Sprintf("%s,%s000000000000000000000000,usd,%d.0,tokens,\"%s, %s\"\n",
					c.day, formatMicros(c.counts[m]*c.price[m]), c.counts[m], c.model, name)
			}
		}
		return s
	},
	"Anthropic's usage": func(all []dailyCharge) string {
		s := "\ufeffusage_date_utc,model_version,api_key,usage_input_tokens_no_cache,usage_input_tokens_cache_write_5m,usage_input_tokens_cache_write_1h,usage_input_tokens_cache_read,usage_output_tokens\n"
		for _, c := range all {
			s += fmt.Sprintf("%s,%s,\"a key, named\",%d,%d,%d,%d,%d\n", c.day, c.model, c.counts[Prompt],
				c.counts[CacheWrite]-1, 1, c.counts[CacheRead], c.counts[Output])
		}
		return s
	},
	"Anthropic's costs": func(all []dailyCharge) string {
		names := map[string]string{"claude-sonnet-4-5-20250929": "Claude Sonnet 4.5", "gpt-4o-2024-08-06": "GPT 4o"}
		s := "usage_date_utc,model,token_type,cost_usd,cost_type\n"
		for _, c := range all {
			for m, name := range []string{"input_no_cache", "input_cache_read", "input_cache_write_5m", "output"} {
				s += fmt.Sprintf("%s,%s,%s,%s,tokens\n", c.day, names[c.model], name,
					big.NewRat(c.counts[m]*c.price[m], 1_000_000).FloatString(2))
			}
		}
		return s
	},
	"OpenAI's usage API": func(all []dailyCharge) string {
		s := "{\"object\":\"page\",\"data\":[\n"
		for i, c := range all {
			s += fmt.Sprintf(`%s{"object":"bucket","start_time":%d,"end_time":0,"results":[{"object":"organization.usage.completions.result","input_tokens":%d,"output_tokens":%d,"input_cached_tokens":%d,"input_cache_write_tokens":%d,"num_model_requests":5,"project_id":null,"model":%q,"batch":%t,"service_tier":null}]}`+"\n",
				strings.Repeat(",",
					min(i, 1)), unixSeconds(c.day), c.counts[Prompt]+c.counts[CacheRead]+c.counts[CacheWrite], c.counts[Output], c.counts[CacheRead], c.counts[CacheWrite], c.model, c.tier != "")
		}
		return s + "],\"has_more\":false,\"next_page\":null}"
	},
	"OpenAI's costs API": func(all []dailyCharge) string {
		s := ""
		for _, c := range all { // Each day is written as a separate page of the API response.
			s += fmt.Sprintf(`{"object":"page","data":[{"object":"bucket","start_time":%d,"results":[`, unixSeconds(c.day))
			for m, name := range []string{"input", "cached input", "cache write input", "output"} {
				s += fmt.Sprintf(`%s{"object":"organization.costs.result","amount":{"value":%s,"currency":"usd"},"line_item":"%s, %s","project_id":null}`, strings.Repeat(",", min(m, 1)), formatMicros(c.counts[m]*c.price[m]), c.model, name)
			}
			s += fmt.Sprintf("]}],\"has_more\":%t}\n", c != all[len(all)-1])
		}
		return s
	},
	"Anthropic's usage API": func(all []dailyCharge) string {
		s := `{"data":[`
		for i, c := range all {
			s += fmt.Sprintf(`%s{"starting_at":"%sT00:00:00Z","ending_at":"2026-12-01T00:00:00Z","results":[{"uncached_input_tokens":%d,"cache_creation":{"ephemeral_1h_input_tokens":%d,"ephemeral_5m_input_tokens":%d},"cache_read_input_tokens":%d,"output_tokens":%d,"server_tool_use":{"web_search_requests":10},"api_key_id":null,"model":%q,"service_tier":"standard","context_window":"0-200k"}]}`,
				strings.Repeat(",",
					min(i, 1)), c.day, c.counts[Prompt], 1, c.counts[CacheWrite]-1, c.counts[CacheRead], c.counts[Output], c.model)
		}
		return s + `],"has_more":false,"next_page":null}`
	},
	"Anthropic's costs API": func(all []dailyCharge) string {
		s := `{"data":[`
		for i, c := range all {
			s += fmt.Sprintf(`%s{"ending_at":"2026-12-01T00:00:00Z","results":[`, strings.Repeat(",", min(i, 1)))
			for m, name := range []string{"uncached_input_tokens", "cache_read_input_tokens",
				"cache_creation.ephemeral_5m_input_tokens", "output_tokens"} {
				s += fmt.Sprintf(`%s{"currency":"USD","amount":"%s","workspace_id":null,"description":"Claude Usage","cost_type":"tokens","context_window":"0-200k","model":%q,"service_tier":"standard","token_type":%q}`,
					strings.Repeat(",", min(m, 1)), big.NewRat(c.counts[m]*c.price[m], 10_000).FloatString(4), c.model, name)
			}
			s += fmt.Sprintf(`],"starting_at":"%sT00:00:00Z"}`, c.day)
		}
		return s + `],"has_more":false,"next_page":null}`
	},
	"AWS's CUR": func(all []dailyCharge) string {
		s := "line_item_line_item_type,line_item_product_code,line_item_usage_start_date,line_item_usage_type,line_item_usage_amount,pricing_unit,line_item_unblended_cost,line_item_currency_code,product_region_code\nUsage,AmazonEC2,2026-11-02T00:00:00.000Z,USE1-BoxUsage:m5.large,24,Hrs,2.304,USD,us-east-1\n"
		for _, c := range all {
			for m, name := range []string{"input-tokens", "cache-read-input-token-count",
				"cache-write-input-token-count", "output-tokens"} {
				s += fmt.Sprintf("Usage,AmazonBedrock,%sT00:00:00.000Z,USE1-%s-%s%s,%s,1K tokens,%s,USD,us-east-1\n", c.day,
					cloudModelNames[c.model], name, c.tier, big.NewRat(c.counts[m], 1000).FloatString(3), formatMicros(c.counts[m]*c.price[m]))
			}
		}
		return s
	},
	"Google's export": func(all []dailyCharge) string {
		s := `{"service":{"id":"6F81-5844-456A","description":"Compute Engine"},"sku":{"description":"N1 Core"},"usage_start_time":"2026-11-02 07:00:00 UTC","cost":100.0,"currency":"USD","usage":{"amount":3600,"unit":"seconds"},"credits":[],"cost_type":"regular"}` + "\n"
		for _, c := range all {
			for m, name := range []string{"Text Input", "Cached Text Input", "Cache Write Text Input", "Text Output"} {
				s += fmt.Sprintf(`{"service":{"id":"C7E2-9256-1C43","description":"Vertex AI"},"sku":{"description":"%s GA %s - Predictions"},"usage_start_time":"%s 08:00:00 UTC","cost":%s,"currency":"USD","usage":{"amount":%d,"unit":"count","amount_in_pricing_units":1,"pricing_unit":"count"},"credits":[],"cost_type":"regular"}`+"\n",
					cloudModelNames[c.model], name, c.day, formatMicros(c.counts[m]*c.price[m]), c.counts[m])
			}
		}
		return s
	},
	"FOCUS": func(all []dailyCharge) string {
		names := map[string]string{"claude-sonnet-4-5-20250929": "USE1-Claude4.5Sonnet-%s-tokens",
			"gpt-4o-2024-08-06": "gpt 4o 0806 %s glbl Tokens"}
		s := "BilledCost,BillingCurrency,ChargePeriodStart,ConsumedQuantity,ConsumedUnit,x_SkuMeterName,ServiceName\n99.5,USD,2026-11-02T00:00:00Z,720,Hours,D4s v5,Virtual Machines\n"
		for _, c := range all {
			for m, name := range []string{"input", "cache-read-input", "cache-write-input", "Outp"} {
				s += fmt.Sprintf("%s,USD,%sT00:00:00Z,%s,1K,%s,Models\n", formatMicros(c.counts[m]*c.price[m]), c.day,
					big.NewRat(c.counts[m], 1000).FloatString(3), fmt.Sprintf(names[c.model], name))
			}
		}
		return s
	},
}

// afterNovember is a time at which all providers no longer change their usage data for November.
var afterNovember = time.Date(2026, 12, 24, 0, 0, 0, 0, time.UTC)

func compare(t *testing.T, rows []LedgerRow, files ...string) []Finding {
	t.Helper()
	var read []*File
	for _, file := range files {
		f, err := Read(strings.NewReader(file))
		if err != nil {
			t.Fatal(err)
		}
		read = append(read, f)
	}
	return Compare(read, rows, afterNovember).Findings
}

const (
	formatHasTokens       = 1 << iota // the file has tokens
	formatHasCosts                    // the file has costs
	formatHasServiceTiers             // the file has service tiers
)

// capabilitiesByFormat lists the data that each file format contains.
var capabilitiesByFormat = map[string]int{
	"OpenAI's activity": formatHasTokens, "OpenAI's costs": formatHasTokens | formatHasCosts, "Anthropic's usage": formatHasTokens,
	"Anthropic's costs": formatHasCosts, "FOCUS": formatHasTokens | formatHasCosts,
	"OpenAI's usage API": formatHasTokens, "OpenAI's costs API": formatHasCosts,
	"Anthropic's usage API": formatHasTokens, "Anthropic's costs API": formatHasCosts,
	"AWS's CUR": formatHasTokens | formatHasCosts | formatHasServiceTiers, "Google's export": formatHasTokens | formatHasCosts,
}

// In every format that has the necessary data, a difference on one day of one model yields a finding
// with the right verdict and day, and no other finding.
func TestInvoiceMismatchesAreClassifiedInEveryProviderFileFormat(t *testing.T) {
	t.Parallel()
	const model, day = "gpt-4o-2024-08-06", "2026-11-12"
	more := func(n int64) func(*dailyCharge, *LedgerRow) {
		return func(c *dailyCharge, _ *LedgerRow) { c.counts[Output] += n }
	}
	for _, tt := range []struct {
		want   Verdict
		inject func(c *dailyCharge, r *LedgerRow) // changes the invoice or the ledger for that day
		needs  int
	}{
		{Matched, func(*dailyCharge, *LedgerRow) {}, 0},
		{Price, func(c *dailyCharge, _ *LedgerRow) { c.price[Output]++ }, formatHasTokens | formatHasCosts},
		{Tier, func(c *dailyCharge, _ *LedgerRow) { c.price[Output] *= 2; c.tier = "-priority" }, formatHasTokens | formatHasCosts | formatHasServiceTiers},
		{MissingOurs, more(700), formatHasTokens},
		{MissingTheirs, more(-700), formatHasTokens},
		{CachedSplit, func(c *dailyCharge, _ *LedgerRow) { c.counts[CacheRead] -= 5; c.counts[Prompt] += 5 }, formatHasTokens},
		{Unknown, func(c *dailyCharge, r *LedgerRow) {
			c.counts[Output] += 16
			r.Unknown, r.UnknownCost = 14, bulkhead.TotalOf(200_000_000)
		}, formatHasTokens | formatHasCosts},
		{MissingOurs, func(c *dailyCharge, r *LedgerRow) { // The difference exceeds the maximum cost of the interrupted attempts.
			c.counts[Output] += 700
			r.Unknown, r.UnknownCost = 14, bulkhead.TotalOf(200_000_000)
		}, formatHasTokens | formatHasCosts},
		{Bounded, func(c *dailyCharge, r *LedgerRow) { c.counts[Output] += 9_000_000; r.Suspect = 1 }, formatHasTokens},
		{Estimated, func(c *dailyCharge, r *LedgerRow) { c.counts[Output] -= 30; r.Estimated = 100 }, formatHasTokens},
		{MissingTheirs, func(c *dailyCharge, r *LedgerRow) { c.counts[Output] -= 700; r.Estimated = 100 }, formatHasTokens},
		{Unpriced, func(_ *dailyCharge, r *LedgerRow) {
			r.Unpriced = 1
			r.Cost = bulkhead.Total{}
			r.Currency = ""
		}, formatHasTokens | formatHasCosts},
		{Currency, func(_ *dailyCharge, r *LedgerRow) { r.Currency = "EUR" }, formatHasTokens | formatHasCosts},
	} {
		for name, export := range invoiceRenderersByFormat {
			if capabilitiesByFormat[name]&tt.needs != tt.needs {
				continue
			}
			if testing.Short() && tt.want != Matched && name != "AWS's CUR" && name != "OpenAI's costs" {
				continue
			}
			bills := novemberCharges()
			rows := ledgerRowsOf(bills)
			for i := range bills {
				if bills[i].model == model && bills[i].day == day {
					tt.inject(&bills[i], &rows[i])
				}
			}
			checkOnlyDifference(t, name, compare(t, rows, export(bills)), tt.want, model, day)
		}
	}
}

// checkOnlyDifference verifies that the only difference in findings has the given verdict, model and day.
func checkOnlyDifference(t *testing.T, format string, findings []Finding, verdict Verdict, model, day string) {
	t.Helper()
	mayCostTheSame := verdict == Currency || verdict == CachedSplit
	got := 0
	for _, f := range findings {
		if f.Verdict == Matched && !strings.HasPrefix(strings.TrimPrefix(f.DiffPercent, "-"), "0.") {
			t.Errorf("%s: a matched finding is off by %s%%: %+v", format, f.DiffPercent, f)
		}
		if f.Verdict.OK() {
			continue
		}
		got++
		if f.Verdict != verdict || normalizeModelName(f.Model) != normalizeModelName(model) || f.First != day || f.Last != day || f.Reason == "" {
			t.Errorf("%s: got %+v, want %s for %s on %s", format, f, verdict, model, day)
		}
		if f.DiffPercent == "0.00" && !mayCostTheSame {
			t.Errorf("%s: the %s finding shows no difference: %+v", format, verdict, f)
		}
	}
	want := 1
	switch verdict {
	case Matched:
		want = 0
	case Currency: // Each currency has its own finding.
		want = 2
	}
	if got != want {
		t.Errorf("%s, %s: got %d differences, want %d", format, verdict, got, want)
	}
}

func TestInvoiceMismatchesSpanningDaysOrFilesAreClassified(t *testing.T) {
	t.Parallel()
	verdicts := func(all []Finding) (out []string) {
		for _, f := range all {
			if f.Verdict != Matched {
				out = append(out, fmt.Sprintf("%s %s %s %d %s", f.Model, f.Verdict, f.First, f.Days, f.Reason))
			}
		}
		return out
	}
	expect := func(what string, got []Finding, want ...string) {
		t.Helper()
		if s := verdicts(got); !slices.EqualFunc(s, want, strings.HasPrefix) {
			t.Errorf("%s: %q", what, s)
		}
	}
	bills := novemberCharges()
	rows := ledgerRowsOf(bills)
	bills[10].counts[Output] -= 40 // the same model a day later
	bills[12].counts[Output] += 40
	expect("moved", compare(t, rows, invoiceRenderersByFormat["OpenAI's activity"](bills)), "gpt-4o-2024-08-06 clock 2026-11-06 2")

	bills = novemberCharges()
	file := invoiceRenderersByFormat["OpenAI's activity"](bills)
	lines := strings.SplitAfter(file, "\n")
	expect("twice", compare(t, rows, file+lines[4]), "gpt-4o-2024-08-06 duplicate 2026-11-02 1 the file has 1 duplicate rows")

	expect("tokens and costs in separate files",
		compare(t, rows, invoiceRenderersByFormat["Anthropic's usage API"](bills), invoiceRenderersByFormat["Anthropic's costs API"](bills)))
	costlier := novemberCharges()
	for i := range costlier {
		costlier[i].price[Output] += int64(i%2) * 3
	}
	expect("the price of one model",
		compare(t, rows, invoiceRenderersByFormat["Anthropic's usage API"](bills), invoiceRenderersByFormat["Anthropic's costs API"](costlier)),
		"claude-sonnet-4-5-20250929 price 2026-11-01 30 the same tokens cost 1.111 times the recorded amount")

	file = invoiceRenderersByFormat["OpenAI's costs"](bills) +
		"2026-11-01,0.25,usd,1,calls,file search tool calls\n2026-11-01,0E-6176,usd,0,tokens,\"o9, input\"\n"
	expect("a tool, and a model of the ledger", compare(t, append(rows, LedgerRow{Day: "2026-11-01", Model: "gpt-5", Input: 1}), file),
		"file search tool calls only in cost 2026-11-01 1 a charge that is not for a model", "gpt-5 missing theirs")

	searches := ledgerRowsOf(bills)
	searches[0].Cost = searches[0].Cost.Plus(bulkhead.TotalOf(30_000_000_000))
	expect("searches for a model",
		compare(t, searches, invoiceRenderersByFormat["OpenAI's costs"](bills)+"2026-11-01,0.03,usd,3,calls,\"gpt-4o-2024-08-06, web search\"\n"))

	f, err := Read(strings.NewReader(invoiceRenderersByFormat["OpenAI's activity"](bills[:20])))
	if err != nil {
		t.Fatal(err)
	}
	r := Compare([]*File{f}, ledgerRowsOf(bills)[:22], time.Date(2026, 11, 11, 9, 0, 0, 0, time.UTC))
	expect("not complete yet", r.Findings, "claude-sonnet-4-5-20250929 early 2026-11-11", "gpt-4o-2024-08-06 early 2026-11-11")
}

// Invoice lines of cloud services unrelated to AI models are left out of the comparison, but counted.
func TestInvoiceCreditsAndTaxesAreListedSeparatelyFromModelUsage(t *testing.T) {
	t.Parallel()
	google := `{"service":{"description":"Vertex AI"},"sku":{"description":"Gemini 2.5 Pro Text Output - Predictions"},"usage_start_time":"2026-11-01 08:00:00 UTC","cost":2.5,"currency":"USD","usage":{"amount":100,"unit":"count"},` +
		`"credits":[{"name":"trial","amount":-0.5},{"name":"more","amount":-0.25}],"cost_type":"regular"}`
	aws := strings.SplitAfterN(invoiceRenderersByFormat["AWS's CUR"](nil), "\n", 2)[0] +
		"Tax,AmazonBedrock,2026-11-01T00:00:00.000Z,USE1-Claude4.5Sonnet-input-tokens,1,,0.19,USD,us-east-1\n"
	for file, want := range map[string]string{google: "credits -0.75, Gemini 2.5 Pro Text Output - Predictions 2.50",
		aws: "Tax USE1-Claude4.5Sonnet-input-tokens 0.19"} {
		f, err := Read(strings.NewReader(file))
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, l := range f.Lines {
			got = append(got, l.Model+l.Item+" "+l.Cost.FloatString(2))
		}
		if s := strings.Join(got, ", "); s != want {
			t.Errorf("got %q, want %q", s, want)
		}
	}
	f, err := Read(strings.NewReader(invoiceRenderersByFormat["Google's export"](novemberCharges())))
	if err != nil || f.Skipped != 1 || f.SkippedCost["USD"].String() != "100.00" {
		t.Errorf("%+v, %v", f, err)
	}
}

func TestRoundingIsDistinguishedFromPriceDifference(t *testing.T) {
	t.Parallel()
	cost, _ := bulkhead.ParseTotal("0.0549")
	rows := []LedgerRow{{Day: "2026-11-01", Currency: "USD", Model: "gpt-5", Input: 10, Cost: cost}}
	for amount, want := range map[string]Verdict{"0.05": Rounding, "0.06": Rounding, "0.0549": Matched, "0.07": Price, "0.0559": Price} {
		file := "start_time_iso,amount_value,amount_currency,quantity,line_item\n2026-11-01," + amount + ",usd,10,\"gpt-5, input\"\n"
		if got := compare(t, rows, file); len(got) != 1 || got[0].Verdict != want {
			t.Errorf("%s: %+v", amount, got)
		}
	}
}

func TestInvoiceCostsAreComparedSeparatelyPerCurrency(t *testing.T) {
	t.Parallel()
	const dollars, euros = "2026-11-01,3,usd,10,\"gpt-5, input\"\n", "2026-11-01,2,eur,5,\"gpt-5, input\"\n"
	row := func(currency string, tokens int64, cost bulkhead.Money) LedgerRow {
		return LedgerRow{Day: "2026-11-01", Model: "gpt-5", Currency: currency, Input: tokens, Cost: bulkhead.TotalOf(cost * 1e12)}
	}
	inDollars, inEuros := row("USD", 10, 3), row("EUR", 5, 2)
	for _, tt := range []struct {
		file string
		rows []LedgerRow
		want string
	}{
		{dollars + euros, []LedgerRow{inDollars, inEuros}, "matched 3.00 3.00 USD, matched 2.00 2.00 EUR"},
		{dollars, []LedgerRow{inDollars, inEuros}, "currency 3.00 3.00 USD, currency - 2.00 EUR"},
		{euros, []LedgerRow{inDollars}, "currency - 3.00 USD, currency 2.00 - EUR"},
		{euros, []LedgerRow{row("USD", 5, 2)}, "currency 2.00 - EUR, currency - 2.00 USD"},
		{dollars + euros, []LedgerRow{inDollars, row("EUR", 5, 1)}, "price 3.00 3.00 USD, price 2.00 1.00 EUR"},
	} {
		var got []string
		for _, f := range compare(t, tt.rows, "start_time_iso,amount_value,amount_currency,quantity,line_item\n"+tt.file) {
			text := fmt.Sprintf("%s %v %v %s", f.Verdict, f.InvoiceCost, f.LedgerCost, f.Currency)
			got = append(got, strings.ReplaceAll(text, "<nil>", "-"))
		}
		if s := strings.Join(got, ", "); s != tt.want {
			t.Errorf("got %s, want %s", s, tt.want)
		}
	}
}

func TestSpellingsOfOneModelNormalizeToTheSameName(t *testing.T) {
	t.Parallel()
	groups := [][]string{
		{"claude-sonnet-4-5-20250929", "Claude Sonnet 4.5", "us.anthropic.claude-sonnet-4-5-20250929-v1:0",
			"anthropic/claude-sonnet-4.5", "USE1-Claude4.5Sonnet-input-tokens", "USW2-Claude4.5Sonnet-cache-read-input-token-count"},
		{"claude-sonnet-4-20250514", "Claude Sonnet 4"},
		{"gpt-4o", "gpt-4o-2024-08-06", "gpt 4o 0806 Inp glbl Tokens", "gpt-4o-2024-11-20"},
		{"gpt-4o-mini", "gpt-4o-mini-2024-07-18", "gpt-4o-mini-0718-Outp-regnl Tokens"},
		{"gpt-4.1-mini", "gpt 4.1 mini cached Inp Data Zone 1M Tokens"},
		{"mistral.mistral-large-2402-v1:0", "mistral-large"},
		{"o3-mini"}, {"o3"}, {"llama-3-8b"}, {"llama-3-3-8b", "meta.llama3-3-8b"},
	}
	keys := map[string]string{}
	for _, names := range groups {
		for _, name := range names {
			if normalizeModelName(name) != normalizeModelName(names[0]) {
				t.Errorf("%q is %q, and %q is %q", name, normalizeModelName(name), names[0], normalizeModelName(names[0]))
			}
		}
		if other, ok := keys[normalizeModelName(names[0])]; ok {
			t.Errorf("%q and %q have the same key", other, names[0])
		}
		keys[normalizeModelName(names[0])] = names[0]
	}
}

func TestInvoiceUnitsSuchAs1KTokensAreParsedAsTokenCounts(t *testing.T) {
	t.Parallel()
	for unit, want := range map[string]int64{"": 1, "Tokens": 1, "1K tokens": 1_000,
		"1M": 1_000_000, "10 Million": 10_000_000, "100 Thousand": 100_000} {
		if got := tokensPerUnit(unit); got.Cmp(big.NewRat(want, 1)) != 0 {
			t.Errorf("%q is %s", unit, got)
		}
	}
}

func TestInvoiceParseErrorsNameLineAndColumn(t *testing.T) {
	t.Parallel()
	for file, want := range map[string]string{
		`{"object":"page","data":[],"has_more":true}`: "object 2: a page is missing",
		`{"usage_start_time":"2026-11-01 08:00:00 UTC","sku":{"description":"Gemini 2.5 Pro Text Input - Predictions"},"usage":{"amount":null,"unit":"count"},"cost":1}`: "object 1: usage.amount is empty",
		"{\"a\":1}\n{\"b\":": "object 1: unknown file format",
		"a,b\n1,2\n":         "unknown file format; the supported formats are OpenAI's usage, ",
		"start_time_iso,amount_value,line_item\n2026-11-01,0.5,\n":                                       "line 2: line_item is empty: export the costs grouped by line item",
		"start_time_iso,amount_value,line_item\n2026-11-01,1/2,x\n":                                      `line 2: amount_value: "1/2": expected a number`,
		"start_time_iso,amount_value,line_item\nyesterday,1,x\n":                                         `line 2: start_time_iso: "yesterday": expected a day`,
		"usage_date_utc,model_version,usage_input_tokens_no_cache\n2026-11-01,m,1\n2026-11-01,m,1.5\n":   `line 3: usage_input_tokens_no_cache: "1.5": expected a whole number`,
		"start_time_iso,amount_value,line_item\n2026-11-01,1e999999,x\n":                                 `line 2: amount_value: "1e999999": expected a number`,
		"usage_date_utc,model_version,usage_input_tokens_no_cache\n2026-11-01,m,9223372036854775807\n":   `line 2: usage_input_tokens_no_cache: "9223372036854775807": expected fewer tokens`,
		"chargeperiodstart,billedcost,x_skumetername,consumedquantity\n2026-11-01,1,input tokens,1e30\n": `line 2: ConsumedQuantity: "1e30": expected fewer tokens`,
	} {
		if _, err := Read(strings.NewReader(file)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", file, err, want)
		}
	}
}
