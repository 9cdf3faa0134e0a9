package invoice

import (
	"cmp"
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strings"
)

// Meter is what providers count and charge apart in requests of every kind.
type Meter int

// The meters.
const (
	Prompt     Meter = iota // tokens of prompts, neither read from nor written to a cache
	CacheRead               // tokens of prompts that were read from a cache
	CacheWrite              // tokens of prompts that were written to a cache
	Output                  // generated tokens, those of reasoning too
	meters
)

// Counts has the tokens of each meter.
type Counts [meters]int64

// Line is a position of a provider's file.
type Line struct {
	Day         string // YYYY-MM-DD in UTC
	Model       string // as the provider writes it; "" = no model, Item says what was charged
	Item        string
	Tier        string // service tier, region and the like, if they are not the usual ones
	Counts      Counts
	HasTokens   bool     // the file has tokens
	Cost        *big.Rat // nil = the file has no money
	Rounding    *big.Rat // Cost differs by less from what was summed; nil = 0
	Currency    string   // such as USD
	IsDuplicate bool     // the file has the same row before this one

	credit  *big.Rat // what the provider gives back, beside Cost
	foreign bool     // of a service that has no models
}

// kind is a kind of file that providers export.
type kind struct {
	name    string
	columns []string // by which it is recognised
	delay   int      // days in which the provider may still add to a day
	read    func(*row) (Line, error)
}

// kinds are tried in their order. The columns are those of the providers' documents and of exports
// of 2026.
var kinds = [...]kind{
	{"OpenAI's usage", []string{"num_model_requests", "model", "input_tokens"}, 1, openAIUsage},
	{"OpenAI's costs by line item", []string{"amount_value", "line_item"}, 2, openAICosts},
	{"Anthropic's usage", []string{"usage_date_utc", "model_version", "usage_input_tokens_no_cache"}, 1, anthropicUsage},
	{"Anthropic's usage report", []string{"starting_at", "model", "uncached_input_tokens"}, 1, anthropicUsage},
	{"Anthropic's costs", []string{"usage_date_utc", "token_type", "cost_usd"}, 2, anthropicCosts},
	{"Anthropic's cost report", []string{"starting_at", "amount", "cost_type"}, 2, anthropicReport},
	{"FOCUS of Azure, AWS and Google", []string{"ChargePeriodStart", "BilledCost", "ConsumedQuantity"}, 2, cloud{
		day: "ChargePeriodStart", cost: "BilledCost", currency: "BillingCurrency", category: "ChargeCategory", region: "RegionId",
		services: []string{"ServiceName", "ServiceCategory"}, meters: []string{"x_SkuMeterName", "x_UsageType", "SkuMeter", "ChargeDescription"},
		quantity: "ConsumedQuantity", units: []string{"ConsumedUnit", "PricingUnit"},
	}.read},
	{"AWS's cost and usage report", []string{"line_item_usage_type", "line_item_usage_amount", "line_item_unblended_cost"}, 2, cloud{
		day: "line_item_usage_start_date", cost: "line_item_unblended_cost", currency: "line_item_currency_code", category: "line_item_line_item_type", region: "product_region_code",
		services: []string{"line_item_product_code", "product_product_name"}, meters: []string{"line_item_usage_type"},
		quantity: "line_item_usage_amount", units: []string{"pricing_unit"},
	}.read},
	{"Google's billing export", []string{"usage_start_time", "sku.description", "usage.amount", "cost"}, 5, cloud{
		day: "usage_start_time", cost: "cost", currency: "currency", category: "cost_type", region: "location.region",
		services: []string{"service.description"}, meters: []string{"sku.description"},
		quantity: "usage.amount", units: []string{"usage.unit"},
	}.read},
}

func openAIUsage(r *row) (l Line, err error) {
	if l.Model = r.text("model"); l.Model == "" {
		if r.count("num_model_requests") > 0 {
			return l, errors.New("model is empty: export the usage grouped by model")
		}
		return l, nil // a day without requests
	}
	l.Day, l.HasTokens, l.Tier = r.day("start_time_iso", "start_time"), true, r.tier("service_tier")
	if r.text("batch") == "true" {
		l.Tier = "batch"
	}
	l.Counts[CacheRead] = r.count("input_cached_tokens")
	l.Counts[CacheWrite] = r.count("input_cache_write_tokens")
	l.Counts[Prompt] = r.count("input_tokens") - l.Counts[CacheRead] - l.Counts[CacheWrite]
	l.Counts[Output] = r.count("output_tokens")
	return l, nil
}

func openAICosts(r *row) (l Line, err error) {
	if r.text("amount_value") == "" {
		return l, nil // a day without requests
	}
	l.Day, l.Item = r.day("start_time_iso", "start_time"), r.text("line_item")
	r.cost(&l, r.text("amount_currency"), "amount_value")
	if l.Item == "" {
		return l, errors.New("line_item is empty: export the costs grouped by line item")
	}
	if i := strings.LastIndex(l.Item, ", "); i > 0 {
		l.Model = l.Item[:i]
		if m, ok := meterOf(l.Item[i:]); ok && r.text("quantity") != "" { // others are searches, seconds and the like
			l.HasTokens, l.Counts[m] = true, r.count("quantity")
		}
	}
	return l, nil
}

