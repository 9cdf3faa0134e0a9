package manifest_test

import (
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// A price book is invalid if two prices apply to the same request, or if only some requests for a
// model have a price.
func TestExactlyOnePriceMustApplyToEachRequestForAPricedModel(t *testing.T) {
	line := func(from, until, tier string, above int64) manifest.Price {
		return manifest.Price{Provider: "main", Model: "m", Per: 1, Input: "1", Output: "1", From: from, Until: until, Tier: tier, Above: above}
	}
	for name, c := range map[string]struct {
		want   string // substring of the problems; empty if the price book is valid
		prices []manifest.Price
	}{
		"the usual one":              {"", []manifest.Price{line("", "", "", 0)}},
		"one after the other":        {"", []manifest.Price{line("", "2026-03-01", "", 0), line("2026-03-01", "", "", 0)}},
		"a gap between them":         {"", []manifest.Price{line("", "2026-03-01", "", 0), line("2026-04-01T00:00:00Z", "", "", 0)}},
		"a day of both":              {"already priced by spec.prices[0]", []manifest.Price{line("", "2026-03-02", "", 0), line("2026-03-01", "", "", 0)}},
		"every tier at every length": {"", []manifest.Price{line("", "", "", 0), line("", "", "", 9), line("", "", "flex", 0), line("", "", "flex", 9)}},
		"no long prompts in a tier":  {"without a price", []manifest.Price{line("", "", "", 0), line("", "", "", 9), line("", "", "flex", 0)}},
		"only a tier":                {"without a price", []manifest.Price{line("", "", "flex", 0)}},
		"only long prompts":          {"without a price", []manifest.Price{line("", "", "", 9)}},
		"a tier that ends later":     {"without a price", []manifest.Price{line("", "2026-03-01", "", 0), line("", "", "flex", 0)}},
		"an unknown tier":            {"use one of batch", []manifest.Price{line("", "", "", 0), line("", "", "cheap", 0)}},
		"a negative length":          {"negative", []manifest.Price{line("", "", "", -1)}},
		"no day":                     {"neither a day", []manifest.Price{line("1 March", "", "", 0)}},
		"an end before its start":    {"before it begins", []manifest.Price{line("2026-03-02", "2026-03-01", "", 0)}},
	} {
		var reasons []string
		for _, p := range (manifest.Object{Ref: manifest.Ref{Kind: manifest.KindPriceBook, Name: "default"}, Spec: &manifest.PriceBook{Currency: "USD", Prices: c.prices}}).Check() {
			reasons = append(reasons, p.Reason)
		}
		if got := strings.Join(reasons, "\n"); (c.want == "" && got != "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
