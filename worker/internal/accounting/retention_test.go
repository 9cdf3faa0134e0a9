package accounting

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/internal/requestlog"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// serveWithContent serves a request and logs the given prompt and response.
func (f *fixture) serveWithContent(prompt, reply string) bulkhead.RequestID {
	f.t.Helper()
	id := newRequestID()
	res := Result{Outcome: bulkhead.Served, Status: 200, Content: &Content{prompt, reply}}
	if _, err := f.admit(id).Settle(timeoutContext(f.t), res); err != nil {
		f.t.Fatal(err)
	}
	return id
}

func daysFromNow(n int) time.Time { return time.Now().Add(time.Duration(n) * 24 * time.Hour) }

// queryRequestLogDaysFromNow returns the records that the query f would return the given number of days from now.
func (f *fixture) queryRequestLogDaysFromNow(days int, filter requestlog.Filter) (out []receipt.Record) {
	f.t.Helper()
	err := f.queryAt(timeoutContext(f.t), daysFromNow(days), filter, func(line []byte) error {
		out = append(out, receipt.Record{})
		return json.Unmarshal(line, &out[len(out)-1])
	})
	if err != nil {
		f.t.Fatal(err)
	}
	return out
}

// retentionConfig returns a configuration in which prod keeps requests for 90 days and their content for 7.
// hold sets a legal hold.
func retentionConfig(hold bool) *control.TenantConfig {
	p := accountingtest.TenantConfig(generousLimits())
	p.LegalHold = hold
	p.Projects["app"].Environments["prod"] = manifest.Environment{LogRetention: "90d", ContentRetention: "30d"}
	p.Policies = []control.Policy{
		{Name: "house", Spec: manifest.Policy{LogRetention: "365d", ContentRetention: "7d"}},
		{Name: "tests", Spec: manifest.Policy{Environments: []string{"test"}, LogRetention: "1d"}},
	}
	return p
}

func TestLogQueriesHideRequestsAndPromptsPastTheirRetentionPeriod(t *testing.T) {
	f := openFixtureWithConfig(t, configWithRequestLog(t.TempDir()), accountingtest.NewLedger(t))
	f.serveWithContent("falcon", "")
	for _, c := range []struct {
		days                int
		hold, request, text bool // a legal hold is set; the request is visible; its content is visible
	}{
		{6, false, true, true},
		{8, false, true, false},
		{89, false, true, false},
		{91, false, false, false},
		{91, true, true, true},
	} {
		f.SetTenantConfig(retentionConfig(c.hold))
		all, hits := f.queryRequestLogDaysFromNow(c.days, requestlog.Filter{Content: true}), f.queryRequestLogDaysFromNow(c.days, requestlog.Filter{Grep: "falcon"})
		hasText := len(all) == 1 && all[0].Prompt != ""
		if (len(all) == 1) != c.request || (len(hits) == 1) != c.text || hasText != c.text {
			t.Errorf("%+v: %d hits in %+v", c, len(hits), all)
		}
	}
}

// Expired segments are deleted even if the journal is nearly empty, but only after the archive has their
// receipts, and never under a legal hold.
func TestExpiredSegmentsAreDeleted(t *testing.T) {
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	f := openFixtureWithConfig(t, configWithRequestLog(dir), ledger)
	f.archive.archivedSeq.Store(0)
	f.SetTenantConfig(retentionConfig(false))
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	expect := func(want bool, when string) {
		t.Helper()
		has := false
		must(f.journal.Replay(0, func(r journal.Record) error {
			has = has || strings.Contains(string(r.Data), "falcon")
			return nil
		}))
		if has != want {
			t.Fatalf("%s: the journal has the text: %v", when, has)
		}
	}
	f.serveWithContent("falcon", "")
	must(f.expireSegments(daysFromNow(91))) // pads the current segment, so that the next request starts a new one
	f.serveWithContent("heron", "")
	f.commitReceiptsToLedger()
	must(f.expireSegments(daysFromNow(89)))
	if f.lastExpiredSeq() != 0 {
		t.Fatal("a segment expired before the end of its retention period")
	}
	must(f.expireSegments(daysFromNow(91)))
	expect(true, "before the archive has it")
	bundle, err := f.NextBundle(0, 0, 2)
	must(err)
	if bundle == nil || len(f.ArchiveDue()) == 0 {
		t.Fatal("no bundle is due for the archive")
	}
	f.SetTenantConfig(retentionConfig(true))
	_, err = f.NextBundle(bundle.Seq, bundle.Seq, 0)
	must(err)
	expect(true, "under a hold")
	f.SetTenantConfig(retentionConfig(false))
	must(f.expireSegments(daysFromNow(91)))
	testbed.Eventually(t, "the expired segment to be deleted", func() bool {
		must(f.dropOldSegments()) // does nothing while the request log is reading the journal
		return f.journal.Oldest() > 1
	})
	expect(false, "after the hold was lifted")
	must(f.Close())
	openFixtureWithConfig(t, configWithRequestLog(dir), ledger).serveWithContent("after a restart", "")
}

