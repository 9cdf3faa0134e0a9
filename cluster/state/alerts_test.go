package state

import (
	"fmt"
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

func (m *machine) alert(id string, change func(*command.Alert)) *command.SetAlerts {
	a := command.Alert{Tenant: "acme", ID: id, Rule: "spike", Subject: "tenant acme", Text: "too much", ExpiresAt: m.in(day)}
	if change != nil {
		change(&a)
	}
	return &command.SetAlerts{Alerts: []command.Alert{a}}
}

// TestAlertsAreStoredOnce: a repeated alert changes nothing, and marks only add up.
func TestAlertsAreStoredOnce(t *testing.T) {
	m := newMachine(t)
	m.must(team("acme"))
	m.must(m.alert("a1", func(a *command.Alert) { a.Sinks = []string{"one", "two"} }))
	m.must(m.alert("a1", func(a *command.Alert) { a.Text, a.Sinks = "other", nil }))
	m.must(m.alert("a1", func(a *command.Alert) { a.Sent = []string{"two", "never asked"} }))
	m.must(m.alert("a1", func(a *command.Alert) { a.Sent, a.Ack = []string{"two"}, &command.AlertAck{By: "me"} }))
	m.must(m.alert("a1", func(a *command.Alert) { a.Ack = &command.AlertAck{By: "somebody later"} }))
	a, ok := m.st.View().Alert("acme", "a1")
	if !ok || a.Text != "too much" || !slices.Equal(a.Sent, []string{"two"}) || a.Ack.By != "me" {
		t.Errorf("got %+v", a)
	}
	m.refused("tenant_not_found", &command.SetAlerts{Alerts: []command.Alert{{Tenant: "nobody", ID: "a1", Rule: "spike", ExpiresAt: 1}}})
}

// TestAlertsAreForgotten: what is older than 40 days goes, digests after their day, and the oldest
// where there are too many; and all with their tenant.
func TestAlertsAreForgotten(t *testing.T) {
	m := newMachine(t)
	m.must(team("acme"))
	m.must(m.alert("digest", func(a *command.Alert) { a.Rule = command.DigestRule }))
	m.must(m.alert("old", nil))
	has := func(want ...string) {
		t.Helper()
		var got []string
		for _, a := range m.st.View().Alerts("acme") {
			got = append(got, a.ID)
		}
		if !slices.Equal(got, want) {
			t.Errorf("has %d alerts: %.200q, want %.200q", len(got), got, want)
		}
	}
	m.now = m.now.AddDate(0, 0, 2)
	m.must(m.alert("next", nil))
	has("old", "next")
	m.now = m.now.AddDate(0, 0, 39)
	m.must(m.alert("now", nil))
	has("next", "now")
	var many []string
	for i := range maxAlerts {
		many = append(many, fmt.Sprintf("%04d", i))
		m.must(m.alert(many[i], nil))
	}
	has(many...)
	m.must(&command.Apply{Delete: refs(team("acme").Upsert...)})
	has()
}

// TestLimitsOfAlertsReachThePolicy: the tenant's revision grows when they begin and when somebody ends
// them, and at no other alert.
func TestLimitsOfAlertsReachThePolicy(t *testing.T) {
	m := newMachine(t)
	m.must(team("acme"))
	rev := func(grows bool, cmd command.Command) {
		t.Helper()
		before, _ := m.st.View().Tenant("acme")
		m.must(cmd)
		if after, _ := m.st.View().Tenant("acme"); (after.Rev > before.Rev) != grows {
			t.Errorf("revision %d after %d", after.Rev, before.Rev)
		}
	}
	limited := func(a *command.Alert) { a.Limits = &manifest.Limits{Concurrency: new(int64)} }
	rev(false, m.alert("a1", nil))
	rev(true, m.alert("a2", limited))
	rev(false, m.alert("a2", limited))
	rev(true, m.alert("a2", func(a *command.Alert) { a.Ack = &command.AlertAck{By: "me"} }))
	if a, _ := m.st.View().Alert("acme", "a2"); a.LimitsAt(m.now.UnixMilli()) != nil {
		t.Error("the limits hold though somebody has ended them")
	}
}
