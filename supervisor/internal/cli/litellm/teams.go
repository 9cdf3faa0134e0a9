package litellm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// applySettings converts the global settings: it appends fallback targets to routes, adds routes for
// aliases, and notes the remaining settings. It returns the merged settings of all sections.
func (c *conversion) applySettings() map[string]any {
	all, own := map[string]any{}, map[string][]manifest.Target{}
	maps.Copy(all, c.config)
	for _, part := range []string{"general_settings", "litellm_settings", "router_settings"} {
		delete(all, part)
		maps.Copy(all, asMap(c.config[part]))
	}
	chains := slices.Concat(asList(all["fallbacks"]), asList(all["context_window_fallbacks"]))
	for _, name := range slices.Sorted(maps.Keys(c.routes)) {
		own[name] = c.routes[name].Targets
		chains = append(chains, map[string]any{name: all["default_fallbacks"]})
	}
	for _, chain := range chains {
		for name, others := range asMap(chain) {
			for _, other := range asList(others) {
				c.addFallback(name, asString(other), own)
			}
		}
	}
	for _, r := range c.routes {
		if r.Order == manifest.Weighted && strings.HasPrefix(asString(all["routing_strategy"]), "latency") {
			r.Order = manifest.Fastest
		}
	}
	for alias, v := range asMap(all["model_group_alias"]) {
		if r := c.routes[cmp.Or(asString(v), asString(asMap(v)["model"]))]; r != nil {
			c.routes[alias] = r
		}
	}
	for name, v := range all {
		if why, ok := migrationNoteBySetting[name]; !ok && isSet(v) {
			c.addNote(MissingPrefix+"setting %s: is not supported", name)
		} else if why != "" {
			c.addNote("setting %s: %s", name, why)
		}
	}
	return all
}

// nonFallbackWeightMultiplier multiplies the weights of a weighted route's own targets, so that its fallback targets
// get almost no traffic while those are healthy.
const nonFallbackWeightMultiplier = 10_000

// addFallback appends the targets of the route other to the route name. own holds each route's targets
// without fallbacks.
func (c *conversion) addFallback(name, other string, own map[string][]manifest.Target) {
	r := c.routes[name]
	if r == nil || own[other] == nil {
		c.addNote(MissingPrefix+"fallback of %s to %s: one of the models was not converted", name, other)
		return
	}
	if len(r.Targets) == len(own[name]) {
		r.Targets = slices.Clone(r.Targets)
		for i := range r.Targets {
			if r.Order == manifest.Weighted {
				r.Targets[i].Weight = max(r.Targets[i].Weight, 1) * nonFallbackWeightMultiplier
			}
		}
	}
	for _, t := range own[other] {
		t.Weight = 0
		if !slices.ContainsFunc(r.Targets, func(o manifest.Target) bool { return o.Provider == t.Provider && o.Model == t.Model }) {
			r.Targets = append(r.Targets, t)
		}
	}
}

// addTeams adds a project for each team and a service account for each key. It skips a team or key whose
// models were all left unconverted, because an empty model list would allow every model.
func (c *conversion) addTeams(teams, keys []any) (out []wire.CreateKey) {
	projects := map[string]string{}
	taken := map[string]bool{}
	allowed := map[string][]string{} // the models that each project may use, by project name
	for _, v := range append([]any{map[string]any{"team_alias": "main"}}, teams...) {
		t := mergeSharedBudget(v)
		id := asString(t["team_id"])
		name := slug(asString(t["team_alias"]), slug(id, "team"))
		if taken[name] {
			name = slug(name+" "+id, name)
		}
		if models, ok := c.allowedModels("team "+name, t); ok && t["blocked"] != true {
			projects[id] = name
			taken[name] = true
			allowed[name] = models
			c.noteUnknownFields("team "+name, t)
			c.addObject(manifest.KindProject, c.outputSettings.Tenant, "", name,
				&manifest.Project{Environments: map[string]manifest.Environment{"prod": {Models: models}},
					Limits: c.convertLimits("team "+name, t, models)})
		}
	}
	for _, v := range keys {
		k := mergeSharedBudget(v)
		if project := projects[asString(k["team_id"])]; k["blocked"] != true && project != "" {
			out = append(out, c.addKey(k, project, allowed[project])...)
		}
	}
	return out
}

// mergeSharedBudget returns a LiteLLM team or key with the limits of the separate budget object that it refers to
// merged in.
func mergeSharedBudget(v any) map[string]any {
	out := maps.Clone(asMap(v))
	for field, limit := range asMap(out["litellm_budget_table"]) {
		if out[field] == nil {
			out[field] = limit
		}
	}
	return out
}

