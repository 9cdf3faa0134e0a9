package admin

import (
	"context"
	"fmt"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// Vault holds the key pair with which provider credentials are encrypted.
type Vault interface {
	PublicKey() []byte
	// Open decrypts sealed. It fails unless context is the value that was used for sealing.
	Open(context string, sealed []byte) ([]byte, error)
}

// objectHandlers serves the operations that read and change the desired state.
type objectHandlers struct {
	*handlerBase
	vault Vault
}

func (h *objectHandlers) register(api *API) {
	apply := post("apply", "/apply")
	apply.MaxBodyBytes = 2 * state.MaxSize // The state machine's own size limit gives a clearer error.
	registerOperation(api, apply, h.authzResourceForApply, h.apply)

	registerOperation(api, get("list-objects", "/objects"), authzResourceForObjectList, h.listObjects)
	registerOperation(api, del("delete-object", "/objects"), h.authzResourceForDelete, h.deleteObject)
	registerOperation(api, get("sealing-key", "/sealing-key"), authzResourceFuncForPlatform[noInput]("sealing key"), h.getSealingKey)
}

func authzResourceForObjectList(ctx context.Context, query *wire.ObjectsQuery) (authz.Resource, error) {
	resource := authzResourceForList(ctx, query.Tenant, "desired state")
	resource.After = query
	return resource, nil
}

// listObjects returns the matching objects that the caller may see. Users of a tenant do not see the
// platform's objects, which reveal addresses and prices that concern other tenants.
func (h *objectHandlers) listObjects(ctx context.Context, query *wire.ObjectsQuery) (*response[wire.Objects], error) {
	kind, err := parseKind(query.Kind)
	if err != nil {
		return nil, err
	}

	view := h.stateSnapshot()
	objects := []manifest.Object{}
	for _, object := range view.AllObjects() {
		matches := matchesFilter(string(kind), object.Kind) &&
			matchesFilter(query.Project, object.Project) &&
			matchesFilter(query.Name, object.Name)
		if !matches || !shouldListTenant(ctx, query.Tenant, authz.OwningTenant(object.Ref)) {
			continue
		}
		_, meta, _ := view.Object(object.Ref)
		object.Revision = meta.Generation
		objects = append(objects, withoutSecrets(object))
	}
	manifest.Sort(objects)
	return respond(wire.Objects{Objects: objects}), nil
}

type deleteObjectInput struct {
	WriteInput
	wire.PlanOptions
	Kind    string `query:"kind" required:"true" maxLength:"63"`
	Tenant  string `query:"tenant" maxLength:"63"`
	Project string `query:"project" maxLength:"63"`
	Name    string `query:"name" required:"true" maxLength:"256"`

	// plan is set by authzResourceForDelete.
	plan applyPlan
}

func (in *deleteObjectInput) ref() (manifest.Ref, error) {
	kind, err := parseKind(in.Kind)
	return manifest.Ref{Kind: kind, Tenant: bulkhead.TenantID(in.Tenant), Project: in.Project, Name: in.Name}, err
}

func (h *objectHandlers) authzResourceForDelete(ctx context.Context, in *deleteObjectInput) (authz.Resource, error) {
	ref, err := in.ref()
	if err != nil {
		return authz.Resource{}, err
	}

	refs := []manifest.Ref{ref}
	resource := authz.Resource{Object: ref.String()}
	resource.Tenants, resource.Platform = owningTenants(refs)
	if err := checkWriteAccess(authz.CallerFrom(ctx), resource.Tenants, refs); err != nil {
		return resource, err
	}

	in.plan = applyPlan{view: h.stateSnapshot(), diff: manifest.Diff(nil, nil, false)}
	in.plan.diff.Pruned = refs
	in.plan.simulate(in.DryRun, in.DryRunIfDestructive)
	if in.plan.result.DryRun {
		resource.Object = dryRunAuditObject
	}

	if object, _, ok := in.plan.view.Object(ref); ok {
		resource.Before = withoutSecrets(object)
	} else if !in.DryRun {
		// The request may be a retry. Only the state machine knows, and it then repeats its first result.
		in.plan.rejection = nil
		in.PlanDigest = ""
	}
	return resource, nil
}

func (h *objectHandlers) deleteObject(ctx context.Context, in *deleteObjectInput) (*response[wire.Applied], error) {
	return h.executePlan(ctx, "delete "+string(in.plan.diff.Pruned[0].Kind), in.commandID, &in.plan, in.PlanDigest)
}

func (h *objectHandlers) getSealingKey(context.Context, *noInput) (*response[wire.SealingKey], error) {
	return respond(wire.SealingKey{PublicKey: h.vault.PublicKey()}), nil
}

// parseKind parses an optional query parameter that names a kind of object.
func parseKind(name string) (manifest.Kind, error) {
	if name == "" {
		return "", nil
	}
	kind, ok := manifest.ParseKind(name)
	if !ok {
		return "", problem.InvalidParam("kind", fmt.Sprintf("%.40q is unknown; use one of %v", name, manifest.Kinds()))
	}
	return kind, nil
}

// withoutSecrets returns object with an empty credential in place of its real one. The API does not
// return even the ciphertext.
func withoutSecrets(object manifest.Object) manifest.Object {
	if holder, ok := object.Spec.(manifest.CredentialHolder); ok && holder.Secret() != nil {
		object.Spec = holder.WithSecret(&manifest.Credential{})
	}
	return object
}

// owningTenants returns the tenants to which refs belong, sorted and without duplicates. platform
// reports whether any of refs belongs to the platform instead.
func owningTenants(refs []manifest.Ref) (tenants []bulkhead.TenantID, platform bool) {
	for _, ref := range refs {
		if tenant := authz.OwningTenant(ref); tenant != "" {
			tenants = append(tenants, tenant)
		} else {
			platform = true
		}
	}
	slices.Sort(tenants)
	return slices.Compact(tenants), platform
}

// affectedTenants returns the tenants whose workers a change of refs affects. An object of the platform
// affects all tenants.
func affectedTenants(view *state.View, refs []manifest.Ref) []bulkhead.TenantID {
	tenants, platform := owningTenants(refs)
	if platform {
		return view.Tenants()
	}
	return tenants
}

// refsOf returns the Ref of each object.
func refsOf(objects []manifest.Object) []manifest.Ref {
	refs := make([]manifest.Ref, len(objects))
	for i, object := range objects {
		refs[i] = object.Ref
	}
	return refs
}

// refSet returns refs as a set.
func refSet(refs []manifest.Ref) map[manifest.Ref]bool {
	set := make(map[manifest.Ref]bool, len(refs))
	for _, ref := range refs {
		set[ref] = true
	}
	return set
}

// storedSpec returns the spec of the stored object ref, or nil if there is no such object.
func storedSpec(view *state.View, ref manifest.Ref) manifest.Spec {
	object, _, _ := view.Object(ref)
	return object.Spec
}
