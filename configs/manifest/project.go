package manifest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Project is one application or product of a tenant. It groups environments and service accounts.
type Project struct {
	CostCenter   string                 `json:"cost_center,omitempty" doc:"Cost center that pays for the project. Default: the tenant's."`
	Environments map[string]Environment `json:"environments" doc:"At least one of prod, test and sandbox. The defaults of an environment depend on its name."`
	Limits       *Limits                `json:"limits,omitempty" doc:"Rate limits and budgets. A request must satisfy those of its tenant, project, environment and service account. Omitted values are unlimited."`
}

// Environment holds the settings for the keys and requests of one environment of a project.
// Omitted fields have defaults that depend on the environment's name; see Effective.
type Environment struct {
	Models           []string `json:"models,omitempty" doc:"Allowed models. Default: every model that has a route for the tenant."`
	Limits           *Limits  `json:"limits,omitempty" doc:"Rate limits and budgets. A request must satisfy those of its tenant, project, environment and service account. Omitted values are unlimited."`
	Log              string   `json:"log,omitempty" doc:"full or usage. With usage, the request log omits the user, the feature and the client's address."`
	PersonalKeys     *bool    `json:"personal_keys,omitempty" doc:"Whether users may create personal keys."`
	MaxKeyLife       string   `json:"max_key_life,omitempty" doc:"Maximum lifetime of an API key, such as 720h."`
	RequiredTags     []string `json:"required_tags,omitempty" doc:"Tags that every request must have in addition to the default ones: owner, cost_center, service, feature or user."`
	LogContent       string   `json:"log_content,omitempty" doc:"Whether the request log stores prompts and responses: none, masked (without personal data) or full. Default: none."`
	TraceContent     bool     `json:"trace_content,omitempty" doc:"Adds prompts and responses to traces if the request log stores them masked. Everyone with access to the operator's traces can read them."`
	LogRetention     string   `json:"log_retention,omitempty" doc:"Number of days, such as 90d, after which a request is deleted from the request log. Default: when the journal is full."`
	ContentRetention string   `json:"content_retention,omitempty" doc:"Number of days, such as 7d, after which prompts and responses are deleted from the request log. Default: together with the request."`
	Launch           string   `json:"launch,omitempty" doc:"If set to required, new keys must expire within ten minutes until the project has passed bulkhead doctor --launch."`
}

// LaunchRequired is the value of Environment.Launch that makes the launch check, a checklist of a
// project's readiness for production, mandatory.
const LaunchRequired = "required"

// Summary describes the object in a few words for listings. It implements Spec.
func (p *Project) Summary() string {
	var envs []string
	for _, name := range environments() {
		if _, ok := p.Environments[name]; ok {
			envs = append(envs, name)
		}
	}
	return strings.Join(envs, " ")
}

func (p *Project) check(c *objectChecker) {
	if len(p.Environments) == 0 {
		c.addProblem("spec.environments", "is missing; specify at least one of prod, test, sandbox")
	}
	for _, name := range slices.Sorted(maps.Keys(p.Environments)) {
		field, e := "spec.environments."+name, p.Environments[name]
		if !slices.Contains(environments(), name) {
			c.addProblem(field, "is not an environment; use one of "+strings.Join(environments(), ", "))
		}
		c.checkEnvironment(field, e)
	}
	c.checkText("spec.cost_center", p.CostCenter, maxCostCenterOrServiceNameLength)
	c.checkLimits("spec.limits", p.Limits)
}

func (p *Project) checkReferences(c *referenceChecker, from Ref) {
	for env, e := range p.Environments {
		for i, m := range e.Models {
			if !c.existsForTenantOrPlatform(KindRoute, from.Tenant, m) {
				field := fmt.Sprintf("spec.environments.%s.models[%d]", env, i)
				c.addProblem(from, field, missingReferenceMessage("route", from.Tenant, m))
			}
		}
	}
}
