package admin_test

import (
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// TestMoneyIsOfWhatOneMaySee: alerts, statements and prices of others are in no list, and a tenant's
// owner neither ends limits, nor sends alerts into the private network.
func TestMoneyIsOfWhatOneMaySee(t *testing.T) {
	o := newOffice(t)
	for _, tenant := range []bulkhead.TenantID{"acme", "globex"} {
		o.must(200, nil, "padmin", "POST", "/apply", wire.Apply{Objects: o.objects("kind: PriceBook\nmetadata: {name: default, tenant: " + string(tenant) + "}\nspec: {currency: USD, prices: []}\n")})
		o.CommitReceipts(t, receipt.Receipt{
			Tenant: tenant, Request: bulkhead.NewRequestID(time.Now()), Day: "2026-01-08", Final: true, Attempt: 1, Outcome: bulkhead.Canceled, Status: 499,
			Endpoint: "chat/completions", Provider: "openai", UpstreamModel: "m", Unknown: true, UpperBound: 9_000_000_000, Currency: "USD",
		})
		alert := command.Alert{Tenant: tenant, ID: strings.Repeat("ab", 8), Rule: "budget", ExpiresAt: time.Now().Add(time.Hour).UnixMilli(), Limits: &manifest.Limits{RequestsPerMinute: new(int64)}}
		if _, err := o.Cluster.Propose(t.Context(), &command.SetAlerts{Alerts: []command.Alert{alert}}); err != nil {
			t.Fatal(err)
		}
	}
	settle := func(cost, evidence string) string {
		return `{"tenant":"acme","day":"2026-01-08","provider":"(other)","upstream_model":"m","kind":"unknown","cost":"` + cost + `","currency":"USD","evidence":"` + strings.Repeat(evidence, 64) + `"}`
	}
	o.must(204, nil, "padmin", "POST", "/corrections", settle("0.005", "a"), wire.HeaderReason, "invoice")
	o.must(422, nil, "padmin", "POST", "/corrections", settle("0.005", "b"), wire.HeaderReason, "invoice") // together above the bound
	other := strings.Replace(settle("0.005", "c"), `"m"`, `"another","bound":"1"`, 1)
	o.must(422, nil, "padmin", "POST", "/corrections", other, wire.HeaderReason, "invoice") // the ledger says the bound, not who asks
	if err := o.Archive.ClosePeriods(t.Context(), time.Now()); err != nil {
		t.Fatal(err)
	}
	for _, list := range []string{"/alerts", "/statements", "/prices"} {
		for who, want := range map[string][2]bool{"padmin": {true, true}, "owner": {true, false}, "other": {false, true}} {
			text := o.must(200, nil, who, "GET", list, nil)
			if got := [2]bool{strings.Contains(text, "acme"), strings.Contains(text, "globex")}; got != want {
				t.Errorf("%s for %s: %s", list, who, text)
			}
		}
	}
	const ack = "/tenants/acme/alerts/abababababababab/ack"
	o.must(403, nil, "owner", "POST", ack, nil, wire.HeaderReason, "seen")
	o.must(204, nil, "padmin", "POST", ack, nil, wire.HeaderReason, "seen")
	o.must(403, nil, "owner", "POST", "/apply", wire.Apply{Objects: o.objects("kind: AlertRule\nmetadata: {name: w, tenant: acme}\nspec: {format: slack, url: \"http://10.0.0.1\", allow_private: true}\n")})
}
