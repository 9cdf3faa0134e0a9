package manifest

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
)

// Limits on environments, which are dimensions of usage reports and have counters in the tenant's worker.
const (
	MaxEnvironmentsPerProject = 16
	maxEnvironmentNameBytes   = 32
)

// Class is the category of an environment. Defaults, roles and the platform's policies depend only on
// the class, never on the name that a tenant chooses.
type Class string

// The classes of environments. An environment that is named after a class always has that class.
const (
	ClassProd    Class = "prod"
	ClassTest    Class = "test"
	ClassSandbox Class = "sandbox"
)

// Classes returns all classes of environments, from the strictest to the most lenient.
func Classes() []Class { return []Class{ClassProd, ClassTest, ClassSandbox} }

// Known reports whether c is one of Classes.
func (c Class) Known() bool { return slices.Contains(Classes(), c) }

// EnvironmentClasses maps the names of a tenant's environments to their classes. A name has the same
// class in all projects of a tenant. The names prod, test and sandbox need no entry.
type EnvironmentClasses map[string]Class

// Of returns the class of the environment with the given name. An unknown name has the strictest
// class, ClassProd.
func (m EnvironmentClasses) Of(name string) Class { return Environment{Class: m[name]}.ClassFor(name) }

// Environment holds the settings for the keys and requests of one environment of a project.
// Omitted fields have defaults that depend on the environment's class; see Effective.
type Environment struct {
	Class            Class    `json:"class,omitempty" doc:"prod, test or sandbox. The class determines the environment's defaults, the roles that may use it and the platform policies that apply. Required unless the environment is named prod, test or sandbox. A name has the same class in all projects of a tenant."`
	Models           []string `json:"models,omitempty" doc:"Allowed models. Default: every model that is available to the tenant."`
	Limits           *Limits  `json:"limits,omitempty" doc:"Rate limits and budgets. A request must satisfy those of its tenant, project, environment and service account. Omitted values are unlimited."`
	Log              string   `json:"log,omitempty" doc:"full or usage. With usage, the request log omits the user, the feature and the client's address. Default: usage in the class sandbox, otherwise full."`
	PersonalKeys     *bool    `json:"personal_keys,omitempty" doc:"Whether personal API keys and the SSO tokens of users are accepted. Personal API keys can never be created in the class prod. Default: false in the class prod, otherwise true."`
	MaxKeyLife       string   `json:"max_key_life,omitempty" doc:"Maximum lifetime of an API key, such as 720h."`
	RequiredTags     []string `json:"required_tags,omitempty" doc:"Additional tags that every request must have: owner, cost_center, service, feature or user. The class sandbox always requires owner, and the other classes also require cost_center and service."`
	LogContent       string   `json:"log_content,omitempty" doc:"Whether the request log stores prompts and responses: none, masked (without personal data) or full. Default: none."`
	TraceContent     bool     `json:"trace_content,omitempty" doc:"Adds prompts and responses to traces if the request log stores them masked. Everyone with access to the operator's traces can read them."`
	LogRetention     string   `json:"log_retention,omitempty" doc:"Number of days, such as 90d, after which a request is deleted from the request log. Default: when the journal is full."`
	ContentRetention string   `json:"content_retention,omitempty" doc:"Number of days, such as 7d, after which prompts and responses are deleted from the request log. Default: together with the request."`
	Launch           string   `json:"launch,omitempty" doc:"If set to required, new keys must expire within ten minutes until the project has passed bulkhead doctor --launch."`
}

// LaunchRequired is the value of Environment.Launch that makes the launch check, a checklist of a
// project's readiness for production, mandatory.
const LaunchRequired = "required"

// ClassFor returns the class that the environment has under the given name. If neither the name nor
// e.Class determines it, which Check rejects, the result is the strictest class, ClassProd.
func (e Environment) ClassFor(name string) Class {
	for _, class := range [...]Class{Class(name), e.Class} {
		if class.Known() {
			return class
		}
	}
	return ClassProd
}

// CheckEnvironmentName returns an error if name is not valid for an environment.
func CheckEnvironmentName(name string) error {
	if !bulkhead.ValidName(name) || len(name) > maxEnvironmentNameBytes {
		return fmt.Errorf("%.80q is not a valid environment name; use 1 to %d lowercase letters, digits and hyphens, such as eu-staging",
			name, maxEnvironmentNameBytes)
	}
	return nil
}

// SelectsEnvironment reports whether selectors, the field "environments" of a Policy or of Instructions,
// includes an environment. An entry is a class or a name, and an empty list selects all environments.
func SelectsEnvironment(selectors []string, name string, class Class) bool {
	return len(selectors) == 0 || slices.Contains(selectors, name) || slices.Contains(selectors, string(class))
}

// checkEnvironment validates the name and the settings of one environment of a project.
func (c *objectChecker) checkEnvironment(name string, e Environment) {
	field := "spec.environments." + name
	if err := CheckEnvironmentName(name); err != nil {
		c.addProblem(field, err.Error())
		return
	}
	c.checkEnvironmentClass(field+".class", name, e.Class)
	c.checkModels(field+".models", e.Models)
	c.checkLimits(field+".limits", e.Limits)
	c.checkRequiredTagNames(field+".required_tags", e.RequiredTags)
	if e.Log != "" && e.Log != LogFull && e.Log != LogUsage {
		c.addProblem(field+".log", fmt.Sprintf("%.40q is not a log mode; use %s or %s", e.Log, LogFull, LogUsage))
	}
	c.checkContentLoggingLevel(field+".log_content", e.LogContent)
	c.checkRetention(field, e.LogRetention, e.ContentRetention)
	if e.Launch != "" && e.Launch != LaunchRequired {
		c.addProblem(field+".launch", `must be "`+LaunchRequired+`" or omitted`)
	}
	c.checkOptionalDuration(field+".max_key_life", e.MaxKeyLife, minAPIKeyLifetime, maxAPIKeyLifetime)
}

func (c *objectChecker) checkEnvironmentClass(field, name string, class Class) {
	isNamedAfterClass := Class(name).Known()
	switch {
	case isNamedAfterClass && cmp.Or(class, Class(name)) != Class(name):
		c.addProblem(field, fmt.Sprintf("an environment named %q always has the class %s; omit class or choose another name", name, name))
	case isNamedAfterClass:
	case class == "":
		c.addProblem(field, fmt.Sprintf("is missing; set the class of environment %q to prod, test or sandbox", name))
	case !class.Known():
		c.addProblem(field, fmt.Sprintf("%.40q is not a class; use prod, test or sandbox", class))
	}
}

// checkEnvironmentSelectors validates the field "environments" of a Policy or of Instructions. The platform may
// list only classes, because a tenant could avoid a policy for a name by choosing another name.
func (c *objectChecker) checkEnvironmentSelectors(selectors []string) {
	if len(selectors) > MaxEnvironmentsPerProject {
		c.addProblem("spec.environments", tooManyMessage(len(selectors), MaxEnvironmentsPerProject, "entries"))
		return
	}
	for i, selector := range selectors {
		field := fmt.Sprintf("spec.environments[%d]", i)
		err := CheckEnvironmentName(selector)
		switch {
		case c.ref.Tenant == "" && !Class(selector).Known():
			c.addProblem(field, fmt.Sprintf("%.80q is not a class; a platform policy selects environments by class: "+
				"use prod, test or sandbox", selector))
		case err != nil:
			c.addProblem(field, err.Error())
		case slices.Contains(selectors[:i], selector):
			c.addProblem(field, fmt.Sprintf("%q is listed twice", selector))
		}
	}
}
