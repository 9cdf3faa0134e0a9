package admin_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

const alertID = "abababababababab"

// usageRecordWithUnknownCost returns the receipt of a canceled request whose cost is at most 0.009 USD.
func usageRecordWithUnknownCost(tenant bulkhead.TenantID) receipt.Receipt {
	return receipt.Receipt{
		Tenant: tenant, Request: bulkhead.NewRequestID(time.Now()), Day: "2026-01-08", Final: true, Attempt: 1,
		Outcome: bulkhead.Canceled, Status: 499, Endpoint: "chat/completions", Provider: "openai", UpstreamModel: "m",
		Unknown: true, UpperBound: 9_000_000_000, Currency: "USD",
	}
}

// throttlingAlert returns an active alert that imposes a limit on tenant.
func throttlingAlert(tenant bulkhead.TenantID) command.Alert {
	return command.Alert{
		Tenant:    tenant,
		ID:        alertID,
		Rule:      "budget",
		ExpiresAt: time.Now().Add(time.Hour).UnixMilli(),
		Limits:    &manifest.Limits{RequestsPerMinute: new(int64)},
	}
}

func TestBillingCorrectionsCannotExceedMaximumPossibleCostOfRequests(t *testing.T) {
	f := newMultiTenantFixture(t).withToken(platformAdmin)
	f.CommitReceipts(t, usageRecordWithUnknownCost("acme"))
	correction := func(evidenceDigit, fields string) string {
		return fmt.Sprintf(`{"tenant":"acme","day":"2026-01-08","provider":"(other)","kind":"unknown",
			"cost":"0.005","currency":"USD","evidence":%q,%s}`, strings.Repeat(evidenceDigit, 64), fields)
	}

	f.expect(204, "POST", "/corrections", correction("a", `"upstream_model":"m"`))
	// The sum of two corrections would exceed the most that the request can have cost.
	f.expect(422, "POST", "/corrections", correction("b", `"upstream_model":"m"`))
	// The server computes the maximum correction from the ledger and ignores the "bound" that the client sends.
	f.expect(422, "POST", "/corrections", correction("c", `"upstream_model":"another","bound":"1"`))
}

func TestOnlyPlatformAdminAcknowledgesThrottlingAlert(t *testing.T) {
	f := newMultiTenantFixture(t)
	f.propose(&command.SetAlerts{Alerts: []command.Alert{throttlingAlert("acme")}})
	f.withToken(acmeOwner).expect(403, "POST", "/tenants/acme/alerts/"+alertID+"/ack", nil)
	f.withToken(platformAdmin).expect(204, "POST", "/tenants/acme/alerts/"+alertID+"/ack", nil)
}
