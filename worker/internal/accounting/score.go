package accounting

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/internal/requestlog"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// maxFeedbackScoresPerRequest is how many times a client can submit a feedback score for one request. Scores do not
// count against any rate limit or budget, so this constant bounds their disk usage.
const maxFeedbackScoresPerRequest = 10

// RecordScore sets the feedback score of a finished request, replacing any earlier score. On success, the
// score is as durable as a receipt. The error is a *bulkhead.Error, of kind NotFound if the request log has
// no such request in the given project and environment.
func (a *Accountant) RecordScore(ctx context.Context, project, env string, id bulkhead.RequestID, score float64) error {
	a.feedbackScoreMu.Lock()
	defer a.feedbackScoreMu.Unlock()

	var r receipt.Record
	filter := requestlog.Filter{RequestID: id, Project: project, Env: env, Final: true, Limit: 1}
	err := a.Query(ctx, filter, func(line []byte) error { return json.Unmarshal(line, &r) })
	switch {
	case err != nil:
		return ErrJournalUnavailable.WithCause(err)
	case r.Request == "":
		return bulkhead.CodeReceiptNotFound.Errorf("No finished request %q was found in project %q, environment %q.", id, project, env).
			WithParam("request_id")
	case r.Score != nil && *r.Score == score:
		return nil
	case r.ScoreCount >= maxFeedbackScoresPerRequest:
		return bulkhead.NewError(bulkhead.CodeInvalidValue,
			fmt.Sprintf("The score of a request can be set at most %d times.", maxFeedbackScoresPerRequest)).WithParam("score")
	}

	details := receipt.Details{Score: &score, ScoreCount: r.ScoreCount + 1}
	note := requestlog.Note{Kind: journal.KindScore, Request: id, Data: details.Encode()}
	ctx, cancel := context.WithTimeout(ctx, durabilityTimeout)
	defer cancel()
	p, err := note.AppendTo(a.journal, journal.Replicated)
	if err == nil {
		err = a.waitDurable(ctx, p)
	}
	if err != nil {
		return ClientError(a.signalIfJournalFailed(err))
	}
	return nil
}
