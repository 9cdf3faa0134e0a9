package admin

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// dryRunAuditObject is the object of the audit event for a request that only returns a plan.
const dryRunAuditObject = "dry run"

type applyInput struct {
	WriteInput
	Body wire.Apply

	// plan is set by authzResourceForApply, so that the handler executes exactly the plan that was authorized
	// and recorded.
	plan applyPlan
}

// applyPlan is the result of comparing the objects of an apply request with the state.
type applyPlan struct {
	view *state.View // the cluster state that the submitted objects were compared with
	// desiredObjects holds the objects of the request. A credential that has not changed is replaced by its stored
	// ciphertext.
	desiredObjects []manifest.Object
	diff           manifest.Plan
	problems       []manifest.Problem // validation errors, any of which rejects the request
	warnings       []string

	// These fields are set by simulate.
	result wire.Applied // the response; its DryRun field says whether the plan is only returned
	// destructiveEffects identifies what the plan takes away from running clients: the API keys that expire, and the
	// prices in use that are removed.
	destructiveEffects []string
	rejection          error // the state machine's reason for rejecting the plan
}

// changedRefs returns the objects that the plan creates, updates or deletes.
func (p *applyPlan) changedRefs() []manifest.Ref {
	return slices.Concat(p.diff.Created, p.diff.Updated, p.diff.Pruned)
}

// buildCommand returns the command that executes the plan. It omits unchanged objects.
func (p *applyPlan) buildCommand() *command.Apply {
	unchanged := refSet(p.diff.Unchanged)
	cmd := &command.Apply{Delete: p.diff.Pruned}
	for _, object := range p.desiredObjects {
		if !unchanged[object.Ref] {
			cmd.Upsert = append(cmd.Upsert, object)
		}
	}
	return cmd
}

// authzResourceForApply returns the resource to authorize and audit for an apply request. It checks that the caller may
// write the objects, computes the plan and stores it in the input. Callers other than platform administrators
// may include only objects that they may write, and unchanged objects that they may read.
func (h *objectHandlers) authzResourceForApply(ctx context.Context, in *applyInput) (authz.Resource, error) {
	caller := authz.CallerFrom(ctx)
	view := h.stateSnapshot()

	resource := authz.Resource{Object: "desired state"}
	if in.Body.DryRun {
		resource.Object = dryRunAuditObject
	}
	resource.Tenants, resource.Platform = owningTenants(refsOf(in.Body.Objects))
	if err := checkApplyAccess(caller, view, resource.Tenants, in.Body.Objects); err != nil {
		return resource, err
	}

	desired, err := h.sealPlaintextCredentials(caller, in.Body.Objects)
	if err != nil {
		return resource, err
	}

	current := view.AllObjects()
	plan := &in.plan
	plan.view = view
	plan.desiredObjects = desired
	plan.problems = h.keepUnchangedCredentials(view, plan.desiredObjects)
	managed := storedObjectsThatApplyMayPrune(caller.Principal, current, refsOf(plan.desiredObjects), resource.Tenants)
	plan.diff = manifest.Diff(managed, plan.desiredObjects, in.Body.Prune)
	plan.validate(current)
	if len(plan.problems) > 0 {
		return resource, nil
	}

	needsConfirmation := in.Body.DryRunIfDestructive && len(plan.diff.Pruned) > 0
	plan.simulate(in.Body.DryRun || needsConfirmation, in.Body.DryRunIfDestructive)
	if plan.result.DryRun {
		resource.Object = dryRunAuditObject
	}

	// If nothing would change, the apply request is recorded in the audit log of every tenant that the request names.
	if !plan.diff.Empty() {
		plan.addChangesToAuditResource(&resource, current, plan.result.DryRun)
	}
	return resource, nil
}

// addChangesToAuditResource narrows resource to the objects that the plan changes, and adds their old and new
// content for the audit log.
func (p *applyPlan) addChangesToAuditResource(resource *authz.Resource, current []manifest.Object, dryRun bool) {
	changed := p.changedRefs()
	resource.Tenants, resource.Platform = owningTenants(changed)
	if !dryRun {
		resource.Changed = slices.SortedFunc(slices.Values(changed), manifest.CompareRefs)
	}
	for _, ref := range p.diff.Created {
		if ref.Kind == manifest.KindTenant {
			resource.NewTenants = append(resource.NewTenants, bulkhead.TenantID(ref.Name))
		}
	}

	before := newAuditedObjects(current, changed, dryRun)
	after := newAuditedObjects(p.desiredObjects, changed, dryRun)
	resource.Before, resource.After = before, after
	resource.ForTenant = func(tenant bulkhead.TenantID) (any, any) {
		return before.forTenant(tenant), after.forTenant(tenant)
	}
}

// apply makes the changes that were planned for the submitted manifests.
func (h *objectHandlers) apply(ctx context.Context, in *applyInput) (*response[wire.Applied], error) {
	plan := &in.plan
	if len(plan.problems) > 0 {
		return nil, invalidManifestsError(plan.problems)
	}
	return h.executePlan(ctx, "apply", in.commandID, plan, in.Body.PlanDigest)
}

