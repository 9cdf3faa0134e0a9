package alerting

import (
	"cmp"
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

// Cluster is what watching needs of the cluster.
type Cluster interface {
	Propose(ctx context.Context, cmd command.Command) (any, error)
	State() *state.State
}

// Config configures a Watcher. All fields are required.
type Config struct {
	Cluster Cluster
	Usage   interface {
		Report(q ledger.Query) ([]ledger.Row, error)
	}
	// Limits returns all limits of a tenant. It may start the tenant's worker.
	Limits func(ctx context.Context, tenant bulkhead.TenantID) ([]control.LimitStatus, error)
	// KeyNetworks returns from how many networks each key of a tenant was used today, if from several.
	KeyNetworks func(ctx context.Context, tenant bulkhead.TenantID) (map[bulkhead.KeyID]int, error)
	// RecordAudit writes to the audit trail; see trail.Recorder.
	RecordAudit func(ctx context.Context, log string, e audit.Event) error
	// OpenCredential opens the credential of a Watch; name is its manifest.Ref.SecretName.
	OpenCredential func(tenant bulkhead.TenantID, name string, sealed []byte) ([]byte, error)
	IsLeader       func() bool   // only the leader watches
	Egress         egress.Config // the way to the addresses of a Watch
	Log            *zap.Logger
}

const (
	lookEvery   = time.Minute
	askFor      = 5 * time.Second // how long a worker may think about its limits
	atOnce      = 8               // tenants
	mostOfARule = 10              // alerts about a tenant and a day: a worker can invent subjects
)

// Monitor finds alerts and sends them. Only one call of Look and one of Send may run at a time.
type Monitor struct {
	cfg    Config
	looked map[bulkhead.TenantID]look
	rests  map[string]rest // of sinks that fail, by id
	raised chan struct{}   // holds one if there are alerts that the last Send has not seen

	FailingSeconds *prometheus.GaugeVec // seconds for which a Watch has been failing
}

// look is what the last look at a tenant has left.
type look struct {
	day    string
	seq    uint64 // of the last booked receipt
	usual  map[Subject]Baseline
	digest bool // yesterday's digest is stored, or nobody wants one
}

// New returns a Watcher. It watches while Run runs.
func New(cfg Config) *Monitor {
	return &Monitor{cfg: cfg, looked: map[bulkhead.TenantID]look{}, rests: map[string]rest{}, raised: make(chan struct{}, 1), FailingSeconds: prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "bulkhead_alert_delivery_failing_seconds", Help: "For how long a Watch has not been able to send its alerts; only the leader knows.",
	}, []string{"alert_rule"})}
}

// Run watches until ctx ends. It may be called once.
func (w *Monitor) Run(ctx context.Context) {
	every := func(what string, early <-chan struct{}, do func(context.Context, time.Time) error, forget func()) {
		tick := time.NewTicker(lookEvery)
		defer tick.Stop()
		for {
			if w.cfg.IsLeader() {
				if err := do(ctx, time.Now()); err != nil && ctx.Err() == nil {
					w.cfg.Log.Warn(what, zap.Error(err))
				}
			} else {
				forget()
			}
			select {
			case <-tick.C:
			case <-early:
			case <-ctx.Done():
				return
			}
		}
	}
	var sending sync.WaitGroup
	sending.Go(func() {
		every("send alerts", w.raised, w.SendPending, func() { clear(w.rests); w.FailingSeconds.Reset() })
	})
	every("watch usage", nil, w.Evaluate, func() { clear(w.looked) })
	sending.Wait()
}

// Evaluate looks at all tenants whose usage has changed since the last look, and stores the alerts. Its
// error names the tenants whose alerts could not be stored.
func (w *Monitor) Evaluate(ctx context.Context, now time.Time) error {
	view := w.cfg.Cluster.State().View()
	var mu sync.Mutex
	var all []error
	next := map[bulkhead.TenantID]look{}
	var g errgroup.Group
	g.SetLimit(atOnce)
	for _, id := range view.Tenants() {
		t, ok := view.Tenant(id)
		if !ok || t.Erasing {
			continue
		}
		before := w.looked[id]
		g.Go(func() error {
			last := before
			alerts, err := w.tenant(ctx, view, &t, &last, now.In(ledger.TimeZone(view, id)))
			if err != nil {
				w.cfg.Log.Warn("watch usage", zap.String("tenant", string(id)), zap.Error(err))
			}
			err = w.raise(ctx, alerts) // by itself: what the state refuses of one tenant silences no other
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				last, all = before, append(all, fmt.Errorf("tenant %s: %w", id, err)) // the next look finds it again
			}
			next[id] = last
			return nil
		})
	}
	g.Wait()
	w.looked = next
	return errors.Join(all...)
}

