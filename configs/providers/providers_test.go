package providers

import (
	"maps"
	"net/url"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/anthropic"
	"github.com/bulkhead-ai/bulkhead/plugins/bedrock"
	"github.com/bulkhead-ai/bulkhead/plugins/echo"
	"github.com/bulkhead-ai/bulkhead/plugins/gemini"
	"github.com/bulkhead-ai/bulkhead/plugins/openai"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
)

// baseURLPlaceholderReplacer fills in the placeholders of a preset's base URL.
var baseURLPlaceholderReplacer = strings.NewReplacer("{resource}", "bank", "{region}", "eu-west-1", "{project}", "p-1", "{host}", "gpu1", "{workspace}", "dbc-1.cloud.databricks.com")

// Every preset (the built-in settings for a known provider) must cite the source of its data and yield a
// valid Provider manifest.
func TestEveryBuiltInProviderPresetIsValid(t *testing.T) {
	for _, p := range Presets() {
		t.Run(p.Name, func(t *testing.T) {
			text, err := os.ReadFile(p.Name + ".yaml")
			if err != nil || !strings.HasPrefix(string(text), "# Source: https://") {
				t.Errorf("its first line must name the source: %v", err)
			}
			address := baseURLPlaceholderReplacer.Replace(p.BaseURL)
			if u, err := url.Parse(address); err != nil || u.Host == "" || strings.ContainsAny(address, "{}") {
				t.Errorf("base_url %q is none, even as %q", p.BaseURL, address)
			}
			spec := &manifest.Provider{Preset: p.Name}
			if address != p.BaseURL {
				if problems := Check(providerAsManifestObjects(spec)); len(problems) != 1 || problems[0].Reason != "is missing; use the form "+p.BaseURL {
					t.Errorf("without its address: %v", problems)
				}
				spec.BaseURL = address
			}
			if problems := append(providerAsManifestObjects(spec)[0].Check(), Check(providerAsManifestObjects(spec))...); len(problems) > 0 {
				t.Errorf("a provider of it is refused: %v", problems)
			}
			full := Effective(spec)
			full.Preset = ""
			if problems := append(providerAsManifestObjects(&full)[0].Check(), Check(providerAsManifestObjects(&full))...); len(problems) > 0 {
				t.Errorf("written out it is refused: %v", problems)
			}
			if !manifest.LinkedIn(p.Adapter) {
				t.Errorf("workers have no adapter %q", p.Adapter)
			}
			if !slices.Contains([]string{"", "nothing", "generated", "all"}, p.Cancel) || p.Title == "" {
				t.Errorf("title %q, cancel %q", p.Title, p.Cancel)
			}
		})
	}
}

// providerAsManifestObjects wraps a provider spec in a list with one object.
func providerAsManifestObjects(p *manifest.Provider) []manifest.Object {
	return []manifest.Object{{Ref: manifest.Ref{Kind: manifest.KindProvider, Name: "p"}, Spec: p}}
}

// The program that validates manifests does not import the provider adapters, so adapterOptions is a
// copy of the options that they declare. The copy must stay in sync.
func TestListOfValidOptionsMatchesOptionsThatAdaptersDeclare(t *testing.T) {
	for _, a := range []provider.Adapter{anthropic.New(), bedrock.New(), echo.New(), gemini.New(), openai.New()} {
		info := a.Info()
		declared := map[string][]string{}
		for _, o := range info.Options {
			declared[o.Name] = o.Values
		}
		if !maps.EqualFunc(declared, adapterOptions[info.Name], slices.Equal) {
			t.Errorf("%s says %v, the table %v", info.Name, declared, adapterOptions[info.Name])
		}
	}
}

func TestProviderInheritsSettingsFromPreset(t *testing.T) {
	p := &manifest.Provider{Preset: "cohere", Options: map[string]string{"stream_usage": "on", "project": "x"}}
	e := Effective(p)
	if e.Adapter != "openai" || e.BaseURL != "https://api.cohere.ai/compatibility/v1" ||
		!maps.Equal(e.Options, map[string]string{"responses": "off", "stream_usage": "on", "project": "x"}) {
		t.Errorf("%+v", e)
	}
	if len(p.Options) != 2 || presetsByName()["cohere"].Options["stream_usage"] != "off" {
		t.Error("Effective changed its sources")
	}
	other := Effective(&manifest.Provider{Preset: "cohere", Adapter: "own", BaseURL: "http://x"})
	if other.Adapter != "own" || other.BaseURL != "http://x" || other.Options != nil {
		t.Errorf("an adapter of its own: %+v", other)
	}
	plain := &manifest.Provider{Adapter: "openai", BaseURL: "http://x", Options: map[string]string{"project": "x"}}
	if e := Effective(plain); e.Adapter != "openai" || e.BaseURL != "http://x" || !maps.Equal(e.Options, plain.Options) {
		t.Errorf("without a preset: %+v", e)
	}
}

