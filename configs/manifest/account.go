package manifest

import (
	"fmt"
)

// ServiceAccount is a bot, pipeline or integration; keys belong to it.
type ServiceAccount struct {
	Owner    string  `json:"owner" doc:"E-mail address of who answers for it."`
	Service  string  `json:"service,omitempty" doc:"What it is for; default: its name."`
	Priority int     `json:"priority,omitempty" doc:"-10 to 10, default 0; higher leaves the queue first."`
	Limits   *Limits `json:"limits,omitempty" doc:"Ceilings. Those of tenant, project, environment and service account must all hold; what is not written is not limited."`
}

// Summary implements Spec.
func (a *ServiceAccount) Summary() string { return a.Owner }

func (a *ServiceAccount) check(c *object) {
	c.email("spec.owner", a.Owner)
	c.text("spec.service", a.Service, maxTag)
	if a.Priority < -10 || a.Priority > 10 {
		c.add("spec.priority", "want -10 to 10")
	}
	c.limits("spec.limits", a.Limits)
}

func (a *ServiceAccount) refer(c *set, from Ref) {
	if !c.seen[Ref{Kind: KindProject, Tenant: from.Tenant, Name: from.Project}] {
		c.add(from, "metadata.project", fmt.Sprintf("project %q of tenant %q does not exist", from.Project, from.Tenant))
	}
}
