package call

import (
	"net/http"
	"slices"
	"sync"
	"time"
)

// reply is the event stream to a client that asked for one. It lasts for all attempts:
// until the first event, another target may still answer. Its methods are safe for
// concurrent use; send, hold and end belong to the goroutine of the request.
type reply struct {
	*attempts

	mu       sync.Mutex // also guards header until the response has begun
	timer    *time.Timer
	begun    bool   // the response headers are sent
	answered bool   // the client has received an event
	ended    bool   // nothing is written any more
	held     []byte // events before the first text
	first    time.Duration
}

func newReply(a *attempts) *reply {
	r := &reply{attempts: a}
	r.mu.Lock() // the timer may fire at once
	defer r.mu.Unlock()
	r.timer = time.AfterFunc(a.h.cfg.KeepAlive, r.keepAlive)
	return r
}

// keepAlive sends a comment to the client while the stream is silent, also before the
// first token. If events are held, it sends these.
func (r *reply) keepAlive() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		return
	}
	if len(r.held) > 0 {
		_ = r.write(nil) // an error means that the client has disconnected, which ends the request's context
		return
	}
	r.begin()
	r.out.Write(keepAlive)
	r.timer.Reset(r.h.cfg.KeepAlive)
}

var keepAlive = []byte(": keep-alive\n\n")

// begin sends the response headers, once. The caller holds mu.
func (r *reply) begin() {
	if r.begun {
		return
	}
	r.begun = true
	r.rateHeaders()
	h := r.header
	h["Content-Type"] = []string{eventStream}
	h["Cache-Control"] = []string{"no-cache"}
	h["X-Accel-Buffering"] = []string{"no"}
	r.out.WriteHeader(http.StatusOK, h)
}

// route names the target of the next attempt in the response headers, if they are not
// sent yet.
func (r *reply) route(t *target) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.begun {
		r.routeHeaders(t)
	}
}

const eventStream = "text/event-stream; charset=utf-8"

// completed returns b, which completes the answer, after the events that are held.
func (r *reply) completed(b []byte) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Concat(r.held, b)
}

// hold keeps whole events back until send or keepAlive. They are lost if the attempt
// fails. It returns false if they would be more than maxHeld.
func (r *reply) hold(b []byte) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.held)+len(b) > maxHeld {
		return false
	}
	r.held = append(r.held, b...)
	return true
}

// send writes whole events to the client, after those that are held.
func (r *reply) send(b []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.write(b)
}

func (r *reply) write(b []byte) error {
	if len(r.held) > 0 {
		b = append(r.held, b...)
		r.held = nil
	}
	r.begin()
	r.answered = true
	if _, err := r.out.Write(b); err != nil {
		return errClientGone
	}
	r.started.Observe(b)
	if r.first == 0 {
		r.first = time.Since(r.start)
	}
	r.timer.Reset(r.h.cfg.KeepAlive)
	return nil
}

// drop forgets the events of a failed attempt that are held. It reports whether the
// client has received others.
func (r *reply) drop() (answered bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.held = nil
	return r.answered
}

// end stops keepAlive. It reports whether the response headers are sent.
func (r *reply) end() (begun bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended = true
	r.timer.Stop()
	return r.begun
}
