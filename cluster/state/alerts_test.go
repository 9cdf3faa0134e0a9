package state

import (
	"fmt"
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// setAlert returns a command that sets an alert of acme. If change is not nil, it edits the alert first.
func (fx *fixture) setAlert(id string, change func(*command.Alert)) *command.SetAlerts {
	a := command.Alert{Tenant: "acme", ID: id, Rule: "spike", Subject: "tenant acme", Text: "too much", ExpiresAt: fx.timeAfter(dayMillis)}
	if change != nil {
		change(&a)
	}
	return &command.SetAlerts{Alerts: []command.Alert{a}}
}

// TestUpdatingAlertChangesOnlyItsDeliveryAndAcknowledgmentStatus checks that setting an existing alert keeps
// its content and only records further deliveries and the first acknowledgment.
func TestUpdatingAlertChangesOnlyItsDeliveryAndAcknowledgmentStatus(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	fx.mustApply(fx.setAlert("a1", func(a *command.Alert) { a.Sinks = []string{"one", "two"} }))
	fx.mustApply(fx.setAlert("a1", func(a *command.Alert) { a.Text, a.Sinks = "other", nil }))
	fx.mustApply(fx.setAlert("a1", func(a *command.Alert) { a.Sent = []string{"two", "never asked"} }))
	fx.mustApply(fx.setAlert("a1", func(a *command.Alert) { a.Sent, a.Ack = []string{"two"}, &command.AlertAck{By: "me"} }))
	fx.mustApply(fx.setAlert("a1", func(a *command.Alert) { a.Ack = &command.AlertAck{By: "somebody later"} }))
	a, ok := fx.state.View().Alert("acme", "a1")
	if !ok || a.Text != "too much" || !slices.Equal(a.Sent, []string{"two"}) || a.Ack.By != "me" {
		t.Errorf("got %+v", a)
	}
	fx.mustReject("tenant_not_found", &command.SetAlerts{Alerts: []command.Alert{{Tenant: "nobody", ID: "a1", Rule: "spike", ExpiresAt: 1}}})
}

// TestOldAlertsArePruned checks that alerts are deleted after 40 days, daily usage reports (digests) when they
// expire, the oldest alerts when there are too many, and all alerts together with their tenant.
func TestOldAlertsArePruned(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	fx.mustApply(fx.setAlert("digest", func(a *command.Alert) { a.Rule = command.DigestRule }))
	fx.mustApply(fx.setAlert("old", nil))
	has := func(want ...string) {
		t.Helper()
		var got []string
		for _, a := range fx.state.View().Alerts("acme") {
			got = append(got, a.ID)
		}
		if !slices.Equal(got, want) {
			t.Errorf("has %d alerts: %.200q, want %.200q", len(got), got, want)
		}
	}
	fx.now = fx.now.AddDate(0, 0, 2)
	fx.mustApply(fx.setAlert("next", nil))
	has("old", "next")
	fx.now = fx.now.AddDate(0, 0, 39)
	fx.mustApply(fx.setAlert("now", nil))
	has("next", "now")
	var many []string
	for i := range maxAlertsPerTenant {
		many = append(many, fmt.Sprintf("%04d", i))
		fx.mustApply(fx.setAlert(many[i], nil))
	}
	has(many...)
	fx.mustApply(&command.Apply{Delete: refsOf(createTenant("acme").Upsert...)})
	has()
}

// TestAlertThatThrottlesTenantChangesItsConfigRevision checks that the tenant's revision changes when an alert imposes
// limits and when an acknowledgment lifts them, but not for other alerts.
func TestAlertThatThrottlesTenantChangesItsConfigRevision(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	rev := func(grows bool, cmd command.Command) {
		t.Helper()
		before, _ := fx.state.View().Tenant("acme")
		fx.mustApply(cmd)
		if after, _ := fx.state.View().Tenant("acme"); (after.Rev > before.Rev) != grows {
			t.Errorf("revision %d after %d", after.Rev, before.Rev)
		}
	}
	limited := func(a *command.Alert) { a.Limits = &manifest.Limits{Concurrency: new(int64)} }
	rev(false, fx.setAlert("a1", nil))
	rev(true, fx.setAlert("a2", limited))
	rev(false, fx.setAlert("a2", limited))
	rev(true, fx.setAlert("a2", func(a *command.Alert) { a.Ack = &command.AlertAck{By: "me"} }))
	if a, _ := fx.state.View().Alert("acme", "a2"); a.LimitsAt(fx.now.UnixMilli()) != nil {
		t.Error("the limits still apply after the alert was acknowledged")
	}
}
