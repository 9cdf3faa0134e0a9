package alerting

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/auditlog"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/egress"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
)

// Cluster is the part of the Raft cluster that a Monitor uses.
type Cluster interface {
	Propose(ctx context.Context, cmd command.Command) (any, error)
	State() *state.State
}

// Config configures a Monitor. All fields are required.
type Config struct {
	Cluster Cluster
	Usage   interface {
		Report(q ledger.Query) ([]ledger.Row, error)
	}
	// Limits returns all limits of a tenant. It may start the tenant's worker.
	Limits func(ctx context.Context, tenant bulkhead.TenantID) ([]control.LimitStatus, error)
	// KeyNetworks returns the number of client networks per key today, for keys with more than one.
	KeyNetworks func(ctx context.Context, tenant bulkhead.TenantID) (map[bulkhead.KeyID]int, error)
	// RecordAudit appends an event to an audit log; see auditlog.Recorder.
	RecordAudit func(ctx context.Context, log string, e audit.Event) error
	// OpenCredential decrypts the credential of an AlertRule. name is its manifest.Ref.SecretName.
	OpenCredential func(tenant bulkhead.TenantID, name string, sealed []byte) ([]byte, error)
	IsLeader       func() bool   // only the leader evaluates and sends alerts
	Egress         egress.Config // controls connections to alert destinations
	Log            *zap.Logger
}

const (
	evaluationInterval   = time.Minute
	workerQueryTimeout   = 5 * time.Second // time limit for a query to a tenant's worker
	maxConcurrentTenants = 8               // number of tenants that are evaluated concurrently
	// maxAlertsPerRule limits the alerts that one rule raises per tenant and day, because a compromised worker can
	// invent any number of names to alert about.
	maxAlertsPerRule = 10
)

// Monitor raises alerts and delivers them. Evaluate and SendPending may run concurrently with each
// other, but not with themselves.
type Monitor struct {
	cfg                     Config
	evaluationStateByTenant map[bulkhead.TenantID]tenantEvaluationState
	backoffsBySink          map[string]backoff // retry state of each failing alert destination, by sink ID
	alertsRaised            chan struct{}      // signals that there are new alerts to send; has a buffer of one

	FailingSeconds *prometheus.GaugeVec // time for which each alert rule has been failing to deliver
}

// tenantEvaluationState is the state that carries over from one evaluation of a tenant to the next.
type tenantEvaluationState struct {
	day                   string
	lastEvaluatedUsageSeq uint64 // journal sequence number up to which the tenant's usage has been evaluated
	baselines             map[Subject]Baseline
	dailySummaryHandled   bool // yesterday's usage summary has been queued for sending or is not needed
}

// New returns a Monitor. It does nothing until Run is called.
func New(cfg Config) *Monitor {
	return &Monitor{
		cfg:                     cfg,
		evaluationStateByTenant: map[bulkhead.TenantID]tenantEvaluationState{},
		backoffsBySink:          map[string]backoff{},
		alertsRaised:            make(chan struct{}, 1),
		FailingSeconds: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "bulkhead_alert_delivery_failing_seconds",
			Help: "Time for which an alert rule has been failing to deliver its alerts. Only the leader reports it.",
		}, []string{"alert_rule"}),
	}
}

// Run evaluates and sends alerts until ctx is canceled. It may be called once.
func (m *Monitor) Run(ctx context.Context) {
	var sender sync.WaitGroup
	sender.Go(func() {
		m.runWhileLeader(ctx, "failed to send alerts", m.alertsRaised, m.SendPending, func() {
			clear(m.backoffsBySink)
			m.FailingSeconds.Reset()
		})
	})
	m.runWhileLeader(ctx, "failed to evaluate alert rules", nil, m.Evaluate, func() { clear(m.evaluationStateByTenant) })
	sender.Wait()
}

