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

// Meter is a category of tokens that all providers count and price separately.
type Meter int

// The categories of tokens that providers price separately.
const (
	Prompt     Meter = iota // input tokens that were neither read from nor written to a cache
	CacheRead               // input tokens read from a cache
	CacheWrite              // input tokens written to a cache
	Output                  // generated tokens, including reasoning tokens
	numTokenCategories
)

// Counts holds the number of tokens in each category, indexed by Meter.
type Counts [numTokenCategories]int64

// Line is a line item of a usage or cost file that an AI provider has exported.
type Line struct {
	Day         string // YYYY-MM-DD in UTC
	Model       string // as the provider spells it; if empty, Item describes the charge
	Item        string
	Tier        string // service tier, region and similar attributes; empty for the defaults
	Counts      Counts
	HasTokens   bool     // the line has token counts
	Cost        *big.Rat // nil if the file has no costs
	Rounding    *big.Rat // upper bound of the rounding error in Cost; nil means 0
	Currency    string   // such as USD
	IsDuplicate bool     // an identical row occurs earlier in the file

	credit         *big.Rat // credits that the provider grants in addition to Cost
	isNonAIService bool     // the line belongs to a cloud service that has no models
}

// fileFormat describes one type of file that a provider exports.
type fileFormat struct {
	name                  string
	requiredColumns       []string // a file that has all these columns is of this format
	daysUntilUsageIsFinal int      // number of days during which the provider may still add usage to a day
	parse                 func(*row) (Line, error)
}

// awsRequiredColumns are the columns by which AWS's cost and usage report is recognized.
var awsRequiredColumns = []string{"line_item_usage_type", "line_item_usage_amount", "line_item_unblended_cost"}

// fileFormats lists the supported formats in the order in which they are tried. The column names come
// from the providers' documentation and from exports made in 2026.
var fileFormats = [...]fileFormat{
	{"OpenAI's usage", []string{"num_model_requests", "model", "input_tokens"}, 1, parseOpenAIUsage},
	{"OpenAI's costs by line item", []string{"amount_value", "line_item"}, 2, parseOpenAICosts},
	{"Anthropic's usage", []string{"usage_date_utc", "model_version", "usage_input_tokens_no_cache"}, 1, parseAnthropicUsage},
	{"Anthropic's usage report", []string{"starting_at", "model", "uncached_input_tokens"}, 1, parseAnthropicUsage},
	{"Anthropic's costs", []string{"usage_date_utc", "token_type", "cost_usd"}, 2, parseAnthropicCosts},
	{"Anthropic's cost report", []string{"starting_at", "amount", "cost_type"}, 2, parseAnthropicCostReport},
	{"FOCUS of Azure, AWS and Google", []string{"ChargePeriodStart", "BilledCost", "ConsumedQuantity"}, 2, cloudBillingColumns{
		day: "ChargePeriodStart", cost: "BilledCost", currency: "BillingCurrency", category: "ChargeCategory", region: "RegionId",
		services:           []string{"ServiceName", "ServiceCategory"},
		chargeDescriptions: []string{"x_SkuMeterName", "x_UsageType", "SkuMeter", "ChargeDescription"},
		quantity:           "ConsumedQuantity", units: []string{"ConsumedUnit", "PricingUnit"},
	}.parse},
	{"AWS's cost and usage report", awsRequiredColumns, 2, cloudBillingColumns{
		day: "line_item_usage_start_date", cost: "line_item_unblended_cost", currency: "line_item_currency_code",
		category: "line_item_line_item_type", region: "product_region_code",
		services: []string{"line_item_product_code", "product_product_name"}, chargeDescriptions: []string{"line_item_usage_type"},
		quantity: "line_item_usage_amount", units: []string{"pricing_unit"},
	}.parse},
	{"Google's billing export", []string{"usage_start_time", "sku.description", "usage.amount", "cost"}, 5, cloudBillingColumns{
		day: "usage_start_time", cost: "cost", currency: "currency", category: "cost_type", region: "location.region",
		services: []string{"service.description"}, chargeDescriptions: []string{"sku.description"},
		quantity: "usage.amount", units: []string{"usage.unit"},
	}.parse},
}

