package admin

import (
	"context"
	"io"
	"net/url"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/proof"
)

// Statements provides the signed billing statements of closed months.
type Statements interface {
	// Statement returns the signed note for a tenant and a month (YYYY-MM).
	Statement(tenant bulkhead.TenantID, month string) ([]byte, error)
}

// billingHandlers serves monthly billing statements, usage receipts, corrections of charges, and price books.
type billingHandlers struct {
	*handlerBase
	usage         Usage
	statements    Statements
	receiptProver *proof.Prover
	workers       Workers
}

func (h *billingHandlers) register(api *API) {
	registerOperation(api, get("list-statements", "/statements"), h.authzResourceFuncForList("statements"), h.listStatements)
	registerOperation(api, get("get-statement", "/statements/{tenant}/{month}"), h.authzResourceForStatement, h.getStatement)
	registerOperation(api, post("correct-charge", "/corrections"), h.authzResourceForCorrection, h.correctCharge)
	registerOperation(api, get("get-receipt", "/receipts/{tenant}/{request}"), h.authzResourceForReceipt, h.getReceipt)
	registerOperation(api, get("list-prices", "/prices"), authzResourceForPrices, h.listPrices)
	registerOperation(api, get("list-effective-prices", "/prices/effective"), h.authzResourceForEffectivePrices, h.listEffectivePrices)
}

func (h *billingHandlers) listStatements(ctx context.Context, in *tenantFilterInput) (*response[[]wire.ClosedMonth], error) {
	months := []wire.ClosedMonth{}
	for _, archive := range h.stateSnapshot().UsageArchives("") {
		if archive.Final && shouldListTenant(ctx, in.Tenant, archive.Tenant) {
			month := wire.ClosedMonth{Tenant: archive.Tenant, Month: archive.Month, Bytes: archive.Size, Moved: archive.Moved}
			months = append(months, month)
		}
	}
	return respond(months), nil
}

type statementInput struct {
	Tenant string `path:"tenant" maxLength:"63"`
	Month  string `path:"month" pattern:"^[0-9]{4}-[0-9]{2}$" doc:"YYYY-MM"`
}

func (h *billingHandlers) authzResourceForStatement(_ context.Context, in *statementInput) (authz.Resource, error) {
	return h.authzResourceForTenant(in.Tenant)
}

func (h *billingHandlers) getStatement(_ context.Context, in *statementInput) (*response[wire.Statement], error) {
	note, err := h.statements.Statement(bulkhead.TenantID(in.Tenant), in.Month)
	if err != nil {
		return nil, h.toHTTPError("read statement", err)
	}
	return respond(wire.Statement{Note: string(note)}), nil
}

// authzResourceForCorrection returns the resource to authorize for a billing correction. It also overwrites the
// correction's Bound, which clients may not choose. If the correction sets the price of provider calls whose cost was
// unknown, Bound is the most that those calls can have cost according to the ledger. The state machine rejects
// corrections that add up to more.
func (h *billingHandlers) authzResourceForCorrection(_ context.Context, in *bodyInput[wire.ChargeCorrection]) (authz.Resource, error) {
	correction := &in.Body
	correction.Bound = bulkhead.Total{}

	resource, err := h.authzResourceForTenant(string(correction.Tenant))
	resource.Object = "charges of " + correction.Day
	resource.After = correction
	if err != nil || correction.Kind != "unknown" {
		return resource, err
	}

	rows, err := h.usage.Report(ledger.Query{
		By:     []string{"provider", "upstream_model"},
		From:   correction.Day,
		To:     correction.Day,
		Now:    time.Now(),
		UTC:    true,
		Tenant: correction.Tenant,
	})
	if err != nil {
		return resource, h.toHTTPError("usage report", err)
	}
	for i := range rows {
		row := &rows[i]
		if row.Values[0] == correction.Provider && row.Values[1] == correction.Model && row.Currency == correction.Currency {
			correction.Bound = row.UnknownCost
		}
	}
	return resource, nil
}

func (h *billingHandlers) correctCharge(ctx context.Context, in *bodyInput[wire.ChargeCorrection]) (*noContent, error) {
	correction := command.CorrectUsage(in.Body)
	correction.Reason = authz.CallerFrom(ctx).Reason
	correction.By = callerName(ctx)
	_, err := h.commitCommand(ctx, "record correction", in.commandID, &correction)
	return nil, err
}

type receiptInput struct {
	Tenant  string `path:"tenant" maxLength:"63"`
	Request string `path:"request" maxLength:"64" doc:"ID of the request."`
}

func (h *billingHandlers) authzResourceForReceipt(_ context.Context, in *receiptInput) (authz.Resource, error) {
	resource, err := h.authzResourceForTenant(in.Tenant)
	resource.Object = "receipt of " + in.Request
	return resource, err
}

func (h *billingHandlers) getReceipt(ctx context.Context, in *receiptInput) (*response[*wire.ReceiptProof], error) {
	tenant := bulkhead.TenantID(in.Tenant)
	queryReceipts := func(ctx context.Context, params url.Values, body io.Reader) (io.ReadCloser, error) {
		return queryWorker(ctx, h.workers, tenant, "receipts", params, body)
	}
	receiptProof, err := h.receiptProver.Prove(ctx, tenant, bulkhead.RequestID(in.Request), queryReceipts)
	if err != nil {
		return nil, h.toHTTPError("prove receipt", err)
	}
	return respond(receiptProof), nil
}
