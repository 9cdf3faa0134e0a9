package manifest

import (
	"cmp"
	"fmt"
	"time"
)

// maxIdle bounds a tenant's idle_timeout.
const maxIdle = 30 * 24 * time.Hour

// Tenant is a team: the unit of isolation, access and accounting.
type Tenant struct {
	DisplayName string     `json:"display_name,omitempty" doc:"For people."`
	Owner       string     `json:"owner" doc:"E-mail address of who answers for it."`
	CostCenter  string     `json:"cost_center" doc:"Who pays."`
	Tier        string     `json:"tier,omitempty" doc:"standard (default) or dedicated."`
	TimeZone    string     `json:"time_zone,omitempty" doc:"IANA name, default UTC; calendar windows and report days follow it."`
	LogContent  string     `json:"log_content,omitempty" doc:"Only none (default). Texts are logged by the log_content of an environment of a Project."`
	IdleTimeout *string    `json:"idle_timeout,omitempty" doc:"Duration such as 10m after which the tenant's process ends; 0 = never; default from the node's configuration."`
	Limits      *Limits    `json:"limits,omitempty" doc:"Ceilings. Those of tenant, project, environment and service account must all hold; what is not written is not limited."`
	Placement   *Placement `json:"placement,omitempty" doc:"Where in a cluster it may run; default: any node."`
}

// Summary implements Spec.
func (t *Tenant) Summary() string { return cmp.Or(t.Tier, "standard") + ", " + t.Owner }

func (t *Tenant) check(c *object) {
	c.text("spec.display_name", t.DisplayName, 128)
	c.email("spec.owner", t.Owner)
	c.costCenter("spec.cost_center", t.CostCenter)
	if t.Tier != "" && t.Tier != "standard" && t.Tier != "dedicated" {
		c.add("spec.tier", fmt.Sprintf("%.40q is no tier; one of standard, dedicated", t.Tier))
	}
	if t.TimeZone != "" && !zoneForm(t.TimeZone) {
		c.add("spec.time_zone", fmt.Sprintf("%.40q is no IANA time zone such as Europe/Berlin", t.TimeZone))
	}
	if t.LogContent != "" && t.LogContent != "none" {
		c.add("spec.log_content", fmt.Sprintf("%.40q is for an environment of a Project; a Tenant takes only none", t.LogContent))
	}
	if t.IdleTimeout != nil {
		c.duration("spec.idle_timeout", *t.IdleTimeout, 0, maxIdle)
	}
	c.limits("spec.limits", t.Limits)
	c.placement(t)
}
