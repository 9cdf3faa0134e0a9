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

// watched is a cluster in memory with the tenant acme, in the middle of a day of a week of use.
type watched struct {
	*admintest.Fixture
	now   time.Time
	asked []bool // for each question to the worker by Watch after again: whether its context ends by itself
}

func newWatched(t *testing.T) *watched {
	t.Helper()
	w := &watched{Fixture: admintest.New(t, nil), now: time.Now().UTC()}
	w.apply(t,
		manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: "acme"}, Spec: &manifest.Tenant{Owner: "o@acme.example", CostCenter: "CC-1"}},
		manifest.Object{Ref: manifest.Ref{Kind: manifest.KindProject, Tenant: "acme", Name: "web"}, Spec: &manifest.Project{Environments: map[string]manifest.Environment{"prod": {}}}},
		manifest.Object{Ref: manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: "acme", Project: "web", Name: "bot"}, Spec: &manifest.ServiceAccount{Owner: "o@acme.example"}},
	)
	key := command.Key{ID: "k1", Hash: make([]byte, 32), Display: "bh-1", Tenant: "acme", Project: "web", Env: "prod", Account: "bot", Owner: "o@acme.example"}
	if _, err := w.Cluster.Propose(t.Context(), &command.CreateKey{Key: key}); err != nil {
		t.Fatal(err)
	}
	w.use(t, 0, nil)
	w.look(t) // it knows acme from now on
	return w
}

func (w *watched) apply(t *testing.T, objects ...manifest.Object) {
	t.Helper()
	if _, err := w.Cluster.Propose(t.Context(), &command.Apply{Upsert: objects}); err != nil {
		t.Fatal(err)
	}
}

// use books one request of some days ago.
func (w *watched) use(t *testing.T, daysAgo int, change func(*receipt.Receipt)) {
	t.Helper()
	r := receipt.Receipt{
		Tenant: "acme", Request: bulkhead.NewRequestID(time.Now()), Day: w.now.AddDate(0, 0, -daysAgo).Format(time.DateOnly), Final: true, Attempt: 1,
		Outcome: bulkhead.Served, Status: 200, Endpoint: "chat/completions", Model: "fast", Project: "web", Env: "prod", Account: "bot", Key: "k1",
		Usage: bulkhead.Usage{Input: 3, Output: 4}, Cost: 1, Currency: "USD",
	}
	if change != nil {
		change(&r)
	}
	w.CommitReceipts(t, r)
}

func (w *watched) look(t *testing.T) {
	t.Helper()
	if err := w.Alerter.Evaluate(t.Context(), w.now); err != nil {
		t.Fatal(err)
	}
}

// told returns rule and subject of all alerts, sorted.
func (w *watched) told() (out []string) {
	for _, a := range w.Cluster.State().View().Alerts("acme") {
		out = append(out, a.Rule+" "+a.Subject)
	}
	slices.Sort(out)
	return out
}

func (w *watched) want(t *testing.T, want ...string) {
	t.Helper()
	slices.Sort(want)
	if got := w.told(); strings.Join(got, ", ") != strings.Join(want, ", ") {
		t.Errorf("told of %q, want %q", got, want)
	}
}

func spent(limit, used string) control.LimitStatus {
	return control.LimitStatus{Level: "project", Name: "web", Limit: limit, Max: "10.00", Used: used}
}

// again is another node that begins to lead.
func (w *watched) again(t *testing.T) {
	t.Helper()
	usage := ledger.NewLedger(w.Cluster)
	usage.Archive = w.Archive
	w.watch(usage)
}

func (w *watched) watch(usage interface {
	Report(q ledger.Query) ([]ledger.Row, error)
}) {
	w.Alerter = alerting.New(alerting.Config{
		Cluster: w.Cluster, Usage: usage, RecordAudit: w.AuditRecorder.Record, OpenCredential: w.Box.OpenCredential, IsLeader: func() bool { return true }, Log: zap.NewNop(),
		Limits: func(ctx context.Context, tenant bulkhead.TenantID) ([]control.LimitStatus, error) {
			w.ask(ctx)
			return admin.QueryLimits(ctx, w.Workers, tenant, nil)
		},
		KeyNetworks: func(ctx context.Context, tenant bulkhead.TenantID) (map[bulkhead.KeyID]int, error) {
			w.ask(ctx)
			return admin.QueryKeyNetworks(ctx, w.Workers, tenant)
		},
	})
}

func (w *watched) ask(ctx context.Context) {
	_, ends := ctx.Deadline()
	w.asked = append(w.asked, ends)
}

