package alerting_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/alerting"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/tenants"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"github.com/prometheus/client_golang/prometheus"
	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"
	"go.uber.org/zap"
)

// monitorFixture is an in-memory cluster with the tenant acme, which has one request today.
type monitorFixture struct {
	*admintest.Fixture
	now              time.Time
	queryHadDeadline []bool // for each query to the worker, whether its context had a deadline
}

func newMonitorFixture(t *testing.T) *monitorFixture {
	t.Helper()
	w := &monitorFixture{Fixture: admintest.New(t, nil), now: time.Now().UTC()}
	w.apply(t,
		manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: "acme"},
			Spec: &manifest.Tenant{Owner: "o@acme.example", CostCenter: "CC-1"}},
		manifest.Object{Ref: manifest.Ref{Kind: manifest.KindProject, Tenant: "acme", Name: "web"},
			Spec: &manifest.Project{Environments: map[string]manifest.Environment{"prod": {}}}},
		manifest.Object{Ref: manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: "acme", Project: "web", Name: "bot"},
			Spec: &manifest.ServiceAccount{Owner: "o@acme.example"}},
	)
	key := command.Key{ID: "k1", Hash: make([]byte, 32), Display: "bh-1", Tenant: "acme",
		Project: "web", Env: "prod", Account: "bot", Owner: "o@acme.example"}
	if _, err := w.Cluster.Propose(t.Context(), &command.CreateKey{Key: key}); err != nil {
		t.Fatal(err)
	}
	w.recordRequest(t, 0, nil)
	w.evaluate(t) // The monitor asks workers for their limits only from its second evaluation on.
	return w
}

func (w *monitorFixture) apply(t *testing.T, objects ...manifest.Object) {
	t.Helper()
	if _, err := w.Cluster.Propose(t.Context(), &command.Apply{Upsert: objects}); err != nil {
		t.Fatal(err)
	}
}

// recordRequest adds the billing record (receipt) of one request to the ledger, dated daysAgo days ago and
// modified by change.
func (w *monitorFixture) recordRequest(t *testing.T, daysAgo int, change func(*receipt.Receipt)) {
	t.Helper()
	w.CommitReceipts(t, w.newReceipt(daysAgo, change))
}

func (w *monitorFixture) newReceipt(daysAgo int, change func(*receipt.Receipt)) receipt.Receipt {
	r := receipt.Receipt{
		Tenant: "acme", Request: bulkhead.NewRequestID(time.Now()),
		Day: w.now.AddDate(0, 0, -daysAgo).Format(time.DateOnly), Final: true, Attempt: 1,
		Outcome: bulkhead.Served, Status: 200, Endpoint: "chat/completions", Model: "fast",
		Project: "web", Env: "prod", Account: "bot", Key: "k1",
		Usage: bulkhead.Usage{Input: 3, Output: 4}, Cost: 1, Currency: "USD",
	}
	if change != nil {
		change(&r)
	}
	return r
}

func (w *monitorFixture) evaluate(t *testing.T) {
	t.Helper()
	if err := w.Alerter.Evaluate(t.Context(), w.now); err != nil {
		t.Fatal(err)
	}
}

// alertNames returns the rule and subject of each of acme's alerts, sorted.
func (w *monitorFixture) alertNames() (out []string) {
	for _, a := range w.Cluster.State().View().Alerts("acme") {
		out = append(out, a.Rule+" "+a.Subject)
	}
	slices.Sort(out)
	return out
}

func (w *monitorFixture) expectAlerts(t *testing.T, want ...string) {
	t.Helper()
	slices.Sort(want)
	if got := w.alertNames(); strings.Join(got, ", ") != strings.Join(want, ", ") {
		t.Errorf("got alerts %q, want %q", got, want)
	}
}

// makeUnpriced turns r into the receipt of a request that has no price.
func makeUnpriced(r *receipt.Receipt) {
	r.Unpriced = true
	r.Cost = 0
	r.Currency = ""
}

// projectLimit returns the status of a limit of 10.00 on the project web.
func projectLimit(limit, used string) control.LimitStatus {
	return control.LimitStatus{Level: "project", Name: "web", Limit: limit, Max: "10.00", Used: used}
}

// changeLeader replaces the monitor with a new one, as a change of leadership does.
func (w *monitorFixture) changeLeader(t *testing.T) {
	t.Helper()
	usage := ledger.NewLedger(w.Cluster)
	usage.Archive = w.Archive
	w.newMonitor(usage)
}

