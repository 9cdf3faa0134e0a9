package litellm_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/litellm"
)

// summarizePrices validates prices as a price book and formats them as "conditions input/cache_read/output".
func summarizePrices(t *testing.T, prices []manifest.Price) string {
	t.Helper()
	for _, p := range (manifest.Object{Ref: manifest.Ref{Kind: manifest.KindPriceBook, Name: "default"},
		Spec: &manifest.PriceBook{Currency: "USD", Prices: prices}}).Check() {
		t.Errorf("a book refuses %s", p)
	}
	var out []string
	for _, p := range prices {
		read := "-"
		if p.CacheRead != nil {
			read = *p.CacheRead
		}
		out = append(out, strings.TrimSpace(fmt.Sprintf("%s %s/%s/%s", p.Conditions(), p.Input, read, p.Output)))
	}
	return strings.Join(out, "; ")
}

const sampleModelJSON = `{"litellm_provider": "openai", "mode": "chat", "max_tokens": 128000, "supports_vision": true,
	"input_cost_per_token": 2e-06, "output_cost_per_token": 1e-05, "cache_read_input_token_cost": 2e-07,
	"input_cost_per_token_above_272k_tokens": 4e-06, "cache_read_input_token_cost_above_272k_tokens": 4e-07,
	"input_cost_per_token_flex": 1e-06, "output_cost_per_token_flex": 5e-06, "cache_read_input_token_cost_flex": 1e-07}`

// If LiteLLM has a price for a service tier and one for long prompts, but none for both together, the higher of the
// two applies. A field that might be a price is never ignored.
func TestPriceConversionHandlesServiceTiersAndRejectsUnknownPriceFields(t *testing.T) {
	read := func(text string) ([]manifest.Price, error) {
		var described map[string]any
		if err := json.Unmarshal([]byte(text), &described); err != nil {
			t.Fatal(err)
		}
		return litellm.Prices("main", "m", described, func(string) bool { return false })
	}
	prices, err := read(sampleModelJSON)
	if got := summarizePrices(t, prices); err != nil ||
		got != "2/0.2/10; above 272000 4/0.4/10; tier flex 1/0.1/5; tier flex, above 272000 4/0.4/10" {
		t.Errorf("%s, %v", got, err)
	}
	for old, changed := range map[string]string{
		`"input_cost_per_token"`:         `"input_cost_per_token_by_moonlight"`,
		`"output_cost_per_token_flex"`:   `"output_cost_per_token_turbo"`,
		`"max_tokens": 128000`:           `"regional_processing_uplift_multiplier_eu": 1.1`,
		`"mode": "chat"`:                 `"tiered_pricing": [{"input_cost_per_token": 1}]`,
		`"output_cost_per_token": 1e-05`: `"max": 1`,
		`2e-07`:                          `1.23456789e-07`,
		`1e-06`:                          `-1e-06`,
	} {
		text := strings.Replace(sampleModelJSON, old, changed, 1)
		var unknown *litellm.UnknownPriceError
		if _, err := read(text); text == sampleModelJSON || !errors.As(err, &unknown) {
			t.Errorf("%s: %v", changed, err)
		}
	}
	if prices, err := read(`{"mode": "chat"}`); prices != nil || err != nil {
		t.Errorf("a model without a price has %v, %v", prices, err)
	}
}
