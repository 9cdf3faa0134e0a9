package policy

import (
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Route is how requests for one model are served.
type Route struct {
	manifest.Route
	Name          string        // of the route
	Wildcard      string        // what a star at its end stands for, also in the models of its targets; "" = it has none
	Latency, TTFT time.Duration // from a request's arrival to the end of its answer, and to the first event of a stream; 0 = no bound
}

// Route returns the route of a model for requests with key k: the one of its name, else that
// of the longest name with a star that fits.
func (v *View) Route(k *control.Key, model string) (Route, error) {
	r, g := Route{Name: model}, v.envRule(k)
	if _, ok := v.Config.Routes[model]; !ok {
		r.Name = ""
		for name := range v.Config.Routes {
			if manifest.MatchesModel(name, model) && len(name) > len(r.Name) {
				r.Name, r.Wildcard = name, model[len(name)-1:]
			}
		}
	}
	r.Route = v.Config.Routes[r.Name]
	if len(r.Targets) == 0 {
		return r, bulkhead.NewError(bulkhead.CodeModelNotFound, "The model was not found. List the available models with GET /v1/models.").WithParam("model")
	}
	r.Latency, r.TTFT = shorter(g.latency, r.MaxLatency), shorter(g.ttft, r.MaxTTFT)
	return r, nil
}

// shorter returns the shorter of two bounds; 0 and "" are none. text is a valid duration.
func shorter(d time.Duration, text string) time.Duration {
	if more, err := time.ParseDuration(text); err == nil && (d == 0 || more < d) {
		return more
	}
	return d
}

// Permission says what becomes of a tool that the client does not define: manifest.Allow, Strip or
// Refuse. hosted is false if the client runs it. Types have versions behind their names
// (web_search_20250305); of the names that fit, the longest counts.
func (r *Route) Permission(kind string) (permission string, hosted bool) {
	permission, hosted = manifest.Refuse, true
	name := func(s string) bool { return kind == s || strings.HasPrefix(kind, s+"_") }
	switch {
	case kind == manifest.UnknownFields:
		permission, hosted = manifest.Allow, false // DESIGN: they pass through untouched
	case name(manifest.UnknownFields): // and seem to ask for more than an answer
		permission, hosted = manifest.Strip, false
	case slices.ContainsFunc([]string{"web_search", "web_fetch", "image_generation"}, name):
		permission = manifest.Strip // agents offer them unasked, and work without
	case slices.ContainsFunc([]string{"function", "custom", "namespace", "computer", "bash", "text_editor", "memory", "local_shell", "apply_patch", "tool_search"}, name):
		permission, hosted = manifest.Allow, false
	}
	longest := 0
	for s, p := range r.Permissions {
		if name(s) && len(s) > longest {
			permission, longest = p, len(s)
		}
	}
	return permission, hosted
}