func (w *monitorFixture) newMonitor(usage interface {
	Report(q ledger.Query) ([]ledger.Row, error)
}) {
	w.Alerter = alerting.New(alerting.Config{
		Cluster: w.Cluster, Usage: usage, RecordAudit: w.AuditRecorder.Record, OpenCredential: w.Box.OpenCredential,
		IsLeader: func() bool { return true }, Log: zap.NewNop(),
		Limits: func(ctx context.Context, tenant bulkhead.TenantID) ([]control.LimitStatus, error) {
			w.recordWorkerQueryDeadline(ctx)
			return admin.QueryLimits(ctx, w.Workers, tenant, nil)
		},
		KeyNetworks: func(ctx context.Context, tenant bulkhead.TenantID) (map[bulkhead.KeyID]int, error) {
			w.recordWorkerQueryDeadline(ctx)
			return admin.QueryKeyNetworks(ctx, w.Workers, tenant)
		},
	})
}

func (w *monitorFixture) recordWorkerQueryDeadline(ctx context.Context) {
	_, ends := ctx.Deadline()
	w.queryHadDeadline = append(w.queryHadDeadline, ends)
}

func TestAlertMonitorQueriesWorkersWithATimeout(t *testing.T) {
	w := newMonitorFixture(t)
	w.changeLeader(t)
	w.evaluate(t)
	w.recordRequest(t, 0, nil)
	w.evaluate(t)
	if len(w.queryHadDeadline) != 2 || slices.Contains(w.queryHadDeadline, false) {
		t.Errorf("queries with a deadline: %v, want two", w.queryHadDeadline)
	}
}

// Each threshold alerts once per day, or once per month for a monthly limit, even if the leader changes.
func TestBudgetThresholdAlertsOncePerPeriod(t *testing.T) {
	w := newMonitorFixture(t)
	for _, step := range []struct {
		day, month string
		want       int // total number of alerts
	}{
		{"4.99", "1.00", 0}, {"5.00", "1.00", 1}, {"6.00", "1.00", 1}, {"8.10", "8.00", 3},
		{"9.99", "8.00", 4}, {"10.00", "8.00", 5}, {"10.00", "8.00", 5},
	} {
		w.Workers.Limits = []control.LimitStatus{projectLimit("cost per day", step.day),
			projectLimit("tokens per month", step.month), projectLimit("requests per minute", "10")}
		w.recordRequest(t, 0, nil)
		w.evaluate(t)
		if got := w.alertNames(); len(got) != step.want {
			t.Fatalf("%s of the daily and %s of the monthly limit used: got alerts %q, want %d", step.day, step.month, got, step.want)
		}
		w.changeLeader(t)
		w.evaluate(t) // A new leader's first evaluation does not ask the worker for its limits.
		w.recordRequest(t, 0, nil)
		w.evaluate(t)
		if got := w.alertNames(); len(got) != step.want {
			t.Fatalf("another leader repeats: %q", got)
		}
	}
	w.now = w.now.AddDate(0, 0, 1)
	if w.now.Day() == 1 {
		return // If tomorrow is in a new month, the monthly alerts would be raised again too.
	}
	w.evaluate(t)
	w.recordRequest(t, -1, nil)
	w.evaluate(t)
	if got := w.alertNames(); len(got) != 6 {
		t.Errorf("the next day should repeat only the daily alert: %q", got)
	}
	if events := w.AuditRecorder.TakeEvents(); len(events) != 6 || events[0].Event.Action != "usage.alert" ||
		!strings.Contains(string(events[0].Event.After), "5.00 of 10.00") {
		t.Errorf("the audit trail has %+v", events)
	}
}