// Prompts and responses are no longer logged once they fill a quarter of the journal's disk quota, also after a
// restart. The requests themselves are still logged.
func TestLoggedPromptsAndResponsesUseAtMostQuarterOfDiskQuota(t *testing.T) {
	cfg, ledger := configWithRequestLog(t.TempDir()), accountingtest.NewLedger(t)
	cfg.SegmentBytes, cfg.MaxBytes = 256<<10, 4<<20
	requests := countForTestMode(40, 12)
	for run := 1; run <= 2; run++ {
		f := openFixtureWithConfig(t, cfg, ledger)
		f.queryRequestLogDaysFromNow(0, requestlog.Filter{}) // waits until the request log has counted the existing content
		for range requests {
			f.serveWithContent(strings.Repeat("a", MaxContentSize), strings.Repeat("b", MaxContentSize))
			f.mustCheckpoint()
			f.commitReceiptsToLedger()
		}
		all, texts := f.queryRequestLogDaysFromNow(0, requestlog.Filter{Content: true}), 0
		for _, r := range all {
			texts += len(r.Prompt + r.Response)
			if r.ContentDropped != (r.Prompt == "") {
				t.Errorf("record %d has the wrong value of ContentDropped", r.Seq)
			}
		}
		if len(all) != requests*run || texts == 0 || texts > 1<<20 {
			t.Errorf("%d requests with %d bytes of texts", len(all), texts)
		}
		f.Close()
	}
}

// Phrase searches and scores give the same results after the request log is rebuilt from the journal.
func TestTextSearchAndFeedbackScoresSurviveRequestLogRebuild(t *testing.T) {
	f := openFixtureWithConfig(t, configWithRequestLog(t.TempDir()), accountingtest.NewLedger(t))
	for i := range 70 {
		f.serveWithContent(fmt.Sprintf("about order %d %s", i, strings.Repeat("x ", 4000)), "done")
	}
	id := f.serveWithContent(`{"content":"Dear\nProject  FALCON, \u0441\u0447\u0451\u0442`, "请查账户")
	if err := f.RecordScore(timeoutContext(t), "app", "prod", id, -1); err != nil {
		t.Fatal(err)
	}
	matches := map[string]int{"project falcon": 1, "Счёт": 1, "账户": 1, "order 7": 1, "done": 70, "falcon project": 0, "falc": 0}
	for range 2 {
		for phrase, want := range matches {
			got := f.queryRequestLogDaysFromNow(0, requestlog.Filter{Grep: phrase})
			hasText := len(got) > 0 && got[0].Prompt != ""
			if len(got) != want || hasText {
				t.Errorf("%q: %d requests, want %d without texts", phrase, len(got), want)
			}
		}
		if got := f.queryRequestLogDaysFromNow(0, requestlog.Filter{Limit: 2}); got[0].Score == nil || *got[0].Score != -1 || got[1].Score != nil {
			t.Errorf("scores: %+v", got)
		}
		if err := f.requestLogIndexer.log.Rebuild(timeoutContext(t)); err != nil {
			t.Fatal(err)
		}
	}
}

// A tenant cannot evade a retention policy by deleting the project.
func TestLogRetentionPolicyStillAppliesAfterProjectIsDeleted(t *testing.T) {
	p := retentionConfig(false)
	p.Projects = nil
	for env, days := range map[string]int{"prod": 365, "test": 1} {
		keep := newRetentionTable(p).lookup(&receipt.Receipt{Project: "app", Env: env})
		if keep.Log != time.Duration(days)*24*time.Hour || keep.Content > 7*24*time.Hour {
			t.Errorf("%s: %+v", env, keep)
		}
	}
}

func TestRetentionKeepsReceiptsThatAreNotYetInBillingLedger(t *testing.T) {
	f := openFixtureWithConfig(t, configWithRequestLog(t.TempDir()), accountingtest.NewLedger(t))
	f.SetTenantConfig(retentionConfig(false))
	for range 2 {
		f.serveWithContent("falcon", "")
		if err := f.expireSegments(daysFromNow(91)); err != nil {
			t.Fatal(err)
		}
	}
	if f.expiredSegments.Load() == nil || f.lastExpiredSeq() != 0 || f.journal.Oldest() != 1 {
		t.Errorf("found %v, expired up to %d, oldest record %d", f.expiredSegments.Load(), f.lastExpiredSeq(), f.journal.Oldest())
	}
}

func TestConcurrentFeedbackScoresCannotExceedMaximumCountPerRequest(t *testing.T) {
	f := openFixtureWithConfig(t, configWithRequestLog(t.TempDir()), accountingtest.NewLedger(t))
	id := f.serveWithContent("falcon", "")
	if f.RecordScore(t.Context(), "other", "prod", id, 1) == nil {
		t.Error("another project was allowed to score the request")
	}
	var all sync.WaitGroup
	var taken atomic.Int64
	for i := range 100 {
		all.Go(func() {
			if f.RecordScore(t.Context(), "app", "prod", id, float64(i)/100) == nil {
				taken.Add(1)
			}
		})
	}
	all.Wait()
	if taken.Load() != maxFeedbackScoresPerRequest {
		t.Errorf("%d scores were accepted, want %d", taken.Load(), maxFeedbackScoresPerRequest)
	}
}

func TestRetentionPolicyForAClassStillAppliesAfterAnEnvironmentIsDeleted(t *testing.T) {
	config := retentionConfig(false)
	config.EnvironmentClasses = manifest.EnvironmentClasses{"qa": manifest.ClassTest, "live": manifest.ClassProd}
	table := newRetentionTable(config)
	for env, want := range map[string]time.Duration{"qa": 24 * time.Hour, "live": 90 * 24 * time.Hour} {
		if got := table.lookup(&receipt.Receipt{Project: "app", Env: env}).Log; got != want {
			t.Errorf("requests of %s are kept for %v, want %v", env, got, want)
		}
	}
}
