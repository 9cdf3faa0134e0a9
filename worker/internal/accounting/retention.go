package accounting

import (
	"cmp"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// expireEvery is the time between two looks for expired segments. The first is at the start.
const expireEvery = 6 * time.Hour

// retention holds how long the log keeps requests, by project and environment. Keys without a project are
// for environments that do not exist: they have the longest of all, within the policies.
type retention map[[2]string]manifest.Retention

func retentionOf(p *control.TenantConfig) *retention {
	forever, longest, all := manifest.Retention{Log: manifest.Forever, Content: manifest.Forever}, manifest.Retention{}, retention{}
	if p.LegalHold {
		return &retention{{}: forever}
	}
	allowed := func(env string, keep manifest.Retention) manifest.Retention {
		for _, r := range p.Policies {
			if r.Spec.Applies(env) {
				keep = keep.Within(r.Spec.LogRetention, r.Spec.ContentRetention)
			}
		}
		return keep
	}
	for project, spec := range p.Projects {
		for env, e := range spec.Environments {
			keep := allowed(env, forever.Within(e.LogRetention, e.ContentRetention))
			all[[2]string{project, env}] = keep
			longest = manifest.Retention{Log: max(longest.Log, keep.Log), Content: max(longest.Content, keep.Content)}
		}
	}
	all[[2]string{}] = allowed("", cmp.Or(longest, forever))
	for _, r := range p.Policies {
		for _, env := range r.Spec.Environments {
			all[[2]string{"", env}] = allowed(env, all[[2]string{}])
		}
	}
	return &all
}

func (k retention) of(r *receipt.Receipt) manifest.Retention {
	return cmp.Or(k[[2]string{r.Project, r.Env}], k[[2]string{"", r.Env}], k[[2]string{}])
}

// expire lets the journal drop its oldest segments if all requests in them have expired at now. As
// any others, they go once the archive has their receipts. Only checkpointLoop calls it.
func (b *Accountant) expire(now time.Time) error {
	keep := b.retention.Load()
	var last, live uint64 // the last receipt that has expired, and the first record that has not
	err := b.receipts(0, func(rec journal.Record) error {
		r, err := receipt.Parse(rec.Data)
		if err == nil && now.Sub(time.UnixMilli(r.SettledAt)) < keep.of(&r).Log {
			live = cmp.Or(contentOf(rec.Details), rec.Seq)
			return errEnough
		}
		last = rec.Seq
		return err
	})
	if err != nil || last == 0 {
		return err
	}
	if _, room := b.journal.SegmentOf(last); room > 0 { // pad it: only a full segment can be deleted
		if err := b.appendPadding(room); err != nil {
			return fmt.Errorf("fill up the segment: %w", err)
		}
	}
	first, _ := b.journal.SegmentOf(cmp.Or(live, last))
	if first <= b.journal.Oldest() {
		return nil
	}
	b.expiry.Store(&expiry{first - 1, keep})
	return b.checkpoint(journal.Replicated)
}

// appendPadding appends size bytes of padding records to the journal.
func (b *Accountant) appendPadding(size int64) error {
	zeros := make([]byte, min(size, partSize))
	for ; size > 0; size -= partSize {
		_, err := b.journal.Append(journal.KindPadding, journal.Written, func(dst []byte, _ uint64) []byte {
			return append(dst, zeros[:min(size, partSize)]...)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// expiry is the last record of the segments that have expired under a retention.
type expiry struct {
	seq   uint64
	under *retention
}

// expired returns the last record of the segments that expire has found, or 0 if the retention
// has changed since, or if recovery or the ledger still need them.
func (b *Accountant) expired() uint64 {
	if e := b.expiry.Load(); e != nil && e.under == b.retention.Load() && e.seq <= b.saver.covered() {
		return e.seq
	}
	return 0
}