func TestEachBuiltInAlertRuleFiresOnlyOnItsCondition(t *testing.T) {
	many := func(w *monitorFixture, daysAgo, n int, change func(*receipt.Receipt)) {
		for range n {
			w.recordRequest(t, daysAgo, change)
		}
	}
	cost := func(units int64) func(*receipt.Receipt) {
		return func(r *receipt.Receipt) { r.Cost = bulkhead.Money(units * 1e12) }
	}
	past := func(w *monitorFixture) {
		for d := 1; d <= 30; d++ {
			pastDay := make([]receipt.Receipt, 0, 21)
			for range 20 {
				pastDay = append(pastDay, w.newReceipt(d, nil))
			}
			w.CommitReceipts(t, append(pastDay, w.newReceipt(d, cost(4)))...)
		}
	}
	for rule, c := range map[string]struct {
		today func(w *monitorFixture)
		want  []string
	}{
		"ordinary": {func(w *monitorFixture) { many(w, 0, 8, nil) }, nil},
		"spike": {func(w *monitorFixture) { w.recordRequest(t, 0, cost(13)) },
			[]string{"spike service account web/bot", "spike tenant acme"}},
		"prompts": {func(w *monitorFixture) { many(w, 0, 25, func(r *receipt.Receipt) { r.Usage.Input = 10 }) },
			[]string{"prompts service account web/bot"}},
		"new_model": {func(w *monitorFixture) {
			w.recordRequest(t, 0, func(r *receipt.Receipt) { r.Provider, r.UpstreamModel = "openai", "gpt-9" })
		}, []string{"new_model model (other)/gpt-9"}},
		"key_networks": {func(w *monitorFixture) {
			w.Workers.KeyNetworks = map[bulkhead.KeyID]int{"k1": 2, "k2": 2}
			many(w, 0, 20, nil)
		}, []string{"key_networks key k1"}},
		"errors": {func(w *monitorFixture) {
			many(w, 0, 20, func(r *receipt.Receipt) { r.Outcome, r.Status = bulkhead.Failed, 502 })
		}, []string{"errors service account web/bot"}},
		"retries": {func(w *monitorFixture) { many(w, 0, 20, func(r *receipt.Receipt) { r.Final, r.Attempt = false, 2 }) },
			[]string{"retries service account web/bot"}},
		"refusals": {func(w *monitorFixture) {
			many(w, 0, 20, func(r *receipt.Receipt) {
				r.Outcome = bulkhead.RefusedLimit
				r.Status = 429
				r.Attempt = 0
				r.Cost = 0
			})
		}, []string{"refusals service account web/bot"}},
		"unpriced": {func(w *monitorFixture) {
			w.recordRequest(t, 0, makeUnpriced)
		}, []string{"unpriced tenant acme"}},
		"unknown": {func(w *monitorFixture) {
			many(w, 0, 3, func(r *receipt.Receipt) {
				r.Unknown = true
				r.Cost = 0
				r.UpperBound = 5
			})
		}, []string{"unknown tenant acme"}},
		"projection": {func(w *monitorFixture) {
			w.Workers.Limits = []control.LimitStatus{projectLimit("cost per month", "0.01")}
			w.recordRequest(t, 0, cost(4))
		}, []string{"projection project web"}},
	} {
		t.Run(rule, func(t *testing.T) {
			w := newMonitorFixture(t)
			if rule == "projection" { // Leave the rest of the month ahead, so that the projected cost is high enough.
				w.now = time.Date(w.now.Year(), w.now.Month(), 1, 12, 0, 0, 0, time.UTC)
			}
			past(w)
			w.changeLeader(t)
			w.evaluate(t)
			c.today(w)
			w.evaluate(t)
			w.expectAlerts(t, c.want...)
		})
	}
}

// A service that works in office hours triggers an alert at night and on weekends. It does not if it is
// only an hour early or late, or if its usual hours are unknown.
func TestOffHoursRuleFiresAtNightAndOnWeekends(t *testing.T) {
	monday := time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC)
	s := alerting.Subject{Level: "service account", Name: "web/bot"}
	for _, c := range []struct {
		day, hour int
		known     bool
		want      string
	}{
		{0, 9, true, ""}, {0, 7, true, ""}, {0, 18, true, ""}, {0, 0, false, ""},
		{0, 19, true, "at 19:00"}, {0, 0, true, "at 00:00"}, {5, 12, true, "at 12:00"}, {5, 12, false, "at 12:00"},
	} {
		now, past := monday.AddDate(0, 0, c.day), [56]alerting.DailyUsage{}
		for i := range past {
			if d := now.AddDate(0, 0, -1-i).Weekday(); d != time.Saturday && d != time.Sunday {
				past[i].Requests = 100
				for h := 8; c.known && h < 18; h++ {
					past[i].Hours[h] = 10
				}
			}
		}
		use := alerting.DailyUsage{Requests: 20}
		use.Hours[c.hour] = 20
		found := alerting.EvaluateRules(&alerting.Facts{Now: now, Today: map[alerting.Subject]alerting.DailyUsage{s: use},
			Baselines: map[alerting.Subject]alerting.Baseline{s: alerting.NewBaseline(&past, now)}})["off_hours"]
		if (len(found) > 0) != (c.want != "") || (c.want != "" && !strings.Contains(found[0].Text, c.want)) {
			t.Errorf("%+v: %+v", c, found)
		}
	}
}

