package console

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// jsonObject is a decoded JSON object.
type jsonObject = map[string]any

// templateAPI lets templates read from the admin API. Its methods cover the selected tenant, or all visible
// tenants if none is selected, and return decoded JSON. An error aborts the template, and the browser gets
// the API's status.
type templateAPI struct{ page *pageContext }

// API returns the methods with which templates read from the admin API.
func (p *pageContext) API() templateAPI { return templateAPI{p} }

// Overview returns today's spending, as the decoded JSON of a wire.Overview.
func (a templateAPI) Overview() (any, error) {
	return asJSON(a.page.client().Overview(a.page.ctx(), a.page.Tenant))
}

// Latency returns the latency percentiles of recent requests, as the decoded JSON of a wire.Latency.
func (a templateAPI) Latency() (any, error) {
	return asJSON(a.page.client().Latency(a.page.ctx(), a.page.Tenant))
}

// Alerts returns the recent usage alerts, as the decoded JSON of a list of wire.Alert.
func (a templateAPI) Alerts() (any, error) {
	return asJSON(a.page.client().ListAlerts(a.page.ctx(), a.page.Tenant))
}

// Keys returns the API keys without their secrets, as the decoded JSON of a wire.Keys.
func (a templateAPI) Keys() (any, error) {
	return asJSON(a.page.client().ListKeys(a.page.ctx(), a.page.Tenant))
}

// Rotations returns the rotated and imported API keys that are still valid, as the decoded JSON of a
// wire.Rotations.
func (a templateAPI) Rotations() (any, error) {
	return asJSON(a.page.client().ListRotations(a.page.ctx(), a.page.Tenant))
}

// Grants returns the time-limited permissions to read the tenant's request log, as the decoded JSON of a
// wire.Grants.
func (a templateAPI) Grants() (any, error) {
	return asJSON(a.page.client().ListGrants(a.page.ctx(), a.page.Tenant))
}

// Statements returns the months that have a billing statement, as the decoded JSON of a list of
// wire.ClosedMonth.
func (a templateAPI) Statements() (any, error) {
	return asJSON(a.page.client().ListStatements(a.page.ctx(), a.page.Tenant))
}

// Slices returns the status of the claims for GPU slices, as the decoded JSON of a wire.Slices.
func (a templateAPI) Slices() (any, error) {
	return asJSON(a.page.client().ListSlices(a.page.ctx(), a.page.Tenant))
}

// AvailableModels returns the models that the selected tenant can call, or the platform's if none is selected, as the
// decoded JSON of a wire.AvailableModels.
func (a templateAPI) AvailableModels() (any, error) {
	return asJSON(a.page.client().ListAvailableModels(a.page.ctx(), a.page.Tenant))
}

// GPUs returns the nodes' GPUs and their allocations, as the decoded JSON of a wire.Hardware.
func (a templateAPI) GPUs() (any, error) { return asJSON(a.page.client().ListGPUs(a.page.ctx())) }

// Cluster returns the members and the health of the cluster, as the decoded JSON of a wire.ClusterStatus.
func (a templateAPI) Cluster() (any, error) {
	return asJSON(a.page.client().ClusterStatus(a.page.ctx()))
}

// Tenants returns one page of the list of tenants, selected by the URL parameters "search" and "after", as the
// decoded JSON of a wire.Tenants.
func (a templateAPI) Tenants() (any, error) {
	query := wire.TenantsQuery{Search: a.page.Param("search"), After: a.page.Param("after"), Limit: pageSize}
	return asJSON(a.page.client().ListTenants(a.page.ctx(), query))
}

// Usage returns the usage since the start of the period from, grouped by the comma-separated dimensions in by.
func (a templateAPI) Usage(by, from string) (any, error) {
	return a.usageReport(from, wire.UsageQuery{By: by})
}

// UsageByCost is like Usage, but sorts by descending cost.
func (a templateAPI) UsageByCost(by, from string) (any, error) {
	return a.usageReport(from, wire.UsageQuery{By: by, Sort: "cost"})
}

// HourlyUsage returns the usage of each hour of yesterday and today, in UTC.
func (a templateAPI) HourlyUsage() (any, error) {
	return a.usageReport("yesterday", wire.UsageQuery{By: "hour", UTC: true})
}

func (a templateAPI) usageReport(from string, query wire.UsageQuery) (any, error) {
	query.UsageFilter = wire.UsageFilter{Tenant: a.page.Tenant, From: from}
	return asJSON(a.page.client().UsageReport(a.page.ctx(), query))
}

// AuditRecords returns the audit records that match the URL parameters "all", "actor", "action" and "before".
func (a templateAPI) AuditRecords() ([]any, error) {
	before, err := a.page.parsePaginationCursor()
	if err != nil {
		return nil, err
	}
	query := wire.AuditQuery{
		AuditLogQuery: wire.AuditLogQuery{Tenant: a.page.Tenant},
		Changes:       a.page.Param("all") == "",
		Actor:         a.page.Param("actor"),
		Action:        a.page.Param("action"),
		Before:        before,
		Limit:         pageSize,
	}

	var records []any
	err = a.page.client().SearchAudit(a.page.ctx(), query, collectJSONLines(&records))
	return records, err
}

// parsePaginationCursor returns the URL parameter "before", or 0 if it is absent. It is the pagination cursor of a log:
// only records with a lower sequence number are shown.
func (p *pageContext) parsePaginationCursor() (uint64, error) {
	before, err := strconv.ParseUint(cmp.Or(p.Param("before"), "0"), 10, 64)
	if err != nil {
		return 0, userError(http.StatusUnprocessableEntity, "%.40q is not a sequence number.", p.Param("before"))
	}
	return before, nil
}

