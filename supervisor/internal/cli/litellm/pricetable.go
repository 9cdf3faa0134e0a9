package litellm

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// priceCondition selects the requests that a price applies to.
type priceCondition struct {
	serviceTier       string
	abovePromptTokens int64 // threshold for the prompt size, in tokens
}

// priceTable holds the unit prices of one model, by condition and usage class.
type priceTable map[priceCondition]map[string]*big.Rat

func (s priceTable) set(condition priceCondition, class string, amount *big.Rat) {
	if s[condition] == nil {
		s[condition] = map[string]*big.Rat{}
	}
	s[condition][class] = amount
}

// isFree reports whether no price in s is above 0.
func (s priceTable) isFree() bool {
	for _, amounts := range s {
		for _, amount := range amounts {
			if amount.Sign() > 0 {
				return false
			}
		}
	}
	return true
}

// addImpliedZeros adds a price of 0 for the text tokens that a model of the given LiteLLM mode does not use.
func (s priceTable) addImpliedZeros(mode string) {
	standard := s[priceCondition{}]
	hasUnitPrice := standard["images"] != nil || standard["audio_seconds"] != nil || standard["characters"] != nil ||
		standard["search_units"] != nil
	if hasUnitPrice && standard["input"] == nil && standard["output"] == nil {
		standard["input"], standard["output"] = new(big.Rat), new(big.Rat)
	}

	generatesOnlyImages := mode == "image_generation" && standard["image_output"] != nil
	generatesNoText := mode == "embedding" || generatesOnlyImages
	if generatesNoText && standard["input"] != nil && standard["output"] == nil {
		standard["output"] = new(big.Rat)
	}
}

// addMultipliedTiers adds the service tiers us and fast, whose token prices are multiples of the standard prices. It
// returns the names of the other factors in multipliers.
func (s priceTable) addMultipliedTiers(multipliers map[string]any) (skipped []string) {
	lengths := s.thresholds()
	for _, tier := range slices.Sorted(maps.Keys(multipliers)) {
		factor, isNumber := parseAmount(multipliers[tier])
		if !isNumber {
			continue // The field also holds settings that are not prices.
		}
		if tier != "us" && tier != "fast" {
			skipped = append(skipped, multiplierField+"."+tier)
			continue
		}

		for _, length := range lengths {
			for class := range bulkhead.Class(bulkhead.NumClasses) {
				condition := priceCondition{tier, length}
				standard := s.lookup(priceCondition{"", length}, class.Name(), lengths)
				if standard != nil && class.Kind() != bulkhead.NonTokenUnits && s[condition][class.Name()] == nil {
					s.set(condition, class.Name(), new(big.Rat).Mul(standard, factor))
				}
			}
		}
	}
	return skipped
}

// thresholds returns 0 and the prompt size thresholds in s, in ascending order.
func (s priceTable) thresholds() []int64 {
	lengths := []int64{0}
	for condition := range s {
		lengths = append(lengths, condition.abovePromptTokens)
	}
	slices.Sort(lengths)
	return slices.Compact(lengths)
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
func (s priceTable) prices(provider, model string) ([]manifest.Price, error) {
	tiers := map[string]bool{"": true}
	for condition := range s {
		tiers[condition.serviceTier] = true
	}

	var prices []manifest.Price
	for _, tier := range slices.Sorted(maps.Keys(tiers)) {
		for _, length := range s.thresholds() {
			price, err := s.price(priceCondition{tier, length})
			if err != nil {
				return nil, err
			}
			price.Provider, price.Model = provider, model
			prices = append(prices, price)
		}
	}
	return prices, nil
}

// price returns the amounts that apply under one condition.
func (s priceTable) price(condition priceCondition) (manifest.Price, error) {
	price := manifest.Price{Per: tokensPerPrice, Tier: condition.serviceTier, Above: condition.abovePromptTokens}
	lengths := s.thresholds()
	amounts := map[string]string{}
	for class := range bulkhead.Class(bulkhead.NumClasses) {
		if amount := s.lookup(condition, class.Name(), lengths); amount != nil {
			amounts[class.Name()] = formatAmount(amount, class)
		}
	}
	if amounts["input"] == "" || amounts["output"] == "" {
		return price, ErrNoUsablePrice
	}

	// The fields of a Price are named after the usage classes.
	raw, err := json.Marshal(amounts)
	if err == nil {
		err = json.Unmarshal(raw, &price)
	}
	if err == nil {
		_, err = price.Rates()
	}
	if err != nil {
		return price, fmt.Errorf("%w: %w", ErrNoUsablePrice, err)
	}
	return price, nil
}

// formatAmount rounds the price of one token or unit up to whole pico-units, and formats it as a price book quotes it.
func formatAmount(amount *big.Rat, class bulkhead.Class) string {
	exact := new(big.Rat).Mul(amount, big.NewRat(picosPerUnit, 1))
	picos := new(big.Int).Quo(exact.Num(), exact.Denom())
	if !exact.IsInt() {
		picos.Add(picos, big.NewInt(1))
	}
	if class.Kind() != bulkhead.NonTokenUnits {
		picos.Mul(picos, big.NewInt(tokensPerPrice))
	}
	text := new(big.Rat).SetFrac(picos, big.NewInt(picosPerUnit)).FloatString(12)
	return strings.TrimRight(strings.TrimRight(text, "0"), ".")
}
