package manifest

import (
	"fmt"
	"slices"
	"sort"
	"strings"
)

// Project is a product of a tenant.
type Project struct {
	CostCenter   string                 `json:"cost_center,omitempty" doc:"Who pays; default: the tenant's."`
	Environments map[string]Environment `json:"environments" doc:"prod, test and sandbox; at least one. What is not written has the default of the environment's name."`
	Limits       *Limits                `json:"limits,omitempty" doc:"Ceilings. Those of tenant, project, environment and service account must all hold; what is not written is not limited."`
}

// Environment narrows what keys of it may do. What is not written has the
// default of the environment's name, see Effective.
type Environment struct {
	Models           []string `json:"models,omitempty" doc:"Default: every model routed for the tenant."`
	Limits           *Limits  `json:"limits,omitempty" doc:"Ceilings. Those of tenant, project, environment and service account must all hold; what is not written is not limited."`
	Log              string   `json:"log,omitempty" doc:"full, or usage: the log leaves out user, feature and the client's address."`
	PersonalKeys     *bool    `json:"personal_keys,omitempty" doc:"Whether people may have keys of their own."`
	MaxKeyLife       string   `json:"max_key_life,omitempty" doc:"Duration such as 720h from a key's creation to its end."`
	RequiredTags     []string `json:"required_tags,omitempty" doc:"In addition to the default ones: owner, cost_center, service, feature, user."`
	LogContent       string   `json:"log_content,omitempty" doc:"Texts of requests and answers in the tenant's log: none, masked (without personal data) or full. Default: none."`
	TraceContent     bool     `json:"trace_content,omitempty" doc:"Traces have the texts, too, where the log has them masked. Whoever reads the operator's traces can read them."`
	LogRetention     string   `json:"log_retention,omitempty" doc:"Days such as 90d after which a request leaves the tenant's log. Default: when the journal is full."`
	ContentRetention string   `json:"content_retention,omitempty" doc:"Days such as 7d after which the texts of a request leave the tenant's log. Default: with the request."`
	Launch           string   `json:"launch,omitempty" doc:"required: until the project has passed bulkhead doctor --launch, only keys that end within ten minutes can be made."`
}

// LaunchRequired is the value of Environment.Launch.
const LaunchRequired = "required"

// Summary implements Spec.
func (p *Project) Summary() string {
	var envs []string
	for _, name := range environments() {
		if _, ok := p.Environments[name]; ok {
			envs = append(envs, name)
		}
	}
	return strings.Join(envs, " ")
}

func (p *Project) check(c *object) {
	if len(p.Environments) == 0 {
		c.add("spec.environments", "is missing; at least one of prod, test, sandbox")
	}
	names := make([]string, 0, len(p.Environments))
	for name := range p.Environments {
		names = append(names, name)
	}
	sort.Strings(names)
	for _, name := range names {
		field, e := "spec.environments."+name, p.Environments[name]
		if !slices.Contains(environments(), name) {
			c.add(field, "is no environment; one of "+strings.Join(environments(), ", "))
		}
		c.environment(field, e)
	}
	c.text("spec.cost_center", p.CostCenter, maxTag)
	c.limits("spec.limits", p.Limits)
}

func (p *Project) refer(c *set, from Ref) {
	for env, e := range p.Environments {
		for i, m := range e.Models {
			if !c.visible(KindRoute, from.Tenant, m) {
				field := fmt.Sprintf("spec.environments.%s.models[%d]", env, i)
				c.add(from, field, fmt.Sprintf("no route %q for tenant %q or for all", m, from.Tenant))
			}
		}
	}
}
