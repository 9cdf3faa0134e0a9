package litellm

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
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
	priceFieldPattern = regexp.MustCompile("cost|pric|multiplier|provider_specific_entry")
	// priceFieldSuffixPattern splits a field name into its base name, prompt size threshold and service tier.
	priceFieldSuffixPattern = regexp.MustCompile(`^(.+?)(?:_above_(\d+)k_tokens)?(?:_(batches|fast|flex|priority))?$`)
)

// UnknownPriceError reports a field that might be a price but cannot be interpreted. The model must then be
// left unpriced, so that it is not undercharged.
type UnknownPriceError struct{ Field, Reason string }

func (e *UnknownPriceError) Error() string { return e.Field + " " + e.Reason }

// priceCondition selects the requests that a price applies to.
type priceCondition struct {
	serviceTier       string
	abovePromptTokens int64 // threshold for the prompt size, in tokens
}

// priceTable holds the unit prices of one model, by condition and usage class.
type priceTable map[priceCondition]map[string]*big.Rat

// Prices converts LiteLLM's description of a model to prices. The description may come from its published
// price list, a configuration file or a proxy's API. Prices returns nil if it has no prices at all, and
// never treats a missing price as 0. A field that might be a price but cannot be interpreted causes an
// *UnknownPriceError, unless the callback ignored returns true for the field.
func Prices(provider, model string, described map[string]any, ignored func(field string) bool) ([]manifest.Price, error) {
	s := priceTable{}
	for _, name := range slices.Sorted(maps.Keys(described)) {
		v := described[name]
		part := priceFieldSuffixPattern.FindStringSubmatch(name)
		class := usageClassByPriceField[part[1]]
		if sizes := asMap(v); name == "search_context_cost_per_query" &&
			sizes["search_context_size_low"] == sizes["search_context_size_high"] {
			class, v = "web_searches", sizes["search_context_size_medium"]
		}
		switch {
		case v == nil || !priceFieldPattern.MatchString(name) || (class == "" && (asString(v) == "0" || ignored(name))):
			continue
		case class == "":
			return nil, &UnknownPriceError{name, "is not understood"}
		}
		amount, ok := new(big.Rat).SetString(asString(v))
		if !ok || amount.Sign() < 0 || !new(big.Rat).Mul(amount, big.NewRat(1e12, 1)).IsInt() {
			return nil, &UnknownPriceError{name, fmt.Sprintf("is %.40v, which is not a whole number of pico-units (1e-12)", v)}
		}
		t := priceCondition{serviceTier: strings.Replace(part[3], "batches", "batch", 1)}
		thousands, _ := strconv.ParseInt(part[2], 10, 32) // The pattern matches only digits.
		t.abovePromptTokens = thousands * 1000
		if s[t] == nil {
			s[t] = map[string]*big.Rat{}
		}
		s[t][class] = amount
	}
	if len(s) == 0 {
		return nil, nil
	}
	return s.prices(provider, model)
}

// lookup returns the unit price of a usage class, such as input tokens, for the service tier and prompt size in
// t, or nil if there is none. lengths lists the prompt size thresholds in ascending order. LiteLLM omits prices
// that a tier or a long prompt does not change. If it has a price for the tier and one for long prompts, but
// none for both together, the higher of the two applies.
func (s priceTable) lookup(t priceCondition, class string, lengths []int64) *big.Rat {
	highest := s[t][class]
	if highest != nil {
		return highest
	}
	if i := slices.Index(lengths, t.abovePromptTokens); i > 0 {
		highest = s.lookup(priceCondition{t.serviceTier, lengths[i-1]}, class, lengths)
	}
	if t.serviceTier != "" {
		if usual := s.lookup(priceCondition{"", t.abovePromptTokens}, class, lengths); highest == nil ||
			(usual != nil && usual.Cmp(highest) > 0) {
			highest = usual
		}
	}
	return highest
}

// prices returns one Price for each combination of the model's tiers and prompt size thresholds.
func (s priceTable) prices(provider, model string) (out []manifest.Price, err error) {
	tiers, lengths := map[string]bool{"": true}, map[int64]bool{0: true}
	for t := range s {
		tiers[t.serviceTier], lengths[t.abovePromptTokens] = true, true
	}
	above := slices.Sorted(maps.Keys(lengths))
	for _, tier := range slices.Sorted(maps.Keys(tiers)) {
		for _, length := range above {
			price := map[string]any{"provider": provider, "model": model, "per": 1_000_000, "tier": tier, "above": length}
			hasUnits := false
			for c := range bulkhead.Class(bulkhead.NumClasses) {
				amount := s.lookup(priceCondition{tier, length}, c.Name(), above)
				per := int64(1_000_000)
				decimals := 6
				if amount == nil {
					continue
				}
				if c.Kind() == bulkhead.NonTokenUnits {
					per = 1
					decimals = 12
					hasUnits = true
				}
				text := new(big.Rat).Mul(amount, big.NewRat(per, 1)).FloatString(decimals)
				price[c.Name()] = strings.TrimRight(strings.TrimRight(text, "0"), ".")
			}
			if price["input"] == nil && price["output"] == nil && hasUnits {
				// The model is charged per unit, such as per image, and not per token.
				price["input"], price["output"] = "0", "0"
			}
			if price["input"] == nil || price["output"] == nil {
				return nil, &UnknownPriceError{"input or output", "has no price"}
			}
			var p manifest.Price
			raw, err := json.Marshal(price)
			if err == nil {
				err = json.Unmarshal(raw, &p)
			}
			if err != nil {
				return nil, fmt.Errorf("price of %s: %w", model, err)
			}
			out = append(out, p)
		}
	}
	return out, nil
}
