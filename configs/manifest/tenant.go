package manifest

import (
	"cmp"
	"fmt"
	"time"
)

// maxIdleTimeout is the largest allowed idle_timeout of a tenant.
const maxIdleTimeout = 30 * 24 * time.Hour

// Tenant is the unit of isolation, access and accounting. It usually stands for one team.
type Tenant struct {
	DisplayName string     `json:"display_name,omitempty" doc:"Human-readable name."`
	Owner       string     `json:"owner" doc:"Email address of the responsible person."`
	CostCenter  string     `json:"cost_center" doc:"Cost center that pays for the tenant's usage."`
	Tier        string     `json:"tier,omitempty" doc:"standard (default) or dedicated."`
	TimeZone    string     `json:"time_zone,omitempty" doc:"IANA time zone for daily and monthly limits and for reports. Default: UTC."`
	LogContent  string     `json:"log_content,omitempty" doc:"Accepts only none (default). To log prompts and responses, set log_content in an environment of a Project."`
	IdleTimeout *string    `json:"idle_timeout,omitempty" doc:"Idle time, such as 10m, after which the tenant's worker is stopped. 0 means never. Default: the node's worker.idle_timeout."`
	Limits      *Limits    `json:"limits,omitempty" doc:"Rate limits and budgets. A request must satisfy those of its tenant, project, environment and service account. Omitted values are unlimited."`
	Placement   *Placement `json:"placement,omitempty" doc:"Restricts the nodes on which the tenant may run. Default: any node."`
}

// Summary describes the object in a few words for listings. It implements Spec.
func (t *Tenant) Summary() string { return cmp.Or(t.Tier, "standard") + ", " + t.Owner }

func (t *Tenant) check(c *objectChecker) {
	c.checkText("spec.display_name", t.DisplayName, 128)
	c.checkEmail("spec.owner", t.Owner)
	c.checkCostCenter("spec.cost_center", t.CostCenter)
	if t.Tier != "" && t.Tier != "standard" && t.Tier != "dedicated" {
		c.addProblem("spec.tier", fmt.Sprintf("%.40q is not a tier; use standard or dedicated", t.Tier))
	}
	if t.TimeZone != "" && !validTimeZoneName(t.TimeZone) {
		c.addProblem("spec.time_zone", fmt.Sprintf("%.40q is not an IANA time zone such as Europe/Berlin", t.TimeZone))
	}
	if t.LogContent != "" && t.LogContent != "none" {
		c.addProblem("spec.log_content",
			fmt.Sprintf("%.40q belongs in an environment of a Project; a Tenant accepts only none", t.LogContent))
	}
	if t.IdleTimeout != nil {
		c.checkDuration("spec.idle_timeout", *t.IdleTimeout, 0, maxIdleTimeout)
	}
	c.checkLimits("spec.limits", t.Limits)
	c.checkPlacement(t)
}
