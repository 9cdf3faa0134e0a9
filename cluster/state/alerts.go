package state

import (
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

const (
	// how long alerts are kept; longer than a month, so that a monthly budget alert is not sent twice
	alertRetentionMillis = 40 * dayMillis
	maxAlertsPerTenant   = 512     // maximum number of alerts per tenant
	maxAlertTextBytes    = 4 << 10 // maximum length of an alert's text in bytes
	maxAlertSinks        = 64
)

// Alerts returns a tenant's alerts, oldest first. If tenant is empty, it returns those of all
// tenants.
func (v *View) Alerts(tenant bulkhead.TenantID) []command.Alert {
	out := values(v.alerts, tenantPrefix(tenant))
	slices.SortStableFunc(out, func(a, b command.Alert) int { return int(a.At - b.At) })
	return out
}

// Alert returns the tenant's alert with this ID.
func (v *View) Alert(tenant bulkhead.TenantID, id string) (command.Alert, bool) {
	if a, ok := v.alerts.get(alertKey(tenant, id)); ok {
		return *a, true
	}
	return command.Alert{}, false
}

func (t *tx) setAlerts(cmd *command.SetAlerts) error {
	if len(cmd.Alerts) > command.MaxAlerts {
		return invalidCommandError("alerts", "A command can have at most 256 alerts.")
	}
	for i := range cmd.Alerts {
		if err := t.setAlert(cmd.Alerts[i]); err != nil {
			return err
		}
	}
	return nil
}

// setAlert stores a new alert, or merges the deliveries and the acknowledgment of update into the
// stored alert with the same ID.
func (t *tx) setAlert(update command.Alert) error {
	key := alertKey(update.Tenant, update.ID)
	old, exists := t.alerts.get(key)

	a := update
	if exists {
		a = mergeAlert(*old, update)
	} else {
		if _, err := t.liveTenant(a.Tenant); err != nil {
			return err
		}
		a.At = t.nowMillis
		a.Sent, a.Ack = nil, nil
		t.pruneAlerts(a.Tenant)
	}
	if err := checkAlert(&a); err != nil {
		return err
	}

	t.alerts = t.alerts.put(key, &a)
	limitsChanged := a.Limits != nil && (!exists || a.Ack != old.Ack)
	if limitsChanged {
		t.bumpTenantRev(a.Tenant)
	}
	return nil
}

// mergeAlert returns stored with the deliveries of update added. It takes the acknowledgment of update
// unless stored already has one.
func mergeAlert(stored, update command.Alert) command.Alert {
	if stored.Ack == nil {
		stored.Ack = update.Ack
	}
	stored.Sent = slices.Clone(stored.Sent)
	for _, name := range update.Sent {
		if slices.Contains(stored.Sinks, name) && !slices.Contains(stored.Sent, name) {
			stored.Sent = append(stored.Sent, name)
		}
	}
	return stored
}

// pruneAlerts deletes the tenant's outdated alerts and makes room for one more.
func (t *tx) pruneAlerts(tenant bulkhead.TenantID) {
	all := t.Alerts(tenant)
	for i, a := range all {
		tooOld := a.At+alertRetentionMillis < t.nowMillis
		expiredDigest := a.Rule == command.DigestRule && a.ExpiresAt < t.nowMillis
		overQuota := len(all)-i >= maxAlertsPerTenant
		if tooOld || expiredDigest || overQuota {
			t.alerts = t.alerts.del(alertKey(tenant, a.ID))
		}
	}
}

func checkAlert(a *command.Alert) error {
	switch {
	case !bulkhead.ValidName(string(a.Tenant)):
		return invalidCommandError("tenant", "The tenant name is not valid.")
	case !validRandomID(a.ID) || a.Rule == "" || a.ExpiresAt <= 0 || a.At < 0:
		return invalidCommandError("id", "An alert must have an ID, a rule and an expiry.")
	case len(a.Rule)+len(a.Subject)+len(a.Text) > maxAlertTextBytes || len(a.Sinks) > maxAlertSinks:
		return invalidCommandError("text", "An alert can have at most 4096 bytes of text and 64 sinks.")
	case a.Ack != nil && len(a.Ack.By)+len(a.Ack.Reason) > maxAlertTextBytes:
		return invalidCommandError("ack", "The reason can have at most 4096 bytes.")
	}
	return nil
}

// alertRecordKey validates an alert from a snapshot and returns its tree key.
func alertRecordKey(_ *View, a *command.Alert) (string, error) {
	return alertKey(a.Tenant, a.ID), checkAlert(a)
}

// alertKey returns the tree key of an alert. Alerts are sorted by tenant.
func alertKey(tenant bulkhead.TenantID, id string) string { return string(tenant) + "\x00" + id }
