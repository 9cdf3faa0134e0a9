package admin

import (
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
)

// checkApplyAccess returns an error unless the caller may apply the objects, which belong to tenants.
func checkApplyAccess(caller *authz.Caller, view *state.View, tenants []bulkhead.TenantID, objects []manifest.Object) error {
	if caller.Principal.IsPlatformAdmin() {
		return nil
	}
	if err := checkWriteAccess(caller, tenants, refsNeedingWriteAccess(caller.Principal, view, objects)); err != nil {
		return err
	}

	for _, object := range objects {
		stored := storedSpec(view, object.Ref)
		if newlyAllowsPrivateOrSelfHostedURL(stored, object.Spec) {
			return authz.Deny("only a platform administrator may set allow_private or hosting: own on %s for this address", object.Ref)
		}
		if runsNewCommandOnHost(stored, object.Spec) {
			return authz.Deny("only a platform administrator may let %s run this command", object.Ref)
		}
		if err := checkPlatformPricesAreNotEvaded(view, object); err != nil {
			return err
		}
		if err := checkEnvironmentsKeepTheirClass(view, object); err != nil {
			return err
		}
	}
	return nil
}

// checkEnvironmentsKeepTheirClass returns an error if object is a Project that gives another class to an environment
// name that its tenant has used before. The platform's policies for the old class would no longer apply to the logged
// requests of that environment, nor to the users whom the node configuration assigns to it.
func checkEnvironmentsKeepTheirClass(view *state.View, object manifest.Object) error {
	project, ok := object.Spec.(*manifest.Project)
	if !ok {
		return nil
	}
	tenant, _ := view.Tenant(object.Tenant)
	for _, name := range project.EnvironmentNames() {
		oldClass, wasUsed := tenant.EnvironmentClasses[name]
		if wasUsed && project.Environments[name].ClassFor(name) != oldClass {
			return authz.Deny("environment %q of tenant %q has the class %s, which only a platform administrator may change; "+
				"keep the class or use another name", name, object.Tenant, oldClass)
		}
	}
	return nil
}

// checkWriteAccess returns an error unless the caller has a suitable role in all tenants and may write
// every one of refs.
func checkWriteAccess(caller *authz.Caller, tenants []bulkhead.TenantID, refs []manifest.Ref) error {
	if caller.Principal.IsPlatformAdmin() {
		return nil
	}
	if err := caller.CheckRole(tenants); err != nil {
		return err
	}
	for _, ref := range refs {
		if !canWriteTenantObject(caller.Principal, ref) {
			return authz.Deny("your role may not change %s; ask the tenant's owner or a platform administrator", ref)
		}
	}
	return nil
}

// canWriteTenantObject reports whether ref belongs to a tenant in which the principal's role may write it.
func canWriteTenantObject(principal access.Principal, ref manifest.Ref) bool {
	return ref.Tenant != "" && access.CanWrite(principal.Tenants[ref.Tenant], ref.Kind)
}

// refsNeedingWriteAccess returns the objects that differ from the stored ones or that the principal may
// not read. An object with a credential always counts as different, so that apply cannot be used to test
// guesses of a stored credential.
func refsNeedingWriteAccess(principal access.Principal, view *state.View, objects []manifest.Object) []manifest.Ref {
	readRule, _ := access.Find("list-objects")
	var refs []manifest.Ref
	for _, object := range objects {
		stored, _, exists := view.Object(object.Ref)
		if holder, ok := stored.Spec.(manifest.CredentialHolder); ok {
			stored.Spec = holder.WithSecret(nil)
		}
		isUnchanged := exists && manifest.Equal(stored, object)
		if !isUnchanged || !readRule.AllowsRow(principal, authz.OwningTenant(object.Ref), "", "") {
			refs = append(refs, object.Ref)
		}
	}
	return refs
}

// newlyAllowsPrivateOrSelfHostedURL reports whether desired may reach private addresses or counts as self-hosted,
// although stored did not have that privilege for the same URL. stored is nil for a new object.
func newlyAllowsPrivateOrSelfHostedURL(stored, desired manifest.Spec) bool {
	storedURL, storedAllowsPrivate := credentialDestination(stored)
	desiredURL, desiredAllowsPrivate := credentialDestination(desired)
	if storedURL != desiredURL {
		return desiredAllowsPrivate || isSelfHostedProvider(desired)
	}

	gainsPrivate := desiredAllowsPrivate && !storedAllowsPrivate
	gainsOwnHosting := isSelfHostedProvider(desired) && !isSelfHostedProvider(stored)
	return gainsPrivate || gainsOwnHosting
}

// isSelfHostedProvider reports whether spec is a Provider with "hosting: own".
func isSelfHostedProvider(spec manifest.Spec) bool {
	provider, ok := spec.(*manifest.Provider)
	return ok && provider.Hosting == manifest.HostingOwn
}

// credentialDestination returns the URL to which an object sends its credential, and whether that URL may
// resolve to a private address.
func credentialDestination(spec manifest.Spec) (url string, allowPrivate bool) {
	switch spec := spec.(type) {
	case *manifest.Provider:
		return providers.Effective(spec).BaseURL, spec.AllowPrivate
	case *manifest.AlertRule:
		return spec.URL, spec.AllowPrivate
	}
	return "", false
}

// runsNewCommandOnHost reports whether desired is a Model that runs a program on the host which the stored version
// of that Model does not already run.
func runsNewCommandOnHost(stored, desired manifest.Spec) bool {
	model, ok := desired.(*manifest.Model)
	if !ok || len(model.Command) == 0 {
		return false
	}
	storedModel, ok := stored.(*manifest.Model)
	return !ok || !slices.Equal(storedModel.Command, model.Command)
}

// storedObjectsThatApplyMayPrune returns the stored objects that an apply is compared with and may therefore prune. For
// a platform administrator those are all objects. For other principals they are the requested objects,
// and the writable objects of the tenants that the request names.
func storedObjectsThatApplyMayPrune(
	principal access.Principal, current []manifest.Object, requested []manifest.Ref, tenants []bulkhead.TenantID,
) []manifest.Object {
	if principal.IsPlatformAdmin() {
		return current
	}

	isRequested := refSet(requested)
	var managed []manifest.Object
	for _, object := range current {
		isPrunable := slices.Contains(tenants, object.Tenant) && canWriteTenantObject(principal, object.Ref)
		if isRequested[object.Ref] || isPrunable {
			managed = append(managed, object)
		}
	}
	return managed
}