// webhookReceiver is an HTTP alert destination that records requests, and returns 503 while isDown is set.
type webhookReceiver struct {
	*httptest.Server
	mu       sync.Mutex
	isDown   bool
	requests []receivedRequest
}

type receivedRequest struct {
	header http.Header
	path   string
	body   []byte
}

func newReceiver(t *testing.T) *webhookReceiver {
	r := &webhookReceiver{isDown: true}
	r.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		r.mu.Lock()
		defer r.mu.Unlock()
		body, _ := io.ReadAll(q.Body)
		r.requests = append(r.requests, receivedRequest{q.Header, q.URL.Path, body})
		if r.isDown {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	t.Cleanup(r.Close)
	return r
}

// takeRequests returns the requests received since the last call, and sets whether later requests fail.
func (r *webhookReceiver) takeRequests(down bool) []receivedRequest {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := r.requests
	r.requests, r.isDown = nil, down
	return out
}

// ruleWithSecret returns an AlertRule object named oncall whose credential is the sealed secret.
func (w *monitorFixture) ruleWithSecret(t *testing.T, tenant bulkhead.TenantID, spec *manifest.AlertRule, secret string) manifest.Object {
	t.Helper()
	o := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindAlertRule, Tenant: tenant, Name: "oncall"}, Spec: spec}
	sealed, err := seal.Seal(w.Box.PublicKey(), seal.CredentialContext(tenant, o.SecretName()), []byte(secret))
	if err != nil {
		t.Fatal(err)
	}
	spec.Credential = &manifest.Credential{Sealed: sealed}
	return o
}

// A new leader resends the alert with the same ID. The signature is checked with the reference library
// of Standard Webhooks.
func TestFailedWebhookIsRetriedWithBackoff(t *testing.T) {
	const secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
	w, r := newMonitorFixture(t), newReceiver(t)
	w.apply(t, w.ruleWithSecret(t, "", &manifest.AlertRule{Format: manifest.FormatWebhook, URL: r.URL + "/in", AllowPrivate: true}, secret))
	w.Workers.Limits = []control.LimitStatus{projectLimit("cost per day", "5.00")}
	w.recordRequest(t, 0, nil)
	w.evaluate(t)
	if err := w.Alerter.SendPending(t.Context(), w.now); err == nil {
		t.Error("the delivery failure is not reported")
	}
	first := r.takeRequests(false)
	if err := w.Alerter.SendPending(t.Context(), w.now); err != nil || len(r.takeRequests(false)) > 0 {
		t.Errorf("the delivery is retried without a backoff: %v", err)
	}
	r.takeRequests(true)
	if err := w.Alerter.SendPending(t.Context(), w.now.Add(2*time.Hour)); err == nil {
		t.Error("it is not tried again after two hours")
	}
	metrics := prometheus.NewRegistry()
	metrics.MustRegister(w.Alerter.FailingSeconds)
	if got, err := metrics.Gather(); err != nil || len(got) != 1 || got[0].Metric[0].GetGauge().GetValue() != 7200 {
		t.Errorf("after two hours the metric is %v, %v", got, err)
	}
	r.takeRequests(false)
	w.changeLeader(t)
	for range 2 {
		if err := w.Alerter.SendPending(t.Context(), w.now); err != nil {
			t.Fatal(err)
		}
	}
	second := r.takeRequests(false)
	if len(first) != 1 || len(second) != 1 || first[0].header.Get("Webhook-Id") != second[0].header.Get("Webhook-Id") {
		t.Fatalf("sent %d and then %d, want the same one twice", len(first), len(second))
	}
	check, err := standardwebhooks.NewWebhook(secret)
	if err != nil {
		t.Fatal(err)
	}
	if err := check.Verify(second[0].body, second[0].header); err != nil {
		t.Errorf("the signature: %v", err)
	}
	if !strings.Contains(string(second[0].body), "5.00 of 10.00") {
		t.Errorf("the body is %s", second[0].body)
	}
}

