package alerting

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
)

const (
	// Time limit for one round of deliveries; the remaining alerts wait for the next round.
	sendTimeout = 50 * time.Second
	maxBackoff  = time.Hour // longest delay between retries after repeated delivery failures
)

// maxAlertSinksPerTenant is the number of alert rules that can apply to one tenant. It is also the maximum number
// of recipients that a stored alert can have.
const maxAlertSinksPerTenant = 64

// sinksFor returns the platform's alert rules followed by the tenant's, at most maxAlertSinksPerTenant in total.
func sinksFor(view *state.View, id bulkhead.TenantID) (out []alertSink) {
	for _, o := range append(view.ObjectsOf(manifest.KindAlertRule, ""), view.ObjectsOf(manifest.KindAlertRule, id)...) {
		out = append(out, newSink(view, o))
	}
	return out[:min(len(out), maxAlertSinksPerTenant)]
}

// subscribesTo reports whether this destination receives the alerts that the named built-in alert rule raises.
func (s *alertSink) subscribesTo(rule string) bool {
	return len(s.Rules) == 0 || slices.Contains(s.Rules, rule)
}

// subscribeToAlert applies the sink's AlertRule to a new alert, if the AlertRule matches it. It adds the sink
// as a recipient and, if the AlertRule throttles or suspends requests, sets a.Limits. percent is the used
// percentage of the budget that the alert is about, or 0. Among several sinks, the first throttle wins, and a
// suspension overrides any throttle.
func (s *alertSink) subscribeToAlert(a *command.Alert, percent int) {
	isBelowThreshold := percent > 0 && percent < s.Percent
	if !s.subscribesTo(a.Rule) || isBelowThreshold {
		return
	}
	if s.Format != "" {
		a.Sinks = append(a.Sinks, s.id)
	}
	switch {
	case s.Action == manifest.ActionSuspend:
		a.Limits = &manifest.Limits{Daily: &manifest.Window{Requests: new(int64)}}
	case s.Action == manifest.ActionThrottle && a.Limits == nil:
		a.Limits = s.Limits
	}
}

// inQuietHours reports whether now, in the tenant's time zone, is within the sink's quiet hours.
func (s *alertSink) inQuietHours(now time.Time) bool {
	from, to, _ := s.QuietHours()
	at := time.Duration(now.Hour())*time.Hour + time.Duration(now.Minute())*time.Minute
	if from <= to {
		return from <= at && at < to
	}
	return from <= at || at < to
}

// backoff is the retry state of an alert destination to which deliveries fail. The delay doubles after each failure.
type backoff struct {
	firstFailureAt, nextAttemptAt time.Time // the first failure and the next attempt
	delay                         time.Duration
}

// SendPending delivers the alerts that have not been sent yet, and returns the delivery errors.
func (m *Monitor) SendPending(ctx context.Context, now time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	view := m.cfg.Cluster.State().View()
	var wg sync.WaitGroup
	var mu sync.Mutex
	var errs []error
	for _, o := range view.Objects(manifest.KindAlertRule) {
		s := newSink(view, o)
		s.egress = m.cfg.Egress
		mu.Lock()
		last := m.backoffsBySink[s.id]
		mu.Unlock()
		if now.Before(last.nextAttemptAt) {
			continue
		}
		wg.Go(func() {
			err := m.sendPendingAlertsToSink(ctx, &s, now)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				delete(m.backoffsBySink, s.id)
				m.FailingSeconds.DeleteLabelValues(s.id)
				return
			}
			if last.firstFailureAt.IsZero() {
				last.firstFailureAt = now
			}
			last.delay = min(max(evaluationInterval, 2*last.delay), maxBackoff)
			last.nextAttemptAt = now.Add(last.delay)
			m.backoffsBySink[s.id] = last
			m.FailingSeconds.WithLabelValues(s.id).Set(now.Sub(last.firstFailureAt).Seconds())
			errs = append(errs, fmt.Errorf("alert rule %s: %w", s.id, err))
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// SendTest sends a test message to the destination of an AlertRule, ignoring its filters and quiet
// hours. It returns the delivery error, or a *bulkhead.Error if the AlertRule does not exist or has no
// destination.
func (m *Monitor) SendTest(ctx context.Context, ref manifest.Ref) error {
	view, now := m.cfg.Cluster.State().View(), time.Now()
	o, _, ok := view.Object(ref)
	if !ok {
		return bulkhead.NewError(bulkhead.CodeObjectNotFound, "There is no "+ref.String()+".")
	}
	s := newSink(view, o)
	if s.Format == "" {
		return bulkhead.NewError(bulkhead.CodeInvalidQuery, "The AlertRule has no format, so it sends nothing.")
	}
	s.egress = m.cfg.Egress
	if len(s.To) == 0 && ref.Tenant == "" {
		// Real alerts go to each tenant's owner. A test has no tenant, so it goes to the mail's From address.
		copied := *s.AlertRule
		copied.To = []string{s.From}
		s.AlertRule = &copied
	}
	if err := s.loadSecret(m.cfg.OpenCredential); err != nil {
		return err
	}
	return s.send(ctx, []command.Alert{{
		Tenant: cmp.Or(ref.Tenant, "platform"), ID: strconv.FormatInt(now.UnixMilli(), 16), Rule: "test", Subject: "alert rule " + s.id,
		Text: "This is a test of the alert rule " + s.id + ". No action is needed.",
		At:   now.UnixMilli(), ExpiresAt: now.Add(evaluationInterval).UnixMilli(),
	}})
}

// sendPendingAlertsToSink sends the pending alerts of one destination, oldest first, and records in the cluster
// state which of them were delivered.
func (m *Monitor) sendPendingAlertsToSink(ctx context.Context, s *alertSink, now time.Time) error {
	var due, sent []command.Alert
	for _, a := range s.view.Alerts(s.ref.Tenant) {
		// Alertmanager expects an active alert to be repeated until it ends.
		mustRepeat := s.Format == manifest.FormatAlertmanager && a.ExpiresAt > now.UnixMilli()
		isPending := slices.Contains(a.Sinks, s.id) && (mustRepeat || !slices.Contains(a.Sent, s.id))
		if isPending && !s.inQuietHours(now.In(ledger.TimeZone(s.view, a.Tenant))) {
			due = append(due, a)
		}
	}
	n := 1
	if s.Format == manifest.FormatAlertmanager {
		n = max(1, len(due)) // Alertmanager accepts all alerts in one request.
	}
	err := s.loadSecret(m.cfg.OpenCredential)
	for part := range slices.Chunk(due, n) {
		if err == nil {
			err = s.send(ctx, part)
		}
		for i := 0; err == nil && i < len(part); i++ {
			if !slices.Contains(part[i].Sent, s.id) {
				sent = append(sent, command.Alert{Tenant: part[i].Tenant, ID: part[i].ID, Sent: []string{s.id}})
			}
		}
	}
	return errors.Join(err, m.storeAlerts(context.WithoutCancel(ctx), sent))
}
