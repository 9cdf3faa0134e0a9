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

// SliceShare is a part of the time for which the tenant held a slice.
type SliceShare struct {
	limits.Scope
	Millis int64
}

// RecordSliceUsage writes receipts for held time, one for each share that split returns; these must
// add up to millis. day is that of h.From. When Charge returns nil, the receipts are as
// durable as those of Settle.
//
// An interval is charged once. If a crash or an error has cut a charge short, the next one
// with the same ID writes receipts for the rest.
func (b *Accountant) RecordSliceUsage(ctx context.Context, h control.SliceUsage, day string, split func(millis int64) []SliceShare) error {
	line := receipt.Receipt{
		Tenant: b.cfg.Tenant, Request: bulkhead.NewRequestID(time.Now()), Outcome: bulkhead.Served, Status: http.StatusOK,
		StartedAt: h.From, Day: day, Model: h.Model, Provider: h.Model, Unpriced: true,
		Claim: h.Claim, Interval: h.ID, HeldMS: h.Millis, Profile: h.SliceName(),
	}
	sample := line
	sample.Seq, sample.Epoch, sample.Salt = 1, 1, zeroSalt
	if err := sample.Validate(); err != nil { // the ledger would refuse it with all that follows
		return fmt.Errorf("held time %.80q: %w", h.ID, err)
	}
	if err := b.appendHeld(h, line, split); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	if err := b.check(b.journal.Flush(ctx, journal.Replicated)); err != nil {
		return fmt.Errorf("sync held time: %w", err)
	}
	return nil
}

// appendHeld appends receipts, made of line, for what is not charged of h.
func (b *Accountant) appendHeld(h control.SliceUsage, line receipt.Receipt, split func(millis int64) []SliceShare) error {
	sequence, n, err := h.ParseID()
	if err != nil {
		return err
	}
	b.held.Lock()
	defer b.held.Unlock()
	left := h.Millis
	if last := b.held.last[sequence]; n < last.n {
		return nil
	} else if n == last.n {
		left -= last.millis
	}
	if left <= 0 {
		return nil
	}
	for _, s := range split(left) {
		r := line
		r.Key, r.Project, r.Env, r.Account, r.HeldMS = s.Key, s.Project, s.Env, s.Account, s.Millis
		if _, err := b.append(journal.KindSliceUsage, journal.Replicated, &r, nil); err != nil {
			return fmt.Errorf("append held time: %w", err)
		}
	}
	return nil
}

// held knows which intervals of held time are charged: all of a sequence up to one, and a
// part of that. It changes with the records of the journal, so that a replay of the records
// makes the same. It is locked while records about held time are appended.
type held struct {
	sync.Mutex
	last map[string]interval // by sequence, see control.SliceUsage
}

type interval struct {
	n      uint64
	millis int64 // charged of it
}

// add counts a receipt.
func (k *held) add(r *receipt.Receipt) {
	if r.HeldMS == 0 {
		return
	}
	h := control.SliceUsage{ID: r.Interval}
	sequence, n, err := h.ParseID()
	if err != nil {
		return // does not happen: Charge has checked it
	}
	last := k.last[sequence]
	if n > last.n {
		last = interval{n: n}
	}
	last.millis += r.HeldMS
	k.last[sequence] = last
}

// sliceProgressHeaderSize is the size of the fixed part of a journal.KindSliceProgress record:
//
//	| interval number (8) | charged milliseconds of that interval (8) | sequence name |
//
// Every checkpoint writes one such record per sequence, because recovery does not read the
// receipts before the checkpoint.
const sliceProgressHeaderSize = 2 * 8

// follow updates k from the next record of a replay.
func (k *held) follow(r journal.Record) error {
	if r.Kind == journal.KindSliceUsage {
		rec, err := receipt.Parse(r.Data)
		if err != nil {
			return fmt.Errorf("record %d: %w", r.Seq, err)
		}
		k.add(&rec)
	}
	if r.Kind == journal.KindSliceProgress && len(r.Data) > sliceProgressHeaderSize {
		k.last[string(r.Data[sliceProgressHeaderSize:])] = interval{binary.BigEndian.Uint64(r.Data), int64(binary.BigEndian.Uint64(r.Data[8:]))}
	}
	return nil
}

// noteHeld writes to the journal what is charged of each sequence.
func (b *Accountant) noteHeld() error {
	b.held.Lock()
	defer b.held.Unlock()
	for s, last := range b.held.last {
		_, err := b.journal.Append(journal.KindSliceProgress, journal.Written, func(dst []byte, _ uint64) []byte {
			for _, v := range [...]uint64{last.n, uint64(last.millis)} {
				dst = binary.BigEndian.AppendUint64(dst, v)
			}
			return append(dst, s...)
		})
		if err != nil {
			return fmt.Errorf("note held time: %w", b.check(err))
		}
	}
	return nil
}