// valueOrErrorMessage is the result of a call whose failure leaves the rest of the page usable.
type valueOrErrorMessage struct {
	Value jsonObject // nil if the call failed; a list is in the entry "items"
	Error string     // message for the user if the call failed
}

func newValueOrErrorMessage(value any, err error) valueOrErrorMessage {
	if err != nil {
		_, message := explainError(err)
		return valueOrErrorMessage{Error: message}
	}
	if object, ok := value.(jsonObject); ok {
		return valueOrErrorMessage{Value: object}
	}
	return valueOrErrorMessage{Value: jsonObject{"items": value}}
}

// TryCluster returns the status of the cluster. A failure is reported in the result, so that the rest of the
// page still renders.
func (a templateAPI) TryCluster() valueOrErrorMessage { return newValueOrErrorMessage(a.Cluster()) }

// TryWorker returns the status of the tenant's worker process (a wire.Worker). A failure is reported in the
// result, so that the rest of the page still renders.
func (a templateAPI) TryWorker() valueOrErrorMessage {
	return newValueOrErrorMessage(asJSON(a.page.client().Worker(a.page.ctx(), a.page.Tenant)))
}

// TryLimits returns the tenant's limits and their use (a list of control.LimitStatus). A failure is reported in
// the result, so that the rest of the page still renders.
func (a templateAPI) TryLimits() valueOrErrorMessage {
	return newValueOrErrorMessage(asJSON(a.page.client().Limits(a.page.ctx(), wire.LimitsQuery{Tenant: a.page.Tenant})))
}

// TryModels returns the status of the tenant's hosted models (a wire.HostedModels). A failure is reported in the
// result, so that the rest of the page still renders.
func (a templateAPI) TryModels() valueOrErrorMessage {
	return newValueOrErrorMessage(asJSON(a.page.client().ListModels(a.page.ctx(), a.page.Tenant)))
}

// Objects returns the objects of one kind.
func (a templateAPI) Objects(kind string) (any, error) {
	list, err := a.page.client().ListObjects(a.page.ctx(), wire.ObjectsQuery{Kind: kind, Tenant: a.page.Tenant})
	return asJSON(list.Objects, err)
}

// EffectiveObjects is like Objects, but appends the platform's objects if the user may see them.
func (a templateAPI) EffectiveObjects(kind string) (any, error) {
	if a.page.Tenant == "" || len(a.page.Me.Platform) == 0 {
		return a.Objects(kind)
	}
	list, err := a.page.client().ListObjects(a.page.ctx(), wire.ObjectsQuery{Kind: kind})
	return asJSON(slices.Concat(objectsOwnedBy(a.page.Tenant, list.Objects), objectsOwnedBy("", list.Objects)), err)
}

// TenantObject returns the Tenant object of the selected tenant.
func (a templateAPI) TenantObject() (any, error) { return asJSON(a.page.tenantObject()) }

// ObjectYAML returns the manifest of one object, or "" if it does not exist.
func (a templateAPI) ObjectYAML(kind, name string) (string, error) {
	list, err := a.page.client().ListObjects(a.page.ctx(), wire.ObjectsQuery{Kind: kind, Tenant: a.page.Tenant, Name: name})
	if err != nil {
		return "", err
	}
	var out strings.Builder
	err = documents.Write(&out, objectsOwnedBy(a.page.Tenant, list.Objects))
	return out.String(), err
}

// tenantObject returns the Tenant object of the selected tenant, or a 404 error.
func (p *pageContext) tenantObject() (manifest.Object, error) {
	list, err := p.client().ListObjects(p.ctx(), wire.ObjectsQuery{Kind: string(manifest.KindTenant), Tenant: p.Tenant})
	if err != nil {
		return manifest.Object{}, err
	}
	for _, object := range list.Objects {
		if object.Name == p.Tenant {
			return object, nil
		}
	}
	return manifest.Object{}, userError(http.StatusNotFound, "Tenant %q was not found.", p.Tenant)
}

// objectsOwnedBy returns the objects of tenant, or those of the platform if tenant is empty.
func objectsOwnedBy(tenant string, objects []manifest.Object) []manifest.Object {
	var owned []manifest.Object
	for _, object := range objects {
		if string(object.Tenant) == tenant {
			owned = append(owned, object)
		}
	}
	return owned
}

// asJSON converts the result of a call to decoded JSON, the form in which templates read it.
func asJSON(value any, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	raw, err := json.Marshal(value)
	if err != nil {
		return nil, fmt.Errorf("encode %T: %w", value, err)
	}
	var decoded any
	err = json.Unmarshal(raw, &decoded)
	return decoded, err
}

// collectJSONLines returns a client.StreamFunc that appends each line of the response to lines.
func collectJSONLines(lines *[]any) client.StreamFunc {
	return func(body io.Reader) error {
		limited := http.MaxBytesReader(nil, io.NopCloser(body), maxJSONLinesBytes)
		return forEachJSONLine(limited, func(line jsonObject) { *lines = append(*lines, line) })
	}
}

// forEachJSONLine calls fn for each JSON object in r.
func forEachJSONLine(r io.Reader, fn func(jsonObject)) error {
	decoder := json.NewDecoder(r)
	for {
		var line jsonObject
		err := decoder.Decode(&line)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		fn(line)
	}
}
