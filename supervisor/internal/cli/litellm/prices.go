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

// amounts are LiteLLM's names for the price of one token or unit, and ours for the class.
var amounts = map[string]string{
	"input_cost_per_token": "input", "output_cost_per_token": "output", "output_cost_per_reasoning_token": "reasoning",
	"cache_read_input_token_cost": "cache_read", "cache_creation_input_token_cost": "cache_write", "cache_creation_input_token_cost_above_1hr": "cache_write_hour",
	"input_cost_per_audio_token": "audio_input", "output_cost_per_audio_token": "audio_output", "input_cost_per_image_token": "image_input", "output_cost_per_image_token": "image_output",
	"output_cost_per_image": "images", "input_cost_per_second": "audio_seconds", "input_cost_per_character": "characters", "input_cost_per_query": "search_units",
}

var (
	money = regexp.MustCompile("cost|pric|multiplier|provider_specific_entry")
	terms = regexp.MustCompile(`^(.+?)(?:_above_(\d+)k_tokens)?(?:_(batches|fast|flex|priority))?$`)
)

// UnknownPriceError is a field that could be money and is not understood. The model is then not to be priced.
type UnknownPriceError struct{ Field, Reason string }

func (e *UnknownPriceError) Error() string { return e.Field + " " + e.Reason }

// term says for which requests an amount is.
type term struct {
	tier  string
	above int64
}

// sheet has the amounts of one model, by class.
type sheet map[term]map[string]*big.Rat

// Prices returns the prices of a model that LiteLLM describes so: in its list of all models, in a configuration, or in
// the answer of a proxy. There are none if it has no price at all. A missing one is never 0, and a field that could be
// money and is not understood is an *UnknownPriceError, unless ignored returns true for it.
func Prices(provider, model string, described map[string]any, ignored func(field string) bool) ([]manifest.Price, error) {
	s := sheet{}
	for _, name := range slices.Sorted(maps.Keys(described)) {
		v := described[name]
		part := terms.FindStringSubmatch(name)
		class := amounts[part[1]]
		if sizes := block(v); name == "search_context_cost_per_query" && sizes["search_context_size_low"] == sizes["search_context_size_high"] {
			class, v = "web_searches", sizes["search_context_size_medium"]
		}
		switch {
		case v == nil || !money.MatchString(name) || (class == "" && (text(v) == "0" || ignored(name))):
			continue
		case class == "":
			return nil, &UnknownPriceError{name, "is not understood"}
		}
		amount, ok := new(big.Rat).SetString(text(v))
		if !ok || amount.Sign() < 0 || !new(big.Rat).Mul(amount, big.NewRat(1e12, 1)).IsInt() {
			return nil, &UnknownPriceError{name, fmt.Sprintf("is %.40v, no whole number of pico-units (1e-12)", v)}
		}
		t := term{tier: strings.Replace(part[3], "batches", "batch", 1)}
		thousands, _ := strconv.ParseInt(part[2], 10, 32) // the pattern has only digits
		t.above = thousands * 1000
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

// at returns an amount; nil = there is none. The list leaves out what a tier or a long prompt does not change, and sometimes
// both together: then it is the dearer of the two.
func (s sheet) at(t term, class string, lengths []int64) *big.Rat {
	dearest := s[t][class]
	if dearest != nil {
		return dearest
	}
	if i := slices.Index(lengths, t.above); i > 0 {
		dearest = s.at(term{t.tier, lengths[i-1]}, class, lengths)
	}
	if t.tier != "" {
		if usual := s.at(term{"", t.above}, class, lengths); dearest == nil || (usual != nil && usual.Cmp(dearest) > 0) {
			dearest = usual
		}
	}
	return dearest
}

// prices returns the prices for each tier and length that the model has.
func (s sheet) prices(provider, model string) (out []manifest.Price, err error) {
	tiers, lengths := map[string]bool{"": true}, map[int64]bool{0: true}
	for t := range s {
		tiers[t.tier], lengths[t.above] = true, true
	}
	above := slices.Sorted(maps.Keys(lengths))
	for _, tier := range slices.Sorted(maps.Keys(tiers)) {
		for _, length := range above {
			price, units := map[string]any{"provider": provider, "model": model, "per": 1_000_000, "tier": tier, "above": length}, false
			for c := range bulkhead.Class(bulkhead.NumClasses) {
				amount := s.at(term{tier, length}, c.Name(), above)
				per := int64(1_000_000)
				decimals := 6
				if amount == nil {
					continue
				}
				if c.Kind() == bulkhead.NonTokenUnits {
					per = 1
					decimals = 12
					units = true
				}
				text := new(big.Rat).Mul(amount, big.NewRat(per, 1)).FloatString(decimals)
				price[c.Name()] = strings.TrimRight(strings.TrimRight(text, "0"), ".")
			}
			if price["input"] == nil && price["output"] == nil && units {
				price["input"], price["output"] = "0", "0" // it charges by units only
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