func TestEveryFailingAlertDestinationIsReportedAndBacksOff(t *testing.T) {
	w := newMonitorFixture(t)
	var all []manifest.Object
	for i := range 500 {
		all = append(all,
			manifest.Object{Ref: manifest.Ref{Kind: manifest.KindAlertRule, Name: fmt.Sprint("w", i)}, Spec: &manifest.AlertRule{
				Format: manifest.FormatSlack, URL: "http://127.0.0.1:1", Credential: &manifest.Credential{Sealed: []byte("damaged")},
			}})
	}
	w.apply(t, all...)
	err := w.Alerter.SendPending(t.Context(), w.now)
	if err == nil || strings.Count(err.Error(), "alert rule w") != len(all) {
		t.Errorf("the first time: %.200v", err)
	}
	if err := w.Alerter.SendPending(t.Context(), w.now); err != nil {
		t.Errorf("the deliveries are retried without a backoff: %.200v", err)
	}
}

func TestSlackGetsAlertOnceAndAlertmanagerUntilItEnds(t *testing.T) {
	w, r := newMonitorFixture(t), newReceiver(t)
	r.takeRequests(false)
	slack := w.ruleWithSecret(t, "",
		&manifest.AlertRule{Format: manifest.FormatSlack, URL: r.URL + "/services", AllowPrivate: true}, "T0/B0/x")
	am := w.ruleWithSecret(t, "acme", &manifest.AlertRule{Format: manifest.FormatAlertmanager, URL: r.URL, AllowPrivate: true}, "token")
	w.apply(t, slack, am)
	w.Workers.Limits = []control.LimitStatus{projectLimit("cost per day", "5.00")}
	w.recordRequest(t, 0, nil)
	w.evaluate(t)
	var labels []string
	for i := range 3 {
		if err := w.Alerter.SendPending(t.Context(), w.now); err != nil {
			t.Fatal(err)
		}
		texts := 0
		for _, got := range r.takeRequests(false) {
			switch got.path {
			case "/services/T0/B0/x":
				texts++
			case "/api/v2/alerts":
				var list []struct {
					Labels           map[string]string
					StartsAt, EndsAt time.Time
				}
				if err := json.Unmarshal(got.body, &list); err != nil || len(list) != 1 ||
					!list[0].EndsAt.After(w.now) || got.header.Get("Authorization") != "Bearer token" {
					t.Fatalf("%s: %v", got.body, err)
				}
				labels = append(labels, fmt.Sprint(list[0].Labels))
			default:
				t.Errorf("to %s", got.path)
			}
		}
		if texts != map[bool]int{true: 1}[i == 0] {
			t.Errorf("pass %d: Slack got %d texts", i, texts)
		}
	}
	if len(labels) != 3 || labels[0] != labels[2] {
		t.Errorf("the Alertmanager got %q", labels)
	}
	w.now = w.now.AddDate(0, 0, 2)
	if err := w.Alerter.SendPending(t.Context(), w.now); err != nil || len(r.takeRequests(false)) > 0 {
		t.Errorf("after its end it is sent again: %v", err)
	}
}

// Only an administrator may set allow_private, so a tenant's AlertRule cannot reach the platform's network.
func TestAlertIsSentToPrivateIPAddressOnlyIfExplicitlyAllowed(t *testing.T) {
	w, r := newMonitorFixture(t), newReceiver(t)
	for _, spec := range []*manifest.AlertRule{
		{Format: manifest.FormatSlack, URL: r.URL},
		{Format: manifest.FormatMail, URL: strings.Replace(r.URL, "http", "smtp", 1), From: "b@bank.example"},
	} {
		w.apply(t, w.ruleWithSecret(t, "acme", spec, "a:b"))
		w.recordRequest(t, 0, makeUnpriced)
		w.evaluate(t)
		w.changeLeader(t)
		err := w.Alerter.SendPending(t.Context(), w.now)
		if err == nil || !strings.Contains(err.Error(), "allow_private") || len(r.takeRequests(false)) > 0 {
			t.Errorf("%s: %v", spec.Format, err)
		}
	}
}

