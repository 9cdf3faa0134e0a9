package auditlog

import "slices"

// Actions of events that are not operations of the admin API.
const (
	ActionRefused  = "auth.refused"    // invalid credentials, counted per address and minute
	ActionStart    = "node.start"      // a node starts recording
	ActionStop     = "node.stop"       // a node stops recording as planned
	ActionDamaged  = "audit.damaged"   // a node's copy of a log is damaged
	ActionRepaired = "audit.repaired"  // a node's copy of a log was repaired
	ActionForged   = "plugin.forged"   // a plugin was not started: its binary is not the one that was registered
	ActionRestored = "tenant.restored" // a backup brought back a tenant whose data is destroyed
	ActionErased   = "tenant.erased"   // a step of an erasure
	ActionAlert    = "usage.alert"     // near limits or unusual usage of a tenant
)

// Actions returns the actions of events that are not operations of the admin API.
func Actions() []string {
	return slices.Clone([]string{
		ActionRefused, ActionStart, ActionStop, ActionDamaged, ActionRepaired, ActionForged, ActionRestored, ActionErased, ActionAlert,
	})
}
