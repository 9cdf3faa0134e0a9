package admin

import (
	"context"
	"encoding/hex"
	"io"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/erasure"
)

// Exporter exports the data of tenants and provides the key that verifies the certificates which attest that a
// tenant's data was destroyed.
type Exporter interface {
	// EstimateSize returns the approximate size of a tenant's export in bytes.
	EstimateSize(tenant bulkhead.TenantID) int64
	// Export writes all data of a tenant to w, as an archive that is encrypted to the age key recipient.
	// After an error, the output is not a valid archive.
	Export(ctx context.Context, w io.Writer, tenant bulkhead.TenantID, recipient string) error
	// VerifierKey returns the public key that verifies certificates.
	VerifierKey() string
}

// erasureHandlers serves the operations that export a tenant's data, place it under legal hold and erase it.
type erasureHandlers struct {
	*handlerBase
	exporter Exporter
}

func (h *erasureHandlers) register(api *API) {
	const erasurePath = "/tenants/{tenant}/erasure"
	registerOperation(api, post("erase-tenant", erasurePath), h.authzResourceForErase, h.eraseTenant)
	registerOperation(api, get("show-erasure", erasurePath), h.authzResourceForLiveOrErasedTenant, h.showErasure)
	registerOperation(api, del("cancel-erasure", erasurePath), h.authzResourceForCancel, h.cancelErasure)
	registerOperation(api, get("list-erasures", "/erasures"), authzResourceFuncForPlatform[noInput]("erasures"), h.listErasures)
	registerOperation(api, post("hold-tenant", "/tenants/{tenant}/hold"), h.authzResourceForLegalHold, h.setLegalHold)
	registerOperation(api, get("show-certificate", "/tenants/{tenant}/certificate"),
		h.authzResourceForLiveOrErasedTenant, h.showDataDestructionCertificate)

	const exportPath = "/tenants/{tenant}/export"
	export := get("export-tenant", exportPath)
	registerOperation(api, export.withBinaryResponse("The archive. A truncated archive fails to decrypt."),
		h.authzResourceForExport, h.exportTenant)
	registerOperation(api, post("confirm-export", exportPath), h.authzResourceForConfirmExport, h.confirmExport)
}

// authzResourceForLiveOrErasedTenant returns the resource to authorize for a read whose URL path names a tenant. Unlike
// authzResourceForTenantRead, it also accepts a tenant that has been erased.
func (h *erasureHandlers) authzResourceForLiveOrErasedTenant(_ context.Context, in *tenantReadInput) (authz.Resource, error) {
	resource, err := h.authzResourceForTenant(in.Tenant)
	if _, ok := h.stateSnapshot().Erasure(bulkhead.TenantID(in.Tenant)); ok {
		return resource, nil
	}
	return resource, err
}

func (h *erasureHandlers) authzResourceForErase(_ context.Context, in *tenantBodyInput[wire.BeginErasure]) (authz.Resource, error) {
	resource, err := h.authzResourceForTenant(in.Tenant)
	resource.Platform = true
	resource.After = in.Body
	if err == nil {
		resource.Before = countDataAffectedByErasure(h.stateSnapshot(), bulkhead.TenantID(in.Tenant))
	}

	// Check the export's encryption key first, so that the error does not reveal whether the tenant exists.
	if in.Body.Recipient != "" {
		if err := erasure.CheckRecipient(in.Body.Recipient); err != nil {
			return resource, h.toHTTPError("erase tenant", err)
		}
	}
	return resource, err
}

// eraseTenant starts the erasure of a tenant and returns once all nodes reject the tenant's keys. The
// erasure's ID is derived from the command ID, so that a repeated request proposes the same command.
func (h *erasureHandlers) eraseTenant(ctx context.Context, in *tenantBodyInput[wire.BeginErasure]) (*response[wire.Erasure], error) {
	caller := authz.CallerFrom(ctx)
	tenant := bulkhead.TenantID(in.Tenant)
	cmd := &command.BeginErasure{
		ID:         "era_" + hashID(10, "bulkhead/erasure-id", in.commandID),
		Tenant:     tenant,
		Reason:     caller.Reason,
		By:         callerName(ctx),
		Recipient:  in.Body.Recipient,
		AcceptLoss: in.Body.AcceptLoss,
		IfDigest:   in.Body.PlanDigest,
	}
	if !in.Body.NotBefore.IsZero() {
		cmd.NotBefore = in.Body.NotBefore.UnixMilli()
	}

	result, err := h.commitAndAwaitEnforcement(ctx, "erase tenant", in.commandID, cmd, tenant)
	if err != nil {
		return nil, err
	}
	started, ok := result.(command.Erasure)
	if !ok {
		started, _ = h.stateSnapshot().Erasure(tenant)
	}
	caller.SetAuditAfter(map[string]any{"id": started.ID, "step": started.Step, "keys_revoked": started.KeysRevoked})
	return respond(toWireErasure(&started)), nil
}

func (h *erasureHandlers) authzResourceForCancel(_ context.Context, in *tenantWriteInput) (authz.Resource, error) {
	resource, err := h.authzResourceForTenant(in.Tenant)
	resource.Platform = true
	if current, ok := h.stateSnapshot().Erasure(bulkhead.TenantID(in.Tenant)); ok {
		resource.Before = map[string]string{"id": current.ID, "step": current.Step}
	}
	return resource, err
}

