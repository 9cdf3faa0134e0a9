package state

import (
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// Correction is a booked command.CorrectUsage.
type Correction struct {
	command.CorrectUsage
	CostCenter string `json:"cost_center,omitempty"`
	Hosting    string `json:"hosting,omitempty"`
	At         int64  `json:"at"` // Unix milliseconds
}

// Corrections calls fn for the corrections of a tenant, or of all if it is empty, sorted by tenant and day.
func (v *View) Corrections(tenant bulkhead.TenantID, fn func(c *Correction)) {
	v.corrections.prefix(string(tenant), func(_ string, c *Correction) bool {
		if tenant == "" || c.Tenant == tenant {
			fn(c)
		}
		return true
	})
}

// Row returns the correction as a usage row without any usage.
func (c *Correction) Row() UsageRow {
	return UsageRow{
		Tenant: string(c.Tenant), CostCenter: c.CostCenter, Hosting: c.Hosting, Totals: receipt.Totals{Corrected: c.Amount},
		Dimensions: receipt.Dimensions{Day: c.Day, Currency: c.Currency, Provider: c.Provider, UpstreamModel: c.Model},
	}
}

func (t *tx) correct(cmd *command.CorrectUsage) error {
	c := &Correction{CorrectUsage: *cmd, At: t.now}
	key, err := correctionKey(nil, c)
	if err != nil {
		return err
	}
	if _, ok := t.tenants.get(string(cmd.Tenant)); !ok {
		return bulkhead.NewError(bulkhead.CodeTenantNotFound, "There is no tenant "+quote(string(cmd.Tenant))+".")
	}
	if _, ok := t.corrections.get(key); ok {
		return bulkhead.NewError(bulkhead.CodeCorrectionExists, "This evidence has already been used to correct this model's usage on this day.")
	}
	if sum := c.Amount; cmd.Kind == "unknown" {
		t.corrections.prefix(strings.TrimSuffix(key, cmd.Evidence), func(_ string, old *Correction) bool {
			if old.Currency == cmd.Currency {
				sum = sum.Plus(old.Amount)
			}
			return true
		})
		if c.Amount.Cmp(bulkhead.Total{}) <= 0 || sum.Cmp(c.Bound) > 0 {
			return invalid("cost", "Attempts whose charge is not known cannot have cost so much.")
		}
	}
	row := c.Row()
	t.place(&row)
	c.CostCenter, c.Hosting = row.CostCenter, row.Hosting
	t.corrections = t.corrections.put(key, c)
	return nil
}

// partCorrections gives the corrections of a tenant to another name, without what people wrote.
func (t *tx) partCorrections(tenant bulkhead.TenantID, to string) {
	t.corrections.prefix(string(tenant)+"\x00", func(key string, old *Correction) bool {
		c := *old
		c.Tenant, c.Reason, c.By = bulkhead.TenantID(to), "", ""
		t.corrections = t.corrections.del(key).put(to+strings.TrimPrefix(key, string(tenant)), &c)
		return true
	})
}

func correctionKey(_ *View, c *Correction) (string, error) {
	if _, err := time.Parse(time.DateOnly, c.Day); err != nil || len(c.Evidence) != 64 {
		return "", invalid("day", "Want a day as YYYY-MM-DD, and the SHA-256 of the evidence.")
	}
	return strings.Join([]string{string(c.Tenant), c.Day, c.Provider, c.Model, c.Kind, c.Evidence}, "\x00"), nil
}
