// Package providers is the catalog of provider presets. Each preset is an embedded YAML file with a
// provider's base URL, adapter, adapter options and known models. A manifest.Provider that names a
// preset inherits the fields that it omits, so operators do not have to look them up.
//
// A preset contains only facts from the provider's own documentation, which its first line cites.
// Anything that a preset omits is treated as unknown and is never guessed.
package providers

import (
	"cmp"
	"embed"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// Preset holds the default settings and known models of a provider.
type Preset struct {
	Name    string            `json:"name"`
	Title   string            `json:"title"`
	Adapter string            `json:"adapter"`
	BaseURL string            `json:"base_url"`          // may contain placeholders such as {name}; the Provider must then set base_url
	Auth    string            `json:"auth,omitempty"`    // default for manifest.Provider.Auth
	Options map[string]string `json:"options,omitempty"` // default adapter options
	// KeyEnv is the environment variable in which the provider's SDKs expect the API key, or empty. Only `bulkhead dev`
	// reads it by itself.
	KeyEnv string `json:"key_env,omitempty"`
	// BaseURLEnvs lists the environment variables with which SDKs send the key in KeyEnv to another endpoint.
	BaseURLEnvs []string `json:"base_url_envs,omitempty"`
	// Cancel says what the provider charges for a request whose client disconnects: "nothing", "generated"
	// (the tokens so far) or "all". It is empty if that is unknown.
	Cancel string  `json:"cancel,omitempty"`
	Note   string  `json:"note,omitempty"` // remark shown to users
	Models []Model `json:"models,omitempty"`
}

// Model describes a model in a preset.
type Model struct {
	Name         string   `json:"name"`
	Context      int64    `json:"context"`    // context window in tokens
	MaxOutput    int64    `json:"max_output"` // maximum output tokens per response
	Capabilities []string `json:"capabilities"`
	// Prices are the list prices in USD. Their Provider is empty, and their Model is Name.
	Prices []manifest.Price `json:"prices,omitempty"`
}

// FindModel returns the named model of a preset. The caller must not modify it.
func FindModel(preset, model string) (Model, bool) {
	for _, m := range presetsByName()[preset].Models {
		if m.Name == model {
			return m, true
		}
	}
	return Model{}, false
}

// KnownModels returns all models of a preset. The caller must not modify them.
func KnownModels(preset string) []Model { return presetsByName()[preset].Models }

// CatalogDate returns the date of the catalog's prices, in the format 2006-01-02.
func CatalogDate() string { return "2026-10-15" }

// OfferedModels returns the models of p that clients can use without a route: those that p lists, or else
// those of its preset. The caller must not modify the result.
func OfferedModels(p *manifest.Provider) []string {
	if !p.OffersPresetModels() {
		return p.Models
	}
	var names []string
	for _, m := range KnownModels(p.Preset) {
		names = append(names, m.Name)
	}
	return names
}

//go:embed *.yaml
var presetFiles embed.FS

// presetsByName returns the presets by name, parsing the embedded files on first use. It panics on an
// invalid file, which the tests rule out.
var presetsByName = sync.OnceValue(func() map[string]Preset {
	entries, err := presetFiles.ReadDir(".")
	if err != nil {
		panic("internal error: " + err.Error())
	}
	out := make(map[string]Preset, len(entries))
	for _, e := range entries {
		p, err := readPreset(e.Name())
		if err != nil {
			panic("internal error: " + err.Error())
		}
		out[p.Name] = p
	}
	return out
})

// readPreset parses one embedded preset file.
func readPreset(file string) (Preset, error) {
	p := Preset{Name: strings.TrimSuffix(file, ".yaml")}
	f, err := presetFiles.Open(file)
	if err != nil {
		return p, err
	}
	defer f.Close()
	parsed, err := documents.Parse(file, f, 64<<10)
	if err != nil {
		return p, err
	}
	if len(parsed.Docs()) != 1 {
		return p, fmt.Errorf("%s: must contain one YAML document", file)
	}
	if errs := parsed.Docs()[0].Decode(&p); errs != nil {
		return p, errs
	}
	return p, nil
}

// Presets returns all presets, sorted by name.
func Presets() []Preset {
	return slices.SortedFunc(maps.Values(presetsByName()), func(a, b Preset) int { return cmp.Compare(a.Name, b.Name) })
}

// Effective returns a copy of p whose omitted fields are filled in from its preset. The preset's
// options are merged individually, unless p selects a different adapter. A base URL with
// placeholders is not inherited.
func Effective(p *manifest.Provider) manifest.Provider {
	out, preset := *p, presetsByName()[p.Preset]
	out.Adapter, out.Auth = cmp.Or(p.Adapter, preset.Adapter), cmp.Or(p.Auth, preset.Auth)
	if !strings.Contains(preset.BaseURL, "{") {
		out.BaseURL = cmp.Or(p.BaseURL, preset.BaseURL)
	}
	if out.Adapter == preset.Adapter && len(preset.Options) > 0 {
		out.Options = maps.Clone(preset.Options)
		maps.Copy(out.Options, p.Options)
	}
	return out
}

// WithModelDefaults returns the route target t with its omitted fields filled in from the built-in model
// list (the preset) of the provider p.
// The model's output limit is used only if it is below defaultMaxOutputTokens, because each request
// reserves the cost of the target's maximum output.
func WithModelDefaults(p *manifest.Provider, t manifest.Target) manifest.Target {
	for _, m := range presetsByName()[p.Preset].Models {
		if m.Name != t.Model {
			continue
		}
		t.Context = cmp.Or(t.Context, m.Context)
		if m.MaxOutput < defaultMaxOutputTokens {
			t.MaxOutput = cmp.Or(t.MaxOutput, m.MaxOutput)
		}
		for capability, feature := range map[string]string{"tools": "tools", "images": "vision"} {
			if !slices.Contains(m.Capabilities, capability) && !slices.Contains(t.Unsupported, feature) {
				t.Unsupported = append(slices.Clip(t.Unsupported), feature)
			}
		}
	}
	return t
}

// defaultMaxOutputTokens is the default of manifest.Target.MaxOutput, in tokens.
const defaultMaxOutputTokens = 16384
