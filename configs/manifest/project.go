package manifest

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Project is one application or product of a tenant. It groups environments and service accounts.
type Project struct {
	CostCenter   string                 `json:"cost_center,omitempty" doc:"Cost center that pays for the project. Default: the tenant's."`
	Environments map[string]Environment `json:"environments" doc:"1 to 16 environments by name, such as prod, qa or eu-staging."`
	Limits       *Limits                `json:"limits,omitempty" doc:"Rate limits and budgets. A request must satisfy those of its tenant, project, environment and service account. Omitted values are unlimited."`
}

// EnvironmentNames returns the names of the project's environments: first those of the class prod, then test,
// then sandbox, each in alphabetical order.
func (p *Project) EnvironmentNames() []string {
	return slices.SortedFunc(maps.Keys(p.Environments), p.compareEnvironments)
}

// compareEnvironments orders the environments of a project by class, in the order of Classes, and then by name.
func (p *Project) compareEnvironments(a, b string) int {
	rank := func(name string) int { return slices.Index(Classes(), p.Environments[name].ClassFor(name)) }
	return cmp.Or(cmp.Compare(rank(a), rank(b)), strings.Compare(a, b))
}

// Summary describes the object in a few words for listings. It implements Spec.
func (p *Project) Summary() string { return strings.Join(p.EnvironmentNames(), " ") }

func (p *Project) check(c *objectChecker) {
	switch count := len(p.Environments); {
	case count == 0:
		c.addProblem("spec.environments", "is missing; add at least one environment, such as prod: {}")
	case count > MaxEnvironmentsPerProject:
		c.addProblem("spec.environments", tooManyMessage(count, MaxEnvironmentsPerProject, "environments"))
	default:
		for _, name := range p.EnvironmentNames() {
			c.checkEnvironment(name, p.Environments[name])
		}
	}
	c.checkText("spec.cost_center", p.CostCenter, maxCostCenterOrServiceNameLength)
	c.checkLimits("spec.limits", p.Limits)
}

func (p *Project) checkReferences(c *referenceChecker, from Ref) {
	// The catalog changes between builds, and that must not invalidate stored projects. Package providers checks the
	// projects that are being applied against it.
	if c.offersPresetModels[""] || c.offersPresetModels[from.Tenant] {
		return
	}
	for env, e := range p.Environments {
		for i, m := range e.Models {
			if !c.existsForTenantOrPlatform(KindRoute, from.Tenant, m) {
				field := fmt.Sprintf("spec.environments.%s.models[%d]", env, i)
				c.addProblem(from, field, missingReferenceMessage("route", from.Tenant, m))
			}
		}
	}
}
