package admin

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"io"
	"net/http"
	"strconv"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/erasure"
	"github.com/danielgtaylor/huma/v2"
	"go.uber.org/zap"
)

type exportInput struct {
	Tenant    string `path:"tenant" maxLength:"63"`
	Recipient string `query:"recipient" required:"true" maxLength:"256" doc:"The age public key (age1...) to which the archive is encrypted."`
}

func (h *erasureHandlers) authzResourceForExport(_ context.Context, in *exportInput) (authz.Resource, error) {
	resource, err := h.authzResourceForTenant(in.Tenant)
	resource.Object = "export of " + in.Tenant
	resource.After = map[string]string{"recipient": in.Recipient}

	// Check the export's encryption key first, so that the error does not reveal whether the tenant exists.
	if err := erasure.CheckRecipient(in.Recipient); err != nil {
		return resource, h.toHTTPError("export tenant", err)
	}
	return resource, err
}

// exportTenant streams the archive to the client. An error before the first byte is sent as a problem
// document. A later error aborts the connection, so that the client cannot mistake a truncated archive for
// a complete one.
func (h *erasureHandlers) exportTenant(ctx context.Context, in *exportInput) (*huma.StreamResponse, error) {
	if h.exporter == nil {
		return nil, huma.Error501NotImplemented("this node cannot export tenants")
	}
	tenant := bulkhead.TenantID(in.Tenant)
	if current, ok := h.stateSnapshot().Erasure(tenant); ok && isErasureStepDestroyingData(current.Step) {
		return nil, problem.New(http.StatusConflict, bulkhead.CodeErasureInProgress,
			"the tenant's data is being destroyed and can no longer be exported")
	}

	return &huma.StreamResponse{Body: func(resp huma.Context) {
		resp.SetHeader("Content-Type", mediaTypeBinary)
		resp.SetHeader(wire.HeaderExpectedBytes, strconv.FormatInt(h.exporter.EstimateSize(tenant), 10))
		body := &writeDetectingWriter{w: resp.BodyWriter()}
		err := h.exporter.Export(ctx, body, tenant, in.Recipient)
		if err == nil {
			return
		}

		h.log.Error("export tenant", zap.String("tenant", in.Tenant), zap.Error(err))
		if body.wasWritten {
			panic(http.ErrAbortHandler)
		}
		doc := h.toHTTPError("export tenant", err)
		resp.SetHeader("Content-Type", problem.ContentType)
		resp.SetStatus(problem.Status(doc))
		if err := json.NewEncoder(body).Encode(doc); err != nil {
			h.log.Warn("write error response", zap.Error(err))
		}
	}}, nil
}

// writeDetectingWriter is a writer that records whether it was written to.
type writeDetectingWriter struct {
	w          io.Writer
	wasWritten bool
}

func (t *writeDetectingWriter) Write(p []byte) (int, error) {
	t.wasWritten = true
	return t.w.Write(p)
}

// isErasureStepDestroyingData reports whether an erasure at this step is destroying data. It returns false for a
// finished erasure, because a new tenant may have the same name by then.
func isErasureStepDestroyingData(step string) bool {
	switch step {
	case command.StepShred, command.StepDeleteState, command.StepSnapshots, command.StepCertify:
		return true
	}
	return false
}

func (h *erasureHandlers) authzResourceForConfirmExport(_ context.Context,
	in *tenantBodyInput[wire.ConfirmExport]) (authz.Resource, error) {
	resource, err := h.authzResourceForTenant(in.Tenant)
	resource.Object = "export of " + in.Tenant
	resource.After = in.Body
	return resource, err
}

// confirmExport records that the client has downloaded the export of a tenant that is being erased, by storing
// the archive's hash. Confirming the same archive again changes nothing. While the erasure is still at the
// export step, another archive replaces the confirmed one.
func (h *erasureHandlers) confirmExport(ctx context.Context, in *tenantBodyInput[wire.ConfirmExport]) (*response[wire.Erasure], error) {
	sum, err := hex.DecodeString(in.Body.SHA256)
	if err != nil {
		return nil, problem.InvalidParam("sha256", "is not hexadecimal")
	}
	tenant := bulkhead.TenantID(in.Tenant)
	current, ok := h.stateSnapshot().Erasure(tenant)
	if !ok || current.Recipient == "" {
		return nil, problem.New(http.StatusConflict, bulkhead.CodeExportNotRequested, "no erasure of the tenant is waiting for an export")
	}
	if bytes.Equal(current.ExportSHA256, sum) {
		return respond(toWireErasure(&current)), nil
	}

	cmd := &command.AdvanceErasure{Tenant: tenant, ID: current.ID, Step: command.StepExport, ExportSHA256: sum}
	result, err := h.commitCommand(ctx, "confirm export", in.commandID, cmd)
	if err != nil {
		return nil, err
	}
	if updated, ok := result.(command.Erasure); ok {
		current = updated
	}
	return respond(toWireErasure(&current)), nil
}
