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

// Content holds the texts of a request and its response for the request log.
type Content struct {
	Prompt, Response string
}

// MaxContentSize is the maximum size of each text of a Content, in bytes.
const MaxContentSize = 64 << 10

// hasSpaceToLogPromptAndResponse reports whether size more bytes of prompts and responses may be logged. They may fill
// at most a quarter of the journal's disk quota. They are also dropped if the ledger or the archive is so far behind
// that the journal may need the space for receipts.
func (a *Accountant) hasSpaceToLogPromptAndResponse(size int64) bool {
	indexed, seq := a.requestLogIndexer.contentSize()
	// Upper bound of the logged bytes that the request log has not counted yet.
	unindexed := min(a.journal.BytesAfter(seq), a.loggedContentBytes.Load())
	quota := a.journal.Quota()
	return indexed+unindexed+size <= quota/4 && a.journal.BytesAfter(a.lastDeletableRecordSeq()) <= quota/8*5
}

// logPromptAndResponse appends the prompt and response of a request to the journal, ahead of its receipt. It returns
// the sequence number of the prompt's record, or 0 if they could not be logged.
func (a *Accountant) logPromptAndResponse(request bulkhead.RequestID, c *Content) (first uint64) {
	size := int64(len(c.Prompt) + len(c.Response))
	if !a.hasSpaceToLogPromptAndResponse(size) {
		return 0
	}
	a.loggedContentBytes.Add(size)

	prompt := requestlog.Note{Kind: journal.KindPrompt, Request: request, Data: []byte(c.Prompt)}
	response := requestlog.Note{Kind: journal.KindResponse, Request: request, Data: []byte(c.Response)}
	p, err := prompt.AppendTo(a.journal, journal.Written)
	if err == nil {
		_, err = response.AppendTo(a.journal, journal.Written)
	}
	if err != nil {
		a.cfg.Log.Warn("failed to log the prompt and response", zap.String("request_id", string(request)),
			zap.Error(a.signalIfJournalFailed(err)))
		return 0
	}
	return p.Seq
}

// logQueryPostProcessor post-processes the results of one request log query. It hides what has outlived its retention
// period, and searches or attaches the logged prompts and responses.
type logQueryPostProcessor struct {
	accountant     *Accountant
	now            time.Time
	searchPhrase   string // see requestlog.Filter.Grep
	includeContent bool   // attach the logged prompt and response to each result
	// Prompts and responses of the journal segment that was read last.
	contentByRequest map[bulkhead.RequestID]*Content
}

// filterAndAttachContent implements requestlog.Filter.Refine. It omits a record that has expired or whose texts lack
// the search phrase.
func (q *logQueryPostProcessor) filterAndAttachContent(r *receipt.Receipt, line []byte) ([]byte, error) {
	retention := q.accountant.retention.Load().lookup(r)
	age := q.now.Sub(time.UnixMilli(r.SettledAt))
	if age >= retention.Log {
		return nil, nil
	}

	var c *Content
	if age < retention.Content && (q.includeContent || q.searchPhrase != "") {
		var err error
		if c, err = q.readContent(r, line); err != nil {
			return nil, err
		}
	}

	if q.searchPhrase != "" && (c == nil || !c.contains(q.searchPhrase)) {
		return nil, nil
	}
	if c == nil || !q.includeContent {
		return line, nil
	}
	return receipt.Join(line, receipt.Details{Prompt: c.Prompt, Response: c.Response}.Encode()), nil
}

// contains reports whether the prompt or the response contains the words of phrase in order.
func (c *Content) contains(phrase string) bool {
	words := requestlog.NormalizeWords(phrase)
	return strings.Contains(requestlog.NormalizeWords(c.Prompt), words) ||
		strings.Contains(requestlog.NormalizeWords(c.Response), words)
}

// readContent returns the logged prompt and response of a request, or nil if the journal does not have them. line
// is the request's entry in the request log, and r its receipt. A journal segment can only be read from its start,
// and a query goes from newest to oldest, so readContent caches all texts that it passes.
func (q *logQueryPostProcessor) readContent(r *receipt.Receipt, line []byte) (*Content, error) {
	first, _ := q.accountant.journal.SegmentOf(loggedPromptSeqOf(line))
	if first == 0 {
		return nil, nil
	}
	if c := q.contentByRequest[r.Request]; c != nil {
		return c, nil
	}

	q.contentByRequest = map[bulkhead.RequestID]*Content{}
	err := q.accountant.journal.Replay(first, func(rec journal.Record) error {
		note := requestlog.ParseNote(rec)
		switch {
		case rec.Seq >= r.Seq:
			return errStopReplay
		case note.Kind == journal.KindPrompt:
			q.contentByRequest[note.Request] = &Content{Prompt: string(note.Data)}
		case note.Kind == journal.KindResponse && q.contentByRequest[note.Request] != nil:
			q.contentByRequest[note.Request].Response = string(note.Data)
		}
		return nil
	})
	if err != nil && !errors.Is(err, errStopReplay) {
		return nil, fmt.Errorf("read logged content: %w", err)
	}
	return q.contentByRequest[r.Request], nil
}

// loggedPromptSeqOf returns the journal sequence number of a request's logged prompt (receipt.Details.ContentSeq),
// given the request's JSON-encoded details or its request log entry.
func loggedPromptSeqOf(details []byte) uint64 {
	var f struct{ Content uint64 }
	_ = json.Unmarshal(details, &f) // fails only if details is empty
	return f.Content
}
