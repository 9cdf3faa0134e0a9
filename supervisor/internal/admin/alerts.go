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
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/alerting"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
)

// Alerter reports on a tenant's last day, and tests where alerts go; see package watch.
type Alerter interface {
	Digest(ctx context.Context, tenant bulkhead.TenantID, now time.Time) (string, error)
	SendTest(ctx context.Context, watch manifest.Ref) error
}

type watchInput struct {
	Name   string `path:"name" maxLength:"63"`
	Tenant string `query:"tenant" maxLength:"63" doc:"whose Watch; empty = the platform's"`
}

type seenInput struct {
	WriteInput
	Tenant string `path:"tenant" maxLength:"63"`
	ID     string `path:"id" maxLength:"64"`
}

func (a *API) alertRoutes() {
	guarded(a, operation("list-alerts", http.MethodGet, "/alerts", "What people were told about tenants' usage in the last 40 days, the newest first"),
		func(ctx context.Context, in *tenantsInput) (subject, error) {
			return a.aboutList(ctx, "list-alerts", in.Tenant, "alerts")
		}, a.listAlerts)
	guarded(a, operation("ack-alert", http.MethodPost, "/tenants/{tenant}/alerts/{id}/ack", "Mark an alert as seen, which ends its limits"), a.aboutSeen, a.ackAlert)
	guarded(a, operation("test-alert-rule", http.MethodPost, "/alert-rules/{name}/test", "Send a test message by a Watch; 502 says why it was not accepted"), a.aboutWatch, a.testWatch)
	guarded(a, operation("usage-digest", http.MethodGet, "/tenants/{tenant}/digest", "The daily report to the tenant's owner"),
		func(_ context.Context, in *ofTenantInput) (subject, error) { return a.ofTenant(in.Tenant) },
		func(ctx context.Context, in *ofTenantInput) (*reply[wire.Digest], error) {
			text, err := a.cfg.Watch.Digest(ctx, bulkhead.TenantID(in.Tenant), time.Now())
			if err != nil {
				return nil, a.fail("make digest", err)
			}
			return answer(wire.Digest{Text: text}), nil
		})
}

func (a *API) listAlerts(ctx context.Context, in *tenantsInput) (*reply[[]wire.Alert], error) {
	out, view := answer([]wire.Alert{}), a.cfg.Cluster.State().View()
	for _, x := range slices.Backward(view.Alerts(bulkhead.TenantID(in.Tenant))) {
		if x.Rule == command.DigestRule || !a.rules["list-alerts"].AllowsRow(principalOf(ctx), x.Tenant, "", "") {
			continue
		}
		row := wire.Alert{Tenant: x.Tenant, ID: x.ID, Rule: x.Rule, Subject: x.Subject, Text: x.Text, At: timeOf(x.At), EndsAt: timeOf(x.ExpiresAt), Limits: x.Limits, Unsent: alerting.PendingRules(view, &x)}
		if x.Ack != nil {
			row.SeenBy, row.SeenReason = x.Ack.By, x.Ack.Reason
		}
		out.Body = append(out.Body, row)
	}
	return out, nil
}

func (a *API) aboutWatch(_ context.Context, in *watchInput) (m subject, err error) {
	if in.Tenant != "" {
		m, err = a.ofTenant(in.Tenant)
	}
	m.object = "Watch " + in.Name
	return m, err
}

func (a *API) testWatch(ctx context.Context, in *watchInput) (*struct{}, error) {
	err := a.cfg.Watch.SendTest(ctx, manifest.Ref{Kind: manifest.KindAlertRule, Tenant: bulkhead.TenantID(in.Tenant), Name: in.Name})
	if known := (*bulkhead.Error)(nil); errors.As(err, &known) {
		return nil, a.fail("test watch", err)
	} else if err != nil {
		return nil, coded(http.StatusBadGateway, "notification_failed", "the message was not accepted: "+err.Error())
	}
	return nil, nil
}

// aboutSeen denies to end limits to all but platform administrators: the platform may have put them
// on the tenant.
func (a *API) aboutSeen(ctx context.Context, in *seenInput) (subject, error) {
	m, err := a.ofTenant(in.Tenant)
	x, _ := a.cfg.Cluster.State().View().Alert(bulkhead.TenantID(in.Tenant), in.ID)
	m.object, m.before = "alert "+in.ID, x.Text
	if err == nil && x.LimitsAt(time.Now().UnixMilli()) != nil && !slices.Contains(principalOf(ctx).Platform, access.PlatformAdmin) {
		err = denied("only a platform administrator may end the limits of an alert")
	}
	return m, err
}

func (a *API) ackAlert(ctx context.Context, in *seenInput) (*struct{}, error) {
	c, id := callerOf(ctx), bulkhead.TenantID(in.Tenant)
	if _, ok := a.cfg.Cluster.State().View().Alert(id, in.ID); !ok {
		return nil, coded(http.StatusNotFound, "alert_not_found", "the tenant has no alert of this id; they are kept for 40 days")
	}
	by := c.principal.Email
	if by == "" {
		by = c.principal.Subject
	}
	seen := &command.AlertAck{By: by, Reason: c.reason, At: time.Now().UnixMilli()}
	_, err := a.propose(ctx, "mark alert as seen", in.op(), &command.SetAlerts{Alerts: []command.Alert{{Tenant: id, ID: in.ID, Ack: seen}}}, id)
	return nil, err
}
