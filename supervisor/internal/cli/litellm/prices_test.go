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

func convertPrices(t *testing.T, text string) ([]manifest.Price, []string, error) {
	t.Helper()
	var described map[string]any
	if err := json.Unmarshal([]byte(text), &described); err != nil {
		t.Fatal(err)
	}
	return litellm.Prices("main", "m", described)
}

// The entries have the shapes of those in LiteLLM's published list.
func TestPriceConversionKeepsModelAndReportsSkippedSurcharges(t *testing.T) {
	const basic = `"input_cost_per_token": 5e-06, "output_cost_per_token": 2.5e-05`
	for name, tc := range map[string]struct{ entry, want, skipped string }{
		"a tier and long prompts without a price for both get the higher one": {
			sampleModelJSON, "2/0.2/10; above 272000 4/0.4/10; tier flex 1/0.1/5; tier flex, above 272000 4/0.4/10", "",
		},
		"regional uplift": {
			`{` + basic + `, "regional_processing_uplift_multiplier_eu": 1.1}`, "5/-/25", "regional_processing_uplift_multiplier_eu",
		},
		"multipliers": {
			`{` + basic + `, "cache_read_input_token_cost": 5e-07, "provider_specific_entry": {"us": 1.1, "fast": 2.0, "eu": 1.2}}`,
			"5/0.5/25; tier fast 10/1/50; tier us 5.5/0.55/27.5", "provider_specific_entry.eu",
		},
		"multipliers for long prompts": {
			`{` + basic + `, "input_cost_per_token_above_200k_tokens": 1e-05, "provider_specific_entry": {"us": 1.1}}`,
			"5/-/25; above 200000 10/-/25; tier us 5.5/-/27.5; tier us, above 200000 11/-/27.5", "",
		},
		"settings that are not prices": {`{` + basic + `, "provider_specific_entry": {"bedrock_invocation_schema": "titan_v2"}}`, "5/-/25", ""},
		"search prices by context size": {
			`{` + basic + `, "search_context_cost_per_query": {"search_context_size_low": 0.025, "search_context_size_medium": 0.0275,
				"search_context_size_high": 0.03}}`,
			"5/-/25", "search_context_cost_per_query",
		},
		"unknown tier":           {`{` + basic + `, "output_cost_per_token_turbo": 1e-04}`, "5/-/25", "output_cost_per_token_turbo"},
		"unknown surcharge of 0": {`{` + basic + `, "output_cost_per_pixel": 0.0}`, "5/-/25", ""},
		"floating-point noise":   {`{"input_cost_per_token": 3.0000000000000004e-07, "output_cost_per_token": 1e-06}`, "0.3/-/1", ""},
		"fraction of a pico":     {`{"input_cost_per_token": 1.234561e-07, "output_cost_per_token": 1e-06}`, "0.123457/-/1", ""},
		"embedding":              {`{"mode": "embedding", "input_cost_per_token": 2e-08}`, "0.02/-/0", ""},
		"image tokens":           {`{"mode": "image_generation", "input_cost_per_token": 5e-06, "output_cost_per_image_token": 3e-05}`, "5/-/0", ""},
		"audio by the second":    {`{"input_cost_per_second": 0.0001, "output_cost_per_second": 0.0001}`, "0/-/0", "output_cost_per_second"},
		"no prices":              {`{"mode": "chat", "": 1}`, "", ""},
	} {
		prices, skipped, err := convertPrices(t, tc.entry)
		if got := summarizePrices(t, prices); err != nil || got != tc.want || strings.Join(skipped, " ") != tc.skipped {
			t.Errorf("%s: got %q, skipped %v, error %v; want %q, skipped %q", name, got, skipped, err, tc.want, tc.skipped)
		}
	}
}

func TestModelWithoutUsableBasicPricesNeverBecomesFree(t *testing.T) {
	for _, entry := range []string{
		`{"mode": "chat", "input_cost_per_token": 1e-06}`,
		`{"tiered_pricing": [{"input_cost_per_token": 1e-06, "output_cost_per_token": 1e-06}]}`,
		`{"input_cost_per_token": 0, "output_cost_per_token": 0, "input_cost_per_request": 0.005}`,
		`{"mode": "image_generation", "input_cost_per_pixel": 1.9e-08, "output_cost_per_pixel": 0.0}`,
		`{"input_cost_per_token": -1e-06, "output_cost_per_token": 1e-06}`,
		`{"input_cost_per_token": 1e308, "output_cost_per_token": 1e-06}`,
		`{"input_cost_per_token": "NaN", "output_cost_per_token": 1e-06}`,
	} {
		if prices, _, err := convertPrices(t, entry); prices != nil || !errors.Is(err, litellm.ErrNoUsablePrice) {
			t.Errorf("%s: got %v, %v", entry, prices, err)
		}
	}
}
