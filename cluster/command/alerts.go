package command

import (
	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// SetAlerts stores alerts, each once however often it is proposed. An alert that is stored only
// gains names in Sent, and Seen if it has none. Feature level 3.
type SetAlerts struct {
	Alerts []Alert `json:"alerts"` // at most MaxAlerts
}

// MaxAlerts is the maximum number of alerts in a command.
const MaxAlerts = 256

// Alert tells people about a tenant's usage.
type Alert struct {
	Tenant    bulkhead.TenantID `json:"tenant"`
	ID        string            `json:"id"` // hash of what it is about: the same on every node
	Rule      string            `json:"rule"`
	Subject   string            `json:"subject"`    // whose usage it is, such as "project scoring"
	Text      string            `json:"text"`       // what was seen, with its numbers
	At        int64             `json:"at"`         // Unix milliseconds; the state machine sets it
	ExpiresAt int64             `json:"expires_at"` // Unix milliseconds: the end of the tenant's day
	Limits    *manifest.Limits  `json:"limits,omitempty"`
	Sinks     []string          `json:"sinks,omitempty"` // ids of the Watches that must send it
	Sent      []string          `json:"sent,omitempty"`  // those that have
	Ack       *AlertAck         `json:"ack,omitempty"`
}

// DigestRule is the rule of alerts that are no warning but the report of a day.
const DigestRule = "digest"

// AlertAck says who has marked an alert as seen, and why. This ends the alert's limits.
type AlertAck struct {
	By     string `json:"by"`
	Reason string `json:"reason"`
	At     int64  `json:"at"` // Unix milliseconds
}

// LimitsAt returns the limits that the alert puts on its tenant at a time in Unix milliseconds, nil
// if there are none.
func (a *Alert) LimitsAt(ms int64) *manifest.Limits {
	if a.Ack != nil || ms >= a.ExpiresAt {
		return nil
	}
	return a.Limits
}
