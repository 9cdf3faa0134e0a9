package admin

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// revocationPlan lists the unrevoked keys that a wire.RevokeKeys request selects.
type revocationPlan struct {
	keysToRevoke []bulkhead.KeyID
	// keysToKeep lists the keys of services, which must keep working after their owner has left.
	keysToKeep []bulkhead.KeyID
}

// digest returns a hash of the set of API keys that the plan revokes.
func (p *revocationPlan) digest() string {
	ids := make([]string, len(p.keysToRevoke))
	for i, id := range p.keysToRevoke {
		ids[i] = string(id)
	}
	return hashID(sha256.Size, "bulkhead/revocation-plan", ids...)
}

// planRevocation selects the keys of req. Of a user's keys it revokes only the personal ones, unless req
// also names the service account. It fails if no key matches, not even a revoked one, so that a mistyped
// name does not look like success.
func planRevocation(view *state.View, req *wire.RevokeKeys) (*revocationPlan, error) {
	if req.Owner == "" && req.ServiceAccount == "" {
		return nil, problem.InvalidParam("owner", "or service_account is required")
	}
	if req.Owner != "" && !manifest.ValidOwner(req.Owner) {
		return nil, problem.InvalidParam("owner", "must be an email address")
	}

	plan := &revocationPlan{keysToRevoke: []bulkhead.KeyID{}, keysToKeep: []bulkhead.KeyID{}}
	anyMatch := false
	for _, key := range view.Keys(req.Tenant) {
		matchesOwner := req.Owner == "" || strings.EqualFold(req.Owner, key.Owner)
		if !matchesOwner || !matchesFilter(req.Project, key.Project) || !matchesFilter(req.ServiceAccount, key.Account) {
			continue
		}
		anyMatch = true
		if key.RevokedAt != 0 {
			continue
		}
		if key.Personal || req.ServiceAccount != "" {
			plan.keysToRevoke = append(plan.keysToRevoke, key.ID)
		} else {
			plan.keysToKeep = append(plan.keysToKeep, key.ID)
		}
	}

	if !anyMatch {
		detail := fmt.Sprintf("tenant %s has no keys of %s", req.Tenant, keyHolderName(req))
		return nil, problem.New(http.StatusNotFound, bulkhead.CodeKeyNotFound, detail)
	}
	return plan, nil
}

// keyHolderName names the user or service account whose keys req selects, for messages.
func keyHolderName(req *wire.RevokeKeys) string {
	var parts []string
	if req.Owner != "" {
		parts = append(parts, req.Owner)
	}
	if req.ServiceAccount != "" {
		parts = append(parts, "ServiceAccount "+strings.TrimPrefix(req.Project+"/"+req.ServiceAccount, "/"))
	}
	return strings.Join(parts, " at ")
}

func (h *keyHandlers) authzResourceForRevokeKeys(_ context.Context, in *bodyInput[wire.RevokeKeys]) (authz.Resource, error) {
	resource, err := h.authzResourceForTenant(string(in.Body.Tenant))
	resource.Object = "keys of " + keyHolderName(&in.Body)
	resource.After = in.Body
	return resource, err
}

// revokeKeys revokes the selected keys one by one and waits until all nodes reject them. It returns the
// revoked keys, followed by the kept ones. If it fails midway, it can be repeated.
func (h *keyHandlers) revokeKeys(ctx context.Context, in *bodyInput[wire.RevokeKeys]) (*response[wire.RevokedKeys], error) {
	req := &in.Body
	plan, err := planRevocation(h.stateSnapshot(), req)
	if err != nil {
		return nil, err
	}

	out := wire.RevokedKeys{Keys: []wire.Key{}}
	if req.DryRun {
		out.PlanDigest = plan.digest()
	} else if err := h.executeRevocation(ctx, in, plan); err != nil {
		return nil, err
	}

	view := h.stateSnapshot()
	for i, id := range slices.Concat(plan.keysToRevoke, plan.keysToKeep) {
		key, ok := view.Key(id)
		if !ok {
			continue
		}
		if req.DryRun && i < len(plan.keysToRevoke) {
			key.RevokedAt = time.Now().UnixMilli()
		}
		out.Keys = append(out.Keys, toWireKey(view, &key))
	}
	authz.CallerFrom(ctx).SetAuditAfter(map[string]any{"revoked": plan.keysToRevoke, "kept": plan.keysToKeep, "dry_run": req.DryRun})
	return respond(out), nil
}

// executeRevocation revokes the keys of plan, unless the request confirmed a different plan. Each command
// names one key, so a key that is created in the meantime cannot be affected.
func (h *keyHandlers) executeRevocation(ctx context.Context, in *bodyInput[wire.RevokeKeys], plan *revocationPlan) error {
	// If no key is left to revoke, the hash of the confirmed dry run is not compared, so that a confirmed request
	// can be retried safely.
	if in.Body.PlanDigest != "" && len(plan.keysToRevoke) > 0 && in.Body.PlanDigest != plan.digest() {
		return h.toHTTPError("revoke keys", state.PlanChangedError())
	}
	for _, id := range plan.keysToRevoke {
		if _, err := h.commitCommand(ctx, "revoke key", subcommandID(in.commandID, string(id)), &command.RevokeKey{ID: id}); err != nil {
			return err
		}
	}
	return h.awaitTenantConfigOnAllNodes(ctx, "revoke keys", in.Body.Tenant)
}
