package command

import (
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// SetAlerts stores alerts. If an alert with the same ID exists, the command only records further deliveries
// (Sent) and the acknowledgment (Ack), unless it is already acknowledged.
type SetAlerts struct {
	Alerts []Alert `json:"alerts"` // at most MaxAlerts
}

// MaxAlerts is the maximum number of alerts in a command.
const MaxAlerts = 256

// Alert is a notification about a tenant's usage.
type Alert struct {
	Tenant    bulkhead.TenantID `json:"tenant"`
	ID        string            `json:"id"` // hash of the alert's cause, so every node computes the same ID
	Rule      string            `json:"rule"`
	Subject   string            `json:"subject"`          // owner of the usage, such as "project scoring"
	Text      string            `json:"text"`             // human-readable description, including the numbers
	At        int64             `json:"at"`               // Unix milliseconds; set by the state machine
	ExpiresAt int64             `json:"expires_at"`       // end of the tenant's day, in Unix milliseconds
	Limits    *manifest.Limits  `json:"limits,omitempty"` // limits that throttle the tenant until ExpiresAt
	Sinks     []string          `json:"sinks,omitempty"`  // IDs of the alert rules that must deliver the alert
	// the alert rules in Sinks that have already delivered the alert
	Sent []string  `json:"sent,omitempty"`
	Ack  *AlertAck `json:"ack,omitempty"`
}

// DigestRule is the value of Alert.Rule that marks the daily usage report, which is delivered like an alert.
const DigestRule = "digest"

// AlertAck records who acknowledged an alert and why. An acknowledgment lifts the alert's limits.
type AlertAck struct {
	By     string `json:"by"`
	Reason string `json:"reason"`
	At     int64  `json:"at"` // Unix milliseconds
}

// LimitsAt returns the limits that the alert imposes on its tenant at the time ms (Unix
// milliseconds), or nil if there are none.
func (a *Alert) LimitsAt(ms int64) *manifest.Limits {
	if a.Ack != nil || ms >= a.ExpiresAt {
		return nil
	}
	return a.Limits
}