// tenant returns the new alerts about a tenant, and brings last up to date.
func (w *Monitor) tenant(ctx context.Context, view *state.View, t *state.Tenant, last *look, now time.Time) ([]command.Alert, error) {
	if day := now.Format(time.DateOnly); last.day != day {
		*last = look{day: day}
	}
	digest, err := w.digest(ctx, view, t, last, now)
	if err != nil || last.seq == t.AppliedSeq {
		return digest, err
	}
	f, err := w.facts(t.ID, now, last.usual)
	if err != nil {
		return digest, err
	}
	if len(w.looked) > 0 && len(f.Today) > 0 { // the tenant is at work: asking starts no worker
		f.Limits = w.limits(ctx, t.ID)
		ask, cancel := context.WithTimeout(ctx, askFor)
		defer cancel()
		if f.KeyNetworks, err = w.cfg.KeyNetworks(ask, t.ID); err != nil {
			w.cfg.Log.Warn("ask for places", zap.String("tenant", string(t.ID)), zap.Error(err))
		}
	}
	last.usual, last.seq = f.Baselines, t.AppliedSeq
	return append(digest, judge(view, f)...), nil
}

// limits returns the limits of days and months that the tenant's worker tells. A worker may be in
// foreign hands, so what no limit is written like is left out.
func (w *Monitor) limits(ctx context.Context, id bulkhead.TenantID) []control.LimitStatus {
	ctx, cancel := context.WithTimeout(ctx, askFor)
	defer cancel()
	list, err := w.cfg.Limits(ctx, id)
	if err != nil {
		w.cfg.Log.Warn("ask for limits", zap.String("tenant", string(id)), zap.Error(err))
	}
	return slices.DeleteFunc(list, func(c control.LimitStatus) bool {
		text := c.Level + c.Name + c.Limit + c.Max + c.Used
		odd := func(r rune) bool { return !unicode.IsPrint(r) }
		return len(text) > 512 || strings.ContainsFunc(text, odd) || !strings.HasSuffix(c.Limit, perDay) && !strings.HasSuffix(c.Limit, perMonth)
	})
}

// judge asks all rules, and returns the alerts that are new.
func judge(view *state.View, f *Facts) (out []command.Alert) {
	today := map[string]int{}
	for _, a := range view.Alerts(f.Tenant) {
		if a.ExpiresAt == midnight(f.Now).UnixMilli() {
			today[a.Rule]++
		}
	}
	sinks := sinksOf(view, f.Tenant)
	for _, r := range rules {
		found := r.find(f)
		slices.SortFunc(found, func(a, b Finding) int { return cmp.Compare(a.Subject.String(), b.Subject.String()) })
		for _, finding := range found {
			a := newAlert(f, r.name, finding)
			if _, known := view.Alert(f.Tenant, a.ID); known || today[r.name] >= mostOfARule {
				continue
			}
			today[r.name]++
			for _, s := range sinks {
				s.address(&a, finding.Percent)
			}
			out = append(out, a)
		}
	}
	return out
}

// newAlert returns the alert that a rule makes of a finding. Its id depends on nothing that changes
// during the day, or during the month if the finding is about that.
func newAlert(f *Facts, rule string, of Finding) command.Alert {
	period := f.Now.Format(time.DateOnly)
	if of.Monthly {
		period = f.Now.Format("2006-01")
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\x00%s\x00%s\x00%d\x00%s", f.Tenant, rule, of.Subject, of.Percent, period))
	return command.Alert{
		Tenant: f.Tenant, ID: hex.EncodeToString(sum[:8]), Rule: rule, Subject: of.Subject.String(),
		Text: of.Subject.String() + " " + of.Text + ".", ExpiresAt: midnight(f.Now).UnixMilli(),
	}
}

// midnight returns the end of the day of now.
func midnight(now time.Time) time.Time {
	y, m, d := now.Date()
	return time.Date(y, m, d+1, 0, 0, 0, 0, now.Location())
}

// raise records alerts in the audit trail and stores them. What is stored already stays as it is.
func (w *Monitor) raise(ctx context.Context, alerts []command.Alert) error {
	for i := range alerts {
		a := &alerts[i]
		if a.Rule == command.DigestRule {
			continue
		}
		seen, err := json.Marshal(map[string]any{"text": a.Text, "limits": a.Limits})
		if err != nil {
			return fmt.Errorf("record alert: %w", err)
		}
		if err := w.cfg.RecordAudit(ctx, audit.TenantLog(a.Tenant), audit.Event{
			Phase: audit.Single, Action: auditlog.ActionAlert, Tenant: a.Tenant, Actor: audit.Actor{Method: "node"}, Object: a.Rule + " " + a.ID, After: seen, Result: audit.Done,
		}); err != nil {
			return err
		}
		w.cfg.Log.Warn("alert", zap.String("tenant", string(a.Tenant)), zap.String("rule", a.Rule), zap.String("text", a.Text))
	}
	err := w.store(ctx, alerts)
	if len(alerts) > 0 {
		select {
		case w.raised <- struct{}{}:
		default:
		}
	}
	return err
}

func (w *Monitor) store(ctx context.Context, alerts []command.Alert) error {
	for part := range slices.Chunk(alerts, command.MaxAlerts) {
		if _, err := w.cfg.Cluster.Propose(ctx, &command.SetAlerts{Alerts: part}); err != nil {
			return fmt.Errorf("store alerts: %w", err)
		}
	}
	return nil
}
