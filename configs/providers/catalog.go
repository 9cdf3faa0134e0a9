package providers

import (
	"cmp"
	"embed"
	"encoding/json"
	"errors"
	"io/fs"
	"slices"
	"sync"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// tokensPerCatalogPrice is the number of tokens that the catalog's token prices refer to.
const tokensPerCatalogPrice = 1_000_000

// defaultMaxOutputTokens is the default of manifest.Target.MaxOutput, in tokens.
const defaultMaxOutputTokens = 16384

// TypeChat is the Model.Type of models that generate text.
const TypeChat = "chat"

// Model describes a model in the catalog.
type Model struct {
	Name      string `json:"name"`
	Type      string `json:"type"`                 // chat, embedding, image or transcription
	Context   int64  `json:"context,omitempty"`    // context window in tokens; 0 if unknown
	MaxOutput int64  `json:"max_output,omitempty"` // maximum output tokens per response; 0 if unknown
	// Capabilities is empty if nothing is known. Otherwise it is complete for tools and images, and may
	// also contain reasoning, pdf, audio and video.
	Capabilities []string `json:"capabilities,omitempty"`
	// Note says why the model has no price, or that the catalog's sources disagree about it.
	Note string `json:"note,omitempty"`
	// Prices are the list prices in USD. Their Provider is empty, and their Model is Name.
	Prices []manifest.Price `json:"prices,omitempty"`
}

// targetFeatures pairs a model's capabilities with their names in manifest.Target.Unsupported. It is read-only.
var targetFeatures = [...]struct{ capability, feature string }{{"tools", "tools"}, {"images", "vision"}}

// CapabilitiesAt returns the model's capabilities without those that the route target t declares unsupported.
func (m Model) CapabilitiesAt(t manifest.Target) []string {
	capabilities := slices.Clone(m.Capabilities)
	for _, names := range targetFeatures {
		if slices.Contains(t.Unsupported, names.feature) {
			capabilities = slices.DeleteFunc(capabilities, func(capability string) bool { return capability == names.capability })
		}
	}
	return capabilities
}

//go:embed catalog/*.json
var catalogFiles embed.FS

// modelLoaders returns, for each preset, a function that parses its models on first use. Most commands and most
// nodes need few presets or none.
var modelLoaders = sync.OnceValue(func() map[string]func() []Model {
	loaders := map[string]func() []Model{}
	for preset := range presetsByName() {
		loaders[preset] = sync.OnceValue(func() []Model { return readModels(preset) })
	}
	return loaders
})

// readModels parses the models of a preset and adds the fields that all of their prices share.
func readModels(preset string) []Model {
	var models []Model
	readCatalogFile(preset, &models)
	for _, model := range models {
		for i := range model.Prices {
			model.Prices[i].Model = model.Name
			model.Prices[i].Per = tokensPerCatalogPrice
		}
	}
	return models
}

// readCatalogFile decodes an embedded file into v, and leaves v unchanged if there is no such file. It panics on an
// invalid file, which the tests rule out.
func readCatalogFile(name string, v any) {
	data, err := catalogFiles.ReadFile("catalog/" + name + ".json")
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err == nil {
		err = json.Unmarshal(data, v)
	}
	if err != nil {
		panic("internal error: read model catalog " + name + ": " + err.Error())
	}
}

var catalogDate = sync.OnceValue(func() string {
	var sources struct {
		Date string `json:"date"`
	}
	readCatalogFile("sources", &sources)
	return sources.Date
})

// CatalogDate returns the date of the catalog's newest source, in the format 2006-01-02.
func CatalogDate() string { return catalogDate() }

// KnownModels returns the models of a preset, sorted by name. The caller must not modify them.
func KnownModels(preset string) []Model {
	if preset == "" {
		return nil
	}
	load, ok := modelLoaders()[preset]
	if !ok {
		return nil
	}
	return load()
}

// FindModel returns the named model of a preset. The caller must not modify it.
func FindModel(preset, model string) (Model, bool) {
	models := KnownModels(preset)
	i, found := slices.BinarySearchFunc(models, model, func(m Model, name string) int { return cmp.Compare(m.Name, name) })
	if !found {
		return Model{}, false
	}
	return models[i], true
}

// OfferedModels returns the models of p that clients can use without a route: those that p lists, or else
// those of its preset, starting with the preset's default model. The caller must not modify the result.
func OfferedModels(p *manifest.Provider) []string {
	if !p.OffersPresetModels() {
		return p.Models
	}
	defaultModel := presetsByName()[p.Preset].DefaultModel
	var names []string
	for _, m := range KnownModels(p.Preset) {
		if m.Name == defaultModel {
			names = slices.Insert(names, 0, m.Name)
		} else {
			names = append(names, m.Name)
		}
	}
	return names
}

// WithModelDefaults returns the route target t with its omitted fields filled in from the catalog of p's preset.
// The model's output limit is used only if it is below defaultMaxOutputTokens, because each request
// reserves the cost of the target's maximum output.
func WithModelDefaults(p *manifest.Provider, t manifest.Target) manifest.Target {
	// The limits of other types of models apply to each input and not to the request.
	m, ok := FindModel(p.Preset, t.Model)
	if !ok || m.Type != TypeChat {
		return t
	}

	t.Context = cmp.Or(t.Context, m.Context)
	if m.MaxOutput < defaultMaxOutputTokens {
		t.MaxOutput = cmp.Or(t.MaxOutput, m.MaxOutput)
	}
	for _, names := range targetFeatures {
		isKnownToLack := len(m.Capabilities) > 0 && !slices.Contains(m.Capabilities, names.capability)
		if isKnownToLack && !slices.Contains(t.Unsupported, names.feature) {
			t.Unsupported = append(slices.Clip(t.Unsupported), names.feature)
		}
	}
	return t
}
