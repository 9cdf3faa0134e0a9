package admin

import (
	"context"
	"net/http"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
)

// Statements returns the signed statements of closed months; see package archive. Methods may be
// called concurrently.
type Statements interface {
	Statement(tenant bulkhead.TenantID, month string) ([]byte, error)
}

type statementInput struct {
	Tenant string `path:"tenant" maxLength:"63"`
	Month  string `path:"month" pattern:"^[0-9]{4}-[0-9]{2}$" doc:"YYYY-MM"`
}

func (a *API) statementRoutes() {
	guarded(a, operation("list-statements", http.MethodGet, "/statements", "The closed months of tenants"),
		func(ctx context.Context, in *tenantsInput) (subject, error) {
			return a.aboutList(ctx, "list-statements", in.Tenant, "statements")
		}, a.listStatements)
	guarded(a, operation("get-statement", http.MethodGet, "/statements/{tenant}/{month}", "What a tenant is charged for a month, as a signed note"),
		func(_ context.Context, in *statementInput) (subject, error) { return a.ofTenant(in.Tenant) }, a.getStatement)
	guarded(a, operation("correct-charge", http.MethodPost, "/corrections", "Change what a tenant is charged for a day; it stands in the statement of the present month"), a.aboutCorrection, a.correct)
}

// aboutCorrection returns the subject of a correction. It sets the bound of one for attempts whose charge
// was not known, which the state holds against all of them.
func (a *API) aboutCorrection(_ context.Context, in *bodyInput[command.CorrectUsage]) (subject, error) {
	c := &in.Body
	c.Bound = bulkhead.Total{}
	m, err := a.ofTenant(string(c.Tenant))
	m.object, m.after = "charges of "+c.Day, c
	if err != nil || c.Kind != "unknown" {
		return m, err
	}
	rows, err := a.cfg.Usage.Report(ledger.Query{By: []string{"provider", "upstream_model"}, From: c.Day, To: c.Day, Now: time.Now(), UTC: true, Tenant: c.Tenant})
	if err != nil {
		return m, a.fail("usage report", err)
	}
	for _, r := range rows {
		if r.Values[0] == c.Provider && r.Values[1] == c.Model && r.Currency == c.Currency {
			c.Bound = r.UnknownCost
		}
	}
	return m, nil
}

func (a *API) correct(ctx context.Context, in *bodyInput[command.CorrectUsage]) (*struct{}, error) {
	in.Body.Reason, in.Body.By = callerOf(ctx).reason, byline(principalOf(ctx))
	if _, err := a.cfg.Cluster.ProposeID(ctx, in.op(), &in.Body); err != nil {
		return nil, a.fail("book correction", err)
	}
	return nil, nil
}

func (a *API) listStatements(ctx context.Context, in *tenantsInput) (*reply[[]wire.ClosedMonth], error) {
	out := answer([]wire.ClosedMonth{})
	for _, c := range a.cfg.Cluster.State().View().UsageArchives("") {
		if c.Final && (in.Tenant == "" || in.Tenant == string(c.Tenant)) && a.rules["list-statements"].AllowsRow(principalOf(ctx), c.Tenant, "", "") {
			out.Body = append(out.Body, wire.ClosedMonth{Tenant: c.Tenant, Month: c.Month, Bytes: c.Size, Moved: c.Moved})
		}
	}
	return out, nil
}

func (a *API) getStatement(_ context.Context, in *statementInput) (*reply[wire.Statement], error) {
	note, err := a.cfg.Statements.Statement(bulkhead.TenantID(in.Tenant), in.Month)
	if err != nil {
		return nil, a.fail("read statement", err)
	}
	return answer(wire.Statement{Note: string(note)}), nil
}
