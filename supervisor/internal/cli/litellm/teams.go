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

// settings appends the targets of fallbacks, makes routes of aliases, and names what is left.
// It returns the settings of all sections.
func (c *conversion) settings() map[string]any {
	all, own := map[string]any{}, map[string][]manifest.Target{}
	maps.Copy(all, c.config)
	for _, part := range []string{"general_settings", "litellm_settings", "router_settings"} {
		delete(all, part)
		maps.Copy(all, block(c.config[part]))
	}
	chains := slices.Concat(list(all["fallbacks"]), list(all["context_window_fallbacks"]))
	for _, name := range slices.Sorted(maps.Keys(c.routes)) {
		own[name] = c.routes[name].Targets
		chains = append(chains, map[string]any{name: all["default_fallbacks"]})
	}
	for _, chain := range chains {
		for name, others := range block(chain) {
			for _, other := range list(others) {
				c.fallback(name, text(other), own)
			}
		}
	}
	for _, r := range c.routes {
		if r.Order == manifest.Weighted && strings.HasPrefix(text(all["routing_strategy"]), "latency") {
			r.Order = manifest.Fastest
		}
	}
	for alias, v := range block(all["model_group_alias"]) {
		if r := c.routes[cmp.Or(text(v), text(block(v)["model"]))]; r != nil {
			c.routes[alias] = r
		}
	}
	for name, v := range all {
		if why, ok := settings[name]; !ok && given(v) {
			c.note(MissingPrefix+"setting %s: has no counterpart", name)
		} else if why != "" {
			c.note("setting %s: %s", name, why)
		}
	}
	return all
}

// fallbackShare is the weight of a deployment beside that of a fallback, which gets next to
// nothing while the others serve.
const fallbackShare = 10_000

