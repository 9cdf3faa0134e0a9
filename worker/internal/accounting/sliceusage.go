package accounting

import (
	"context"
	"encoding/binary"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// SliceShare is the part of a slice's billed time that is charged to one scope (project, environment, account
// and API key). The zero Scope stands for idle time.
type SliceShare struct {
	limits.Scope
	Millis int64
}

// RecordSliceUsage charges the tenant for a time interval during which it held a GPU or CPU slice. split must divide
// the given milliseconds into shares that add up to them, and each share gets a receipt. day is the date of
// usage.From. On success, the receipts are as durable as after Settle.
//
// Each interval is charged once. If a crash or an error interrupts a call, the next call with the same
// ID charges the remainder.
func (a *Accountant) RecordSliceUsage(
	ctx context.Context, usage control.SliceUsage, day string, split func(millis int64) []SliceShare,
) error {
	template := receipt.Receipt{
		Tenant: a.cfg.Tenant, Request: bulkhead.NewRequestID(time.Now()), Outcome: bulkhead.Served, Status: http.StatusOK,
		StartedAt: usage.From, Day: day, Model: usage.Model, Provider: usage.Model, Unpriced: true,
		Claim: usage.Claim, Interval: usage.ID, HeldMS: usage.Millis, Profile: usage.SliceName(),
	}

	// An invalid receipt would block all later receipts from reaching the ledger.
	sample := template
	sample.Seq, sample.Epoch = 1, 1
	sample.Salt = placeholderSalt
	if err := sample.Validate(); err != nil {
		return fmt.Errorf("slice usage %.80q: %w", usage.ID, err)
	}

	if err := a.appendGPUSliceUsageReceipts(usage, template, split); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, durabilityTimeout)
	defer cancel()
	if err := a.signalIfJournalFailed(a.journal.Flush(ctx, journal.Replicated)); err != nil {
		return fmt.Errorf("sync slice usage: %w", err)
	}
	return nil
}

// appendGPUSliceUsageReceipts appends receipts, based on template, for the part of usage that is not charged yet.
func (a *Accountant) appendGPUSliceUsageReceipts(usage control.SliceUsage, template receipt.Receipt,
	split func(millis int64) []SliceShare) error {
	sequence, n, err := usage.ParseID()
	if err != nil {
		return err
	}
	a.sliceBillingProgress.Lock()
	defer a.sliceBillingProgress.Unlock()

	remaining := usage.Millis
	last := a.sliceBillingProgress.lastChargedIntervalBySeries[sequence]
	if n == last.number {
		remaining -= last.chargedMillis
	}
	if n < last.number || remaining <= 0 {
		return nil
	}

	for _, share := range split(remaining) {
		r := template
		r.Project = share.Project
		r.Env = share.Env
		r.Account = share.Account
		r.Key = share.Key
		r.HeldMS = share.Millis
		if _, err := a.appendReceipt(journal.KindSliceUsage, journal.Replicated, &r, nil); err != nil {
			return fmt.Errorf("append slice usage: %w", err)
		}
	}
	return nil
}

// sliceBillingProgress tracks which intervals of slice usage have been charged, so that none is charged twice. The
// intervals are numbered within named sequences. The progress changes only with journal records, so a replay
// reproduces it. It is locked while such records are appended.
type sliceBillingProgress struct {
	sync.Mutex
	lastChargedIntervalBySeries map[string]chargedInterval // by sequence name; see control.SliceUsage.ID
}

// chargedInterval is the newest interval of slice usage, within one numbered sequence of intervals, that has a
// receipt. All earlier intervals of the sequence are fully charged.
type chargedInterval struct {
	number        uint64 // number of the interval within its sequence
	chargedMillis int64  // part of the interval that is charged
}

// add advances the progress by the slice time that the receipt r charges. It ignores receipts of requests.
func (p *sliceBillingProgress) add(r *receipt.Receipt) {
	if r.HeldMS == 0 {
		return
	}
	usage := control.SliceUsage{ID: r.Interval}
	sequence, n, err := usage.ParseID()
	if err != nil {
		return // cannot happen, because RecordSliceUsage has checked the ID
	}
	last := p.lastChargedIntervalBySeries[sequence]
	if n > last.number {
		last = chargedInterval{number: n}
	}
	last.chargedMillis += r.HeldMS
	p.lastChargedIntervalBySeries[sequence] = last
}

// sliceProgressHeaderSize is the size of the fixed part of a journal.KindSliceProgress record:
//
//	| interval number (8) | charged milliseconds of that interval (8) | sequence name |
//
// Every checkpoint writes one such record per sequence, because recovery does not read the
// receipts before the checkpoint.
const sliceProgressHeaderSize = 2 * 8

// replay updates how far slice usage has been charged from r. Crash recovery calls it for each journal record in
// order.
func (p *sliceBillingProgress) replay(r journal.Record) error {
	if r.Kind == journal.KindSliceUsage {
		rec, err := receipt.Parse(r.Data)
		if err != nil {
			return fmt.Errorf("record %d: %w", r.Seq, err)
		}
		p.add(&rec)
	}
	if r.Kind == journal.KindSliceProgress && len(r.Data) > sliceProgressHeaderSize {
		p.lastChargedIntervalBySeries[string(r.Data[sliceProgressHeaderSize:])] = chargedInterval{
			number:        binary.BigEndian.Uint64(r.Data),
			chargedMillis: int64(binary.BigEndian.Uint64(r.Data[8:])),
		}
	}
	return nil
}

// writeSliceBillingProgress saves in the journal how far slice usage has been charged, with one KindSliceProgress
// record for each sequence of usage intervals.
func (a *Accountant) writeSliceBillingProgress() error {
	a.sliceBillingProgress.Lock()
	defer a.sliceBillingProgress.Unlock()
	for s, last := range a.sliceBillingProgress.lastChargedIntervalBySeries {
		_, err := a.journal.Append(journal.KindSliceProgress, journal.Written, func(dst []byte, _ uint64) []byte {
			for _, v := range [...]uint64{last.number, uint64(last.chargedMillis)} {
				dst = binary.BigEndian.AppendUint64(dst, v)
			}
			return append(dst, s...)
		})
		if err != nil {
			return fmt.Errorf("write slice progress: %w", a.signalIfJournalFailed(err))
		}
	}
	return nil
}
