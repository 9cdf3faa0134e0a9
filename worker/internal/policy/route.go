package policy

import (
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Route is a configured route, which maps a model name to providers, together with the wildcard match and time limits
// of one request.
type Route struct {
	manifest.Route
	Name string
	// Wildcard is the part of the requested model that a trailing "*" in Name matched. It replaces
	// the "*" in the models of the targets.
	Wildcard string
	// Latency and TTFT limit the time from the request's arrival to the end of the response and to
	// the first event of a stream. They combine the route and the policies; 0 means no limit.
	Latency, TTFT time.Duration
}

// Route returns the route for a request with the given key and model. A route with exactly that
// name is preferred, and otherwise the longest matching wildcard is used.
func (v *View) Route(key *control.Key, model string) (Route, error) {
	route := Route{Name: model}
	if _, exact := v.Config.Routes[model]; !exact {
		route.Name = ""
		for pattern := range v.Config.Routes {
			if manifest.MatchesModel(pattern, model) && len(pattern) > len(route.Name) {
				route.Name, route.Wildcard = pattern, model[len(pattern)-1:]
			}
		}
	}

	route.Route = v.Config.Routes[route.Name]
	if len(route.Targets) == 0 {
		return route, ModelNotFound(model)
	}
	rules := v.rulesFor(key)
	route.Latency = shorterTimeLimit(rules.maxLatency, route.MaxLatency)
	route.TTFT = shorterTimeLimit(rules.maxTTFT, route.MaxTTFT)
	return route, nil
}

// ModelNotFound returns the error for a model name that a client sent and that nothing serves.
func ModelNotFound(model string) *bulkhead.Error {
	return bulkhead.CodeModelNotFound.Errorf("Model %.128q was not found.", model).WithParam("model")
}

// shorterTimeLimit returns the shorter of limit and the duration in text. A limit of 0 and an empty
// text both mean no limit.
func shorterTimeLimit(limit time.Duration, text string) time.Duration {
	if text == "" {
		return limit
	}
	other, err := time.ParseDuration(text)
	if err == nil && (limit == 0 || other < limit) {
		return other
	}
	return limit
}

var (
	// providerToolsStrippedByDefault lists provider-run tools that are removed from a request by default instead of
	// causing a refusal, because coding agents offer them on their own initiative and work without them.
	providerToolsStrippedByDefault = []string{"web_search", "web_fetch", "image_generation"}

	// clientTools are executed by the client, so they are allowed by default.
	clientTools = []string{
		"function", "custom", "namespace", "computer", "bash", "text_editor", "memory", "local_shell", "apply_patch", "tool_search",
	}
)

// Permission returns manifest.Allow, Strip or Refuse for a type of tool or a kind of field. hosted
// is false if the client runs the tool. A permission also applies to types that extend its name
// with an underscore, such as web_search_20250305; the longest matching name wins.
func (r *Route) Permission(kind string) (permission string, hosted bool) {
	matches := func(name string) bool { return kind == name || strings.HasPrefix(kind, name+"_") }
	switch {
	case kind == manifest.UnknownFields:
		permission = manifest.Allow
	case matches(manifest.UnknownFields): // an unrecognized request field, which might enable extra provider features
		permission = manifest.Strip
	case slices.ContainsFunc(providerToolsStrippedByDefault, matches):
		permission, hosted = manifest.Strip, true
	case slices.ContainsFunc(clientTools, matches):
		permission = manifest.Allow
	default:
		permission, hosted = manifest.Refuse, true
	}

	longest := 0
	for name, configured := range r.Permissions {
		if matches(name) && len(name) > longest {
			permission, longest = configured, len(name)
		}
	}
	return permission, hosted
}
