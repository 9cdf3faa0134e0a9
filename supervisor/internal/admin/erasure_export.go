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
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/erasure"
	"github.com/danielgtaylor/huma/v2"
	"go.uber.org/zap"
)

type exportInput struct {
	Tenant    string `path:"tenant" maxLength:"63"`
	Recipient string `query:"recipient" required:"true" doc:"age public key (age1...) that the archive is encrypted to" maxLength:"256"`
}

func (a *API) exportRoutes() {
	export := operation("export-tenant", http.MethodGet, "/tenants/{tenant}/export", "Download all that the platform has of a tenant, as a tar archive encrypted to an age key; it may be repeated")
	export.Responses = map[string]*huma.Response{"200": {
		Description: "the archive; one that is cut off does not decrypt to its end",
		Content:     map[string]*huma.MediaType{"application/octet-stream": {}},
	}}
	guarded(a, export, a.aboutExport, a.exportTenant)
	guarded(a, operation("confirm-export", http.MethodPost, "/tenants/{tenant}/export", "Say that the archive which an erasure waits for was taken as a whole"),
		func(_ context.Context, in *tenantBodyInput[wire.ConfirmExport]) (subject, error) {
			m, err := a.ofTenant(in.Tenant)
			m.object, m.after = "export of "+in.Tenant, in.Body
			return m, err
		}, a.confirmExport)
}

func (a *API) aboutExport(_ context.Context, in *exportInput) (subject, error) {
	m, err := a.ofTenant(in.Tenant)
	m.object, m.content, m.after = "export of "+in.Tenant, true, map[string]string{"recipient": in.Recipient}
	if bad := erasure.CheckRecipient(in.Recipient); bad != nil {
		err = a.fail("export tenant", bad) // whether there is such a tenant or not
	}
	return m, err
}

// exportTenant streams the archive to the client. An error before the first byte is
// sent as a problem document. After that, exportTenant breaks the connection, so that
// the client does not take a truncated file for a complete one.
func (a *API) exportTenant(ctx context.Context, in *exportInput) (*huma.StreamResponse, error) {
	if a.cfg.Erasures == nil {
		return nil, huma.Error501NotImplemented("this node exports no tenants")
	}
	id := bulkhead.TenantID(in.Tenant)
	if p, ok := a.cfg.Cluster.State().View().Erasure(id); ok && destroys(p.Step) {
		return nil, coded(http.StatusConflict, "erasure_in_progress", "the tenant's data is being destroyed: there is nothing to export any more")
	}
	return &huma.StreamResponse{Body: func(out huma.Context) {
		out.SetHeader("Content-Type", "application/octet-stream")
		out.SetHeader(wire.HeaderExpectedBytes, strconv.FormatInt(a.cfg.Erasures.EstimateSize(id), 10))
		body := &begun{to: out.BodyWriter()}
		err := a.cfg.Erasures.Export(ctx, body, id, in.Recipient)
		if err == nil {
			return
		}
		a.cfg.Log.Error("export tenant", zap.String("tenant", in.Tenant), zap.Error(err))
		if body.yes {
			panic(http.ErrAbortHandler)
		}
		a.answerProblem(out, a.fail("export tenant", err))
	}}, nil
}

// begun is a writer that remembers whether anything was written.
type begun struct {
	to  io.Writer
	yes bool
}

// Write implements io.Writer.
func (b *begun) Write(p []byte) (int, error) {
	b.yes = true
	return b.to.Write(p)
}

// answerProblem sends err as a problem document instead of a streamed response.
func (a *API) answerProblem(out huma.Context, err error) {
	out.SetHeader("Content-Type", "application/problem+json")
	out.SetStatus(statusOf(err))
	if err := json.NewEncoder(out.BodyWriter()).Encode(err); err != nil {
		a.cfg.Log.Warn("answer", zap.Error(err))
	}
}

// destroys reports whether an erasure at this step is destroying data. It returns false
// for a finished one: another tenant may have the name by then.
func destroys(step string) bool {
	switch step {
	case command.StepShred, command.StepDeleteState, command.StepSnapshots, command.StepCertify:
		return true
	}
	return false
}

// confirmExport records the archive's hash in the erasure. Confirming the same archive
// again changes nothing. While the erasure still waits, another archive replaces it.
func (a *API) confirmExport(ctx context.Context, in *tenantBodyInput[wire.ConfirmExport]) (*reply[wire.Erasure], error) {
	id := bulkhead.TenantID(in.Tenant)
	sum, err := hex.DecodeString(in.Body.SHA256)
	if err != nil {
		return nil, invalid("sha256", "is not hex")
	}
	p, ok := a.cfg.Cluster.State().View().Erasure(id)
	switch {
	case !ok || p.Recipient == "":
		return nil, coded(http.StatusConflict, "export_not_requested", "no erasure of the tenant waits for an export")
	case bytes.Equal(p.ExportSHA256, sum):
		return answer(erasureOf(&p)), nil
	}
	result, err := a.cfg.Cluster.ProposeID(ctx, in.op(), &command.AdvanceErasure{
		Tenant: id, ID: p.ID, Step: command.StepExport, ExportSHA256: sum,
	})
	if err != nil {
		return nil, a.fail("confirm export", err)
	}
	if now, ok := result.(command.Erasure); ok {
		p = now
	}
	return answer(erasureOf(&p)), nil
}
