package state

import (
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

const (
	keepAlert     = 40 * day // longer than a month, so that no budget is told of twice in one
	maxAlerts     = 512      // of a tenant
	maxAlertText  = 4 << 10  // bytes
	maxAlertSinks = 64
)

// Alerts lists the alerts about the usage of a tenant, or of all tenants for "", the oldest first.
func (v *View) Alerts(tenant bulkhead.TenantID) []command.Alert {
	out := values(v.alerts, ofTenant(tenant))
	slices.SortStableFunc(out, func(a, b command.Alert) int { return int(a.At - b.At) })
	return out
}

// Alert returns the tenant's alert with this id.
func (v *View) Alert(tenant bulkhead.TenantID, id string) (command.Alert, bool) {
	if a, ok := v.alerts.get(alertID(tenant, id)); ok {
		return *a, true
	}
	return command.Alert{}, false
}

func (t *tx) setAlerts(cmd *command.SetAlerts) error {
	if len(cmd.Alerts) > command.MaxAlerts {
		return invalid("alerts", "A command has at most 256 alerts.")
	}
	for i := range cmd.Alerts {
		a := cmd.Alerts[i]
		old, known := t.alerts.get(alertID(a.Tenant, a.ID))
		if known {
			sent, seen := a.Sent, a.Ack
			a = *old
			if a.Ack == nil {
				a.Ack = seen
			}
			a.Sent = slices.Clone(a.Sent)
			for _, name := range sent {
				if slices.Contains(a.Sinks, name) && !slices.Contains(a.Sent, name) {
					a.Sent = append(a.Sent, name)
				}
			}
		} else {
			if _, err := t.liveTenant(a.Tenant); err != nil {
				return err
			}
			a.At, a.Sent, a.Ack = t.now, nil, nil
			t.forgetAlerts(a.Tenant)
		}
		if err := checkAlert(&a); err != nil {
			return err
		}
		t.alerts = t.alerts.put(alertID(a.Tenant, a.ID), &a)
		if a.Limits != nil && (!known || a.Ack != old.Ack) {
			t.bumpTenant(a.Tenant)
		}
	}
	return nil
}

// forgetAlerts deletes the tenant's alerts that are too old, and makes room for another one.
func (t *tx) forgetAlerts(tenant bulkhead.TenantID) {
	all := t.Alerts(tenant)
	for i, a := range all {
		if a.At+keepAlert < t.now || a.Rule == command.DigestRule && a.ExpiresAt < t.now || len(all)-i >= maxAlerts {
			t.alerts = t.alerts.del(alertID(tenant, a.ID))
		}
	}
}

func checkAlert(a *command.Alert) error {
	switch {
	case !bulkhead.ValidName(string(a.Tenant)):
		return invalid("tenant", "Not the name of a tenant.")
	case !validRandom(a.ID) || a.Rule == "" || a.ExpiresAt <= 0 || a.At < 0:
		return invalid("id", "An alert has an id, a rule and an end.")
	case len(a.Rule)+len(a.Subject)+len(a.Text) > maxAlertText || len(a.Sinks) > maxAlertSinks:
		return invalid("text", "An alert has at most 4096 bytes of text and 64 sinks.")
	case a.Ack != nil && len(a.Ack.By)+len(a.Ack.Reason) > maxAlertText:
		return invalid("seen", "The reason has at most 4096 bytes.")
	}
	return nil
}

func alertKey(_ *View, a *command.Alert) (string, error) {
	return alertID(a.Tenant, a.ID), checkAlert(a)
}

func alertID(tenant bulkhead.TenantID, id string) string { return string(tenant) + "\x00" + id }
