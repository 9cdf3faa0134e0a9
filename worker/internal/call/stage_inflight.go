package call

import (
	"context"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
	"github.com/bulkhead-ai/bulkhead/worker/internal/policy"
)

// errKeyRevoked ends a running request whose key or token has become invalid.
var errKeyRevoked = &bulkhead.Error{
	Kind:    bulkhead.Unauthenticated,
	Code:    bulkhead.CodeKeyRevoked,
	Message: "The request was terminated. " + bulkhead.CodeKeyRevoked.Message(),
}

// registerInflight replaces req.ctx with a context that is canceled when the request's key becomes
// invalid. If the gateway has resent the request after losing its connection to the worker, the
// stage rejects it unless the first try certainly did not reach a provider.
func registerInflight(req *request) error {
	entry := &inflightRequest{key: req.in.Meta.Key, isUserToken: req.in.Meta.User != nil}
	if req.in.IdempotencyKey == "" {
		req.ctx, entry.cancel = context.WithCancelCause(req.ctx)
	} else {
		req.ctx, entry.cancel = req.detachedContext()
	}

	inflight := &req.caller.inflight
	if !inflight.add(req.in.Meta.Request, entry) {
		entry.cancel(nil)
		// The gateway resent the request before the worker noticed that the first try's connection was lost.
		return accounting.ErrRunning
	}
	req.onEnd(unregisterInflight)

	inflight.mu.Lock()
	entry.setExpiry(req.key.ExpiresAt)
	if latest := req.caller.policies.View(); latest != req.configView {
		// The key may have been revoked by a configuration that arrived just before the request was registered.
		entry.revalidate(latest)
	}
	inflight.mu.Unlock()

	if req.in.Meta.Retried {
		return req.checkResend()
	}
	return nil
}

func unregisterInflight(req *request) { req.caller.inflight.remove(req.in.Meta.Request) }

// checkResend returns an error unless a request that the gateway has resent can be executed.
func (req *request) checkResend() error {
	accountant := req.caller.cfg.Accountant
	intentsReplicated := req.configView.Config.Rev == req.in.Meta.Rev && accountant.ReplicatesIntents(req.limitScope())
	if err := accountant.CheckResend(req.in.Meta.Request, intentsReplicated); err != nil {
		return err
	}
	if req.in.ContentLength == 0 && !req.in.Endpoint.HasID() {
		// The gateway resent the request without its body, only to learn whether the first try ran.
		return accounting.ErrNotExecuted
	}
	return nil
}

// inflightRequests tracks the running requests, in order to cancel them when their key or token
// becomes invalid. A response that has already arrived completely is still delivered. The zero
// value is ready for use.
type inflightRequests struct {
	mu   sync.Mutex
	byID map[bulkhead.RequestID]*inflightRequest
}

// inflightRequest is the entry of one request in inflightRequests.
type inflightRequest struct {
	key bulkhead.KeyID
	// isUserToken is true for a user's token, which is not in the configuration and can only expire.
	isUserToken bool
	cancel      context.CancelCauseFunc

	// These fields are guarded by inflightRequests.mu.
	expiresAt   time.Time // zero if the key never expires
	expiryTimer *time.Timer
}

// add registers a request. It returns false if a request with the same ID is running.
func (r *inflightRequests) add(id bulkhead.RequestID, entry *inflightRequest) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byID[id] != nil {
		return false
	}
	if r.byID == nil {
		r.byID = map[bulkhead.RequestID]*inflightRequest{}
	}
	r.byID[id] = entry
	return true
}

// remove unregisters a request and releases its context.
func (r *inflightRequests) remove(id bulkhead.RequestID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	entry := r.byID[id]
	delete(r.byID, id)
	entry.setExpiry(time.Time{})
	entry.cancel(nil)
}

// revalidateAll cancels every request whose key is not valid in view.
func (r *inflightRequests) revalidateAll(view *policy.View) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, entry := range r.byID {
		entry.revalidate(view)
	}
}

func (r *inflightRequests) cancelAll(cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, entry := range r.byID {
		entry.cancel(cause)
	}
}

// revalidate cancels the request if its key is not valid in view, and otherwise updates its expiry.
func (e *inflightRequest) revalidate(view *policy.View) {
	if e.isUserToken {
		return
	}
	key, err := view.ValidKey(e.key, time.Now())
	if err != nil {
		e.cancel(errKeyRevoked)
		return
	}
	e.setExpiry(key.ExpiresAt)
}

// setExpiry reschedules the cancellation of the request. The zero time means never.
func (e *inflightRequest) setExpiry(at time.Time) {
	if at.Equal(e.expiresAt) {
		return
	}
	if e.expiryTimer != nil {
		e.expiryTimer.Stop()
	}
	e.expiresAt = at
	if !at.IsZero() {
		e.expiryTimer = time.AfterFunc(time.Until(at), func() { e.cancel(errKeyRevoked) })
	}
}
