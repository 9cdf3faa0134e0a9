package alerting_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// The tenant acme has more AlertRules than the maximum number of recipients of one alert, and its worker reports
// limits with very long names. Both acme and globex must still get their alerts.
func TestMaliciousTenantCannotSuppressAlertsOfOtherTenants(t *testing.T) {
	w := newMonitorFixture(t)
	w.apply(t, manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: "globex"},
		Spec: &manifest.Tenant{Owner: "o@globex.example", CostCenter: "CC-2"}})
	for i := range 70 {
		w.apply(t, manifest.Object{Ref: manifest.Ref{Kind: manifest.KindAlertRule, Tenant: "acme", Name: fmt.Sprint("w", i)},
			Spec: &manifest.AlertRule{Format: manifest.FormatSlack, URL: "https://chat.example"}})
	}
	for i := range 10 {
		w.Workers.Limits = append(w.Workers.Limits, control.LimitStatus{Level: "project",
			Name: fmt.Sprint(i, strings.Repeat("é", 230)), Limit: "cost per month", Max: "1.00", Used: "2.00"})
	}
	y, m, d := w.now.Date()
	w.now = time.Date(y, m, d, 12, 0, 0, 0, time.UTC)
	w.recordRequest(t, 0, makeUnpriced)
	w.recordRequest(t, 0, func(r *receipt.Receipt) {
		makeUnpriced(r)
		r.Tenant = "globex"
		r.Project = ""
		r.Env = ""
		r.Account = ""
		r.Key = ""
	})
	w.evaluate(t)
	w.now = w.now.AddDate(0, 0, 1)
	w.evaluate(t) // This evaluation also produces the daily usage summary.
	for tenant, want := range map[bulkhead.TenantID]int{"acme": 1 + 10 + 1, "globex": 1 + 10} {
		got := w.Cluster.State().View().Alerts(tenant)
		if len(got) != want {
			t.Errorf("%s has %d alerts, want %d", tenant, len(got), want)
		}
		if tenant == "globex" && len(got) > 0 && got[0].Sinks != nil {
			t.Errorf("acme's rules %v receive globex's alerts", got[0].Sinks)
		}
	}
}

func TestSlackMarkupIsEscapedAndRedirectsAreNotFollowed(t *testing.T) {
	w := newMonitorFixture(t)
	var got []string
	r := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, q *http.Request) {
		body, _ := io.ReadAll(q.Body)
		var message struct{ Text string }
		json.Unmarshal(body, &message)
		got = append(got, message.Text)
		http.Redirect(out, q, "/other", http.StatusTemporaryRedirect)
	}))
	defer r.Close()
	w.apply(t, w.ruleWithSecret(t, "", &manifest.AlertRule{Format: manifest.FormatSlack, URL: r.URL, AllowPrivate: true}, "x"))
	w.Workers.Limits = []control.LimitStatus{{Level: "project", Name: "<!channel>", Limit: "cost per day", Max: "1.00", Used: "2.00"}}
	w.recordRequest(t, 0, nil)
	w.evaluate(t)
	if err := w.Alerter.SendPending(t.Context(), w.now); err == nil || len(got) != 1 ||
		!strings.Contains(got[0], "project &lt;!channel&gt; has used") {
		t.Errorf("%q, %v", got, err)
	}
}

// A compromised worker can report any number of models. The leader, which all tenants share, must use
// little memory for each of them.
func TestAlertEvaluationUsesLittleMemoryPerReportedModelName(t *testing.T) {
	w := newMonitorFixture(t)
	const batchSize = 1000
	models := 10 * batchSize
	if testing.Short() {
		models = 2 * batchSize
	}
	for part := range models / batchSize {
		list := make([]receipt.Receipt, batchSize)
		for i := range list {
			list[i] = receipt.Receipt{
				Tenant: "acme", Request: bulkhead.NewRequestID(time.Now()),
				Day: w.now.AddDate(0, 0, -1).Format(time.DateOnly), Final: true, Attempt: 1,
				Outcome: bulkhead.Served, Status: 200, Endpoint: "chat/completions",
				Provider: "openai", UpstreamModel: fmt.Sprint(part, "-", i),
			}
		}
		w.CommitReceipts(t, list...)
	}
	w.changeLeader(t)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	w.evaluate(t)
	runtime.ReadMemStats(&after)
	if each := (after.TotalAlloc - before.TotalAlloc) / uint64(models); each > 8<<10 {
		t.Errorf("it takes %d bytes for each model", each)
	}
}
