package access

import (
	"slices"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// Groups of roles as the table uses them.
var (
	admin   = []Role{PlatformAdmin}
	readers = []Role{PlatformAdmin, Auditor}
	owner   = []Role{Owner}
	power   = []Role{PowerUser}
	user    = []Role{User}
	members = []Role{Owner, PowerUser, User, Auditor}
	checks  = []Role{Owner, Auditor} // who reads what was done in a tenant
)

// Table returns the rules of all operations, in the order of the documentation.
func Table() []Rule {
	return slices.Concat(openRules(), objectRules(), keyRules(), tenantRules(), erasureRules(), trailRules(), platformRules())
}

// Find returns the rule of an operation.
func Find(action string) (Rule, bool) {
	for _, r := range Table() {
		if r.Action == action {
			return r, true
		}
	}
	return Rule{}, false
}

func openRules() []Rule {
	return []Rule{
		{Action: "sign-in", Public: true, Unaudited: true},
		{Action: "whoami", AnyAuthenticated: true, Unaudited: true},
	}
}

// Who may write which object is Writes.
func objectRules() []Rule {
	return []Rule{
		{Action: "list-objects", Platform: readers, Tenant: members, Filtered: true},
		{Action: "apply", Platform: admin, Tenant: []Role{Owner, PowerUser}},
		{Action: "delete-object", Platform: admin, Tenant: []Role{Owner, PowerUser}},
		{Action: "sealing-key", Platform: readers, Tenant: owner, Filtered: true},
	}
}

func keyRules() []Rule {
	return []Rule{
		{Action: "create-key", Platform: admin, Tenant: owner, NonProd: power, Own: user},
		{Action: "rotate-key", Platform: admin, Tenant: owner, NonProd: power, Own: user},
		{Action: "revoke-key", Platform: admin, Tenant: owner, NonProd: power, Own: user},
		{Action: "suspend-key", Platform: admin, Tenant: owner, NonProd: power},
		{Action: "resume-key", Platform: admin, Tenant: owner, NonProd: power},
		{Action: "list-keys", Platform: readers, Tenant: checks, NonProd: power, Own: []Role{PowerUser, User}, Filtered: true},
		{Action: "key-rotations", Platform: readers, Tenant: checks, NonProd: power, Own: []Role{PowerUser, User}, Filtered: true},
		{Action: "revoke-keys", Platform: admin, Tenant: owner},
		{Action: "pass-launch", Platform: admin, Tenant: owner},
		{Action: "list-orphans", Platform: readers, Tenant: checks, Filtered: true},
		{Action: "unwrap-key", Public: true}, // the token of the link is the credential
		{Action: "usage-report", Platform: readers, Tenant: members, Filtered: true},
		{Action: "list-statements", Platform: readers, Tenant: checks, Filtered: true},
		{Action: "get-statement", Platform: readers, Tenant: checks},
		{Action: "correct-charge", Platform: admin, RequiresReason: true},
		{Action: "limits", Platform: readers, Tenant: members},
		{Action: "list-prices", Platform: readers, Tenant: members, Filtered: true},
		{Action: "usage-explain", Platform: readers, Tenant: members, Filtered: true},
		{Action: "watch-activity", Platform: readers, Tenant: members, Filtered: true},
		{Action: "usage-digest", Platform: readers, Tenant: members},
		{Action: "list-alerts", Platform: readers, Tenant: members, Filtered: true},
		{Action: "test-alert-rule", Platform: admin, Tenant: []Role{Owner, PowerUser}},
		{Action: "ack-alert", Platform: admin, Tenant: []Role{Owner, PowerUser}, RequiresReason: true},
	}
}

// Only a tenant's owner opens its content, or names who may read it.
func tenantRules() []Rule {
	return []Rule{
		{Action: "list-tenants", Platform: readers, Unaudited: true},
		{Action: "list-requests", Platform: readers},
		{Action: "follow-requests", Platform: readers},
		{Action: "overview", Platform: readers, Tenant: members, Filtered: true},
		{Action: "latency", Platform: readers, Tenant: members, Filtered: true},
		{Action: "show-worker", Platform: readers, Tenant: members},
		{Action: "console-link", Platform: readers, Tenant: members, Filtered: true},
		{Action: "suspend-tenant", Platform: admin},
		{Action: "resume-tenant", Platform: admin},
		{Action: "renew-log", Platform: admin, RequiresReason: true},
		{Action: "logs", Tenant: owner, NonProd: power, Content: true, Grantable: true},
		{Action: "get-receipt", Tenant: owner, Content: true, Grantable: true},
		{Action: "list-models", Platform: readers, Tenant: members},
		{Action: "model-output", Tenant: []Role{Owner, PowerUser}, Content: true, Grantable: true},
		{Action: "create-grant", Tenant: owner, Content: true},
		{Action: "list-grants", Platform: readers, Tenant: checks},
		{Action: "revoke-grant", Tenant: owner, Content: true},
	}
}

func trailRules() []Rule {
	return []Rule{
		{Action: "audit", Platform: readers, Tenant: checks},
		{Action: "verify-audit", Platform: readers, Tenant: checks},
		{Action: "export-audit", Platform: readers, Tenant: checks},
		{Action: "audit-key", Platform: readers, Tenant: checks, Filtered: true},
	}
}

func platformRules() []Rule {
	return []Rule{
		{Action: "status", Platform: readers, Unaudited: true},
		{Action: "cluster-status", Platform: readers, Unaudited: true},
		{Action: "create-join-token", Platform: admin},
		{Action: "drain-node", Platform: admin},
		{Action: "transfer-leadership", Platform: admin},
		{Action: "remove-node", Platform: admin, RequiresReason: true},
		{Action: "save-snapshot", Platform: admin},
		{Action: "restore-snapshot", Platform: admin, RequiresReason: true},
		{Action: "drill-snapshot", Platform: admin},
		{Action: "rekey-cluster", Platform: admin, RequiresReason: true},
		{Action: "save-shares", Platform: admin, RequiresReason: true},
		{Action: "restore-shares", Platform: admin, RequiresReason: true},
		{Action: "list-plugins", Platform: readers},
		{Action: "add-plugin", Platform: admin},
		{Action: "remove-plugin", Platform: admin},
		{Action: "list-gpus", Platform: readers},
		{Action: "list-slices", Platform: readers, Tenant: members, Filtered: true},
		{Action: "plan-slices", Platform: admin},
		{Action: "upload-weights", Platform: admin, RequiresReason: true},
	}
}

// CanWrite reports whether a role may write objects of a kind that belong to a
// tenant. The objects of the platform, tenants among them, are the platform
// administrator's alone. So are a tenant's slices, which take hardware from
// others and are billed by time, and its weights, files that every node stores.
// What runs on a slice is its owner's choice.
func CanWrite(r Role, kind manifest.Kind) bool {
	switch r {
	case PlatformAdmin:
		return true
	case Owner:
		return slices.Contains([]manifest.Kind{
			manifest.KindProject, manifest.KindServiceAccount, manifest.KindProvider, manifest.KindRoute, manifest.KindPolicy,
			manifest.KindModel, manifest.KindPriceBook, manifest.KindAlertRule, manifest.KindInstructions,
		}, kind)
	case PowerUser:
		return kind == manifest.KindServiceAccount
	}
	return false
}
