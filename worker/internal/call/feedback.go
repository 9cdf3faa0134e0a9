package call

import (
	"context"
	"encoding/json"
	"io"
	"math"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
)

// maxFeedbackBytes is the size of the largest feedback body.
const maxFeedbackBytes = 4 << 10

// Feedback is the request and response body of POST /v1/feedback.
type Feedback struct {
	RequestID string   `json:"request_id"` // the x-request-id of the rated response
	Score     *float64 `json:"score"`      // from -1 to 1
}

// Feedback records a score for an earlier request of the sender's project and environment. The
// request is not metered and leaves no receipt.
func (c *Caller) Feedback(ctx context.Context, in Request) (Feedback, error) {
	req := c.newRequest(ctx, in, nil)
	if err := authenticate(req); err != nil {
		return Feedback{}, err
	}
	if in.Meta.Retried && in.ContentLength == 0 {
		// The gateway resent the request after a lost connection, but had not kept its body.
		return Feedback{}, accounting.ErrNotExecuted
	}

	var feedback Feedback
	body, err := io.ReadAll(io.LimitReader(in.Body, maxFeedbackBytes))
	if err != nil || json.Unmarshal(body, &feedback) != nil {
		return Feedback{}, invalidValue("", `The body must be JSON of at most 4 KiB, such as {"request_id":"req_...","score":1}.`)
	}
	id, err := bulkhead.ParseRequestID(feedback.RequestID)
	if err != nil {
		return Feedback{}, invalidValue("request_id", `Field "request_id" must be the x-request-id of a response.`)
	}
	if feedback.Score == nil || math.Abs(*feedback.Score) > 1 {
		return Feedback{}, invalidValue("score", `Field "score" must be a number from -1 to 1.`)
	}
	return feedback, c.cfg.Accountant.RecordScore(ctx, req.key.Project, req.key.Env, id, *feedback.Score)
}

func invalidValue(param, message string) error {
	return bulkhead.NewError(bulkhead.CodeInvalidValue, message).WithParam(param)
}
