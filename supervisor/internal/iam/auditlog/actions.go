package auditlog

// Action names of the audit events that a node records on its own. All other actions are operations of the admin
// API.
const (
	ActionRefused  = "auth.refused"    // Invalid credentials were presented; see AuthFailures.
	ActionStart    = "node.start"      // A node started recording.
	ActionStop     = "node.stop"       // A node stopped recording in an orderly shutdown.
	ActionDamaged  = "audit.damaged"   // A node's copy of an audit log is damaged.
	ActionRepaired = "audit.repaired"  // A node's copy of an audit log was repaired.
	ActionForged   = "plugin.forged"   // A plugin was not started, because its binary differs from the registered one.
	ActionRestored = "tenant.restored" // A backup restored a tenant whose data had been destroyed.
	ActionErased   = "tenant.erased"   // The permanent deletion of a tenant completed a step.
	ActionAlert    = "usage.alert"     // A tenant is close to a limit or has unusual usage.
)

// Actions returns all of the Action constants.
func Actions() []string {
	return []string{
		ActionRefused, ActionStart, ActionStop, ActionDamaged, ActionRepaired, ActionForged, ActionRestored, ActionErased, ActionAlert,
	}
}
