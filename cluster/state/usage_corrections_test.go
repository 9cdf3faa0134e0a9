package state

import (
	"fmt"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// TestCorrections: what is booked beside receipts has the tenant's cost centre, survives a snapshot,
// and outlives its tenant without a person's name or words.
func TestCorrections(t *testing.T) {
	t.Parallel()
	m, _ := ledger(t)
	c := command.CorrectUsage{
		Tenant: "acme", Day: "2023-11-14", Provider: "main", Model: "tiny", Kind: "refund", Amount: bulkhead.TotalOf(-7), Currency: "USD",
		Evidence: strings.Repeat("0f", 32), Reason: "Zoë asked", By: "zoe@bank.example",
	}
	m.must(&c)
	m.refused("correction_exists", &c)
	for name, change := range map[string]func(*command.CorrectUsage){
		"tenant_not_found": func(c *command.CorrectUsage) { c.Tenant = "globex" },
		"invalid_command":  func(c *command.CorrectUsage) { c.Evidence = "letter" },
	} {
		other := c
		change(&other)
		m.refused(name, &other)
	}
	for _, step := range []struct {
		add, bound int64
		fits       bool
	}{{6, 10, true}, {5, 10, false}, {0, 10, false}, {-1, 10, false}, {4, 10, true}, {1, 10, false}, {1, 11, true}} {
		other := c // two that were decided side by side: only the state sees both
		other.Kind, other.Amount, other.Bound = "unknown", bulkhead.TotalOf(bulkhead.Money(step.add)), bulkhead.TotalOf(bulkhead.Money(step.bound))
		other.Model, other.Evidence = "big", fmt.Sprintf("%064x", step.add+100*step.bound)
		if step.fits {
			m.must(&other)
		} else {
			m.refused("invalid_command", &other)
		}
	}
	booked := func(v *View) (all []Correction) {
		v.Corrections("", func(c *Correction) {
			if c.Model == "tiny" {
				all = append(all, *c)
			}
		})
		return all
	}
	got := booked(restored(t, m.st).View())
	if len(got) != 1 || got[0].CostCenter != "CC-1" || got[0].Hosting != HostingExternal || got[0].By != c.By || got[0].Amount.Cmp(c.Amount) != 0 {
		t.Errorf("booked: %+v", got)
	}
	m.erase("acme")
	if got := booked(m.st.View()); len(got) != 1 || got[0].By+got[0].Reason != "" || got[0].Amount.Cmp(c.Amount) != 0 {
		t.Errorf("after the erasure: %+v", got)
	}
	m.must(team("acme"))
	if got := booked(m.st.View()); len(got) != 1 || got[0].Tenant != "(acme)" {
		t.Errorf("for the next tenant of this name: %+v", got)
	}
}
