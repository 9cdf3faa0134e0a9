package accounting

import (
	"context"
	"encoding/json"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/internal/requestlog"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// maxScores is how many scores a request may be given. No limit counts them, so this bounds their room.
const maxScores = 10

// RecordScore gives a request of a project's environment a score, in place of an earlier one. When it returns
// nil, the score is as durable as a receipt. The error is a *bulkhead.Error, of kind NotFound if the log of
// that environment does not have the request.
func (b *Accountant) RecordScore(ctx context.Context, project, env string, id bulkhead.RequestID, score float64) error {
	b.scoring.Lock()
	defer b.scoring.Unlock()
	var r receipt.Record
	err := b.Query(ctx, requestlog.Filter{RequestID: id, Project: project, Env: env, Final: true, Limit: 1}, func(line []byte) error { return json.Unmarshal(line, &r) })
	switch {
	case err != nil:
		return ErrJournalUnavailable.WithCause(err)
	case r.Request == "":
		return bulkhead.NewError(bulkhead.CodeReceiptNotFound, "The log of this key's project and environment has no such request that has ended.").WithParam("request_id")
	case r.Score != nil && *r.Score == score:
		return nil
	case r.ScoreCount >= maxScores:
		return bulkhead.NewError(bulkhead.CodeInvalidValue, "The score of this request was changed too often.").WithParam("score")
	}
	note := requestlog.Note{Kind: journal.KindScore, Request: id, Data: receipt.Details{Score: &score, ScoreCount: r.ScoreCount + 1}.Encode()}
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	p, err := note.AppendTo(b.journal, journal.Replicated)
	if err == nil {
		err = b.wait(ctx, p)
	}
	if err != nil {
		return ClientError(b.check(err))
	}
	return nil
}
