package providers

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

func TestCatalogModelsAndPricesAreValid(t *testing.T) {
	date, err := time.Parse(time.DateOnly, CatalogDate())
	if err != nil {
		t.Fatal(err)
	}

	book := &manifest.PriceBook{Currency: "USD"}
	for _, preset := range Presets() {
		if !slices.IsSortedFunc(preset.Models, func(a, b Model) int { return cmp.Compare(a.Name, b.Name) }) {
			t.Errorf("the models of %s are not sorted", preset.Name)
		}
		if m, _ := FindModel(preset.Name, preset.DefaultModel); len(preset.Models) > 0 && m.Type != TypeChat {
			t.Errorf("the default model %q of %s is not a chat model in the catalog", preset.DefaultModel, preset.Name)
		}
		for _, m := range preset.Models {
			checkCatalogModel(t, m, date)
			for _, price := range m.Prices {
				price.Provider = preset.Name
				book.Prices = append(book.Prices, price)
			}
		}
	}

	object := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindPriceBook, Name: manifest.DefaultPriceBook}, Spec: book}
	for _, problem := range object.Check() {
		t.Error(problem)
	}
}

func checkCatalogModel(t *testing.T, m Model, date time.Time) {
	t.Helper()
	if !bulkhead.ValidModel(m.Name) || !slices.Contains([]string{TypeChat, "embedding", "image", "transcription"}, m.Type) {
		t.Errorf("model %q has the type %q", m.Name, m.Type)
	}
	if m.Context > 0 && m.MaxOutput > m.Context {
		t.Errorf("%s generates %d tokens in a context of %d", m.Name, m.MaxOutput, m.Context)
	}
	for _, capability := range m.Capabilities {
		if !slices.Contains([]string{"tools", "images", "pdf", "reasoning", "audio", "video"}, capability) {
			t.Errorf("%s has the unknown capability %q", m.Name, capability)
		}
	}

	if len(m.Prices) == 0 && m.Note == "" {
		t.Errorf("%s has neither a price nor a note that explains why", m.Name)
	}
	for _, price := range m.Prices {
		rates, _ := price.Rates()
		isFree := rates == bulkhead.Rates{} || (m.Type == TypeChat && rates[bulkhead.ClassOutput] == 0)
		if isFree {
			t.Errorf("%s is free under the conditions %q", m.Name, price.Conditions())
		}
	}
	if len(m.Prices) > 0 {
		first, last := m.Prices[0], m.Prices[len(m.Prices)-1]
		if _, until, _ := first.Validity(); first.From != "" || until <= date.UnixMilli() || last.Until != "" {
			t.Errorf("%s is not priced at all times", m.Name)
		}
	}
}

// The expected prices are those of the providers' price pages, so this test finds a conversion error in the generator.
func TestCatalogHasCacheTierAndLongContextPrices(t *testing.T) {
	for _, tc := range []struct {
		preset, model, conditions string
		class                     string
		want                      string // per million tokens or units
	}{
		{"openai", "gpt-4o-mini", "", "input", "0.15"},
		{"openai", "gpt-4o-mini-2024-07-18", "", "cache_read", "0.075"},
		{"openai", "gpt-4o-mini", "tier batch", "output", "0.30"},
		{"openai", "gpt-5", "tier priority", "input", "2.50"},
		{"openai", "gpt-5", "tier flex", "reasoning", "5.00"},
		{"openai", "gpt-5.4", "above 272000", "output", "22.50"},
		{"openai", "text-embedding-3-small", "", "input", "0.02"},
		{"openai", "whisper-1", "", "audio_seconds", "100.00"},
		{"anthropic", "claude-haiku-4-5", "", "cache_write", "1.25"},
		{"anthropic", "claude-haiku-4-5", "", "cache_write_hour", "2.00"},
		{"gemini", "gemini-2.5-pro", "above 200000", "input", "2.50"},
		{"bedrock", "us.anthropic.claude-haiku-4-5-20251001-v1:0", "", "input", "1.10"},
		{"bedrock", "global.anthropic.claude-haiku-4-5-20251001-v1:0", "", "input", "1.00"},
	} {
		model, _ := FindModel(tc.preset, tc.model)
		got := "missing"
		for _, price := range model.Prices {
			rates, _ := price.Rates()
			for class := range bulkhead.Class(bulkhead.NumClasses) {
				if price.Conditions() == tc.conditions && class.Name() == tc.class {
					got = rates[class].Times(price.Per).String()
				}
			}
		}
		if got != tc.want {
			t.Errorf("%s of %s/%s (%s) is %s, want %s", tc.class, tc.preset, tc.model, tc.conditions, got, tc.want)
		}
	}
}

func TestProviderOffersPresetModelsUnlessItListsModelsOrIsRoutesOnly(t *testing.T) {
	all := OfferedModels(&manifest.Provider{Preset: "openai"})
	if len(all) != len(KnownModels("openai")) || all[0] != presetsByName()["openai"].DefaultModel {
		t.Errorf("a preset offers %v", all)
	}
	if got := OfferedModels(&manifest.Provider{Preset: "openai", Models: []string{"mine"}}); !slices.Equal(got, []string{"mine"}) {
		t.Errorf("a provider that lists a model offers %v", got)
	}
	for _, p := range []*manifest.Provider{{Preset: "openai", RoutesOnly: true}, {Preset: "vllm"}, {Preset: "sources"}, {Adapter: "openai"}} {
		if got := OfferedModels(p); len(got) > 0 {
			t.Errorf("%+v offers %v", p, got)
		}
	}
}
