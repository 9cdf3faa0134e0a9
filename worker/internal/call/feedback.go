package call

import (
	"context"
	"encoding/json"
	"io"
	"math"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
)

// Feedback is the body of POST /v1/feedback, and of its answer.
type Feedback struct {
	RequestID string   `json:"request_id"` // x-request-id of an answer
	Score     *float64 `json:"score"`      // from -1 to 1
}

// maxFeedback is the longest body of a Feedback in bytes.
const maxFeedback = 4 << 10

// Feedback records the score in the body of r for an earlier request of the sender's project and
// environment. It costs nothing, so it is not metered and leaves no receipt.
func (c *Caller) Feedback(ctx context.Context, r Request) (f Feedback, err error) {
	q := c.request(ctx, r, nil)
	if err := q.identify(); err != nil {
		return f, err
	}
	if q.head.Retried && r.ContentLength == 0 {
		return f, accounting.ErrNotExecuted // the gateway did not keep the body
	}
	if body, err := io.ReadAll(io.LimitReader(r.Body, maxFeedback)); err != nil || json.Unmarshal(body, &f) != nil {
		return f, bulkhead.NewError(bulkhead.CodeInvalidValue, `The body must be JSON of at most 4 KiB, such as {"request_id":"req_...","score":1}.`)
	}
	id, err := bulkhead.ParseRequestID(f.RequestID)
	if err != nil {
		return f, bulkhead.NewError(bulkhead.CodeInvalidValue, "request_id must be the x-request-id of an answer.").WithParam("request_id")
	}
	if f.Score == nil || math.Abs(*f.Score) > 1 {
		return f, bulkhead.NewError(bulkhead.CodeInvalidValue, "score must be a number from -1 to 1.").WithParam("score")
	}
	return f, c.cfg.Accountant.RecordScore(ctx, q.key.Project, q.key.Env, id, *f.Score)
}