// Raising an alert wakes the goroutine that delivers alerts. Once its AlertRule is deleted, the alert is no longer
// pending.
func TestNewAlertIsSentImmediately(t *testing.T) {
	w, r := newMonitorFixture(t), newReceiver(t)
	o := w.ruleWithSecret(t, "acme", &manifest.AlertRule{Format: manifest.FormatSlack, URL: r.URL, AllowPrivate: true}, "x")
	w.apply(t, o)
	w.recordRequest(t, 0, makeUnpriced)
	w.changeLeader(t)
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { w.Alerter.Run(ctx) })
	testbed.Eventually(t, "the first delivery attempt", func() bool { return len(r.takeRequests(true)) > 0 })
	stop()
	running.Wait()
	unsent := func() []string {
		view := w.Cluster.State().View()
		return alerting.PendingRules(view, &view.Alerts("acme")[0])
	}
	if got := unsent(); len(got) != 1 || got[0] != "acme/oncall" {
		t.Errorf("pending rules after a failed delivery: %q", got)
	}
	if _, err := w.Cluster.Propose(t.Context(), &command.Apply{Delete: []manifest.Ref{o.Ref}}); err != nil {
		t.Fatal(err)
	}
	if got := unsent(); len(got) > 0 {
		t.Errorf("%q are deleted", got)
	}
}

func TestAlertsAreDeferredDuringQuietHours(t *testing.T) {
	w, r := newMonitorFixture(t), newReceiver(t)
	r.takeRequests(false)
	at := func(d time.Duration) string { return w.now.Add(d).Format("15:04") }
	w.apply(t, w.ruleWithSecret(t, "", &manifest.AlertRule{Format: manifest.FormatSlack, URL: r.URL,
		AllowPrivate: true, Quiet: at(-time.Hour) + "-" + at(time.Hour)}, "x"))
	w.recordRequest(t, 0, makeUnpriced)
	w.evaluate(t)
	for _, step := range []struct {
		after time.Duration
		want  int
	}{{0, 0}, {59 * time.Minute, 0}, {time.Hour, 1}} {
		if err := w.Alerter.SendPending(t.Context(), w.now.Add(step.after)); err != nil {
			t.Fatal(err)
		}
		if got := r.takeRequests(false); len(got) != step.want {
			t.Errorf("after %s: %d texts, want %d", step.after, len(got), step.want)
		}
	}
}

func TestAlertIsRaisedOnlyAfterItIsWrittenToAuditLog(t *testing.T) {
	w := newMonitorFixture(t)
	w.AuditRecorder.Fail(func(audit.Event) error { return errors.New("full disk") })
	w.recordRequest(t, 0, makeUnpriced)
	if err := w.Alerter.Evaluate(t.Context(), w.now); err == nil {
		t.Error("the audit failure is not reported")
	}
	w.expectAlerts(t)
	w.AuditRecorder.Fail(nil)
	w.evaluate(t)
	w.expectAlerts(t, "unpriced tenant acme")
}

func TestSuspendingAlertBlocksRequestsUntilAlertIsAcknowledged(t *testing.T) {
	w := newMonitorFixture(t)
	w.apply(t, manifest.Object{Ref: manifest.Ref{Kind: manifest.KindAlertRule, Name: "stop"},
		Spec: &manifest.AlertRule{Rules: []string{"budget"}, Percent: 80, Action: manifest.ActionSuspend}})
	rules := func() []control.Policy {
		p, _, _, err := tenants.BuildTenantConfig(w.Cluster.State().View(), "acme", nil)
		if err != nil {
			t.Fatal(err)
		}
		return p.Policies
	}
	spend := func(used string) {
		w.Workers.Limits = []control.LimitStatus{projectLimit("cost per day", used)}
		w.recordRequest(t, 0, nil)
		w.evaluate(t)
	}
	spend("5.00")
	if len(rules()) > 0 {
		t.Errorf("at half of the budget: %+v", rules())
	}
	spend("8.00")
	y, m, d := w.now.Date()
	if got := rules(); len(got) != 1 || *got[0].Spec.Limits.Daily.Requests != 0 ||
		!got[0].Until.Equal(time.Date(y, m, d+1, 0, 0, 0, 0, time.UTC)) {
		t.Fatalf("at 80 %%: %+v", got)
	}
	for _, a := range w.Cluster.State().View().Alerts("acme") {
		if _, err := w.Cluster.Propose(t.Context(),
			&command.SetAlerts{Alerts: []command.Alert{{Tenant: "acme", ID: a.ID, Ack: &command.AlertAck{By: "me"}}}}); err != nil {
			t.Fatal(err)
		}
	}
	if got := rules(); len(got) > 0 {
		t.Errorf("policies after the acknowledgment: %+v", got)
	}
}
