package launchcheck

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// environment is the effective configuration of one environment of a team.
type environment struct {
	team          Team
	name          string
	spec          manifest.Environment
	settings      manifest.Settings // the environment's settings as restricted by policies
	allowedModels []string          // the models that the environment may use, routes first
}

// environmentsToCheck returns the team's environments of the class prod, followed by one of the class test or,
// failing that, sandbox.
func (c *Checker) environmentsToCheck(t Team) ([]environment, error) {
	if c.tenant(t) == nil {
		return nil, fmt.Errorf("tenant %s was not found, or you cannot access it", t.Tenant)
	}
	project := c.project(t)
	if project == nil {
		return nil, fmt.Errorf("tenant %s has no project %s", t.Tenant, t.Project)
	}

	// The names are sorted by class, so the first one outside prod ends the list.
	var envs []environment
	for _, name := range project.EnvironmentNames() {
		spec := project.Environments[name]
		envs = append(envs, environment{
			team:          t,
			name:          name,
			spec:          spec,
			settings:      spec.Effective(name).WithPolicies(c.policies(t.Tenant)...),
			allowedModels: c.allowedModels(t.Tenant, name, spec),
		})
		if spec.ClassFor(name) != manifest.ClassProd {
			return envs, nil
		}
	}
	return nil, errors.New("the project has no environment of the class test or sandbox, so experiments would run in production")
}

// policies returns the platform's and the tenant's policies.
func (c *Checker) policies(tenant bulkhead.TenantID) (policies []*manifest.Policy) {
	for _, o := range c.objectsFor(tenant) {
		if p, ok := o.Spec.(*manifest.Policy); ok {
			policies = append(policies, p)
		}
	}
	return policies
}

// allowedModels returns the models that an environment and all policies allow: first the sorted names of the routes, and
// then the models that providers offer by themselves.
func (c *Checker) allowedModels(tenant bulkhead.TenantID, env string, spec manifest.Environment) []string {
	var routed, offered []string
	for _, o := range c.objectsFor(tenant) {
		switch s := o.Spec.(type) {
		case *manifest.Route:
			routed = append(routed, o.Name)
		case *manifest.Provider:
			offered = append(offered, providers.OfferedModels(s)...)
		}
	}
	slices.Sort(routed)

	policies := c.policies(tenant)
	var models []string
	for _, name := range slices.Concat(routed, offered) {
		isListed := len(spec.Models) == 0 || slices.ContainsFunc(spec.Models, func(m string) bool { return manifest.MatchesModel(m, name) })
		isForbidden := slices.ContainsFunc(policies, func(p *manifest.Policy) bool {
			return p.Applies(env, spec.ClassFor(env)) && !p.AllowsModel(name)
		})
		if isListed && !isForbidden && !slices.Contains(models, name) {
			models = append(models, name)
		}
	}
	return models
}

// chooseModel returns the model to use in env: Config.Model if it is set, otherwise a model that all
// environments allow, otherwise any model that env allows.
func (c *Checker) chooseModel(env environment, all []environment) string {
	if c.cfg.Model != "" {
		return c.cfg.Model
	}
	for _, model := range env.allowedModels {
		if !slices.ContainsFunc(all, func(e environment) bool { return !slices.Contains(e.allowedModels, model) }) {
			return model
		}
	}
	return cmp.Or(env.allowedModels...)
}

// checkLimitsPresent verifies that the environment has limits of its own. With only a limit that all environments
// share, test could use up the capacity that prod needs.
func (c *Checker) checkLimitsPresent(e environment) {
	const check = "limits present"
	if len(e.spec.Limits.Values()) > 0 {
		c.addFinding(e.team, e.name, check, Passed, "the environment has its own limits")
		return
	}
	for _, o := range c.objectsFor(e.team.Tenant) {
		p, ok := o.Spec.(*manifest.Policy)
		isDedicated := ok && len(p.Environments) == 1 && p.Applies(e.name, e.settings.Class)
		if isDedicated && len(p.Limits.Values()) > 0 {
			c.addFinding(e.team, e.name, check, Passed, "limited by policy "+o.Name)
			return
		}
	}
	c.addFinding(e.team, e.name, check, Failed, "the environment has no limits of its own and can exhaust the shared limits")
}

