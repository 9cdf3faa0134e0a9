package call

import (
	"context"
	"net/http"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
	"github.com/bulkhead-ai/bulkhead/worker/internal/idempotency"
)

// timeoutAfterDisconnect is how long a request with an idempotency key may continue after its client has
// disconnected.
const timeoutAfterDisconnect = 10 * time.Minute

// replayIdempotent responds with the stored response if an earlier request had the same idempotency
// key. Otherwise it claims the key in req.idempotencyClaim and arranges for the response to be stored.
func replayIdempotent(req *request) error {
	header := req.in.IdempotencyKey
	if header == "" || req.endpointSpec.Free {
		return nil
	}
	key, err := idempotency.NewKey(header, req.key, req.in.Endpoint, req.body.data)
	if err != nil {
		return err
	}
	cipher, err := idempotency.NewCipher(header, req.body.data)
	if err != nil {
		return err
	}

	claim, stored, err := req.caller.cfg.Accountant.ClaimIdempotencyKey(req.ctx, key, req.in.Meta.Request)
	if err != nil {
		return err
	}
	if stored != nil {
		req.logDetails.ReplayOf = stored.Request
		replay := response{contentType: stored.ContentType, body: cipher.Decrypt(stored.Body)}
		return req.respond(replay, http.Header{"Idempotent-Replayed": {"true"}})
	}

	req.idempotencyClaim = claim
	if req.configView.LogsUsageOnly(req.key.Project, req.key.Env) {
		return nil
	}
	req.observeResponse(func(resp response, result *accounting.Result) {
		result.Response = &idempotency.Response{ContentType: resp.contentType, Body: resp.body}
		if req.maskingSession.HasMaskedValues() {
			result.Response.Body = cipher.Encrypt(resp.body)
		}
	})
	return nil
}

// detachedContext returns the context for a request with an idempotency key. If the client disconnects after
// the request was admitted, the context stays alive for timeoutAfterDisconnect, so that a retry finds the
// complete response. The caller must call cancel when the request has ended.
func (req *request) detachedContext() (ctx context.Context, cancel context.CancelCauseFunc) {
	ctx, cancelDetached := context.WithCancelCause(context.WithoutCancel(req.ctx))
	stopWatching := context.AfterFunc(req.ctx, func() {
		if !req.out.survivesDisconnect.Load() {
			cancelDetached(errDisconnected)
			return
		}
		timer := time.AfterFunc(timeoutAfterDisconnect, func() { cancelDetached(errDisconnected) })
		context.AfterFunc(ctx, func() { timer.Stop() })
	})
	return ctx, func(cause error) {
		cancelDetached(cause)
		stopWatching()
	}
}
