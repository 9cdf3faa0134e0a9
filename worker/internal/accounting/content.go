package accounting

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/internal/requestlog"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"

	"go.uber.org/zap"
)

// Content is the text of a request and of its answer, as the tenant's log has it.
type Content struct {
	Prompt, Response string
}

// MaxContentSize is the size of each of the texts of a Content in bytes.
const MaxContentSize = 64 << 10

// roomFor reports whether size bytes of texts may be logged: not if texts would then fill more than a quarter
// of the journal's quota, nor if ledger and archive are so far behind that receipts may need the room.
func (b *Accountant) roomFor(size int64) bool {
	counted, seq := b.view.texts()
	uncounted, quota := min(b.journal.BytesAfter(seq), b.logged.Load()), b.journal.Quota() // at most
	return counted+uncounted+size <= quota/4 && b.journal.BytesAfter(b.archive.covered(b)) <= quota/8*5
}

// log writes the texts of a request before its receipt, and returns the record that they begin in. It
// returns 0 if there is no room for them.
func (b *Accountant) log(request bulkhead.RequestID, c *Content) (first uint64) {
	size := int64(len(c.Prompt) + len(c.Response))
	if !b.roomFor(size) {
		return 0
	}
	b.logged.Add(size)
	p, err := (requestlog.Note{Kind: journal.KindPrompt, Request: request, Data: []byte(c.Prompt)}).AppendTo(b.journal, journal.Written)
	if err == nil {
		_, err = (requestlog.Note{Kind: journal.KindResponse, Request: request, Data: []byte(c.Response)}).AppendTo(b.journal, journal.Written)
	}
	if err != nil {
		b.cfg.Log.Warn("texts not logged", zap.String("request_id", string(request)), zap.Error(b.check(err)))
		return 0
	}
	return p.Seq
}

// reader applies retention and texts to the records of one query, which come newest first.
type reader struct {
	*Accountant
	now     time.Time
	grep    string                          // as in logbook.Filter
	content bool                            // records get their texts
	texts   map[bulkhead.RequestID]*Content // of the segment that was read last
}

// refine is logbook.Filter.Refine: it leaves out a record that has expired or lacks the phrase.
func (q *reader) refine(r *receipt.Receipt, line []byte) (_ []byte, err error) {
	keep, age := q.retention.Load().of(r), q.now.Sub(time.UnixMilli(r.SettledAt))
	var c *Content
	if age < keep.Content && (q.content || q.grep != "") {
		c, err = q.read(r, line)
	}
	has := func(text string) bool {
		return strings.Contains(requestlog.NormalizeWords(text), requestlog.NormalizeWords(q.grep))
	}
	switch {
	case err != nil, age >= keep.Log, q.grep != "" && (c == nil || !has(c.Prompt) && !has(c.Response)):
		return nil, err
	case c == nil || !q.content:
		return line, nil
	}
	return receipt.Join(line, receipt.Details{Prompt: c.Prompt, Response: c.Response}.Encode()), nil
}

// read returns the texts of the record line with receipt r, nil if the journal does not have them.
// A segment can only be read from its beginning, so read keeps the texts that it passes.
func (q *reader) read(r *receipt.Receipt, line []byte) (*Content, error) {
	first, _ := q.journal.SegmentOf(contentOf(line))
	if first == 0 {
		return nil, nil
	} else if c := q.texts[r.Request]; c != nil {
		return c, nil
	}
	q.texts = map[bulkhead.RequestID]*Content{}
	err := q.journal.Replay(first, func(rec journal.Record) error {
		switch n := requestlog.ParseNote(rec); {
		case rec.Seq >= r.Seq:
			return errEnough
		case n.Kind == journal.KindPrompt:
			q.texts[n.Request] = &Content{Prompt: string(n.Data)}
		case n.Kind == journal.KindResponse && q.texts[n.Request] != nil:
			q.texts[n.Request].Response = string(n.Data)
		}
		return nil
	})
	if err != nil && !errors.Is(err, errEnough) {
		return nil, fmt.Errorf("read texts: %w", err)
	}
	return q.texts[r.Request], nil
}

// contentOf returns receipt.Details.Content of encoded details, or of a record that has them.
func contentOf(details []byte) uint64 {
	var d struct{ Content uint64 }
	_ = json.Unmarshal(details, &d) // it fails only if there are no details
	return d.Content
}
