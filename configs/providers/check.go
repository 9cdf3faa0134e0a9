package providers

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/bulkhead-ai/bulkhead"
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

// CheckEnvironmentModels reports the allowed models of environments in desired that no route or provider offers. all is
// the complete set of objects, including desired. It covers the tenants that can use a preset's models, for which
// manifest.Check cannot decide.
func CheckEnvironmentModels(desired, all []manifest.Object) []manifest.Problem {
	byOwner := map[bulkhead.TenantID][]manifest.Object{}
	for _, o := range all {
		if o.Kind == manifest.KindProvider || o.Kind == manifest.KindRoute {
			byOwner[o.Tenant] = append(byOwner[o.Tenant], o)
		}
	}

	var problems []manifest.Problem
	for _, o := range desired {
		project, ok := o.Spec.(*manifest.Project)
		if !ok {
			continue
		}
		if visible := slices.Concat(byOwner[""], byOwner[o.Tenant]); slices.ContainsFunc(visible, offersPresetModels) {
			problems = append(problems, checkProjectModels(o.Ref, project, visible)...)
		}
	}
	return problems
}

func offersPresetModels(o manifest.Object) bool {
	p, ok := o.Spec.(*manifest.Provider)
	return ok && p.OffersPresetModels()
}

// checkProjectModels reports the allowed models of a project that none of the visible providers and routes offers.
func checkProjectModels(ref manifest.Ref, project *manifest.Project, visible []manifest.Object) []manifest.Problem {
	routing := sync.OnceValue(func() Routing { return NewRouting(visible) }) // most projects list no models
	var problems []manifest.Problem
	for _, env := range slices.Sorted(maps.Keys(project.Environments)) {
		for i, model := range project.Environments[env].Models {
			if routing().routeName(model) != "" {
				continue
			}
			suggestion := documents.Suggest(model, slices.Sorted(maps.Keys(routing().Routes)))
			problems = append(problems, manifest.Problem{
				Ref:    ref,
				Field:  fmt.Sprintf("spec.environments.%s.models[%d]", env, i),
				Reason: fmt.Sprintf("no route or provider offers the model %.128q", model) + suggestion,
			})
		}
	}
	return problems
}