// TestNoWorkerHoldsUpTheOthers: a worker that never answers is not waited for.
func TestNoWorkerHoldsUpTheOthers(t *testing.T) {
	w := newWatched(t)
	w.again(t)
	w.look(t)
	w.use(t, 0, nil)
	w.look(t)
	if len(w.asked) != 2 || slices.Contains(w.asked, false) {
		t.Errorf("questions that end: %v, want both", w.asked)
	}
}

// TestABudgetIsToldOfOnce: each level once a day or, for a month, once a month; also if another node
// leads meanwhile.
func TestABudgetIsToldOfOnce(t *testing.T) {
	w := newWatched(t)
	for _, step := range []struct {
		day, month string
		want       int // alerts in all
	}{
		{"4.99", "1.00", 0}, {"5.00", "1.00", 1}, {"6.00", "1.00", 1}, {"8.10", "8.00", 3}, {"9.99", "8.00", 4}, {"10.00", "8.00", 5}, {"10.00", "8.00", 5},
	} {
		w.Workers.Limits = []control.LimitStatus{spent("cost per day", step.day), spent("tokens per month", step.month), spent("requests per minute", "10")}
		w.use(t, 0, nil)
		w.look(t)
		if got := w.told(); len(got) != step.want {
			t.Fatalf("at %s of the day's and %s of the month's 10.00: told of %q, want %d", step.day, step.month, got, step.want)
		}
		w.again(t)
		w.look(t) // without asking the worker, which this would start
		w.use(t, 0, nil)
		w.look(t)
		if got := w.told(); len(got) != step.want {
			t.Fatalf("another leader repeats: %q", got)
		}
	}
	w.now = w.now.AddDate(0, 0, 1)
	if w.now.Day() == 1 {
		return // another month: everything is new
	}
	w.look(t)
	w.use(t, -1, nil)
	w.look(t)
	if got := w.told(); len(got) != 6 {
		t.Errorf("the next day has the day's budget again, and not the month's: %q", got)
	}
	if events := w.AuditRecorder.TakeEvents(); len(events) != 6 || events[0].Event.Action != "usage.alert" || !strings.Contains(string(events[0].Event.After), "5.00 of 10.00") {
		t.Errorf("the audit trail has %+v", events)
	}
}

// TestRulesSpeak: every rule says what it is for, and nothing on an ordinary day.
func TestRulesSpeak(t *testing.T) {
	many := func(w *watched, daysAgo, n int, change func(*receipt.Receipt)) {
		for range n {
			w.use(t, daysAgo, change)
		}
	}
	cost := func(units int64) func(*receipt.Receipt) {
		return func(r *receipt.Receipt) { r.Cost = bulkhead.Money(units * 1e12) }
	}
	past := func(w *watched) {
		for d := 1; d <= 30; d++ {
			many(w, d, 20, nil)
			w.use(t, d, cost(4))
		}
	}
	for rule, c := range map[string]struct {
		today func(w *watched)
		want  []string
	}{
		"ordinary": {func(w *watched) { many(w, 0, 8, nil) }, nil},
		"spike":    {func(w *watched) { w.use(t, 0, cost(13)) }, []string{"spike service account web/bot", "spike tenant acme"}},
		"prompts": {func(w *watched) { many(w, 0, 25, func(r *receipt.Receipt) { r.Usage.Input = 10 }) },
			[]string{"prompts service account web/bot"}},
		"new_model": {func(w *watched) {
			w.use(t, 0, func(r *receipt.Receipt) { r.Provider, r.UpstreamModel = "openai", "gpt-9" })
		}, []string{"new_model model (other)/gpt-9"}},
		"places": {func(w *watched) {
			w.Workers.KeyNetworks = map[bulkhead.KeyID]int{"k1": 2, "k2": 2}
			many(w, 0, 20, nil)
		}, []string{"places key k1"}},
		"errors": {func(w *watched) {
			many(w, 0, 20, func(r *receipt.Receipt) { r.Outcome, r.Status = bulkhead.Failed, 502 })
		}, []string{"errors service account web/bot"}},
		"retries": {func(w *watched) { many(w, 0, 20, func(r *receipt.Receipt) { r.Final, r.Attempt = false, 2 }) }, []string{"retries service account web/bot"}},
		"refusals": {func(w *watched) {
			many(w, 0, 20, func(r *receipt.Receipt) { r.Outcome, r.Status, r.Attempt, r.Cost = bulkhead.RefusedLimit, 429, 0, 0 })
		}, []string{"refusals service account web/bot"}},
		"unpriced": {func(w *watched) {
			w.use(t, 0, func(r *receipt.Receipt) { r.Unpriced, r.Cost, r.Currency = true, 0, "" })
		}, []string{"unpriced tenant acme"}},
		"unknown": {func(w *watched) {
			many(w, 0, 3, func(r *receipt.Receipt) { r.Unknown, r.Cost, r.UpperBound = true, 0, 5 })
		}, []string{"unknown tenant acme"}},
		"projection": {func(w *watched) {
			w.Workers.Limits = []control.LimitStatus{spent("cost per month", "0.01")}
			w.use(t, 0, cost(4))
		}, []string{"projection project web"}},
	} {
		t.Run(rule, func(t *testing.T) {
			w := newWatched(t)
			if rule == "projection" { // with the whole month before it
				w.now = time.Date(w.now.Year(), w.now.Month(), 1, 12, 0, 0, 0, time.UTC)
			}
			past(w)
			w.again(t)
			w.look(t)
			c.today(w)
			w.look(t)
			w.want(t, c.want...)
		})
	}
}

