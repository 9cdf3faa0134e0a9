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
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/internal/requestlog"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// say books a request with texts.
func (d *desk) say(prompt, reply string) bulkhead.RequestID {
	d.t.Helper()
	id := newID()
	if _, err := d.admit(id).Settle(within(d.t), Result{Outcome: bulkhead.Served, Status: 200, Content: &Content{prompt, reply}}); err != nil {
		d.t.Fatal(err)
	}
	return id
}

func inDays(n int) time.Time { return time.Now().Add(time.Duration(n) * 24 * time.Hour) }

// found returns what a query will find in so many days.
func (d *desk) found(days int, f requestlog.Filter) (out []receipt.Record) {
	d.t.Helper()
	if err := d.query(within(d.t), inDays(days), f, func(line []byte) error {
		out = append(out, receipt.Record{})
		return json.Unmarshal(line, &out[len(out)-1])
	}); err != nil {
		d.t.Fatal(err)
	}
	return out
}

// keeping is a policy under which prod keeps requests for 90 days and texts for 7.
func keeping(hold bool) *control.TenantConfig {
	p := accountingtest.TenantConfig(generous())
	p.LegalHold = hold
	p.Projects["app"].Environments["prod"] = manifest.Environment{LogRetention: "90d", ContentRetention: "30d"}
	p.Policies = []control.Policy{
		{Name: "house", Spec: manifest.Policy{LogRetention: "365d", ContentRetention: "7d"}},
		{Name: "tests", Spec: manifest.Policy{Environments: []string{"test"}, LogRetention: "1d"}},
	}
	return p
}

func TestRetention(t *testing.T) {
	d := open(t, t.TempDir(), accountingtest.NewLedger(t))
	d.say("falcon", "")
	for _, c := range []struct {
		days                int
		hold, request, text bool
	}{{6, false, true, true}, {8, false, true, false}, {89, false, true, false}, {91, false, false, false}, {91, true, true, true}} {
		d.SetTenantConfig(keeping(c.hold))
		all, hits := d.found(c.days, requestlog.Filter{Content: true}), d.found(c.days, requestlog.Filter{Grep: "falcon"})
		if (len(all) == 1) != c.request || (len(hits) == 1) != c.text || c.request && (all[0].Prompt != "") != c.text {
			t.Errorf("%+v: %d hits in %+v", c, len(hits), all)
		}
	}
}

// TestExpiredSegmentsAreDeleted: also in a journal that is nearly empty, but not before their time,
// not before the archive has their receipts, and not under a legal hold.
func TestExpiredSegmentsAreDeleted(t *testing.T) {
	dir, ledger := t.TempDir(), accountingtest.NewLedger(t)
	d := open(t, dir, ledger)
	d.archive.seq.Store(0)
	d.SetTenantConfig(keeping(false))
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	expect := func(want bool, when string) {
		t.Helper()
		has := false
		must(d.journal.Replay(0, func(r journal.Record) error { has = has || strings.Contains(string(r.Data), "falcon"); return nil }))
		if has != want {
			t.Fatalf("%s: the journal has the text: %v", when, has)
		}
	}
	d.say("falcon", "")
	must(d.expire(inDays(91))) // ends the segment
	d.say("heron", "")
	d.bookAll()
	must(d.expire(inDays(89)))
	if d.expired() != 0 {
		t.Fatal("expired before its time")
	}
	must(d.expire(inDays(91)))
	expect(true, "before the archive has it")
	bundle, err := d.NextBundle(0, 0, 2)
	if must(err); bundle == nil || len(d.ArchiveDue()) == 0 {
		t.Fatal("the archive is not asked")
	}
	d.SetTenantConfig(keeping(true))
	_, err = d.NextBundle(bundle.Seq, bundle.Seq, 0)
	must(err)
	expect(true, "under a hold")
	d.SetTenantConfig(keeping(false))
	must(d.expire(inDays(91)))
	for ctx := within(t); d.journal.Oldest() == 1 && ctx.Err() == nil; time.Sleep(time.Millisecond) {
		must(d.retain()) // it does nothing while the logbook reads
	}
	expect(false, "at last")
	must(d.Close())
	open(t, dir, ledger).say("after a restart", "")
}