// addKey adds a service account for the LiteLLM key k and returns the request that imports the key. It returns
// nil if the key has expired or its restrictions cannot be expressed. allowed lists the project's models.
func (c *conversion) addKey(k map[string]any, project string, allowed []string) []wire.CreateKey {
	name := slug(asString(k["key_alias"]), fmt.Sprintf("key-%.8s", asString(k["token"])))
	if id := project + "/" + name; c.endpointAndAPIKeyByProviderName[id] != "" {
		name = fmt.Sprintf("%s-%.8s", name, asString(k["token"]))
	} else {
		c.endpointAndAPIKeyByProviderName[id] = name
	}
	subject := "key " + name
	end, err := time.Parse(time.RFC3339, asString(k["expires"]))
	if err != nil {
		end, err = time.Parse("2006-01-02T15:04:05", asString(k["expires"])) // UTC
	}
	endpoints, served := c.allowedEndpoints(k)
	models, ok := c.allowedModels(subject, k)
	switch {
	case !ok || (!end.IsZero() && end.Before(c.outputSettings.Now)):
		return nil
	case !served || (err != nil && k["expires"] != nil):
		c.addNote(MissingPrefix+"%s: its allowed routes or its expiry cannot be converted", subject)
		return nil
	case end.After(c.outputSettings.Now.Add(90 * 24 * time.Hour)):
		end = time.Time{} // Use the longest lifetime that is allowed for imported keys.
	}
	c.noteUnknownFields(subject, k)
	if len(models) > 0 {
		allowed = models
	}
	c.addObject(manifest.KindServiceAccount, c.outputSettings.Tenant, project, name,
		&manifest.ServiceAccount{Owner: c.outputSettings.Owner, Limits: c.convertLimits(subject, k, allowed)})
	return []wire.CreateKey{{Tenant: c.outputSettings.Tenant, Project: project, Env: "prod", ServiceAccount: name,
		Label: asString(k["key_alias"]),
		Hash:  asString(k["token"]), Display: asString(k["key_name"]), Models: models, Endpoints: endpoints, ExpiresAt: end}}
}

// allowedEndpoints returns the endpoints that a key may call; nil means all. ok is false if the key may call
// only endpoints that Bulkhead does not have.
func (c *conversion) allowedEndpoints(k map[string]any) (out []string, ok bool) {
	for _, v := range asList(k["allowed_routes"]) {
		path := strings.TrimPrefix(strings.TrimPrefix(asString(v), "/"), "v1/")
		if path == "llm_api_routes" {
			return nil, true
		}
		if bulkhead.FindEndpoint(path) != nil && !slices.Contains(out, path) {
			out = append(out, path)
		}
	}
	return out, len(out) > 0 || len(asList(k["allowed_routes"])) == 0
}

// noteUnknownFields adds a note for each field of a team or key that is set but not converted.
func (c *conversion) noteUnknownFields(subject string, entry map[string]any) {
	for field, v := range entry {
		if isSet(v) && !slices.Contains(knownTeamAndKeyFields, field) {
			c.addNote(MissingPrefix+"%s: %s is not supported", subject, field)
		}
	}
}

// allowedModels returns the converted models that a team or key may use; nil means all. ok is false if none
// of its models was converted.
func (c *conversion) allowedModels(subject string, entry map[string]any) (out []string, ok bool) {
	for _, m := range asList(entry["models"]) {
		if strings.HasPrefix(asString(m), "all-") { // LiteLLM's wildcards "all-proxy-models" and "all-team-models"
			return nil, true
		}
		if c.routes[asString(m)] != nil {
			out = append(out, asString(m))
		}
	}
	ok = len(out) > 0 || len(asList(entry["models"])) == 0
	if !ok {
		c.addNote(MissingPrefix+"%s: none of its models was converted", subject)
	}
	return out, ok
}

// convertLimits returns the limits of a team or key that may use the given models (nil means all).
func (c *conversion) convertLimits(subject string, entry map[string]any, models []string) *manifest.Limits {
	l := manifest.Limits{RequestsPerMinute: asInt(entry["rpm_limit"]), TokensPerMinute: asInt(entry["tpm_limit"]),
		Concurrency: asInt(entry["max_parallel_requests"])}
	for _, v := range append(asList(entry["budget_limits"]), entry) {
		b := asMap(v)
		cost, err := bulkhead.ParseMoney(asString(b["max_budget"]))
		budget := &manifest.Window{Cost: &cost}
		switch span := asString(b["budget_duration"]); {
		case b["max_budget"] == nil:
		case err != nil || !c.allModelsHavePrices(models):
			c.addNote(MissingPrefix+"%s: its budget is skipped, because it would reject models that have no price", subject)
		case span == "1d" || span == "24h":
			l.Daily = budget
		case span == "30d" || span == "1mo":
			l.Monthly = budget
			c.addNote("%s: its budget is for a calendar month, not for 30 days", subject)
		default:
			c.addNote(MissingPrefix+"%s: its budget for %q is skipped; budgets are daily or monthly", subject, span)
		}
	}
	if l == (manifest.Limits{}) {
		return nil
	}
	return &l
}

// allModelsHavePrices reports whether every target of the given models (nil means all) has a price.
func (c *conversion) allModelsHavePrices(models []string) bool {
	for name, r := range c.routes {
		for _, t := range r.Targets {
			if (len(models) == 0 || slices.Contains(models, name)) && len(c.prices[t.Provider+"\x00"+t.Model]) == 0 {
				return false
			}
		}
	}
	return true
}
