package access

import (
	"slices"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// Sets of platform roles.
var (
	admins          = []Role{PlatformAdmin}
	platformReaders = []Role{PlatformAdmin, Auditor}
)

// Sets of tenant roles.
var (
	owners     = []Role{Owner}
	powerUsers = []Role{PowerUser}
	users      = []Role{User}
	managers   = []Role{Owner, PowerUser}
	reviewers  = []Role{Owner, Auditor}
	keyUsers   = []Role{PowerUser, User}
	members    = []Role{Owner, PowerUser, User, Auditor}
)

// rules has one entry for each operation, in the order of TABLE.md.
var rules = []Rule{
	// Sessions.
	{Action: "sign-in", Public: true, Unaudited: true},
	{Action: "whoami", AnyAuthenticated: true, Unaudited: true},

	// Objects. CanWrite further limits the kinds that a role may write.
	{Action: "list-objects", Platform: platformReaders, Tenant: members, Filtered: true},
	{Action: "apply", Platform: admins, Tenant: managers},
	{Action: "delete-object", Platform: admins, Tenant: managers},
	{Action: "sealing-key", Platform: platformReaders, Tenant: owners, Filtered: true},

	// API keys. The credential for unwrap-key is the token of the one-time link.
	{Action: "create-key", Platform: admins, Tenant: owners, NonProd: powerUsers, Own: users},
	{Action: "rotate-key", Platform: admins, Tenant: owners, NonProd: powerUsers, Own: users},
	{Action: "revoke-key", Platform: admins, Tenant: owners, NonProd: powerUsers, Own: users},
	{Action: "suspend-key", Platform: admins, Tenant: owners, NonProd: powerUsers},
	{Action: "resume-key", Platform: admins, Tenant: owners, NonProd: powerUsers},
	{Action: "list-keys", Platform: platformReaders, Tenant: reviewers, NonProd: powerUsers, Own: keyUsers, Filtered: true},
	{Action: "key-rotations", Platform: platformReaders, Tenant: reviewers, NonProd: powerUsers, Own: keyUsers, Filtered: true},
	{Action: "revoke-keys", Platform: admins, Tenant: owners},
	{Action: "pass-launch", Platform: admins, Tenant: owners},
	{Action: "list-orphans", Platform: platformReaders, Tenant: reviewers, Filtered: true},
	{Action: "unwrap-key", Public: true},

	// Usage, billing and alerts.
	{Action: "usage-report", Platform: platformReaders, Tenant: members, Filtered: true},
	{Action: "list-statements", Platform: platformReaders, Tenant: reviewers, Filtered: true},
	{Action: "get-statement", Platform: platformReaders, Tenant: reviewers},
	{Action: "correct-charge", Platform: admins, RequiresReason: true},
	{Action: "limits", Platform: platformReaders, Tenant: members},
	{Action: "list-prices", Platform: platformReaders, Tenant: members, Filtered: true},
	{Action: "usage-explain", Platform: platformReaders, Tenant: members, Filtered: true},
	{Action: "watch-activity", Platform: platformReaders, Tenant: members, Filtered: true},
	{Action: "usage-digest", Platform: platformReaders, Tenant: members},
	{Action: "list-alerts", Platform: platformReaders, Tenant: members, Filtered: true},
	{Action: "test-alert-rule", Platform: admins, Tenant: managers},
	{Action: "ack-alert", Platform: admins, Tenant: managers, RequiresReason: true},

	// Tenants and their content. Only a tenant's owner can read all content or grant access to it.
	{Action: "list-tenants", Platform: platformReaders, Unaudited: true},
	{Action: "list-requests", Platform: platformReaders},
	{Action: "follow-requests", Platform: platformReaders},
	{Action: "overview", Platform: platformReaders, Tenant: members, Filtered: true},
	{Action: "latency", Platform: platformReaders, Tenant: members, Filtered: true},
	{Action: "show-worker", Platform: platformReaders, Tenant: members},
	{Action: "console-link", Platform: platformReaders, Tenant: members, Filtered: true},
	{Action: "suspend-tenant", Platform: admins},
	{Action: "resume-tenant", Platform: admins},
	{Action: "renew-log", Platform: admins, RequiresReason: true},
	{Action: "logs", Tenant: owners, NonProd: powerUsers, Content: true, Grantable: true},
	{Action: "get-receipt", Tenant: owners, Content: true, Grantable: true},
	{Action: "list-models", Platform: platformReaders, Tenant: members},
	{Action: "model-output", Tenant: managers, Content: true, Grantable: true},
	{Action: "create-grant", Tenant: owners, Content: true},
	{Action: "list-grants", Platform: platformReaders, Tenant: reviewers},
	{Action: "revoke-grant", Tenant: owners, Content: true},

	// Erasure. A grant allows an export, but not the confirmation that lets the erasure proceed.
	{Action: "erase-tenant", Platform: admins, RequiresReason: true},
	{Action: "cancel-erasure", Platform: admins, RequiresReason: true},
	{Action: "hold-tenant", Platform: admins, RequiresReason: true},
	{Action: "list-erasures", Platform: platformReaders},
	{Action: "show-erasure", Platform: platformReaders, Tenant: reviewers},
	{Action: "show-certificate", Platform: platformReaders, Tenant: reviewers},
	{Action: "export-tenant", Tenant: owners, Content: true, Grantable: true},
	{Action: "confirm-export", Tenant: owners, Content: true},

	// Audit logs.
	{Action: "audit", Platform: platformReaders, Tenant: reviewers},
	{Action: "verify-audit", Platform: platformReaders, Tenant: reviewers},
	{Action: "export-audit", Platform: platformReaders, Tenant: reviewers},
	{Action: "audit-key", Platform: platformReaders, Tenant: reviewers, Filtered: true},

	// Cluster, plugins and GPUs.
	{Action: "status", Platform: platformReaders, Unaudited: true},
	{Action: "cluster-status", Platform: platformReaders, Unaudited: true},
	{Action: "create-join-token", Platform: admins},
	{Action: "drain-node", Platform: admins},
	{Action: "transfer-leadership", Platform: admins},
	{Action: "remove-node", Platform: admins, RequiresReason: true},
	{Action: "save-snapshot", Platform: admins},
	{Action: "restore-snapshot", Platform: admins, RequiresReason: true},
	{Action: "drill-snapshot", Platform: admins},
	{Action: "rekey-cluster", Platform: admins, RequiresReason: true},
	{Action: "save-shares", Platform: admins, RequiresReason: true},
	{Action: "restore-shares", Platform: admins, RequiresReason: true},
	{Action: "list-plugins", Platform: platformReaders},
	{Action: "add-plugin", Platform: admins},
	{Action: "remove-plugin", Platform: admins},
	{Action: "list-gpus", Platform: platformReaders},
	{Action: "list-slices", Platform: platformReaders, Tenant: members, Filtered: true},
	{Action: "plan-slices", Platform: admins},
	{Action: "upload-weights", Platform: admins, RequiresReason: true},
}

// Table returns the rules of all operations.
func Table() []Rule { return slices.Clone(rules) }

// Find returns the rule of an operation.
func Find(action string) (Rule, bool) {
	for _, rule := range rules {
		if rule.Action == action {
			return rule, true
		}
	}
	return Rule{}, false
}

// ownerKinds are the kinds that a tenant's owner may write. They exclude the Tenant itself, slice claims,
// which take hardware from other tenants, and weights, which take disk space on every node.
var ownerKinds = []manifest.Kind{
	manifest.KindProject, manifest.KindServiceAccount, manifest.KindProvider, manifest.KindRoute, manifest.KindPolicy,
	manifest.KindModel, manifest.KindPriceBook, manifest.KindAlertRule, manifest.KindInstructions,
}

// CanWrite reports whether a role may write a tenant's objects of the given kind. Objects that belong to no
// tenant can be written only by platform administrators.
func CanWrite(role Role, kind manifest.Kind) bool {
	switch role {
	case PlatformAdmin:
		return true
	case Owner:
		return slices.Contains(ownerKinds, kind)
	case PowerUser:
		return kind == manifest.KindServiceAccount
	default:
		return false
	}
}