// TestTextsHaveAQuarter: texts beyond it are left out, also after a restart, and all requests stay in the log.
func TestTextsHaveAQuarter(t *testing.T) {
	cfg, ledger := configIn(t.TempDir()), accountingtest.NewLedger(t)
	cfg.SegmentBytes, cfg.MaxBytes = 256<<10, 4<<20
	for life := 1; life <= 2; life++ {
		d := openWith(t, cfg, ledger)
		d.found(0, requestlog.Filter{}) // the logbook has counted
		for range 40 {
			d.say(strings.Repeat("a", MaxContentSize), strings.Repeat("b", MaxContentSize))
			d.mustCheckpoint()
			d.bookAll()
		}
		all, texts := d.found(0, requestlog.Filter{Content: true}), 0
		for _, r := range all {
			if texts += len(r.Prompt + r.Response); r.ContentDropped != (r.Prompt == "") {
				t.Errorf("record %d does not say whether it has texts", r.Seq)
			}
		}
		if len(all) != 40*life || texts == 0 || texts > 1<<20 {
			t.Errorf("%d requests with %d bytes of texts", len(all), texts)
		}
		d.Close()
	}
}

// TestGrepAndScores: both are the same in a logbook that is built anew from the journal.
func TestGrepAndScores(t *testing.T) {
	d := open(t, t.TempDir(), accountingtest.NewLedger(t))
	for i := range 70 {
		d.say(fmt.Sprintf("about order %d %s", i, strings.Repeat("x ", 4000)), "done")
	}
	id := d.say(`{"content":"Dear\nProject  FALCON, \u0441\u0447\u0451\u0442`, "请查账户")
	if err := d.RecordScore(within(t), "app", "prod", id, -1); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		for phrase, want := range map[string]int{"project falcon": 1, "Счёт": 1, "账户": 1, "order 7": 1, "done": 70, "falcon project": 0, "falc": 0} {
			if got := d.found(0, requestlog.Filter{Grep: phrase}); len(got) != want || want > 0 && got[0].Prompt != "" {
				t.Errorf("%q: %d requests, want %d without texts", phrase, len(got), want)
			}
		}
		if got := d.found(0, requestlog.Filter{Limit: 2}); got[0].Score == nil || *got[0].Score != -1 || got[1].Score != nil {
			t.Errorf("scores: %+v", got)
		}
		if err := d.view.book.Rebuild(within(t)); err != nil {
			t.Fatal(err)
		}
	}
}

// TestRetentionOutlivesItsProject: a tenant does not escape a policy by deleting the project.
func TestRetentionOutlivesItsProject(t *testing.T) {
	p := keeping(false)
	p.Projects = nil
	for env, days := range map[string]time.Duration{"prod": 365, "test": 1} {
		if keep := retentionOf(p).of(&receipt.Receipt{Project: "app", Env: env}); keep.Log != days*24*time.Hour || keep.Content > 7*24*time.Hour {
			t.Errorf("%s: %+v", env, keep)
		}
	}
}

func TestUnbookedReceiptsDoNotExpire(t *testing.T) {
	d := open(t, t.TempDir(), accountingtest.NewLedger(t))
	d.SetTenantConfig(keeping(false))
	for range 2 {
		d.say("falcon", "")
		if err := d.expire(inDays(91)); err != nil {
			t.Fatal(err)
		}
	}
	if d.expiry.Load() == nil || d.expired() != 0 || d.journal.Oldest() != 1 {
		t.Errorf("found %v, expired up to %d, oldest record %d", d.expiry.Load(), d.expired(), d.journal.Oldest())
	}
}

func TestConcurrentScoresAreBounded(t *testing.T) {
	d := open(t, t.TempDir(), accountingtest.NewLedger(t))
	id := d.say("falcon", "")
	if d.RecordScore(t.Context(), "other", "prod", id, 1) == nil {
		t.Error("another project gave a score")
	}
	var all sync.WaitGroup
	var taken atomic.Int64
	for i := range 100 {
		all.Go(func() {
			if d.RecordScore(t.Context(), "app", "prod", id, float64(i)/100) == nil {
				taken.Add(1)
			}
		})
	}
	if all.Wait(); taken.Load() != maxScores {
		t.Errorf("%d scores were taken", taken.Load())
	}
}
