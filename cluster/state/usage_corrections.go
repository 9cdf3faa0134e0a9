package state

import (
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// Correction is an applied command.CorrectUsage with the details that the state machine added, such as the
// cost center.
type Correction struct {
	command.CorrectUsage
	CostCenter string `json:"cost_center,omitempty"`
	Hosting    string `json:"hosting,omitempty"`
	At         int64  `json:"at"` // Unix milliseconds
}

// Corrections calls fn for each correction of a tenant, sorted by day. If tenant is empty, it does
// so for all tenants.
func (v *View) Corrections(tenant bulkhead.TenantID, fn func(c *Correction)) {
	v.usageCorrections.scanPrefix(string(tenant), func(_ string, c *Correction) bool {
		if tenant == "" || c.Tenant == tenant {
			fn(c)
		}
		return true
	})
}

// Row returns the correction as a usage row whose only nonzero total is the corrected amount.
func (c *Correction) Row() UsageRow {
	return UsageRow{
		Tenant: string(c.Tenant), CostCenter: c.CostCenter, Hosting: c.Hosting, Totals: receipt.Totals{Corrected: c.Amount},
		Dimensions: receipt.Dimensions{Day: c.Day, Currency: c.Currency, Provider: c.Provider, UpstreamModel: c.Model},
	}
}

func (t *tx) correctUsage(cmd *command.CorrectUsage) error {
	c := &Correction{CorrectUsage: *cmd, At: t.nowMillis}
	key, err := correctionKey(nil, c)
	if err != nil {
		return err
	}
	if _, ok := t.tenants.get(string(cmd.Tenant)); !ok {
		return bulkhead.CodeTenantNotFound.Errorf("Tenant %s was not found.", quoteTruncated(string(cmd.Tenant)))
	}
	if _, ok := t.usageCorrections.get(key); ok {
		return bulkhead.NewError(bulkhead.CodeCorrectionExists,
			"This evidence has already been used to correct this model's usage on this day.")
	}
	if cmd.Kind == "unknown" {
		sum := c.Amount
		t.usageCorrections.scanPrefix(strings.TrimSuffix(key, cmd.Evidence), func(_ string, old *Correction) bool {
			if old.Currency == cmd.Currency {
				sum = sum.Plus(old.Amount)
			}
			return true
		})
		if c.Amount.Cmp(bulkhead.Total{}) <= 0 || sum.Cmp(c.Bound) > 0 {
			return invalidCommandError("cost",
				"The correction must be positive and must not exceed the upper bound of the attempts with an unknown charge.")
		}
	}
	row := c.Row()
	t.fillUsageDimensionsFromState(&row)
	c.CostCenter, c.Hosting = row.CostCenter, row.Hosting
	t.usageCorrections = t.usageCorrections.put(key, c)
	return nil
}

// moveAndAnonymizeCorrections moves a tenant's corrections to the tenant name to and removes their reason and
// author.
func (t *tx) moveAndAnonymizeCorrections(tenant bulkhead.TenantID, to string) {
	t.usageCorrections.scanPrefix(string(tenant)+"\x00", func(key string, old *Correction) bool {
		c := *old
		c.Tenant = bulkhead.TenantID(to)
		c.Reason, c.By = "", ""
		t.usageCorrections = t.usageCorrections.del(key).put(to+strings.TrimPrefix(key, string(tenant)), &c)
		return true
	})
}

// correctionKey validates a correction and returns its tree key.
func correctionKey(_ *View, c *Correction) (string, error) {
	if _, err := time.Parse(time.DateOnly, c.Day); err != nil || len(c.Evidence) != 64 {
		return "", invalidCommandError("day", "A correction must have a day in the form YYYY-MM-DD and the SHA-256 of its evidence.")
	}
	return strings.Join([]string{string(c.Tenant), c.Day, c.Provider, c.Model, c.Kind, c.Evidence}, "\x00"), nil
}
