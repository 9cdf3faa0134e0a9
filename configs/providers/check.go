package providers

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// options has a row for each adapter that workers have linked in: its options with the
// values that each takes; nil = any text. A test compares it with what the adapters say.
var options = map[string]map[string][]string{
	"anthropic": {"betas": nil, "without": nil},
	"bedrock":   {"betas": nil, "without": nil, "region": nil},
	"echo": {
		"directives": {"true", "false"},
		"latency":    nil, "delay": nil, "chunks": nil, "tokens": nil, "fail": nil, "cut": nil, "hang": nil, "tool": nil,
	},
	"gemini": {"vertex": nil},
	"openai": {
		"ceiling_field": {"max_tokens", "max_completion_tokens"},
		"effort":        {"on", "off"},
		"organization":  nil, "project": nil,
		"responses":    {"on", "off"},
		"stream_usage": {"on", "off"}, "thinking_field": nil,
	},
}

// Check returns what is wrong with the providers among objects as the catalogue and the
// adapters know them. It is for objects that are about to be applied: a later build may
// refuse what an earlier one took.
func Check(objects []manifest.Object) []manifest.Problem {
	var problems []manifest.Problem
	for _, o := range objects {
		p, ok := o.Spec.(*manifest.Provider)
		if !ok {
			continue
		}
		for _, wrong := range checkProvider(p) {
			wrong.Ref = o.Ref
			problems = append(problems, wrong)
		}
	}
	return problems
}

func checkProvider(p *manifest.Provider) []manifest.Problem {
	preset, ok := catalogue()[p.Preset]
	if p.Preset != "" && !ok {
		known := slices.Collect(maps.Keys(catalogue()))
		return []manifest.Problem{{Field: "spec.preset", Reason: fmt.Sprintf("there is no preset %.64q", p.Preset) + documents.Suggest(p.Preset, known)}}
	}
	e := Effective(p)
	var problems []manifest.Problem
	if p.Preset != "" && e.BaseURL == "" && e.Adapter != "echo" {
		problems = append(problems, manifest.Problem{Field: "spec.base_url", Reason: "is missing; want " + preset.BaseURL})
	}
	known, linked := options[e.Adapter]
	if p.Plugin || !linked {
		return problems // a plugin knows its own
	}
	for _, name := range slices.Sorted(maps.Keys(p.Options)) {
		values, ok := known[name]
		switch {
		case !ok:
			problems = append(problems, manifest.Problem{Field: "spec.options." + name,
				Reason: "the adapter " + e.Adapter + " has no such option" + documents.Suggest(name, slices.Collect(maps.Keys(known)))})
		case values != nil && !slices.Contains(values, p.Options[name]):
			problems = append(problems, manifest.Problem{Field: "spec.options." + name, Reason: "want " + strings.Join(values, " or ")})
		}
	}
	return problems
}
