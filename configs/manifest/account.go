package manifest

import (
	"fmt"
)

// ServiceAccount is a bot, pipeline or integration. API keys belong to service accounts.
type ServiceAccount struct {
	Owner    string  `json:"owner" doc:"Email address of the responsible person."`
	Service  string  `json:"service,omitempty" doc:"Service tag of the account's requests. Default: the account's name."`
	Priority int     `json:"priority,omitempty" doc:"Queue priority from -10 to 10. Requests with a higher priority leave the queue first. Default: 0."`
	Limits   *Limits `json:"limits,omitempty" doc:"Rate limits and budgets. A request must satisfy those of its tenant, project, environment and service account. Omitted values are unlimited."`
}

// Summary returns the account's owner, as a short description for listings.
func (a *ServiceAccount) Summary() string { return a.Owner }

func (a *ServiceAccount) check(c *objectChecker) {
	c.checkEmail("spec.owner", a.Owner)
	c.checkText("spec.service", a.Service, maxCostCenterOrServiceNameLength)
	if a.Priority < -10 || a.Priority > 10 {
		c.addProblem("spec.priority", "must be between -10 and 10")
	}
	c.checkLimits("spec.limits", a.Limits)
}

func (a *ServiceAccount) checkReferences(c *referenceChecker, from Ref) { c.checkProjectExists(from) }

// checkProjectExists reports a problem if the project that the object belongs to is not among the
// objects being checked.
func (c *referenceChecker) checkProjectExists(from Ref) {
	if !c.knownRefs[Ref{Kind: KindProject, Tenant: from.Tenant, Name: from.Project}] {
		c.addProblem(from, "metadata.project", fmt.Sprintf("project %q of tenant %q does not exist", from.Project, from.Tenant))
	}
}
