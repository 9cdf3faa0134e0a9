// Package providers is the catalogue of providers: one file for each, with the
// address, the adapter and its options, and the known models. A Provider of the
// desired state takes from its preset what it does not say itself.
//
// A file states only what the provider's own documents say; they are named in its
// first line. What is not in the file is not known, and nothing depends on it.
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

// Preset is what the catalogue knows of a provider.
type Preset struct {
	Name    string            `json:"name"`
	Title   string            `json:"title"`
	Adapter string            `json:"adapter"`
	BaseURL string            `json:"base_url"`          // {name} is a part that only the Provider can say
	Auth    string            `json:"auth,omitempty"`    // as in a Provider
	Options map[string]string `json:"options,omitempty"` // of the adapter
	Cancel  string            `json:"cancel,omitempty"`  // what is charged when a client leaves: nothing, generated (so far) or all; "" = not known
	Note    string            `json:"note,omitempty"`    // a sentence for people
	Models  []Model           `json:"models,omitempty"`
}

// Model is a model of a provider.
type Model struct {
	Name         string   `json:"name"`
	Context      int64    `json:"context"`    // tokens
	MaxOutput    int64    `json:"max_output"` // tokens
	Capabilities []string `json:"capabilities"`
}

//go:embed *.yaml
var files embed.FS

// catalogue is read once; the tests read every file, so that none can be wrong.
var catalogue = sync.OnceValue(func() map[string]Preset {
	entries, err := files.ReadDir(".")
	if err != nil {
		panic("internal error: " + err.Error())
	}
	out := make(map[string]Preset, len(entries))
	for _, e := range entries {
		p, err := read(e.Name())
		if err != nil {
			panic("internal error: " + err.Error())
		}
		out[p.Name] = p
	}
	return out
})

func read(file string) (Preset, error) {
	p := Preset{Name: strings.TrimSuffix(file, ".yaml")}
	f, err := files.Open(file)
	if err != nil {
		return p, err
	}
	defer f.Close()
	parsed, err := documents.Parse(file, f, 64<<10)
	if err != nil {
		return p, err
	}
	if len(parsed.Docs()) != 1 {
		return p, fmt.Errorf("%s: want one document", file)
	}
	if errs := parsed.Docs()[0].Decode(&p); errs != nil {
		return p, errs
	}
	return p, nil
}

// Presets returns the catalogue, sorted by name.
func Presets() []Preset {
	return slices.SortedFunc(maps.Values(catalogue()), func(a, b Preset) int { return cmp.Compare(a.Name, b.Name) })
}

// Effective returns p with what its preset says of the fields that p leaves out. Options are
// taken one by one, unless p names another adapter. The base URL stays empty where the preset
// has only a pattern of one.
func Effective(p *manifest.Provider) manifest.Provider {
	out, preset := *p, catalogue()[p.Preset]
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

// WithModelDefaults returns t with what the catalogue knows of its model and t does not say. A ceiling of
// the output is only taken if it is below the default of targets, since whatever a target may
// generate is reserved.
func WithModelDefaults(p *manifest.Provider, t manifest.Target) manifest.Target {
	for _, m := range catalogue()[p.Preset].Models {
		if m.Name != t.Model {
			continue
		}
		t.Context = cmp.Or(t.Context, m.Context)
		if m.MaxOutput < defaultOutput {
			t.MaxOutput = cmp.Or(t.MaxOutput, m.MaxOutput)
		}
		for capability, lack := range map[string]string{"tools": "tools", "images": "vision"} {
			if !slices.Contains(m.Capabilities, capability) && !slices.Contains(t.Unsupported, lack) {
				t.Unsupported = append(slices.Clip(t.Unsupported), lack)
			}
		}
	}
	return t
}

// defaultOutput is what a target without a ceiling may generate, in tokens; see manifest.Target.
const defaultOutput = 16384