// TestOffHours: a service that works in office hours is told of at night and on weekends, but not an
// hour earlier or later than usual, and not where the hours are not known.
func TestOffHours(t *testing.T) {
	monday := time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC)
	s := alerting.Subject{Level: "service account", Name: "web/bot"}
	for _, c := range []struct {
		day, hour int
		known     bool
		want      string
	}{
		{0, 9, true, ""}, {0, 7, true, ""}, {0, 18, true, ""}, {0, 19, true, "from 19:00 on"}, {0, 0, true, "from 00:00 on"}, {5, 12, true, "from 12:00 on"}, {0, 0, false, ""}, {5, 12, false, "from 12:00 on"},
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
		found := alerting.Find("off_hours", &alerting.Facts{Now: now, Today: map[alerting.Subject]alerting.DailyUsage{s: use}, Baselines: map[alerting.Subject]alerting.Baseline{s: alerting.NewBaseline(&past, now)}})
		if (len(found) > 0) != (c.want != "") || c.want != "" && !strings.Contains(found[0].Text, c.want) {
			t.Errorf("%+v: %+v", c, found)
		}
	}
}

// receiver is a sink that is down as long as the test says.
type receiver struct {
	*httptest.Server
	mu   sync.Mutex
	down bool
	got  []received
}

type received struct {
	header http.Header
	path   string
	body   []byte
}

func newReceiver(t *testing.T) *receiver {
	r := &receiver{down: true}
	r.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		r.mu.Lock()
		defer r.mu.Unlock()
		body, _ := io.ReadAll(q.Body)
		r.got = append(r.got, received{q.Header, q.URL.Path, body})
		if r.down {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	t.Cleanup(r.Close)
	return r
}

func (r *receiver) take(down bool) []received {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := r.got
	r.got, r.down = nil, down
	return out
}

// sending is a Watch of the platform with a credential.
func (w *watched) sending(t *testing.T, tenant bulkhead.TenantID, spec *manifest.AlertRule, secret string) manifest.Object {
	t.Helper()
	o := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindAlertRule, Tenant: tenant, Name: "oncall"}, Spec: spec}
	sealed, err := seal.Seal(w.Box.PublicKey(), seal.CredentialContext(tenant, o.SecretName()), []byte(secret))
	if err != nil {
		t.Fatal(err)
	}
	spec.Credential = &manifest.Credential{Sealed: sealed}
	return o
}