// runWhileLeader calls task at every evaluationInterval and on every signal from wake, until ctx is
// canceled. On a node that is not the leader it calls reset instead.
func (m *Monitor) runWhileLeader(
	ctx context.Context, failureMessage string, wake <-chan struct{}, task func(context.Context, time.Time) error, reset func(),
) {
	tick := time.NewTicker(evaluationInterval)
	defer tick.Stop()
	for {
		if !m.cfg.IsLeader() {
			reset()
		} else if err := task(ctx, time.Now()); err != nil && ctx.Err() == nil {
			m.cfg.Log.Warn(failureMessage, zap.Error(err))
		}
		select {
		case <-tick.C:
		case <-wake:
		case <-ctx.Done():
			return
		}
	}
}

// Evaluate applies the rules to every tenant whose usage has changed since the last call, and stores
// the new alerts. The error names the tenants whose alerts could not be stored.
func (m *Monitor) Evaluate(ctx context.Context, now time.Time) error {
	view := m.cfg.Cluster.State().View()
	var mu sync.Mutex
	var errs []error
	next := map[bulkhead.TenantID]tenantEvaluationState{}
	var g errgroup.Group
	g.SetLimit(maxConcurrentTenants)
	for _, id := range view.Tenants() {
		t, ok := view.Tenant(id)
		if !ok || t.Erasing {
			continue
		}
		before := m.evaluationStateByTenant[id]
		g.Go(func() error {
			last := before
			alerts, err := m.evaluateTenant(ctx, view, &t, &last, now.In(ledger.TimeZone(view, id)))
			if err != nil {
				m.cfg.Log.Warn("failed to evaluate alert rules", zap.String("tenant", string(id)), zap.Error(err))
			}
			// Store each tenant's alerts separately, so that one failure does not suppress the others.
			err = m.raiseAlerts(ctx, alerts)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				last = before // Evaluate the same usage again next time.
				errs = append(errs, fmt.Errorf("tenant %s: %w", id, err))
			}
			next[id] = last
			return nil
		})
	}
	g.Wait()
	m.evaluationStateByTenant = next
	return errors.Join(errs...)
}

// evaluateTenant returns the new alerts for a tenant. It updates last, the state kept from the tenant's previous
// evaluation.
func (m *Monitor) evaluateTenant(
	ctx context.Context, view *state.View, t *state.Tenant, last *tenantEvaluationState, now time.Time,
) ([]command.Alert, error) {
	if day := now.Format(time.DateOnly); last.day != day {
		*last = tenantEvaluationState{day: day}
	}
	digest, err := m.dailySummaryIfDue(ctx, view, t, last, now)
	if err != nil || last.lastEvaluatedUsageSeq == t.AppliedSeq {
		return digest, err
	}
	f, err := m.collectAlertRuleInputs(t.ID, now, last.baselines)
	if err != nil {
		return digest, err
	}
	// On a new leader's first evaluation all usage looks new, so the worker is not queried. Later, new usage
	// means that the worker is running, so the query does not start the worker of an idle tenant.
	if len(m.evaluationStateByTenant) > 0 && len(f.Today) > 0 {
		f.Limits = m.queryLimits(ctx, t.ID)
		queryCtx, cancel := context.WithTimeout(ctx, workerQueryTimeout)
		defer cancel()
		if f.KeyNetworks, err = m.cfg.KeyNetworks(queryCtx, t.ID); err != nil {
			m.cfg.Log.Warn("failed to query key networks", zap.String("tenant", string(t.ID)), zap.Error(err))
		}
	}
	last.baselines, last.lastEvaluatedUsageSeq = f.Baselines, t.AppliedSeq
	return append(digest, applyRules(view, f)...), nil
}

