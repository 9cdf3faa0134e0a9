package access

import (
	"slices"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// Sets of platform roles.
var (
	platformAdminRoles  = []Role{PlatformAdmin}
	platformReaderRoles = []Role{PlatformAdmin, Auditor}
)

// Sets of tenant roles.
var (
	ownerOnly        = []Role{Owner}
	powerUserOnly    = []Role{PowerUser}
	userOnly         = []Role{User}
	ownerOrPowerUser = []Role{Owner, PowerUser}
	ownerOrAuditor   = []Role{Owner, Auditor}
	powerUserOrUser  = []Role{PowerUser, User}
	anyTenantRole    = []Role{Owner, PowerUser, User, Auditor}
)

// operationRules has one entry for each operation, in the order of TABLE.md.
var operationRules = []Rule{
	// Operations on sign-in sessions.
	{Action: "sign-in", Public: true, Unaudited: true},
	{Action: "whoami", AnyAuthenticated: true, Unaudited: true},

	// Operations on configuration objects (manifests). CanWrite further limits the kinds of objects that a role may
	// write.
	{Action: "list-objects", Platform: platformReaderRoles, Tenant: anyTenantRole, Filtered: true},
	{Action: "apply", Platform: platformAdminRoles, Tenant: ownerOrPowerUser},
	{Action: "delete-object", Platform: platformAdminRoles, Tenant: ownerOrPowerUser},
	{Action: "sealing-key", Platform: platformReaderRoles, Tenant: ownerOnly, Filtered: true},

	// Operations on API keys. unwrap-key redeems a one-time link that delivers a new key, and the link's token is
	// its only credential.
	{Action: "create-key", Platform: platformAdminRoles, Tenant: ownerOnly, NonProd: powerUserOnly, Own: userOnly},
	{Action: "rotate-key", Platform: platformAdminRoles, Tenant: ownerOnly, NonProd: powerUserOnly, Own: userOnly},
	{Action: "revoke-key", Platform: platformAdminRoles, Tenant: ownerOnly, NonProd: powerUserOnly, Own: userOnly},
	{Action: "suspend-key", Platform: platformAdminRoles, Tenant: ownerOnly, NonProd: powerUserOnly},
	{Action: "resume-key", Platform: platformAdminRoles, Tenant: ownerOnly, NonProd: powerUserOnly},
	{
		Action:   "list-keys",
		Platform: platformReaderRoles,
		Tenant:   ownerOrAuditor,
		NonProd:  powerUserOnly,
		Own:      powerUserOrUser,
		Filtered: true,
	},
	{
		Action:   "key-rotations",
		Platform: platformReaderRoles,
		Tenant:   ownerOrAuditor,
		NonProd:  powerUserOnly,
		Own:      powerUserOrUser,
		Filtered: true,
	},
	{Action: "revoke-keys", Platform: platformAdminRoles, Tenant: ownerOnly},
	{Action: "pass-launch", Platform: platformAdminRoles, Tenant: ownerOnly},
	{Action: "list-orphans", Platform: platformReaderRoles, Tenant: ownerOrAuditor, Filtered: true},
	{Action: "unwrap-key", Public: true},

	// Usage, billing and alerts.
	{Action: "usage-report", Platform: platformReaderRoles, Tenant: anyTenantRole, Filtered: true},
	{Action: "list-statements", Platform: platformReaderRoles, Tenant: ownerOrAuditor, Filtered: true},
	{Action: "get-statement", Platform: platformReaderRoles, Tenant: ownerOrAuditor},
	{Action: "correct-charge", Platform: platformAdminRoles, RequiresReason: true},
	{Action: "limits", Platform: platformReaderRoles, Tenant: anyTenantRole},
	{Action: "list-effective-prices", Platform: platformReaderRoles, Tenant: anyTenantRole, Filtered: true},
	{Action: "list-prices", Platform: platformReaderRoles, Tenant: anyTenantRole, Filtered: true},
	{Action: "list-available-models", Platform: platformReaderRoles, Tenant: anyTenantRole, Filtered: true},
	{Action: "usage-explain", Platform: platformReaderRoles, Tenant: anyTenantRole, Filtered: true},
	{Action: "watch-activity", Platform: platformReaderRoles, Tenant: anyTenantRole, Filtered: true},
	{Action: "usage-digest", Platform: platformReaderRoles, Tenant: anyTenantRole},
	{Action: "list-alerts", Platform: platformReaderRoles, Tenant: anyTenantRole, Filtered: true},
	{Action: "test-alert-rule", Platform: platformAdminRoles, Tenant: ownerOrPowerUser},
	{Action: "ack-alert", Platform: platformAdminRoles, Tenant: ownerOrPowerUser, RequiresReason: true},

	// Tenants and their content. Only a tenant's owner can read all content or grant access to it.
	{Action: "list-tenants", Platform: platformReaderRoles, Unaudited: true},
	{Action: "list-requests", Platform: platformReaderRoles},
	{Action: "follow-requests", Platform: platformReaderRoles},
	{Action: "overview", Platform: platformReaderRoles, Tenant: anyTenantRole, Filtered: true},
	{Action: "latency", Platform: platformReaderRoles, Tenant: anyTenantRole, Filtered: true},
	{Action: "show-worker", Platform: platformReaderRoles, Tenant: anyTenantRole},
	{Action: "console-link", Platform: platformReaderRoles, Tenant: anyTenantRole, Filtered: true},
	{Action: "suspend-tenant", Platform: platformAdminRoles},
	{Action: "resume-tenant", Platform: platformAdminRoles},
	{Action: "renew-log", Platform: platformAdminRoles, RequiresReason: true},
	{Action: "logs", Tenant: ownerOnly, NonProd: powerUserOnly, Content: true, Grantable: true},
	{Action: "get-receipt", Tenant: ownerOnly, Content: true, Grantable: true},
	{Action: "list-models", Platform: platformReaderRoles, Tenant: anyTenantRole},
	{Action: "model-output", Tenant: ownerOrPowerUser, Content: true, Grantable: true},
	{Action: "create-grant", Tenant: ownerOnly, Content: true},
	{Action: "list-grants", Platform: platformReaderRoles, Tenant: ownerOrAuditor},
	{Action: "revoke-grant", Tenant: ownerOnly, Content: true},

	// Erasure of tenants. A grant from the owner allows exporting a tenant's data, but not confirming the
	// export, which lets the erasure proceed.
	{Action: "erase-tenant", Platform: platformAdminRoles, RequiresReason: true},
	{Action: "cancel-erasure", Platform: platformAdminRoles, RequiresReason: true},
	{Action: "hold-tenant", Platform: platformAdminRoles, RequiresReason: true},
	{Action: "list-erasures", Platform: platformReaderRoles},
	{Action: "show-erasure", Platform: platformReaderRoles, Tenant: ownerOrAuditor},
	{Action: "show-certificate", Platform: platformReaderRoles, Tenant: ownerOrAuditor},
	{Action: "export-tenant", Tenant: ownerOnly, Content: true, Grantable: true},
	{Action: "confirm-export", Tenant: ownerOnly, Content: true},

	// Audit logs.
	{Action: "audit", Platform: platformReaderRoles, Tenant: ownerOrAuditor},
	{Action: "verify-audit", Platform: platformReaderRoles, Tenant: ownerOrAuditor},
	{Action: "export-audit", Platform: platformReaderRoles, Tenant: ownerOrAuditor},
	{Action: "audit-key", Platform: platformReaderRoles, Tenant: ownerOrAuditor, Filtered: true},

	// Cluster, plugins and GPUs.
	{Action: "status", Platform: platformReaderRoles, Unaudited: true},
	{Action: "cluster-status", Platform: platformReaderRoles, Unaudited: true},
	{Action: "create-join-token", Platform: platformAdminRoles},
	{Action: "drain-node", Platform: platformAdminRoles},
	{Action: "transfer-leadership", Platform: platformAdminRoles},
	{Action: "remove-node", Platform: platformAdminRoles, RequiresReason: true},
	{Action: "save-snapshot", Platform: platformAdminRoles},
	{Action: "restore-snapshot", Platform: platformAdminRoles, RequiresReason: true},
	{Action: "drill-snapshot", Platform: platformAdminRoles},
	{Action: "rekey-cluster", Platform: platformAdminRoles, RequiresReason: true},
	{Action: "save-shares", Platform: platformAdminRoles, RequiresReason: true},
	{Action: "restore-shares", Platform: platformAdminRoles, RequiresReason: true},
	{Action: "list-plugins", Platform: platformReaderRoles},
	{Action: "add-plugin", Platform: platformAdminRoles},
	{Action: "remove-plugin", Platform: platformAdminRoles},
	{Action: "list-gpus", Platform: platformReaderRoles},
	{Action: "list-slices", Platform: platformReaderRoles, Tenant: anyTenantRole, Filtered: true},
	{Action: "plan-slices", Platform: platformAdminRoles},
	{Action: "upload-weights", Platform: platformAdminRoles, RequiresReason: true},
}

// Table returns the rules of all operations.
func Table() []Rule { return slices.Clone(operationRules) }

// Find returns the rule of an operation.
func Find(action string) (Rule, bool) {
	for _, rule := range operationRules {
		if rule.Action == action {
			return rule, true
		}
	}
	return Rule{}, false
}

// ownerWritableKinds are the kinds of configuration objects that a tenant's owner may write. They exclude the
// Tenant itself, claims on GPU slices, which take hardware from other tenants, and model weights, which take disk
// space on every node.
var ownerWritableKinds = []manifest.Kind{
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
		return slices.Contains(ownerWritableKinds, kind)
	case PowerUser:
		return kind == manifest.KindServiceAccount
	default:
		return false
	}
}