// keysOf returns the active keys of a team.
func (c *Checker) keysOf(t Team) []wire.Key {
	return slices.DeleteFunc(slices.Clone(c.activeKeys[t.Tenant]), func(k wire.Key) bool { return k.Project != t.Project })
}

// checkKeys verifies that no service account spans environments, that keys outside prod expire, and that
// every key has an owner.
func (c *Checker) checkKeys(t Team) {
	keys := c.keysOf(t)
	environments := c.project(t).Environments
	envsByAccount := map[string][]string{}
	var neverExpiring, ownerless []string
	for _, k := range keys {
		if !slices.Contains(envsByAccount[k.ServiceAccount], k.Env) {
			envsByAccount[k.ServiceAccount] = append(envsByAccount[k.ServiceAccount], k.Env)
		}
		if environments[k.Env].ClassFor(k.Env) != manifest.ClassProd && k.ExpiresAt.IsZero() {
			neverExpiring = append(neverExpiring, string(k.ID))
		}
		if !manifest.ValidOwner(k.Owner) {
			ownerless = append(ownerless, string(k.ID))
		}
	}

	var shared []string
	for _, account := range slices.Sorted(maps.Keys(envsByAccount)) {
		if envs := envsByAccount[account]; len(envs) > 1 {
			shared = append(shared, fmt.Sprintf("service account %s has keys in %s, so a limit or revocation affects both",
				account, strings.Join(envs, " and ")))
		}
	}
	c.addPassOrFailFinding(t, "", "keys separated", fmt.Sprintf("%d keys, no service account in two environments", len(keys)), shared...)
	c.addPassOrFailFinding(t, "", "keys expire", "all keys outside prod expire",
		formatProblemList("keys outside prod that never expire", neverExpiring))
	c.addPassOrFailFinding(t, "", "keys owned", "every key has an owner",
		formatProblemList("keys whose owner is not an email address", ownerless))
}

// ownersOf returns the lower-case email addresses of the owners of a team's keys and service accounts.
func (c *Checker) ownersOf(t Team) []string {
	var owners []string
	for _, k := range c.keysOf(t) {
		owners = append(owners, strings.ToLower(k.Owner))
	}
	for _, o := range c.objects {
		account, ok := o.Spec.(*manifest.ServiceAccount)
		if ok && o.Tenant == t.Tenant && o.Project == t.Project && account.Service != launchCheckName {
			owners = append(owners, strings.ToLower(account.Owner))
		}
	}
	slices.Sort(owners)
	return slices.Compact(owners)
}

// checkOwners verifies that responsibility is assigned to individual teams: the tenant's owner must not own
// everything in a team, and no user may own keys or service accounts in several teams.
func (c *Checker) checkOwners(teams []Team) {
	const check = "owners separated"
	teamsByOwner := map[string][]string{}
	for _, t := range teams {
		tenant := c.tenant(t)
		if tenant == nil {
			continue
		}
		owners := c.ownersOf(t)
		for _, owner := range owners {
			teamsByOwner[owner] = append(teamsByOwner[owner], t.String())
		}
		problem := ""
		if len(owners) == 1 && strings.EqualFold(owners[0], tenant.Owner) {
			problem = tenant.Owner + " is the only owner of the tenant, its service accounts and its keys"
		}
		c.addPassOrFailFinding(t, "", check, "services have owners other than the tenant's owner", problem)
	}

	for _, owner := range slices.Sorted(maps.Keys(teamsByOwner)) {
		if owned := teamsByOwner[owner]; len(owned) > 1 {
			c.findings = append(c.findings, Finding{
				Team: strings.Join(owned, " "), Check: check, Result: Failed,
				Detail: owner + " owns keys or service accounts of several projects",
			})
		}
	}
}
