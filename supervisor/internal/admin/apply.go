package admin

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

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
		resource.Object = "dry run"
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

	// If nothing would change, the apply request is recorded in the audit log of every tenant that the request names.
	if len(plan.problems) == 0 && !plan.diff.Empty() {
		plan.addChangesToAuditResource(&resource, current, in.Body.DryRun)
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

// apply makes the changes that were planned for the submitted manifests. A dry run only returns them, with a hash by
// which the client can confirm them. The state machine validates the command again, because another write may be
// committed first.
func (h *objectHandlers) apply(ctx context.Context, in *applyInput) (*response[wire.Applied], error) {
	plan := &in.plan
	if len(plan.problems) > 0 {
		return nil, invalidManifestsError(plan.problems)
	}

	cmd := plan.buildCommand()
	after, err := plan.view.DryRun(cmd)
	if err != nil {
		return nil, h.toHTTPError("apply", err)
	}
	expiredKeys := newlyExpiredKeys(plan.view, after, time.Now())
	out := wire.Applied{Plan: plan.diff, Effects: describeExpiredKeys(expiredKeys), Warnings: plan.warnings}

	isDestructive := len(expiredKeys) > 0 || len(plan.diff.Pruned) > 0
	needsConfirmation := in.Body.DryRunIfDestructive && isDestructive
	if in.Body.DryRun || needsConfirmation {
		out.DryRun = true
		out.PlanDigest, err = hashOfPlannedChanges(plan.view, cmd, expiredKeys)
		if err != nil {
			return nil, h.toHTTPError("apply", err)
		}
		return respond(out), nil
	}

	// If there is nothing to change, the hash of the confirmed dry run is not compared, so that a confirmed request
	// can be retried safely.
	if plan.diff.Empty() {
		return respond(out), nil
	}
	if in.Body.PlanDigest != "" {
		if err := requireChangesMatchConfirmedDryRun(plan.view, cmd, expiredKeys, in.Body.PlanDigest); err != nil {
			return nil, h.toHTTPError("apply", err)
		}
	}

	tenants := affectedTenants(h.stateSnapshot(), plan.changedRefs())
	_, err = h.commitAndAwaitEnforcement(ctx, "apply", in.commandID, cmd, tenants...)
	if problem.Code(err) == bulkhead.CodeCommandIDReused && h.isInEffect(plan) {
		// The request is a retry that overtook the first attempt. Its command differs only because this node has
		// encrypted a credential again.
		err = h.awaitTenantConfigOnAllNodes(ctx, "apply", tenants...)
	}
	return respond(out), err
}

// hashOfPlannedChanges returns a hash that identifies a plan, so that a client can confirm exactly the plan of a dry
// run. It covers the objects that cmd writes and deletes, their versions in view, and the API keys that expire
// as a result.
func hashOfPlannedChanges(view *state.View, cmd *command.Apply, expiredKeys []command.Key) (string, error) {
	upserts, err := json.Marshal(withoutNewCiphertexts(view, cmd.Upsert))
	if err != nil {
		return "", fmt.Errorf("encode plan: %w", err)
	}
	parts := []string{view.ApplyDigest(cmd), string(upserts)}
	for i := range expiredKeys {
		parts = append(parts, string(expiredKeys[i].ID))
	}
	return hashID(sha256.Size, "bulkhead/apply-plan", parts...), nil
}

// requireChangesMatchConfirmedDryRun returns a plan_changed error unless cmd is the plan with the confirmed digest. It also
// makes cmd conditional, so that the state machine rejects it if one of its objects changes before the
// command is committed.
func requireChangesMatchConfirmedDryRun(view *state.View, cmd *command.Apply, expiredKeys []command.Key, confirmed string) error {
	digest, err := hashOfPlannedChanges(view, cmd, expiredKeys)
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