// queryLimits returns the daily and monthly limits that the tenant's worker reports. It drops entries
// with oversized or unprintable text, because the worker may be compromised.
func (m *Monitor) queryLimits(ctx context.Context, id bulkhead.TenantID) []control.LimitStatus {
	ctx, cancel := context.WithTimeout(ctx, workerQueryTimeout)
	defer cancel()
	list, err := m.cfg.Limits(ctx, id)
	if err != nil {
		m.cfg.Log.Warn("failed to query limits", zap.String("tenant", string(id)), zap.Error(err))
	}
	return slices.DeleteFunc(list, func(c control.LimitStatus) bool {
		text := c.Level + c.Name + c.Limit + c.Max + c.Used
		isUnprintable := func(r rune) bool { return !unicode.IsPrint(r) }
		isPeriodic := strings.HasSuffix(c.Limit, dailyLimitSuffix) || strings.HasSuffix(c.Limit, monthlyLimitSuffix)
		return len(text) > 512 || strings.ContainsFunc(text, isUnprintable) || !isPeriodic
	})
}

// applyRules evaluates all rules and returns the alerts that are not yet stored in the cluster state.
func applyRules(view *state.View, f *Facts) (out []command.Alert) {
	today := map[string]int{}
	for _, a := range view.Alerts(f.Tenant) {
		if a.ExpiresAt == endOfDay(f.Now).UnixMilli() {
			today[a.Rule]++
		}
	}
	sinks := sinksFor(view, f.Tenant)
	findings := EvaluateRules(f)
	for _, r := range rules {
		for _, finding := range findings[r.name] {
			a := newAlert(f, r.name, finding)
			if _, known := view.Alert(f.Tenant, a.ID); known || today[r.name] >= maxAlertsPerRule {
				continue
			}
			today[r.name]++
			for _, s := range sinks {
				s.subscribeToAlert(&a, finding.Percent)
			}
			out = append(out, a)
		}
	}
	return out
}

// newAlert returns the alert for a rule's finding. Its ID stays the same for the whole day, or for the
// whole month if the finding is monthly.
func newAlert(f *Facts, rule string, finding Finding) command.Alert {
	period := f.Now.Format(time.DateOnly)
	if finding.Monthly {
		period = f.Now.Format("2006-01")
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\x00%s\x00%s\x00%d\x00%s", f.Tenant, rule, finding.Subject, finding.Percent, period))
	return command.Alert{
		Tenant: f.Tenant, ID: hex.EncodeToString(sum[:8]), Rule: rule, Subject: finding.Subject.String(),
		Text: finding.Subject.String() + " " + finding.Text + ".", ExpiresAt: endOfDay(f.Now).UnixMilli(),
	}
}

// endOfDay returns the first midnight after now, in the location of now.
func endOfDay(now time.Time) time.Time {
	y, m, d := now.Date()
	return time.Date(y, m, d+1, 0, 0, 0, 0, now.Location())
}

// raiseAlerts records alerts in the audit log, stores them, and wakes the sender. An alert that is already
// stored is not changed.
func (m *Monitor) raiseAlerts(ctx context.Context, alerts []command.Alert) error {
	for i := range alerts {
		a := &alerts[i]
		if a.Rule == command.DigestRule {
			continue
		}
		details, err := json.Marshal(map[string]any{"text": a.Text, "limits": a.Limits})
		if err != nil {
			return fmt.Errorf("record alert: %w", err)
		}
		event := audit.Event{
			Phase: audit.Single, Action: auditlog.ActionAlert, Tenant: a.Tenant, Actor: audit.Actor{Method: "node"},
			Object: a.Rule + " " + a.ID, After: details, Result: audit.Done,
		}
		if err := m.cfg.RecordAudit(ctx, audit.TenantLog(a.Tenant), event); err != nil {
			return err
		}
		m.cfg.Log.Warn("alert", zap.String("tenant", string(a.Tenant)), zap.String("rule", a.Rule), zap.String("text", a.Text))
	}
	err := m.storeAlerts(ctx, alerts)
	if len(alerts) > 0 {
		select {
		case m.alertsRaised <- struct{}{}:
		default:
		}
	}
	return err
}

func (m *Monitor) storeAlerts(ctx context.Context, alerts []command.Alert) error {
	for part := range slices.Chunk(alerts, command.MaxAlerts) {
		if _, err := m.cfg.Cluster.Propose(ctx, &command.SetAlerts{Alerts: part}); err != nil {
			return fmt.Errorf("store alerts: %w", err)
		}
	}
	return nil
}