func (h *erasureHandlers) cancelErasure(ctx context.Context, in *tenantWriteInput) (*noContent, error) {
	tenant := bulkhead.TenantID(in.Tenant)
	current, ok := h.stateSnapshot().Erasure(tenant)
	if !ok {
		return nil, problem.NotFound(bulkhead.CodeErasureNotFound, "The tenant is not being erased.")
	}
	_, err := h.commitAndAwaitEnforcement(ctx, "cancel erasure", in.commandID,
		&command.CancelErasure{Tenant: tenant, ID: current.ID}, tenant)
	return nil, err
}

func (h *erasureHandlers) authzResourceForLegalHold(_ context.Context, in *tenantBodyInput[wire.HoldTenant]) (authz.Resource, error) {
	reason, isHeld := h.stateSnapshot().LegalHold(bulkhead.TenantID(in.Tenant))
	resource, err := h.authzResourceForTenant(in.Tenant)
	resource.Platform = true
	resource.Before = map[string]any{"hold": isHeld, "reason": reason}
	resource.After = in.Body
	return resource, err
}

func (h *erasureHandlers) setLegalHold(ctx context.Context, in *tenantBodyInput[wire.HoldTenant]) (*response[wire.ErasureStatus], error) {
	tenant := bulkhead.TenantID(in.Tenant)
	cmd := &command.SetLegalHold{Tenant: tenant, Hold: in.Body.Hold, Reason: authz.CallerFrom(ctx).Reason, By: callerName(ctx)}
	if _, err := h.commitCommand(ctx, "hold tenant", in.commandID, cmd); err != nil {
		return nil, err
	}
	return respond(erasureStatus(h.stateSnapshot(), tenant)), nil
}

func (h *erasureHandlers) showErasure(_ context.Context, in *tenantReadInput) (*response[wire.ErasureStatus], error) {
	return respond(erasureStatus(h.stateSnapshot(), bulkhead.TenantID(in.Tenant))), nil
}

func (h *erasureHandlers) listErasures(context.Context, *noInput) (*response[wire.Erasures], error) {
	erasures := []wire.Erasure{}
	for _, stored := range h.stateSnapshot().Erasures() {
		erasures = append(erasures, toWireErasure(&stored))
	}
	return respond(wire.Erasures{Erasures: erasures}), nil
}

func (h *erasureHandlers) showDataDestructionCertificate(_ context.Context, in *tenantReadInput) (*response[wire.Certificate], error) {
	tenant := bulkhead.TenantID(in.Tenant)
	stored, ok := h.stateSnapshot().Erasure(tenant)
	if !ok || len(stored.Certificate) == 0 {
		return nil, problem.NotFound(bulkhead.CodeCertificateNotFound,
			"The tenant has no erasure certificate, because it has not been erased.")
	}

	out := wire.Certificate{Tenant: tenant, Certificate: string(stored.Certificate)}
	if h.exporter != nil {
		out.Key = h.exporter.VerifierKey()
	}
	return respond(out), nil
}

// erasureStatus returns how much data a tenant has and the progress of its erasure, if any.
func erasureStatus(view *state.View, tenant bulkhead.TenantID) wire.ErasureStatus {
	status := wire.ErasureStatus{Tenant: tenant, Extent: countDataAffectedByErasure(view, tenant)}
	status.Hold, _ = view.LegalHold(tenant)
	_, status.Exists = view.Tenant(tenant)
	if status.Exists {
		status.PlanDigest = view.InventoryDigest(tenant)
	}
	if stored, ok := view.Erasure(tenant); ok {
		status.Erasure = new(toWireErasure(&stored))
	}
	return status
}

// countDataAffectedByErasure counts the data of a tenant that an erasure destroys or keeps.
func countDataAffectedByErasure(view *state.View, id bulkhead.TenantID) wire.ErasureExtent {
	extent := wire.ErasureExtent{Nodes: []string{}}
	if tenant, ok := view.Tenant(id); ok {
		extent.Requests = tenant.TreeSize
		extent.Objects = 1
	}
	for _, kind := range manifest.Kinds() {
		extent.Objects += len(view.ObjectsOf(kind, id))
	}
	for _, key := range view.Keys(id) {
		if key.RevokedAt == 0 {
			extent.Keys++
		}
	}

	view.UsageOf(id, func(state.UsageRow) bool {
		extent.Rows++
		return true
	})
	for _, archive := range view.UsageArchives(id) {
		extent.Rows += len(view.ArchivedTotals(&archive))
	}
	if log, ok := view.AuditLog(audit.TenantLog(id)); ok {
		extent.Events = log.Size
	}
	for _, node := range view.Nodes() {
		extent.Nodes = append(extent.Nodes, node.ID)
	}
	return extent
}

func toWireErasure(stored *command.Erasure) wire.Erasure {
	out := wire.Erasure{
		ID:           stored.ID,
		Tenant:       stored.Tenant,
		Reason:       stored.Reason,
		By:           stored.By,
		Recipient:    stored.Recipient,
		NotBefore:    timeFromMillis(stored.NotBefore),
		Step:         stored.Step,
		Waiting:      strings.TrimSpace(stored.Waiting),
		StartedAt:    timeFromMillis(stored.StartedAt),
		StepAt:       timeFromMillis(stored.StepAt),
		FinishedAt:   timeFromMillis(stored.FinishedAt),
		KeysRevoked:  stored.KeysRevoked,
		ExportSHA256: hex.EncodeToString(stored.ExportSHA256),
	}
	for _, step := range stored.Passed {
		out.Passed = append(out.Passed, wire.CompletedStep{Step: step.Step, At: timeFromMillis(step.At)})
	}
	for _, step := range stored.Confirmed {
		out.Confirmed = append(out.Confirmed, wire.StepConfirmation{Step: step.Step, Node: step.Node, At: timeFromMillis(step.At)})
	}
	return out
}
