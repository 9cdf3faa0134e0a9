package archive_test

import (
	"encoding/json"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/archive"
)

func TestMonthlyBillListsOnlySurchargesThatApplyToTheTenant(t *testing.T) {
	t.Parallel()
	f, key := newFixture(t, "")
	const unit = bulkhead.Money(1_000_000_000_000)
	book := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindPriceBook, Name: "default"},
		Spec: &manifest.PriceBook{Currency: "USD", Markups: []manifest.Markup{
			{Name: "fee", Percent: 7 * unit}, {Name: "seat", Tier: "standard", Tenants: []string{"acme"}, Monthly: 25 * unit},
			{Name: "others", Tenants: []string{"globex"}, Monthly: unit}, {Name: "dedicated", Tier: "dedicated", Monthly: unit},
		}}}
	if wrong := book.Check(); wrong != nil {
		t.Fatal(wrong)
	}
	if _, err := f.Cluster.Propose(t.Context(), &command.Apply{Upsert: []manifest.Object{book}}); err != nil {
		t.Fatal(err)
	}
	f.CommitReceipts(t, newReceipt("2026-01-07", 10*unit))
	if err := f.Archive.ClosePeriods(t.Context(), time.Date(2026, 2, 10, 0, 0, 0, 0, time.UTC)); err != nil {
		t.Fatal(err)
	}
	signed, err := f.Archive.Statement("acme", "2026-01")
	if err != nil {
		t.Fatal(err)
	}
	s, err := archive.VerifyStatement(signed, key)
	if err != nil || len(s.Lines) != 3 || s.Totals[0].Cost.String() != "35.70" {
		t.Fatalf("%+v, %v", s, err)
	}
	if fee, seat := string(s.Lines[1]), string(s.Lines[2]); !strings.Contains(fee, `"(fee 7.00 %)"`) ||
		!strings.Contains(fee, `"CC-1"`) || !strings.Contains(seat, `"(seat)"`) {
		t.Errorf("%s\n%s", fee, seat)
	}
}

// The tenants' shares of the platform's costs must add up exactly, although their months end at different
// hours, and late usage and price changes arrive in between.
func TestTenantSharesOfPlatformCostsAddUpToTheWholeCost(t *testing.T) {
	t.Parallel()
	f, key := newFixture(t, "Pacific/Apia")
	const unit = bulkhead.Money(1_000_000_000_000)
	zones := map[bulkhead.TenantID]string{"acme": "Pacific/Apia", "berlin": "Europe/Berlin", "angels": "America/Los_Angeles", "gone": "UTC"}
	costs := func(gpus bulkhead.Money) *command.Apply {
		return &command.Apply{Upsert: []manifest.Object{{Ref: manifest.Ref{Kind: manifest.KindPriceBook, Name: "default"},
			Spec: &manifest.PriceBook{Currency: "USD", Shared: []manifest.SharedCost{
				{Name: "gpus", Monthly: gpus, By: "output_tokens"}, {Name: "support", Monthly: unit / 3, By: "requests"},
				{Name: "storage", Monthly: unit, By: "held_ms"},
			}}}}}
	}
	for id, zone := range zones {
		tenant := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: string(id)},
			Spec: &manifest.Tenant{Owner: "o@bank.example", CostCenter: "CC-" + string(id), TimeZone: zone}}
		if _, err := f.Cluster.Propose(t.Context(), &command.Apply{Upsert: []manifest.Object{tenant}}); err != nil {
			t.Fatal(err)
		}
	}
	book := func(day string) {
		for id := range zones {
			for range 1 + rand.IntN(3) {
				r := newReceipt(day, 1)
				r.Tenant, r.Usage.Output = id, rand.Int64N(1e6)
				f.CommitReceipts(t, r)
			}
		}
	}
	if _, err := f.Cluster.Propose(t.Context(), costs(1000*unit+1)); err != nil {
		t.Fatal(err)
	}
	book("2026-01-30")
	if _, err := f.Cluster.Propose(t.Context(),
		&command.BeginErasure{ID: "e1", Tenant: "gone", Reason: "left", By: "admin@bank.example"}); err != nil {
		t.Fatal(err)
	}
	delete(zones, "gone")
	closed := map[int]bool{}
	for at := time.Date(2026, 2, 3, 10, 0, 0, 0, time.UTC); at.Day() < 5; at = at.Add(time.Hour) {
		if err := f.Archive.ClosePeriods(t.Context(), at); err != nil {
			t.Fatal(err)
		}
		n := 0
		for _, c := range f.Cluster.State().View().UsageArchives("") {
			if c.Final {
				n++
			}
		}
		if n > 0 && !closed[n] { // Another tenant has received its statement.
			closed[n] = true
			book("2026-01-31")
			if _, err := f.Cluster.Propose(t.Context(), costs(bulkhead.Money(n+1)*unit)); err != nil {
				t.Fatal(err)
			}
		}
	}
	sums := map[string]bulkhead.Total{}
	for id := range zones {
		signed, err := f.Archive.Statement(id, "2026-01")
		if err != nil {
			t.Fatal(err)
		}
		s, err := archive.VerifyStatement(signed, key)
		if err != nil {
			t.Fatal(err)
		}
		for _, raw := range s.Lines {
			var line struct {
				Model  string         `json:"model"`
				Center string         `json:"cost_center"`
				Cost   bulkhead.Total `json:"cost"`
			}
			if err := json.Unmarshal(raw, &line); err != nil || line.Center != "CC-"+string(id) {
				t.Errorf("%s: %v", raw, err)
			}
			sums[line.Model] = sums[line.Model].Plus(line.Cost)
		}
	}
	if sums["(gpus)"] != bulkhead.TotalOf(1000*unit+1) || sums["(support)"] != bulkhead.TotalOf(unit/3) ||
		len(sums) != 3 || len(closed) != 3 {
		t.Errorf("the statements have %v; %d steps", sums, len(closed))
	}
}
