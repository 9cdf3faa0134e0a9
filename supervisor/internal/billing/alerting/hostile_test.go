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

// TestOneTenantSilencesNobody: acme has more Watches than an alert has room for, and a worker that
// tells of limits with long names. globex is told of its usage all the same, and so is acme.
func TestOneTenantSilencesNobody(t *testing.T) {
	w := newWatched(t)
	w.apply(t, manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: "globex"}, Spec: &manifest.Tenant{Owner: "o@globex.example", CostCenter: "CC-2"}})
	for i := range 70 {
		w.apply(t, manifest.Object{Ref: manifest.Ref{Kind: manifest.KindAlertRule, Tenant: "acme", Name: fmt.Sprint("w", i)}, Spec: &manifest.AlertRule{Format: manifest.FormatSlack, URL: "https://chat.example"}})
	}
	for i := range 10 {
		w.Workers.Limits = append(w.Workers.Limits, control.LimitStatus{Level: "project", Name: fmt.Sprint(i, strings.Repeat("é", 230)), Limit: "cost per month", Max: "1.00", Used: "2.00"})
	}
	y, m, d := w.now.Date()
	w.now = time.Date(y, m, d, 12, 0, 0, 0, time.UTC)
	unpriced := func(r *receipt.Receipt) { r.Unpriced, r.Cost, r.Currency = true, 0, "" }
	w.use(t, 0, unpriced)
	w.use(t, 0, func(r *receipt.Receipt) {
		unpriced(r)
		r.Tenant, r.Project, r.Env, r.Account, r.Key = "globex", "", "", "", ""
	})
	w.look(t)
	w.now = w.now.AddDate(0, 0, 1)
	w.look(t) // with a digest of all that
	for tenant, want := range map[bulkhead.TenantID]int{"acme": 1 + 10 + 1, "globex": 1 + 10} {
		got := w.Cluster.State().View().Alerts(tenant)
		if len(got) != want {
			t.Errorf("%s has %d alerts, want %d", tenant, len(got), want)
		}
		if tenant == "globex" && len(got) > 0 && got[0].Sinks != nil {
			t.Errorf("%v are told of globex", got[0].Sinks)
		}
	}
}

// TestSlackIsNotFooled: names call nobody and are no links, and no redirect is followed.
func TestSlackIsNotFooled(t *testing.T) {
	w := newWatched(t)
	var got []string
	r := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, q *http.Request) {
		body, _ := io.ReadAll(q.Body)
		var message struct{ Text string }
		json.Unmarshal(body, &message)
		got = append(got, message.Text)
		http.Redirect(out, q, "/other", http.StatusTemporaryRedirect)
	}))
	defer r.Close()
	w.apply(t, w.sending(t, "", &manifest.AlertRule{Format: manifest.FormatSlack, URL: r.URL, AllowPrivate: true}, "x"))
	w.Workers.Limits = []control.LimitStatus{{Level: "project", Name: "<!channel>", Limit: "cost per day", Max: "1.00", Used: "2.00"}}
	w.use(t, 0, nil)
	w.look(t)
	if err := w.Alerter.SendPending(t.Context(), w.now); err == nil || len(got) != 1 || !strings.Contains(got[0], "project &lt;!channel&gt; has used") {
		t.Errorf("%q, %v", got, err)
	}
}

// TestInventedModelsNeedNoRoom: the leader, which all tenants share, keeps little of each model that a
// worker in foreign hands invents.
func TestInventedModelsNeedNoRoom(t *testing.T) {
	w := newWatched(t)
	const models = 10_000
	for part := range 10 {
		list := make([]receipt.Receipt, models/10)
		for i := range list {
			list[i] = receipt.Receipt{
				Tenant: "acme", Request: bulkhead.NewRequestID(time.Now()), Day: w.now.AddDate(0, 0, -1).Format(time.DateOnly), Final: true, Attempt: 1,
				Outcome: bulkhead.Served, Status: 200, Endpoint: "chat/completions", Provider: "openai", UpstreamModel: fmt.Sprint(part, "-", i),
			}
		}
		w.CommitReceipts(t, list...)
	}
	w.again(t)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	w.look(t)
	runtime.ReadMemStats(&after)
	if each := (after.TotalAlloc - before.TotalAlloc) / models; each > 8<<10 {
		t.Errorf("it takes %d bytes for each model", each)
	}
}