// fallback appends the own targets of a route to those of another one.
func (c *conversion) fallback(name, other string, own map[string][]manifest.Target) {
	r := c.routes[name]
	if r == nil || own[other] == nil {
		c.note(MissingPrefix+"fallback of %s to %s: one of them is not translated", name, other)
		return
	}
	if len(r.Targets) == len(own[name]) {
		r.Targets = slices.Clone(r.Targets)
		for i := range r.Targets {
			if r.Order == manifest.Weighted {
				r.Targets[i].Weight = max(r.Targets[i].Weight, 1) * fallbackShare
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

// teams makes a project of each team and a service account of each key. Those that may use
// only what is not translated are left out: they would get every model.
func (c *conversion) teams(teams, keys []any) (out []wire.CreateKey) {
	projects := map[string]string{}
	taken := map[string]bool{}
	allowed := map[string][]string{} // by the id of the team; by the project's name
	for _, v := range append([]any{map[string]any{"team_alias": "main"}}, teams...) {
		t := withBudget(v)
		id := text(t["team_id"])
		name := slug(text(t["team_alias"]), slug(id, "team"))
		if taken[name] {
			name = slug(name+" "+id, name)
		}
		if models, ok := c.models("team "+name, t); ok && t["blocked"] != true {
			projects[id] = name
			taken[name] = true
			allowed[name] = models
			c.rest("team "+name, t)
			c.add(manifest.KindProject, c.to.Tenant, "", name, &manifest.Project{Environments: map[string]manifest.Environment{"prod": {Models: models}}, Limits: c.limits("team "+name, t, models)})
		}
	}
	for _, v := range keys {
		k := withBudget(v)
		if project := projects[text(k["team_id"])]; k["blocked"] != true && project != "" {
			out = append(out, c.key(k, project, allowed[project])...)
		}
	}
	return out
}

// withBudget returns a team or key with the limits of the budget that it shares with others.
func withBudget(v any) map[string]any {
	out := maps.Clone(block(v))
	for field, limit := range block(out["litellm_budget_table"]) {
		if out[field] == nil {
			out[field] = limit
		}
	}
	return out
}

// key makes a service account for k, and returns the key; none if it has ended or may do nothing
// here. allowed are the project's models.
func (c *conversion) key(k map[string]any, project string, allowed []string) []wire.CreateKey {
	name := slug(text(k["key_alias"]), fmt.Sprintf("key-%.8s", text(k["token"])))
	if id := project + "/" + name; c.ids[id] != "" {
		name = fmt.Sprintf("%s-%.8s", name, text(k["token"]))
	} else {
		c.ids[id] = name
	}
	who := "key " + name
	end, err := time.Parse(time.RFC3339, text(k["expires"]))
	if err != nil {
		end, err = time.Parse("2006-01-02T15:04:05", text(k["expires"])) // UTC
	}
	endpoints, served := c.endpoints(k)
	models, ok := c.models(who, k)
	switch {
	case !ok || (!end.IsZero() && end.Before(c.to.Now)):
		return nil
	case !served || (err != nil && k["expires"] != nil):
		c.note(MissingPrefix+"%s: what it may do, or when it ends, cannot be said here", who)
		return nil
	case end.After(c.to.Now.Add(90 * 24 * time.Hour)):
		end = time.Time{} // as late as possible
	}
	c.rest(who, k)
	if len(models) > 0 {
		allowed = models
	}
	c.add(manifest.KindServiceAccount, c.to.Tenant, project, name, &manifest.ServiceAccount{Owner: c.to.Owner, Limits: c.limits(who, k, allowed)})
	return []wire.CreateKey{{Tenant: c.to.Tenant, Project: project, Env: "prod", ServiceAccount: name, Label: text(k["key_alias"]),
		Hash: text(k["token"]), Display: text(k["key_name"]), Models: models, Endpoints: endpoints, ExpiresAt: end}}
}

// endpoints returns those that a key may call; none = all. It reports false if it may call others only.
func (c *conversion) endpoints(k map[string]any) (out []string, served bool) {
	for _, v := range list(k["allowed_routes"]) {
		path := strings.TrimPrefix(strings.TrimPrefix(text(v), "/"), "v1/")
		if path == "llm_api_routes" {
			return nil, true
		}
		if bulkhead.FindEndpoint(path) != nil && !slices.Contains(out, path) {
			out = append(out, path)
		}
	}
	return out, len(out) > 0 || len(list(k["allowed_routes"])) == 0
}

// rest names what is set for a team or key and not translated.
func (c *conversion) rest(who string, of map[string]any) {
	for field, v := range of {
		if given(v) && !slices.Contains(known, field) {
			c.note(MissingPrefix+"%s: %s has no counterpart", who, field)
		}
	}
}

// models are those of a team or key that are routed here; none = all. It reports false if it
// may use others only.
func (c *conversion) models(who string, of map[string]any) (out []string, ok bool) {
	for _, m := range list(of["models"]) {
		if strings.HasPrefix(text(m), "all-") { // all-proxy-models, all-team-models
			return nil, true
		}
		if c.routes[text(m)] != nil {
			out = append(out, text(m))
		}
	}
	if ok = len(out) > 0 || len(list(of["models"])) == 0; !ok {
		c.note(MissingPrefix+"%s: none of its models is translated", who)
	}
	return out, ok
}

// limits are the ceilings of a team or key that may use models; none = all.
func (c *conversion) limits(who string, of map[string]any, models []string) *manifest.Limits {
	l := manifest.Limits{RequestsPerMinute: number(of["rpm_limit"]), TokensPerMinute: number(of["tpm_limit"]), Concurrency: number(of["max_parallel_requests"])}
	for _, v := range append(list(of["budget_limits"]), of) {
		b := block(v)
		cost, err := bulkhead.ParseMoney(text(b["max_budget"]))
		budget := &manifest.Window{Cost: &cost}
		switch span := text(b["budget_duration"]); {
		case b["max_budget"] == nil:
		case err != nil || !c.priced(models):
			c.note(MissingPrefix+"%s: its budget, under which models without a price would be refused", who)
		case span == "1d" || span == "24h":
			l.Daily = budget
		case span == "30d" || span == "1mo":
			l.Monthly = budget
			c.note("%s: its budget is for a calendar month, not for 30 days", who)
		default:
			c.note(MissingPrefix+"%s: its budget for %q: there are those for a day and for a month", who, span)
		}
	}
	if l == (manifest.Limits{}) {
		return nil
	}
	return &l
}

// priced reports whether every one of models has a price; none = all.
func (c *conversion) priced(models []string) bool {
	for name, r := range c.routes {
		for _, t := range r.Targets {
			if (len(models) == 0 || slices.Contains(models, name)) && len(c.prices[t.Provider+"\x00"+t.Model]) == 0 {
				return false
			}
		}
	}
	return true
}