func parseOpenAIUsage(r *row) (l Line, err error) {
	if l.Model = r.text("model"); l.Model == "" {
		if r.tokenCount("num_model_requests") > 0 {
			return l, errors.New("model is empty: export the usage grouped by model")
		}
		return l, nil // a day without requests
	}
	l.Day = r.day("start_time_iso", "start_time")
	l.Tier = r.serviceTier("service_tier")
	l.HasTokens = true
	if r.text("batch") == "true" {
		l.Tier = "batch"
	}
	l.Counts[CacheRead] = r.tokenCount("input_cached_tokens")
	l.Counts[CacheWrite] = r.tokenCount("input_cache_write_tokens")
	l.Counts[Prompt] = r.tokenCount("input_tokens") - l.Counts[CacheRead] - l.Counts[CacheWrite]
	l.Counts[Output] = r.tokenCount("output_tokens")
	return l, nil
}

func parseOpenAICosts(r *row) (l Line, err error) {
	if r.text("amount_value") == "" {
		return l, nil // a day without requests
	}
	l.Day, l.Item = r.day("start_time_iso", "start_time"), r.text("line_item")
	r.setCost(&l, r.text("amount_currency"), "amount_value")
	if l.Item == "" {
		return l, errors.New("line_item is empty: export the costs grouped by line item")
	}
	if i := strings.LastIndex(l.Item, ", "); i > 0 {
		l.Model = l.Item[:i]
		// A quantity that names no token category counts searches, seconds or other units.
		if m, ok := parseTokenCategory(l.Item[i:]); ok && r.text("quantity") != "" {
			l.HasTokens, l.Counts[m] = true, r.tokenCount("quantity")
		}
	}
	return l, nil
}

func parseAnthropicUsage(r *row) (l Line, err error) {
	l = Line{Day: r.day("usage_date_utc", "starting_at"), Model: r.text("model_version", "model"), HasTokens: true}
	l.Tier = r.serviceTier("service_tier", "context_window", "inference_geo")
	l.Counts[Prompt] = r.tokenCount("usage_input_tokens_no_cache", "uncached_input_tokens")
	l.Counts[CacheRead] = r.tokenCount("usage_input_tokens_cache_read", "cache_read_input_tokens")
	l.Counts[CacheWrite] = r.tokenCount("usage_input_tokens_cache_write_5m", "cache_creation.ephemeral_5m_input_tokens") +
		r.tokenCount("usage_input_tokens_cache_write_1h", "cache_creation.ephemeral_1h_input_tokens")
	l.Counts[Output] = r.tokenCount("usage_output_tokens", "output_tokens")
	if l.Model == "" && l.Counts != (Counts{}) {
		return l, errors.New("model is empty: fetch the usage grouped by model")
	}
	return l, nil
}

func parseAnthropicCosts(r *row) (l Line, err error) {
	l = Line{Day: r.day("usage_date_utc"), Model: r.text("model"), Item: r.text("cost_type")}
	r.setCost(&l, "USD", "cost_usd")
	return l, nil
}

