package call

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
	"github.com/bulkhead-ai/bulkhead/worker/internal/limits"
	"github.com/bulkhead-ai/bulkhead/worker/internal/policy"
)

// errKeyRevoked ends a running request whose key or token was revoked or suspended, or has expired.
var errKeyRevoked = &bulkhead.Error{Kind: bulkhead.Unauthenticated, Code: bulkhead.CodeKeyRevoked, Message: "The request was terminated because its credential was revoked, was suspended or has expired."}

// running holds the requests that are being served, to end them when their key or token
// becomes invalid. A response that has arrived completely by then is still delivered.
type running struct {
	mu  sync.Mutex
	all map[bulkhead.RequestID]*pass
}

// pass allows one request to continue until its key or token becomes invalid.
type pass struct {
	key    bulkhead.KeyID
	person bool // identified by a token, which is not in the policy and can only expire
	cancel context.CancelCauseFunc
	stop   func() bool // see detach; nil = the request has no idempotency key

	// Guarded by running.mu.
	until  time.Time // expiry of the key or token; zero = none
	expiry *time.Timer
}

func newRunning() *running { return &running{all: make(map[bulkhead.RequestID]*pass)} }

// enter registers the request, so that it is cancelled when its key or token becomes
// invalid. The caller must call leave when the request has ended. If the gateway has sent
// the request again after it lost the connection, enter fails unless nothing of it was
// sent to a provider.
func (q *request) enter() (leave func(), err error) {
	p := &pass{key: q.head.Key, person: q.head.User != nil}
	if q.in.IdempotencyKey == "" {
		q.ctx, p.cancel = context.WithCancelCause(q.ctx)
	} else {
		q.ctx, p.cancel, p.stop = q.detach()
	}
	r := q.h.running
	if err := r.add(q.head.Request, p); err != nil {
		p.close()
		return nil, err
	}
	leave = func() { r.leave(q.head.Request) }
	if q.head.Retried {
		k := q.key
		copied := q.view.Config.Rev == q.head.Rev && q.h.cfg.Accountant.ReplicatesIntents(limits.Scope{Project: k.Project, Env: k.Env, Account: k.Account, Key: k.ID})
		if err := q.h.cfg.Accountant.CheckResend(q.head.Request, copied); err != nil {
			leave()
			return nil, err
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	p.end(q.key.ExpiresAt)
	// A policy that arrived after identify has not been applied to this request.
	if v := q.h.current.View(); v != q.view {
		p.judge(v)
	}
	return leave, nil
}

// add fails if the request runs already: the gateway has lost the connection and sent it
// again before this process noticed.
func (r *running) add(id bulkhead.RequestID, p *pass) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.all[id] != nil {
		return accounting.ErrRunning
	}
	r.all[id] = p
	return nil
}

func (r *running) leave(id bulkhead.RequestID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.all[id]
	delete(r.all, id)
	p.end(time.Time{})
	p.close()
}

func (p *pass) close() {
	p.cancel(nil)
	if p.stop != nil {
		p.stop()
	}
}

// judge cancels every running request whose key is not valid in v.
func (r *running) judge(v *policy.View) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.all {
		p.judge(v)
	}
}

// CancelAll ends all running requests, as if their clients had left for good.
func (c *Caller) CancelAll() {
	c.running.mu.Lock()
	defer c.running.mu.Unlock()
	for _, p := range c.running.all {
		p.cancel(errClientGone)
	}
}

func (p *pass) judge(v *policy.View) {
	if p.person {
		return
	}
	k, err := v.ValidKey(p.key, time.Now())
	if err != nil {
		p.cancel(errKeyRevoked)
		return
	}
	p.end(k.ExpiresAt)
}

// end cancels the request at a new time, which replaces the earlier one; zero = never.
func (p *pass) end(at time.Time) {
	if at.Equal(p.until) {
		return
	}
	if p.expiry != nil {
		p.expiry.Stop()
	}
	p.until = at
	if !at.IsZero() {
		p.expiry = time.AfterFunc(time.Until(at), func() { p.cancel(errKeyRevoked) })
	}
}

// gone returns the reason why the request must not continue, or nil: errKeyRevoked or
// errClientGone.
func (q *request) gone() error {
	switch {
	case q.ctx.Err() == nil:
		return nil
	case errors.Is(context.Cause(q.ctx), errKeyRevoked):
		return errKeyRevoked
	}
	return errClientGone
}
