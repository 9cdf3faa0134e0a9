package providers

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// adapterOptions maps each built-in adapter to its options and their allowed values. A nil list allows any
// value. A test compares this table with the options that the adapters declare.
var adapterOptions = map[string]map[string][]string{
	"anthropic": {"betas": nil, "without": nil},
	"bedrock":   {"betas": nil, "without": nil, "region": nil},
	"echo": {
		"directives": {"true", "false"},
		"latency":    nil, "delay": nil, "chunks": nil, "tokens": nil, "fail": nil, "cut": nil, "hang": nil, "tool": nil,
	},
	"gemini": {"vertex": nil},
	"openai": {
		"max_tokens_field": {"max_tokens", "max_completion_tokens"},
		"effort":           {"on", "off"},
		"organization":     nil, "project": nil,
		"responses":    {"on", "off"},
		"stream_usage": {"on", "off"}, "thinking_field": nil,
	},
}

// Check validates the presets and adapter options of the providers among objects. Use it only for
// objects that are about to be applied, because a later build may reject stored objects that an
// earlier build accepted.
func Check(objects []manifest.Object) []manifest.Problem {
	var problems []manifest.Problem
	for _, o := range objects {
		p, ok := o.Spec.(*manifest.Provider)
		if !ok {
			continue
		}
		for _, problem := range checkProvider(p) {
			problem.Ref = o.Ref
			problems = append(problems, problem)
		}
	}
	return problems
}

func checkProvider(p *manifest.Provider) []manifest.Problem {
	preset, ok := presetsByName()[p.Preset]
	if p.Preset != "" && !ok {
		known := slices.Collect(maps.Keys(presetsByName()))
		reason := fmt.Sprintf("there is no preset %.64q", p.Preset) + documents.Suggest(p.Preset, known)
		return []manifest.Problem{{Field: "spec.preset", Reason: reason}}
	}
	e := Effective(p)
	var problems []manifest.Problem
	if p.Preset != "" && e.BaseURL == "" && e.Adapter != "echo" {
		problems = append(problems, manifest.Problem{Field: "spec.base_url", Reason: "is missing; use the form " + preset.BaseURL})
	}
	known, linked := adapterOptions[e.Adapter]
	if p.Plugin || !linked {
		return problems // plugins validate their own options
	}
	for _, name := range slices.Sorted(maps.Keys(p.Options)) {
		values, ok := known[name]
		switch {
		case !ok:
			problems = append(problems, manifest.Problem{Field: "spec.options." + name,
				Reason: "the adapter " + e.Adapter + " has no such option" + documents.Suggest(name, slices.Collect(maps.Keys(known)))})
		case values != nil && !slices.Contains(values, p.Options[name]):
			problems = append(problems, manifest.Problem{Field: "spec.options." + name, Reason: "must be " + strings.Join(values, " or ")})
		}
	}
	return problems
}