// executePlan makes the changes of a simulated plan. A dry run only returns them, with a hash by which the client can
// confirm them. confirmedDigest is such a hash, or empty. The state machine validates the command again, because another
// write may be committed first. action names the operation in errors.
func (h *objectHandlers) executePlan(
	ctx context.Context, action, commandID string, plan *applyPlan, confirmedDigest string,
) (*response[wire.Applied], error) {
	if plan.rejection != nil {
		return nil, h.toHTTPError(action, plan.rejection)
	}

	cmd := plan.buildCommand()
	out := plan.result
	if out.DryRun {
		digest, err := hashOfPlannedChanges(plan.view, cmd, plan.destructiveEffects)
		if err != nil {
			return nil, h.toHTTPError(action, err)
		}
		out.PlanDigest = digest
		return respond(out), nil
	}

	// If there is nothing to change, the hash of the confirmed dry run is not compared, so that a confirmed request
	// can be retried safely.
	if plan.diff.Empty() {
		return respond(out), nil
	}
	if confirmedDigest != "" {
		if err := requireChangesMatchConfirmedDryRun(plan.view, cmd, plan.destructiveEffects, confirmedDigest); err != nil {
			return nil, h.toHTTPError(action, err)
		}
	}

	tenants := affectedTenants(h.stateSnapshot(), plan.changedRefs())
	_, err := h.commitAndAwaitEnforcement(ctx, action, commandID, cmd, tenants...)
	if problem.Code(err) == bulkhead.CodeCommandIDReused && h.isInEffect(plan) {
		// The request is a retry that overtook the first attempt. Its command differs only because this node has
		// encrypted a credential again.
		err = h.awaitTenantConfigOnAllNodes(ctx, action, tenants...)
	}
	return respond(out), err
}

// hashOfPlannedChanges returns a hash that identifies a plan, so that a client can confirm exactly the plan of a dry
// run. It covers the objects that cmd writes and deletes, their versions in view, and the plan's destructive effects.
func hashOfPlannedChanges(view *state.View, cmd *command.Apply, destructiveEffects []string) (string, error) {
	upserts, err := json.Marshal(withoutNewCiphertexts(view, cmd.Upsert))
	if err != nil {
		return "", fmt.Errorf("encode plan: %w", err)
	}
	parts := append([]string{view.ApplyDigest(cmd), string(upserts)}, destructiveEffects...)
	return hashID(sha256.Size, "bulkhead/apply-plan", parts...), nil
}

// requireChangesMatchConfirmedDryRun returns a plan_changed error unless cmd is the plan with the confirmed digest. It also
// makes cmd conditional, so that the state machine rejects it if one of its objects changes before the
// command is committed.
func requireChangesMatchConfirmedDryRun(view *state.View, cmd *command.Apply, destructiveEffects []string, confirmed string) error {
	digest, err := hashOfPlannedChanges(view, cmd, destructiveEffects)
	if err != nil {
		return err
	}
	if digest != confirmed {
		return state.PlanChangedError()
	}
	cmd.IfDigest = view.ApplyDigest(cmd)
	return nil
}

// auditedObjects is the value that an audit event records before or after an apply.
type auditedObjects struct {
	DryRun  bool              `json:"dry_run,omitempty"`
	Objects []manifest.Object `json:"objects"`
}

// newAuditedObjects returns the objects that refs names, sorted and without their secrets.
func newAuditedObjects(objects []manifest.Object, refs []manifest.Ref, dryRun bool) auditedObjects {
	selected := refSet(refs)
	audited := auditedObjects{DryRun: dryRun, Objects: []manifest.Object{}}
	for _, object := range objects {
		if selected[object.Ref] {
			audited.Objects = append(audited.Objects, withoutSecrets(object))
		}
	}
	manifest.Sort(audited.Objects)
	return audited
}

// forTenant returns only the objects that belong to tenant.
func (a auditedObjects) forTenant(tenant bulkhead.TenantID) auditedObjects {
	owned := auditedObjects{DryRun: a.DryRun, Objects: []manifest.Object{}}
	for _, object := range a.Objects {
		if authz.OwningTenant(object.Ref) == tenant {
			owned.Objects = append(owned.Objects, object)
		}
	}
	return owned
}

// AuditSummary implements authz.Summarizer. It returns the name and hash of each object.
func (a auditedObjects) AuditSummary() any {
	type objectHash struct {
		Object string `json:"object"`
		SHA256 string `json:"sha256"`
	}
	summary := struct {
		DryRun  bool         `json:"dry_run,omitempty"`
		Count   int          `json:"count"`
		Objects []objectHash `json:"objects"`
	}{DryRun: a.DryRun, Count: len(a.Objects)}

	for _, object := range a.Objects {
		// This cannot fail: the same objects were encoded before, when they proved too large for the audit event.
		raw, _ := json.Marshal(object)
		sum := sha256.Sum256(raw)
		summary.Objects = append(summary.Objects, objectHash{Object: object.Ref.String(), SHA256: hex.EncodeToString(sum[:])})
	}
	return summary
}