// TestADeadSinkLosesNothing: what a sink did not accept comes with the same id when it is back, also
// from another leader, and verifies as the standard's own library says.
func TestADeadSinkLosesNothing(t *testing.T) {
	const secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
	w, r := newWatched(t), newReceiver(t)
	w.apply(t, w.sending(t, "", &manifest.AlertRule{Format: manifest.FormatWebhook, URL: r.URL + "/in", AllowPrivate: true}, secret))
	w.Workers.Limits = []control.LimitStatus{spent("cost per day", "5.00")}
	w.use(t, 0, nil)
	w.look(t)
	if err := w.Alerter.SendPending(t.Context(), w.now); err == nil {
		t.Error("nobody hears of the dead sink")
	}
	first := r.take(false)
	if err := w.Alerter.SendPending(t.Context(), w.now); err != nil || len(r.take(false)) > 0 {
		t.Errorf("the sink gets no rest: %v", err)
	}
	r.take(true)
	if err := w.Alerter.SendPending(t.Context(), w.now.Add(2*time.Hour)); err == nil {
		t.Error("it is not tried again after two hours")
	}
	metrics := prometheus.NewRegistry()
	metrics.MustRegister(w.Alerter.FailingSeconds)
	if got, err := metrics.Gather(); err != nil || len(got) != 1 || got[0].Metric[0].GetGauge().GetValue() != 7200 {
		t.Errorf("after two hours the metric is %v, %v", got, err)
	}
	r.take(false)
	w.again(t)
	for range 2 {
		if err := w.Alerter.SendPending(t.Context(), w.now); err != nil {
			t.Fatal(err)
		}
	}
	second := r.take(false)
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

// TestManySinksFailAtOnce: each gets its rest, and the error names them all.
func TestManySinksFailAtOnce(t *testing.T) {
	w := newWatched(t)
	var all []manifest.Object
	for i := range 500 {
		all = append(all, manifest.Object{Ref: manifest.Ref{Kind: manifest.KindAlertRule, Name: fmt.Sprint("w", i)}, Spec: &manifest.AlertRule{
			Format: manifest.FormatSlack, URL: "http://127.0.0.1:1", Credential: &manifest.Credential{Sealed: []byte("damaged")},
		}})
	}
	w.apply(t, all...)
	err := w.Alerter.SendPending(t.Context(), w.now)
	if err == nil || strings.Count(err.Error(), "watch w") != len(all) {
		t.Errorf("the first time: %.200v", err)
	}
	if err := w.Alerter.SendPending(t.Context(), w.now); err != nil {
		t.Errorf("they get no rest: %.200v", err)
	}
}

// TestSlackAndAlertmanager: Slack gets a text once, an Alertmanager the same labels again and again
// until the alert ends, or is marked as seen.
func TestSlackAndAlertmanager(t *testing.T) {
	w, r := newWatched(t), newReceiver(t)
	r.take(false)
	slack := w.sending(t, "", &manifest.AlertRule{Format: manifest.FormatSlack, URL: r.URL + "/services", AllowPrivate: true}, "T0/B0/x")
	am := w.sending(t, "acme", &manifest.AlertRule{Format: manifest.FormatAlertmanager, URL: r.URL, AllowPrivate: true}, "token")
	w.apply(t, slack, am)
	w.Workers.Limits = []control.LimitStatus{spent("cost per day", "5.00")}
	w.use(t, 0, nil)
	w.look(t)
	var labels []string
	for i := range 3 {
		if err := w.Alerter.SendPending(t.Context(), w.now); err != nil {
			t.Fatal(err)
		}
		texts := 0
		for _, got := range r.take(false) {
			switch got.path {
			case "/services/T0/B0/x":
				texts++
			case "/api/v2/alerts":
				var list []struct {
					Labels           map[string]string
					StartsAt, EndsAt time.Time
				}
				if err := json.Unmarshal(got.body, &list); err != nil || len(list) != 1 || !list[0].EndsAt.After(w.now) || got.header.Get("Authorization") != "Bearer token" {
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
	if err := w.Alerter.SendPending(t.Context(), w.now); err != nil || len(r.take(false)) > 0 {
		t.Errorf("after its end it is sent again: %v", err)
	}
}

// TestATenantReachesNoPrivateAddress: without allow_private, which only an administrator may set, a
// Watch connects to nothing of the platform's network.
func TestATenantReachesNoPrivateAddress(t *testing.T) {
	w, r := newWatched(t), newReceiver(t)
	for _, spec := range []*manifest.AlertRule{
		{Format: manifest.FormatSlack, URL: r.URL}, {Format: manifest.FormatMail, URL: strings.Replace(r.URL, "http", "smtp", 1), From: "b@bank.example"},
	} {
		w.apply(t, w.sending(t, "acme", spec, "a:b"))
		w.use(t, 0, func(r *receipt.Receipt) { r.Unpriced, r.Cost, r.Currency = true, 0, "" })
		w.look(t)
		w.again(t)
		err := w.Alerter.SendPending(t.Context(), w.now)
		if err == nil || !strings.Contains(err.Error(), "allow_private") || len(r.take(false)) > 0 {
			t.Errorf("%s: %v", spec.Format, err)
		}
	}
}

// TestAlertsLeaveAtOnce: the look that raises one has it sent. A deleted Watch is not waited for.
func TestAlertsLeaveAtOnce(t *testing.T) {
	w, r := newWatched(t), newReceiver(t)
	o := w.sending(t, "acme", &manifest.AlertRule{Format: manifest.FormatSlack, URL: r.URL, AllowPrivate: true}, "x")
	w.apply(t, o)
	w.use(t, 0, func(r *receipt.Receipt) { r.Unpriced, r.Cost, r.Currency = true, 0, "" })
	w.again(t)
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { w.Alerter.Run(ctx) })
	for len(r.take(true)) == 0 {
		time.Sleep(time.Millisecond)
	}
	stop()
	running.Wait()
	unsent := func() []string {
		view := w.Cluster.State().View()
		return alerting.PendingRules(view, &view.Alerts("acme")[0])
	}
	if got := unsent(); len(got) != 1 || got[0] != "acme/oncall" {
		t.Errorf("%q have to send what the sink refused", got)
	}
	if _, err := w.Cluster.Propose(t.Context(), &command.Apply{Delete: []manifest.Ref{o.Ref}}); err != nil {
		t.Fatal(err)
	}
	if got := unsent(); len(got) > 0 {
		t.Errorf("%q are deleted", got)
	}
}

// TestQuietHoursHoldBack: what happens in them is sent after them.
func TestQuietHoursHoldBack(t *testing.T) {
	w, r := newWatched(t), newReceiver(t)
	r.take(false)
	at := func(d time.Duration) string { return w.now.Add(d).Format("15:04") }
	w.apply(t, w.sending(t, "", &manifest.AlertRule{Format: manifest.FormatSlack, URL: r.URL, AllowPrivate: true, Quiet: at(-time.Hour) + "-" + at(time.Hour)}, "x"))
	w.use(t, 0, func(r *receipt.Receipt) { r.Unpriced, r.Cost, r.Currency = true, 0, "" })
	w.look(t)
	for _, step := range []struct {
		after time.Duration
		want  int
	}{{0, 0}, {59 * time.Minute, 0}, {time.Hour, 1}} {
		if err := w.Alerter.SendPending(t.Context(), w.now.Add(step.after)); err != nil {
			t.Fatal(err)
		}
		if got := r.take(false); len(got) != step.want {
			t.Errorf("after %s: %d texts, want %d", step.after, len(got), step.want)
		}
	}
}

// TestNothingIsSentThatIsNotOnRecord: while the audit trail is down there are no alerts, and then all.
func TestNothingIsSentThatIsNotOnRecord(t *testing.T) {
	w := newWatched(t)
	w.AuditRecorder.Fail(func(audit.Event) error { return errors.New("full disk") })
	w.use(t, 0, func(r *receipt.Receipt) { r.Unpriced, r.Cost, r.Currency = true, 0, "" })
	if err := w.Alerter.Evaluate(t.Context(), w.now); err == nil {
		t.Error("it looks as if all was well")
	}
	w.want(t)
	w.AuditRecorder.Fail(nil)
	w.look(t)
	w.want(t, "unpriced tenant acme")
}

// TestAWatchSuspends: the worker is told to let nothing pass until the tenant's midnight, and no more
// once somebody has seen to it.
func TestAWatchSuspends(t *testing.T) {
	w := newWatched(t)
	w.apply(t, manifest.Object{Ref: manifest.Ref{Kind: manifest.KindAlertRule, Name: "stop"}, Spec: &manifest.AlertRule{Rules: []string{"budget"}, Percent: 80, Action: manifest.ActionSuspend}})
	rules := func() []control.Policy {
		p, _, _, err := tenants.BuildTenantConfig(w.Cluster.State().View(), "acme", nil)
		if err != nil {
			t.Fatal(err)
		}
		return p.Policies
	}
	spend := func(used string) {
		w.Workers.Limits = []control.LimitStatus{spent("cost per day", used)}
		w.use(t, 0, nil)
		w.look(t)
	}
	if spend("5.00"); len(rules()) > 0 {
		t.Errorf("at half of the budget: %+v", rules())
	}
	spend("8.00")
	y, m, d := w.now.Date()
	if got := rules(); len(got) != 1 || *got[0].Spec.Limits.Daily.Requests != 0 || !got[0].Until.Equal(time.Date(y, m, d+1, 0, 0, 0, 0, time.UTC)) {
		t.Fatalf("at 80 %%: %+v", got)
	}
	for _, a := range w.Cluster.State().View().Alerts("acme") {
		if _, err := w.Cluster.Propose(t.Context(), &command.SetAlerts{Alerts: []command.Alert{{Tenant: "acme", ID: a.ID, Ack: &command.AlertAck{By: "me"}}}}); err != nil {
			t.Fatal(err)
		}
	}
	if got := rules(); len(got) > 0 {
		t.Errorf("seen, and still %+v", got)
	}
}
