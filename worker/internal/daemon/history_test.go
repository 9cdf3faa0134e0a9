package daemon

import (
	"net/http"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
)

func TestWorkerAcceptsSimulatedHistoryOnlyIfStartedForTheDemo(t *testing.T) {
	const history = `{"at":"2020-03-01T12:00:00Z","key":"key_bot","endpoint":"chat/completions","model":"solo","usage":{"input":5}}`
	for _, c := range []struct {
		isDemo          bool
		status, records int
	}{
		{false, http.StatusNotFound, 0},
		{true, http.StatusNoContent, 1},
	} {
		sup := startWorker(t, t.TempDir(), accountingtest.NewLedger(t))
		sup.startMessage.Tuning.AcceptSimulatedHistory = c.isDemo
		sup.startServing()

		resp, err := http.Post(sup.queryURL+"/history", "application/json", strings.NewReader(history))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if records := sup.countLogRecords(""); resp.StatusCode != c.status || records != c.records {
			t.Errorf("got status %d and %d records, want %+v", resp.StatusCode, records, c)
		}
		sup.drain()
	}
}