func TestRouteTargetInheritsModelSettingsFromProviderPreset(t *testing.T) {
	cohere, openai := &manifest.Provider{Preset: "cohere"}, &manifest.Provider{Preset: "openai"}
	for _, tt := range []struct {
		p        *manifest.Provider
		in, want manifest.Target
	}{
		{cohere, manifest.Target{Model: "command-a-03-2025"}, manifest.Target{Model: "command-a-03-2025", Context: 256000, MaxOutput: 8000, Unsupported: []string{"vision"}}},
		{cohere, manifest.Target{Model: "command-a-03-2025", Context: 9, MaxOutput: 8}, manifest.Target{Model: "command-a-03-2025", Context: 9, MaxOutput: 8, Unsupported: []string{"vision"}}},
		{openai, manifest.Target{Model: "gpt-5"}, manifest.Target{Model: "gpt-5", Context: 400000}},
		// Unknown capabilities restrict nothing, and the window of an embedding model applies to each input.
		{cohere, manifest.Target{Model: "command-r-08-2024"}, manifest.Target{Model: "command-r-08-2024"}},
		{openai, manifest.Target{Model: "text-embedding-3-small"}, manifest.Target{Model: "text-embedding-3-small"}},
		{openai, manifest.Target{Model: "new"}, manifest.Target{Model: "new"}},
	} {
		if got := WithModelDefaults(tt.p, tt.in); !reflect.DeepEqual(got, tt.want) {
			t.Errorf("%s: %+v, want %+v", tt.p.Preset, got, tt.want)
		}
	}
}

func TestMisspelledPresetOrOptionErrorSuggestsSimilarName(t *testing.T) {
	for want, p := range map[string]*manifest.Provider{
		`spec.preset: there is no preset "antropic"; did you mean anthropic?`:                                 {Preset: "antropic"},
		"spec.options.max_tokns_field: the adapter openai has no such option; did you mean max_tokens_field?": {Adapter: "openai", BaseURL: "http://x", Options: map[string]string{"max_tokns_field": "x"}},
		"spec.options.stream_usage: must be on or off":                                                        {Preset: "openai", Options: map[string]string{"stream_usage": "false"}},
		"": {Adapter: "special", BaseURL: "http://x", Options: map[string]string{"any": "x"}},
	} {
		got := ""
		for _, problem := range Check(providerAsManifestObjects(p)) {
			got += problem.Field + ": " + problem.Reason
		}
		if got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func readProviderPage(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../../docs/providers/" + name + ".md")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestEveryAdapterOptionIsDocumented(t *testing.T) {
	field, _ := reflect.TypeFor[manifest.Provider]().FieldByName("Options")
	pages := map[string]string{"anthropic": "anthropic", "bedrock": "bedrock", "echo": "README", "gemini": "gemini", "openai": "openai"}
	for adapter, options := range adapterOptions {
		page := readProviderPage(t, pages[adapter])
		for option := range options {
			if !strings.Contains(field.Tag.Get("doc"), option) {
				t.Errorf("Provider.options does not describe the option %s of %s", option, adapter)
			}
			if !strings.Contains(page, "`"+option+"`") {
				t.Errorf("%s.md does not describe the option %s", pages[adapter], option)
			}
		}
	}
}

func TestSupportMatrixMatchesAdaptersAndPresets(t *testing.T) {
	page := readProviderPage(t, "README")
	for _, endpoint := range bulkhead.Endpoints() {
		row := "| `/v1/" + string(endpoint.Endpoint) + "` |"
		for _, adapter := range []provider.Adapter{openai.New(), anthropic.New(), gemini.New(), bedrock.New()} {
			if slices.Contains(adapter.Info().Endpoints, endpoint.Endpoint) {
				row += " yes |"
			} else {
				row += " no |"
			}
		}
		if strings.Contains(row, "yes") && !strings.Contains(page, row+"\n") {
			t.Errorf("the page lacks the row %s", row)
		}
	}
	for _, p := range Presets() {
		hasCatalog := map[bool]string{true: "yes", false: "no"}[len(p.Models) > 0]
		if row := "| `" + p.Name + "` | `" + p.Adapter + "` | " + hasCatalog + " |"; !strings.Contains(page, row) {
			t.Errorf("the page lacks the row %s", row)
		}
	}
}
