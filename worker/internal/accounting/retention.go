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

// expiryCheckInterval is the time between two checks for expired segments. The first runs at startup.
const expiryCheckInterval = 6 * time.Hour

// retentionTable holds the retention periods of the request log by project and environment. The entries
// without a project apply to environments that no longer exist. They have the longest retention of any
// environment, limited by the policies.
type retentionTable map[projectEnv]manifest.Retention

// projectEnv identifies an environment of a project.
type projectEnv struct{ project, env string }

// newRetentionTable computes the retention periods from the environments and policies in cfg.
func newRetentionTable(cfg *control.TenantConfig) *retentionTable {
	forever := manifest.Retention{Log: manifest.Forever, Content: manifest.Forever}
	if cfg.LegalHold {
		return &retentionTable{{}: forever}
	}
	limitByPolicies := func(env string, class manifest.Class, periods manifest.Retention) manifest.Retention {
		for _, policy := range cfg.Policies {
			if policy.Spec.Applies(env, class) {
				periods = periods.Within(policy.Spec.LogRetention, policy.Spec.ContentRetention)
			}
		}
		return periods
	}

	table := retentionTable{}
	var longest manifest.Retention
	for project, spec := range cfg.Projects {
		for env, e := range spec.Environments {
			periods := limitByPolicies(env, e.ClassFor(env), forever.Within(e.LogRetention, e.ContentRetention))
			table[projectEnv{project, env}] = periods
			longest = manifest.Retention{Log: max(longest.Log, periods.Log), Content: max(longest.Content, periods.Content)}
		}
	}

	fallback := limitByPolicies("", "", cmp.Or(longest, forever))
	table[projectEnv{}] = fallback
	for _, class := range manifest.Classes() {
		table[projectEnv{env: string(class)}] = limitByPolicies(string(class), class, fallback)
	}
	for env, class := range cfg.EnvironmentClasses {
		table[projectEnv{env: env}] = limitByPolicies(env, class, fallback)
	}
	return &table
}

// lookup returns the retention periods for the request of r.
func (t retentionTable) lookup(r *receipt.Receipt) manifest.Retention {
	return cmp.Or(t[projectEnv{r.Project, r.Env}], t[projectEnv{env: r.Env}], t[projectEnv{}])
}

// expireSegments marks the journal's oldest segment files for deletion if all their requests have outlived their
// retention period at the time now. Like all segments, they are deleted only after their receipts are archived. Only
// maintenanceLoop calls it.
func (a *Accountant) expireSegments(now time.Time) error {
	retention := a.retention.Load()
	var last, live uint64 // the last expired receipt, and the first record that must be kept
	err := a.replayReceipts(0, func(rec journal.Record) error {
		r, err := receipt.Parse(rec.Data)
		if err == nil && now.Sub(time.UnixMilli(r.SettledAt)) < retention.lookup(&r).Log {
			live = cmp.Or(loggedPromptSeqOf(rec.Details), rec.Seq)
			return errStopReplay
		}
		last = rec.Seq
		return err
	})
	if err != nil || last == 0 {
		return err
	}

	if _, remaining := a.journal.SegmentOf(last); remaining > 0 { // only a full segment can be deleted
		if err := a.appendPadding(remaining); err != nil {
			return fmt.Errorf("fill up the segment: %w", err)
		}
	}
	first, _ := a.journal.SegmentOf(cmp.Or(live, last))
	if first <= a.journal.Oldest() {
		return nil
	}
	a.expiredSegments.Store(&expiredSegmentRange{first - 1, retention})
	return a.writeCheckpoint(journal.Replicated)
}

// appendPadding appends size bytes of padding records to the journal. They fill up the current segment file, because
// only a full one can be deleted.
func (a *Accountant) appendPadding(size int64) error {
	zeros := make([]byte, min(size, maxJournalDataChunkBytes))
	for ; size > 0; size -= maxJournalDataChunkBytes {
		_, err := a.journal.Append(journal.KindPadding, journal.Written, func(dst []byte, _ uint64) []byte {
			return append(dst, zeros[:min(size, maxJournalDataChunkBytes)]...)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// expiredSegmentRange identifies the oldest journal segments, whose requests have all outlived their retention
// periods. It is valid only for the retention settings with which it was computed.
type expiredSegmentRange struct {
	lastSeq   uint64 // sequence number of the last record in the expired segments
	retention *retentionTable
}

// lastExpiredSeq returns the last record of the segments that expireSegments has marked. It returns 0 if the
// retention periods have changed since, or if recovery or the ledger still needs those segments.
func (a *Accountant) lastExpiredSeq() uint64 {
	if e := a.expiredSegments.Load(); e != nil && e.retention == a.retention.Load() &&
		e.lastSeq <= a.checkpointer.lastDeletableJournalSeq() {
		return e.lastSeq
	}
	return 0
}
