package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/auditlog"
	"github.com/danielgtaylor/huma/v2"
)

// AuditStore reads this node's replica of the audit logs. See auditlog.Store for the methods.
type AuditStore interface {
	Search(ctx context.Context, q auditlog.Query, fn func(line []byte) error) error
	Verify(ctx context.Context, log string, fn func(auditlog.LogReport) error) error
	Export(ctx context.Context, log string, w io.Writer) error
	Key() string
}

// allAuditLogs is the log name that makes AuditStore.Verify check every log.
const allAuditLogs = ""

var errNoAuditStore = huma.Error501NotImplemented("this node does not store audit logs")

// auditHandlers serves the operations that search, verify and export audit logs.
type auditHandlers struct {
	*handlerBase
	store AuditStore
}

func (h *auditHandlers) register(api *API) {
	search := get("audit", "/audit")
	registerOperation(api, search.withJSONLines("One record per line.", schemaOf[audit.Record](api)), h.authzResourceForSearch, h.search)

	verify := get("verify-audit", "/audit/verify")
	registerOperation(api, verify.withJSONLines("One log per line, and then a summary with end and ok.", schemaOf[auditlog.LogReport](api)),
		h.authzResourceForVerify, h.verify)

	export := get("export-audit", "/audit/export")
	registerOperation(api, export.withJSONLines("The records with their signed checkpoints.", nil), h.authzResourceForExport, h.export)

	registerOperation(api, get("audit-key", "/audit/key"), authzResourceFuncForPlatform[noInput]("key of the audit log"), h.getVerifierKey)
}

// selectedLogName returns the name of the log that query selects, or defaultLog if it selects none.
func selectedLogName(query *wire.AuditLogQuery, defaultLog string) (string, error) {
	switch {
	case query.Log != "" && query.Tenant != "":
		return "", problem.InvalidParam("log", "cannot be combined with tenant")
	case query.Log != "":
		return query.Log, nil
	case query.Tenant == "":
		return defaultLog, nil
	}

	log, ok := auditlog.LogName(query.Tenant)
	if !ok {
		return "", authz.TenantNotFound(bulkhead.TenantID(query.Tenant))
	}
	return log, nil
}

// authzResourceForAuditLog returns the resource to authorize for a request that reads an audit log. For a tenant's log that
// is the tenant, even if it has been erased. For the platform's log, and for all logs at once, it is the
// platform.
func (h *auditHandlers) authzResourceForAuditLog(query *wire.AuditLogQuery, defaultLog string) (authz.Resource, error) {
	log, err := selectedLogName(query, defaultLog)
	switch {
	case err != nil:
		return authz.Resource{}, err
	case log == allAuditLogs:
		return authz.Resource{Object: "all logs"}, nil
	case log == audit.Platform:
		return authz.Resource{Object: "log " + log}, nil
	}

	tenant, ok := auditlog.TenantOf(log)
	if !ok {
		return authz.Resource{}, problem.InvalidParam("log", "must be platform or tenant/NAME")
	}
	resource := authz.Resource{Tenants: []bulkhead.TenantID{tenant}, Object: "log " + log}
	if !authz.HasAuditLog(h.stateSnapshot(), tenant) {
		return resource, authz.TenantNotFound(tenant)
	}
	return resource, nil
}

// selectLogNameIfStoreExists is like selectedLogName, but fails if this node does not store audit logs.
func (h *auditHandlers) selectLogNameIfStoreExists(query *wire.AuditLogQuery, defaultLog string) (string, error) {
	if h.store == nil {
		return "", errNoAuditStore
	}
	return selectedLogName(query, defaultLog)
}

func (h *auditHandlers) authzResourceForSearch(_ context.Context, query *wire.AuditQuery) (authz.Resource, error) {
	resource, err := h.authzResourceForAuditLog(&query.AuditLogQuery, audit.Platform)
	if err == nil && query.Action != "" {
		err = checkAuditAction(query.Action)
	}
	resource.After = map[string]any{"filter": query}
	return resource, err
}

// checkAuditAction returns an error if no event can have the action. Otherwise the empty result for a
// mistyped action would suggest that the action never happened.
func checkAuditAction(action string) error {
	known := auditlog.Actions()
	for _, rule := range access.Table() {
		known = append(known, rule.Action)
	}
	if slices.Contains(known, action) {
		return nil
	}
	return problem.InvalidParam("action", fmt.Sprintf("%.80q is not a known action", action)+documents.Suggest(action, known))
}

func (h *auditHandlers) search(_ context.Context, in *wire.AuditQuery) (*huma.StreamResponse, error) {
	log, err := h.selectLogNameIfStoreExists(&in.AuditLogQuery, audit.Platform)
	if err != nil {
		return nil, err
	}
	query := auditlog.Query{
		Log:     log,
		After:   in.After,
		Before:  in.Before,
		From:    in.From,
		To:      in.To,
		Action:  in.Action,
		Actor:   in.Actor,
		Object:  in.Object,
		Result:  audit.Result(in.Result),
		Request: in.Request,
		Changes: in.Changes,
		Limit:   in.Limit,
	}

	return h.streamLines("search the audit log", func(ctx context.Context, out lineWriter) error {
		return h.store.Search(ctx, query, func(line []byte) error {
			// The error can be ignored here, because a bufio.Writer returns it again from the next call.
			out.Write(line)
			return out.WriteByte('\n')
		})
	}), nil
}

func (h *auditHandlers) authzResourceForVerify(_ context.Context, query *wire.AuditLogQuery) (authz.Resource, error) {
	return h.authzResourceForAuditLog(query, allAuditLogs)
}

func (h *auditHandlers) verify(_ context.Context, query *wire.AuditLogQuery) (*huma.StreamResponse, error) {
	log, err := h.selectLogNameIfStoreExists(query, allAuditLogs)
	if err != nil {
		return nil, err
	}

	return h.streamLines("verify the audit log", func(ctx context.Context, out lineWriter) error {
		encoder := json.NewEncoder(out)
		summary := wire.AuditVerifySummary{End: true, OK: true}
		err := h.store.Verify(ctx, log, func(report auditlog.LogReport) error {
			summary.OK = summary.OK && report.OK
			summary.Logs++
			if err := encoder.Encode(report); err != nil {
				return fmt.Errorf("write report: %w", err)
			}
			return out.flushToClient()
		})
		if err != nil {
			return err
		}
		return encoder.Encode(summary)
	}), nil
}

func (h *auditHandlers) authzResourceForExport(_ context.Context, query *wire.AuditLogQuery) (authz.Resource, error) {
	return h.authzResourceForAuditLog(query, audit.Platform)
}

func (h *auditHandlers) export(_ context.Context, query *wire.AuditLogQuery) (*huma.StreamResponse, error) {
	log, err := h.selectLogNameIfStoreExists(query, audit.Platform)
	if err != nil {
		return nil, err
	}
	if stored, ok := h.stateSnapshot().AuditLog(log); !ok || stored.Size == 0 {
		return nil, problem.New(http.StatusNotFound, bulkhead.CodeLogNotFound, "the audit log has no records; check the name of the tenant")
	}

	return h.streamLines("export the audit log", func(ctx context.Context, out lineWriter) error {
		return h.store.Export(ctx, log, out)
	}), nil
}

func (h *auditHandlers) getVerifierKey(context.Context, *noInput) (*response[wire.AuditKey], error) {
	if h.store == nil {
		return nil, errNoAuditStore
	}
	return respond(wire.AuditKey{Key: h.store.Key()}), nil
}