// parseAnthropicCostReport parses a row of Anthropic's cost API, whose amounts are in cents.
func parseAnthropicCostReport(r *row) (l Line, err error) {
	l = Line{Day: r.day("starting_at"), Model: r.text("model"), Item: r.text("cost_type")}
	l.Tier = r.serviceTier("service_tier", "context_window", "inference_geo")
	r.setCost(&l, r.text("currency"), "amount")
	if l.Cost == nil {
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

// defaultServiceTiers lists the values with which providers denote the standard service tier or region.
var defaultServiceTiers = []string{"", "standard", "default", "auto", "global", "not_available", "0-200k"}

// serviceTier joins the values of the columns, omitting defaultServiceTiers.
func (r *row) serviceTier(columns ...string) string {
	var parts []string
	for _, c := range columns {
		if s := strings.ToLower(r.text(c)); !slices.Contains(defaultServiceTiers, s) {
			parts = append(parts, s)
		}
	}
	return strings.Join(parts, " ")
}

// cloudBillingColumns names the columns of a cloud vendor's billing export. Such an export describes each charge in
// free text, such as "gpt 4o 0513 Inp glbl Tokens", "USE1-Claude4.5Sonnet-input-tokens" or
// "Gemini 2.5 Flash GA Text Input - Predictions".
type cloudBillingColumns struct {
	day, cost, currency, category, region string
	services, chargeDescriptions          []string
	quantity                              string
	units                                 []string // the unit of the quantity, such as "1K tokens"
}

var (
	aiServiceNamePattern = regexp.MustCompile(
		`(?i)bedrock|openai|foundry|vertex|gemini|claude|anthropic|generative|agent platform|ai and machine learning`)
	serviceTierPattern = regexp.MustCompile(
		`(?i)\b(batch|flex|priority|provisioned|long|regional|regnl|data zone|dzone|latency.optimized)\b`)
)

// parse converts a row to a Line. Taxes, credits and charges that are not counted in tokens become
// items without a model.
func (c cloudBillingColumns) parse(r *row) (l Line, err error) {
	l.Day = r.day(c.day)
	r.setCost(&l, r.text(c.currency), c.cost)
	for i := 0; ; i++ { // Only Google lists credits within a row.
		given, _ := r.number(fmt.Sprintf("credits.%d.amount", i))
		if given == nil {
			break
		}
		l.credit = given.Add(given, cmp.Or(l.credit, new(big.Rat)))
	}

	category := r.text(c.category)
	meter := r.text(c.chargeDescriptions...)
	unit := r.text(c.units...)
	description := strings.ToLower(meter + " " + unit)
	m, hasMeter := parseTokenCategory(meter)
	isUsage := slices.Contains([]string{"", "usage", "regular"}, strings.ToLower(category))
	countsTokens := strings.Contains(description, "token") || strings.Contains(description, "predictions count")
	if !hasMeter || !isUsage || !countsTokens {
		isModelService := func(column string) bool { return aiServiceNamePattern.MatchString(r.text(column)) }
		l.Item = strings.TrimSpace(category + " " + meter)
		l.isNonAIService = !aiServiceNamePattern.MatchString(meter) && !slices.ContainsFunc(c.services, isModelService)
		return l, nil
	}
	l.Model, l.HasTokens = meter, true
	l.Tier = strings.ToLower(strings.TrimSpace(strings.Join(serviceTierPattern.FindAllString(meter, -1), " ") + " " +
		r.serviceTier(c.region)))
	n, _ := r.number(c.quantity)
	if n == nil {
		return l, errors.New(c.quantity + " is empty")
	}
	n.Mul(n, tokensPerUnit(unit)).Add(n, big.NewRat(1, 2))
	l.Counts[m] = r.toTokenCount(c.quantity, new(big.Int).Div(n.Num(), n.Denom()))
	return l, nil
}

var tokenUnitPattern = regexp.MustCompile(`(?i)^([0-9]{1,9})? ?(k|m|thousand|million)?\b`)

// tokensPerUnit returns the number of tokens in a unit such as "1K tokens" or "1000000".
func tokensPerUnit(unit string) *big.Rat {
	part := tokenUnitPattern.FindStringSubmatch(strings.TrimSpace(unit))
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

// parseTokenCategory returns the token category, such as cache reads, that text describes. It recognizes the
// providers' terms and abbreviations.
func parseTokenCategory(text string) (m Meter, ok bool) {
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
