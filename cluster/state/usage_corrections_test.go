package state

import (
	"fmt"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// TestBillingCorrectionsAreValidatedAndAreAnonymizedWhenTenantIsErased covers manual corrections of a tenant's
// charges. Besides their validation and anonymization, it checks that a correction gets the tenant's cost center
// and survives a snapshot.
func TestBillingCorrectionsAreValidatedAndAreAnonymizedWhenTenantIsErased(t *testing.T) {
	t.Parallel()
	fx, _ := newBillingFixture(t)
	c := command.CorrectUsage{
		Tenant: "acme", Day: "2023-11-14", Provider: "main", Model: "tiny", Kind: "refund", Amount: bulkhead.TotalOf(-7), Currency: "USD",
		Evidence: strings.Repeat("0f", 32), Reason: "Zoë asked", By: "zoe@bank.example",
	}
	fx.mustApply(&c)
	fx.mustReject("correction_exists", &c)
	for name, change := range map[string]func(*command.CorrectUsage){
		"tenant_not_found": func(c *command.CorrectUsage) { c.Tenant = "globex" },
		"invalid_command":  func(c *command.CorrectUsage) { c.Evidence = "letter" },
	} {
		other := c
		change(&other)
		fx.mustReject(name, &other)
	}
	for _, step := range []struct {
		add, bound int64
		fits       bool
	}{{6, 10, true}, {5, 10, false}, {0, 10, false}, {-1, 10, false}, {4, 10, true}, {1, 10, false}, {1, 11, true}} {
		// Concurrent corrections can together exceed the limit on the corrected amount, which only the state
		// machine can detect.
		other := c
		other.Kind = "unknown"
		other.Amount, other.Bound = bulkhead.TotalOf(bulkhead.Money(step.add)), bulkhead.TotalOf(bulkhead.Money(step.bound))
		other.Model, other.Evidence = "big", fmt.Sprintf("%064x", step.add+100*step.bound)
		if step.fits {
			fx.mustApply(&other)
		} else {
			fx.mustReject("invalid_command", &other)
		}
	}
	corrections := func(v *View) (all []Correction) {
		v.Corrections("", func(c *Correction) {
			if c.Model == "tiny" {
				all = append(all, *c)
			}
		})
		return all
	}
	got := corrections(restoredCopy(t, fx.state).View())
	if len(got) != 1 {
		t.Fatalf("corrections: %+v", got)
	}
	if got[0].CostCenter != "CC-1" || got[0].Hosting != HostingExternal || got[0].By != c.By || got[0].Amount.Cmp(c.Amount) != 0 {
		t.Errorf("correction: %+v", got[0])
	}
	fx.erase("acme")
	if got := corrections(fx.state.View()); len(got) != 1 || got[0].By+got[0].Reason != "" || got[0].Amount.Cmp(c.Amount) != 0 {
		t.Errorf("after the erasure: %+v", got)
	}
	fx.mustApply(createTenant("acme"))
	if got := corrections(fx.state.View()); len(got) != 1 || got[0].Tenant != "(acme)" {
		t.Errorf("after the tenant name was reused: %+v", got)
	}
}