func anthropicUsage(r *row) (l Line, err error) {
	l = Line{Day: r.day("usage_date_utc", "starting_at"), Model: r.text("model_version", "model"), HasTokens: true}
	l.Tier = r.tier("service_tier", "context_window", "inference_geo")
	l.Counts[Prompt] = r.count("usage_input_tokens_no_cache", "uncached_input_tokens")
	l.Counts[CacheRead] = r.count("usage_input_tokens_cache_read", "cache_read_input_tokens")
	l.Counts[CacheWrite] = r.count("usage_input_tokens_cache_write_5m", "cache_creation.ephemeral_5m_input_tokens") +
		r.count("usage_input_tokens_cache_write_1h", "cache_creation.ephemeral_1h_input_tokens")
	l.Counts[Output] = r.count("usage_output_tokens", "output_tokens")
	if l.Model == "" && l.Counts != (Counts{}) {
		return l, errors.New("model is empty: fetch the usage grouped by model")
	}
	return l, nil
}

func anthropicCosts(r *row) (l Line, err error) {
	l = Line{Day: r.day("usage_date_utc"), Model: r.text("model"), Item: r.text("cost_type")}
	r.cost(&l, "USD", "cost_usd")
	return l, nil
}

// anthropicReport reads amounts in cents.
func anthropicReport(r *row) (l Line, err error) {
	l = Line{Day: r.day("starting_at"), Model: r.text("model"), Item: r.text("cost_type"), Tier: r.tier("service_tier", "context_window", "inference_geo")}
	if r.cost(&l, r.text("currency"), "amount"); l.Cost == nil {
		return l, errors.New("amount is empty")
	}
	l.Cost.Quo(l.Cost, big.NewRat(100, 1))
	if l.Rounding != nil {
		l.Rounding.Quo(l.Rounding, big.NewRat(100, 1))
	}
	if l.Item == "" && l.Cost.Sign() != 0 {
		return l, errors.New("cost_type is empty: fetch the costs grouped by description")
	}
	return l, nil
}

// tier returns what the columns say beside the usual values.
func (r *row) tier(columns ...string) string {
	var parts []string
	for _, c := range columns {
		if s := strings.ToLower(r.text(c)); !slices.Contains([]string{"", "standard", "default", "auto", "global", "not_available", "0-200k"}, s) {
			parts = append(parts, s)
		}
	}
	return strings.Join(parts, " ")
}

// cloud has the columns of a cloud's file. Its meters are texts such as "gpt 4o 0513 Inp glbl Tokens",
// "USE1-Claude4.5Sonnet-input-tokens" or "Gemini 2.5 Flash GA Text Input - Predictions".
type cloud struct {
	day, cost, currency, category, region string
	services, meters                      []string
	quantity                              string
	units                                 []string // how many tokens a quantity of 1 has
}

var (
	withModels = regexp.MustCompile(`(?i)bedrock|openai|foundry|vertex|gemini|claude|anthropic|generative|agent platform|ai and machine learning`)
	tiers      = regexp.MustCompile(`(?i)\b(batch|flex|priority|provisioned|long|regional|regnl|data zone|dzone|latency.optimized)\b`)
)

// read returns a line. Taxes, credits and what is not counted in tokens are items.
func (c cloud) read(r *row) (l Line, err error) {
	l.Day = r.day(c.day)
	r.cost(&l, r.text(c.currency), c.cost)
	for i := 0; ; i++ { // only Google has them in the row
		given, _ := r.number(fmt.Sprintf("credits.%d.amount", i))
		if given == nil {
			break
		}
		l.credit = given.Add(given, cmp.Or(l.credit, new(big.Rat)))
	}
	category, meter, unit := r.text(c.category), r.text(c.meters...), r.text(c.units...)
	m, ok := meterOf(meter)
	ok = ok && slices.Contains([]string{"", "usage", "regular"}, strings.ToLower(category))
	if counts := strings.ToLower(meter + " " + unit); !ok || !strings.Contains(counts, "token") && !strings.Contains(counts, "predictions count") {
		l.Item = strings.TrimSpace(category + " " + meter)
		l.foreign = !withModels.MatchString(meter) && !slices.ContainsFunc(c.services, func(s string) bool { return withModels.MatchString(r.text(s)) })
		return l, nil
	}
	l.Model, l.HasTokens = meter, true
	l.Tier = strings.ToLower(strings.TrimSpace(strings.Join(tiers.FindAllString(meter, -1), " ") + " " + r.tier(c.region)))
	n, _ := r.number(c.quantity)
	if n == nil {
		return l, errors.New(c.quantity + " is empty")
	}
	n.Mul(n, unitOf(unit)).Add(n, big.NewRat(1, 2))
	l.Counts[m] = r.tokens(c.quantity, new(big.Int).Div(n.Num(), n.Denom()))
	return l, nil
}

var unitPattern = regexp.MustCompile(`(?i)^([0-9]{1,9})? ?(k|m|thousand|million)?\b`)

func unitOf(unit string) *big.Rat {
	part := unitPattern.FindStringSubmatch(strings.TrimSpace(unit))
	n := big.NewRat(1, 1)
	if part == nil {
		return n
	}
	if part[1] != "" {
		n.SetString(part[1])
	}
	switch strings.ToLower(part[2]) {
	case "k", "thousand":
		n.Mul(n, big.NewRat(1_000, 1))
	case "m", "million":
		n.Mul(n, big.NewRat(1_000_000, 1))
	}
	return n
}

// meterOf returns the meter that a text names, in the words and short forms of providers.
func meterOf(text string) (m Meter, ok bool) {
	text = strings.ToLower(text)
	has := func(words ...string) bool {
		return slices.ContainsFunc(words, func(w string) bool { return strings.Contains(text, w) })
	}
	switch {
	case has("cache", "caching", "cchd") && has("write", "creation"):
		return CacheWrite, true
	case has("cache", "caching", "cchd"):
		return CacheRead, true
	case has("output", "outp", "completion"):
		return Output, true
	case has("input", "inp", "prompt"):
		return Prompt, true
	}
	return 0, false
}
