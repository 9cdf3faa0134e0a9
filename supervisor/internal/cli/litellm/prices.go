package litellm

import (
	"errors"
	"fmt"
	"maps"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

const (
	tokensPerPrice = 1_000_000         // the Per of converted prices
	picosPerUnit   = 1_000_000_000_000 // the resolution of bulkhead.Money
)

// usageClassByPriceField maps LiteLLM's fields for the price of one token or unit to Bulkhead's usage classes.
var usageClassByPriceField = map[string]string{
	"input_cost_per_token":                      "input",
	"output_cost_per_token":                     "output",
	"output_cost_per_reasoning_token":           "reasoning",
	"cache_read_input_token_cost":               "cache_read",
	"cache_creation_input_token_cost":           "cache_write",
	"cache_creation_input_token_cost_above_1hr": "cache_write_hour",
	"input_cost_per_audio_token":                "audio_input",
	"output_cost_per_audio_token":               "audio_output",
	"input_cost_per_image_token":                "image_input",
	"output_cost_per_image_token":               "image_output",
	"output_cost_per_image":                     "images",
	"input_cost_per_second":                     "audio_seconds",
	"input_cost_per_character":                  "characters",
	"input_cost_per_query":                      "search_units",
}

var (
	// priceFieldPattern matches the names of fields that might affect the price.
	priceFieldPattern = regexp.MustCompile("cost|pric|multiplier")
	// priceFieldSuffixPattern splits a field name into its base name, prompt size threshold and service tier.
	priceFieldSuffixPattern = regexp.MustCompile(`^(.+?)(?:_above_(\d+)k_tokens)?(?:_(batches|fast|flex|priority))?$`)
)

// multiplierField holds factors by which a service tier raises all token prices, such as {"us": 1.1, "fast": 2}.
const multiplierField = "provider_specific_entry"

// ErrNoUsablePrice means that a model has prices, but not the basic ones that a price book needs. The model must stay
// unpriced, so that it does not count as free.
var ErrNoUsablePrice = errors.New("no supported input and output price")

// Prices converts LiteLLM's description of a model to prices. The description may come from its published
// price list, a configuration file or a proxy's API. Prices returns nil if it has no prices at all, and
// never treats a missing price as 0. Amounts are rounded up to whole pico-units (1e-12) per token or unit.
//
// skipped names the fields that might be a surcharge but that a price book cannot express. If the basic prices are
// missing or invalid, the error wraps ErrNoUsablePrice.
func Prices(provider, model string, described map[string]any) (prices []manifest.Price, skipped []string, err error) {
	table := priceTable{}
	for _, name := range slices.Sorted(maps.Keys(described)) {
		value := described[name]
		if value == nil || name == multiplierField || !priceFieldPattern.MatchString(name) {
			continue
		}
		condition, class, value := parsePriceField(name, value)
		if class == "" {
			if isSet(value) {
				skipped = append(skipped, name)
			}
			continue
		}
		amount, ok := parseAmount(value)
		if !ok {
			return nil, nil, fmt.Errorf("%w: %s is %.40v", ErrNoUsablePrice, name, value)
		}
		table.set(condition, class, amount)
	}

	if len(skipped) > 0 && table.isFree() {
		return nil, nil, fmt.Errorf("%w: it is priced by %s", ErrNoUsablePrice, strings.Join(skipped, ", "))
	}
	if len(table) == 0 {
		return nil, nil, nil
	}
	table.addImpliedZeros(asString(described["mode"]))
	skipped = append(skipped, table.addMultipliedTiers(asMap(described[multiplierField]))...)
	prices, err = table.prices(provider, model)
	return prices, skipped, err
}

// parsePriceField returns the condition, usage class and amount of a price field. class is empty for an unknown field.
func parsePriceField(name string, value any) (condition priceCondition, class string, amount any) {
	if sizes := asMap(value); name == "search_context_cost_per_query" && sizes != nil {
		// A price book has one price for all search context sizes.
		medium := asString(sizes["search_context_size_medium"])
		if medium != "" && medium == asString(sizes["search_context_size_low"]) && medium == asString(sizes["search_context_size_high"]) {
			return condition, "web_searches", medium
		}
	}

	parts := priceFieldSuffixPattern.FindStringSubmatch(name)
	if parts == nil {
		return condition, "", value
	}
	thousands, _ := strconv.ParseInt(parts[2], 10, 32) // The pattern matches only digits.
	condition = priceCondition{serviceTier: strings.Replace(parts[3], "batches", "batch", 1), abovePromptTokens: thousands * 1000}
	return condition, usageClassByPriceField[parts[1]], value
}

// parseAmount parses a number that is not negative. It keeps 12 significant digits, because the list contains
// floating-point noise such as 3.0000000000000004e-07.
func parseAmount(value any) (*big.Rat, bool) {
	number, err := strconv.ParseFloat(asString(value), 64)
	if err != nil || number < 0 {
		return nil, false
	}
	return new(big.Rat).SetString(strconv.FormatFloat(number, 'g', 12, 64))
}
