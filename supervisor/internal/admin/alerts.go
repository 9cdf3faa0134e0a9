package admin

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/problem"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/alerting"
)

// Alerter builds daily usage reports and sends notifications; see package alerting.
type Alerter interface {
	// Digest returns the daily usage report of a tenant.
	Digest(ctx context.Context, tenant bulkhead.TenantID, now time.Time) (string, error)
	// SendTest sends a test message to the destination of an AlertRule.
	SendTest(ctx context.Context, rule manifest.Ref) error
}

// alertHandlers serves the operations on usage alerts.
type alertHandlers struct {
	*handlerBase
	alerter Alerter
}

func (h *alertHandlers) register(api *API) {
	registerOperation(api, get("list-alerts", "/alerts"), h.authzResourceFuncForList("alerts"), h.listAlerts)
	registerOperation(api, post("ack-alert", "/tenants/{tenant}/alerts/{id}/ack"), h.authzResourceForAlertAck, h.ackAlert)
	registerOperation(api, post("test-alert-rule", "/alert-rules/{name}/test"), h.authzResourceForAlertRuleTest, h.sendTestAlert)
	registerOperation(api, get("usage-digest", "/tenants/{tenant}/digest"), h.authzResourceForTenantRead, h.getDailyUsageReport)
}

func (h *alertHandlers) listAlerts(ctx context.Context, in *tenantFilterInput) (*response[[]wire.Alert], error) {
	view := h.stateSnapshot()
	alerts := []wire.Alert{}
	for _, alert := range slices.Backward(view.Alerts(bulkhead.TenantID(in.Tenant))) {
		if alert.Rule == command.DigestRule || !shouldListTenant(ctx, in.Tenant, alert.Tenant) {
			continue
		}
		row := wire.Alert{
			Tenant:  alert.Tenant,
			ID:      alert.ID,
			Rule:    alert.Rule,
			Subject: alert.Subject,
			Text:    alert.Text,
			At:      timeFromMillis(alert.At),
			EndsAt:  timeFromMillis(alert.ExpiresAt),
			Limits:  alert.Limits,
			Unsent:  alerting.PendingRules(view, &alert),
		}
		if alert.Ack != nil {
			row.SeenBy = alert.Ack.By
			row.SeenReason = alert.Ack.Reason
		}
		alerts = append(alerts, row)
	}
	return respond(alerts), nil
}

type ackAlertInput struct {
	WriteInput
	Tenant string `path:"tenant" maxLength:"63"`
	ID     string `path:"id" maxLength:"64"`
}

// authzResourceForAlertAck returns the resource to authorize for acknowledging an alert. If the alert is throttling the
// tenant, only platform administrators may acknowledge it, because that lifts limits which the platform may have
// imposed.
func (h *alertHandlers) authzResourceForAlertAck(ctx context.Context, in *ackAlertInput) (authz.Resource, error) {
	alert, _ := h.stateSnapshot().Alert(bulkhead.TenantID(in.Tenant), in.ID)
	resource, err := h.authzResourceForTenant(in.Tenant)
	resource.Object = "alert " + in.ID
	resource.Before = alert.Text

	hasActiveLimits := alert.LimitsAt(time.Now().UnixMilli()) != nil
	if err == nil && hasActiveLimits && !authz.CallerFrom(ctx).Principal.IsPlatformAdmin() {
		err = authz.Deny("only a platform administrator may lift the limits of an alert")
	}
	return resource, err
}

func (h *alertHandlers) ackAlert(ctx context.Context, in *ackAlertInput) (*noContent, error) {
	tenant := bulkhead.TenantID(in.Tenant)
	if _, ok := h.stateSnapshot().Alert(tenant, in.ID); !ok {
		return nil, problem.New(http.StatusNotFound, bulkhead.CodeAlertNotFound,
			"the tenant has no alert with this ID; alerts are kept for 40 days")
	}

	ack := &command.AlertAck{By: callerName(ctx), Reason: authz.CallerFrom(ctx).Reason, At: time.Now().UnixMilli()}
	cmd := &command.SetAlerts{Alerts: []command.Alert{{Tenant: tenant, ID: in.ID, Ack: ack}}}
	_, err := h.commitAndAwaitEnforcement(ctx, "acknowledge alert", in.commandID, cmd, tenant)
	return nil, err
}

type alertRuleInput struct {
	Name   string `path:"name" maxLength:"63"`
	Tenant string `query:"tenant" maxLength:"63" doc:"The tenant that owns the rule. Default: the platform."`
}

func (h *alertHandlers) authzResourceForAlertRuleTest(_ context.Context, in *alertRuleInput) (resource authz.Resource, err error) {
	if in.Tenant != "" {
		resource, err = h.authzResourceForTenant(in.Tenant)
	}
	resource.Object = string(manifest.KindAlertRule) + " " + in.Name
	return resource, err
}

// sendTestAlert sends a test message. If the destination rejects it, the response is 502 with the reason.
func (h *alertHandlers) sendTestAlert(ctx context.Context, in *alertRuleInput) (*noContent, error) {
	err := h.alerter.SendTest(ctx, manifest.Ref{Kind: manifest.KindAlertRule, Tenant: bulkhead.TenantID(in.Tenant), Name: in.Name})
	if _, ok := errors.AsType[*bulkhead.Error](err); ok {
		return nil, h.toHTTPError("test alert rule", err)
	}
	if err != nil {
		return nil, problem.New(http.StatusBadGateway, bulkhead.CodeNotificationFailed,
			"the destination did not accept the test alert: "+err.Error())
	}
	return nil, nil
}

func (h *alertHandlers) getDailyUsageReport(ctx context.Context, in *tenantReadInput) (*response[wire.Digest], error) {
	text, err := h.alerter.Digest(ctx, bulkhead.TenantID(in.Tenant), time.Now())
	if err != nil {
		return nil, h.toHTTPError("build usage digest", err)
	}
	return respond(wire.Digest{Text: text}), nil
}
