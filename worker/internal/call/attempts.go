package call

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"

	"go.uber.org/zap"
)

// attempts serves an admitted request with one target after the other. It tries the
// next target only if the client has received nothing. If the failed one may have charged,
// the next attempt needs a reservation of its own.
type attempts struct {
	*request
	entry   *accounting.Admission
	targets []target
	at      int             // index of the current target
	number  int             // of the current attempt, from 1
	until   time.Time       // when the current attempt is cut for the route's promise; zero = never
	started sse.ErrorWriter // what the client has got of a stream
	reply   *reply          // nil = the client asked for a plain answer
	encoded bool            // the client asked for vectors in base64

	connect    time.Duration // longest time to connect in the current attempt
	retryAfter time.Duration // from the provider's last response; 0 = none
	unclamped  bool          // the provider refused the gateway's ceiling
	again      bool          // the last target got the request a second time; there is no third
}

// How long a connection to a provider may take, with name resolution and TLS.
const (
	connectTime      = 10 * time.Second
	connectTimeSpare = 3 * time.Second // if there is another target
)

// minPause is the shortest time before a target gets a request again.
const minPause = 100 * time.Millisecond

// run serves the request and settles its entry in the books in every case.
func (a *attempts) run() {
	defer a.survive()
	if a.doc.Stream && a.doc.Outputs() > 0 {
		a.reply = newReply(a)
		defer a.reply.end()
	}
	for {
		t := &a.targets[a.at]
		a.number++
		a.connect = connectTime
		if a.at+1 < len(a.targets) {
			a.connect = connectTimeSpare
		}
		if t.provider.Hosted {
			a.connect = t.provider.ColdStart + connectTime // the supervisor gives up first, and says why
		}
		start := time.Now()
		a.current = len(a.steps)
		a.step("attempt", t)
		f := a.try(t)
		a.observe(t, f, start)
		if f == nil {
			return
		}
		if !a.after(f) {
			a.fail(t, f)
			return
		}
		ended := a.result(t, accounting.Result{Outcome: f.outcome, Code: f.err.Code, Status: f.err.Status(), Unknown: f.unknown}, f.usage)
		if err := a.entry.NextAttempt(a.ctx, a.plan(a.targets[a.at:]), ended); err != nil {
			if err != accounting.ErrLimitExceeded {
				f = a.stopped(err)
			}
			a.fail(t, f)
			return
		}
	}
}

// after moves on to the target to try after f, and reports whether there is one. It skips those
// whose adapter does not accept the request, and those that would fail alike. If none is left, it
// may wait to try the last again, once. Answers pay for that: a provider in trouble gets no more of it.
func (a *attempts) after(f *failure) bool {
	window, overflow, late := a.targets[a.at].Context, f.err.Code == bulkhead.CodeContextLengthExceeded, f.err.Code == bulkhead.CodeLatencyExceeded
	if !f.retry && !overflow || f.began || f.usage != nil && !f.usage.estimated {
		return false
	}
	a.h.health.order(a.request, a.targets[a.at+1:])
	for i := a.at + 1; i < len(a.targets); i++ {
		t := &a.targets[i]
		alike := overflow && (window == 0 || t.Context <= window) || late && !t.Fast
		if !alike && a.translate(t, 0) == nil {
			a.at = i
			return true
		}
	}
	if overflow || f.unknown || f.usage != nil || f.err.RetryAfter > 0 || a.doc.Fields == nil || !a.until.IsZero() || a.again || !a.h.health.mayRetry() {
		return false
	}
	a.again = true
	a.step("pause", nil)
	time.Sleep(minPause + rand.N(4*minPause))
	return true
}

// survive recovers from a panic and settles the entry, so that the entry does not hold
// its reservation forever.
func (a *attempts) survive() {
	p := recover()
	if p == nil {
		return
	}
	a.h.cfg.Log.Error("request panicked", zap.String("request_id", string(a.head.Request)), zap.Any("panic", p), zap.Stack("stack"))
	ctx, cancel := background()
	defer cancel()
	// If the entry is settled already, this changes nothing.
	_, _ = a.entry.Settle(ctx, accounting.Result{Outcome: bulkhead.Failed, Code: bulkhead.CodeInternalError, Status: http.StatusInternalServerError, Unknown: true})
	a.broken = true // the client may have received a part of the response
}

// try makes one attempt. It returns nil if the request was served and its entry is
// settled. If the provider refuses a request whose only ceiling is the gateway's, try
// sends it again without: a model that cannot generate so much needs none.
func (a *attempts) try(t *target) (f *failure) {
	end := a.h.work.begin(t.provider, a.key)
	defer func() { end(f == nil || f.unknown || f.usage != nil) }()
	a.unclamped = false
	t.key, _ = a.h.health.key(t)
	f = a.send(t)
	for i := 1; i < len(t.provider.Credentials) && a.otherKey(t, f); i++ {
		f = a.send(t)
	}
	if f != nil && f.err.Kind == bulkhead.InvalidRequest && !f.began && a.onlyCeiling(t) {
		a.unclamped = true
		f = a.send(t)
	}
	return f
}

// onlyCeiling reports whether the only ceiling in t's request is the gateway's.
func (a *attempts) onlyCeiling(t *target) bool { return t.call.MaxOutput > 0 && a.doc.MaxOutput == 0 }

// send makes one attempt with the ceiling that the limits need.
func (a *attempts) send(t *target) *failure {
	if max := a.ceiling(t); max != t.call.MaxOutput || t.out == nil {
		if err := a.translate(t, max); err != nil {
			return &failure{err: bulkhead.AsError(err), outcome: bulkhead.Failed, retry: true}
		}
	}
	if a.reply != nil {
		a.reply.route(t)
	}
	ctx, cancel := context.WithCancelCause(a.ctx)
	defer cancel(nil)
	a.until = a.due(false)
	if isFast := func(t target) bool { return t.Fast }; !a.until.IsZero() && !t.Fast && slices.ContainsFunc(a.targets[a.at+1:], isFast) {
		a.until = time.Now().Add(time.Until(a.until) / 2)
	}
	watch := newWatchdog(cancel, a.silence(t), &a.until)
	defer watch.stop()
	in := &incoming{attempts: a, target: t, watch: watch}
	defer in.close()
	a.retryAfter, a.said = 0, nil
	if err := a.exchange(ctx, t, watch, in); err != nil {
		return a.classify(ctx, err, in)
	}
	return nil
}

// due returns when the answer must have ended by the route's promise, and, unless it has begun,
// when it must have begun if that is earlier; zero = there is no promise.
func (a *attempts) due(begun bool) (at time.Time) {
	d := a.route.Latency
	if first := a.route.TTFT; first > 0 && !begun && a.reply != nil && (d == 0 || first < d) {
		d = first
	}
	if d > 0 {
		at = a.start.Add(d)
	}
	return at
}

// silence returns how long the provider of t may send nothing.
func (a *attempts) silence(t *target) time.Duration {
	if a.doc.Stream {
		return cmp.Or(t.provider.Timeout, streamSilence) + t.provider.ColdStart
	}
	return cmp.Or(t.provider.Timeout, plainSilence) + t.provider.ColdStart
}

// ceiling returns the maximum of output tokens per answer that the adapter must set in
// the provider's request, or 0 for none: the limits leave more than the model generates.
// It is what they leave, of which a stream has reserved only the beginning.
func (a *attempts) ceiling(t *target) int64 {
	if a.doc.Outputs() == 0 || !a.entry.Bounded() || a.unclamped {
		return 0
	}
	left := a.entry.ReservedOutput()
	if a.doc.Stream {
		left = a.entry.MaxOutput()
	}
	most := a.mostOutput(t)
	if left /= a.doc.Outputs(); left < most || a.doc.StandardMaxOutput > 0 && a.doc.HasNonstandardMaxOutput {
		return min(left, most)
	}
	return 0
}

// reported takes in the usage that t reported for the whole answer. Tokens that were not
// visible while it flowed extend the reservation, as far as the limits leave some.
func (a *attempts) reported(t *target, u *bulkhead.Usage) {
	a.h.learned.learn(t.prompt, u.InputTokens(), time.Now())
	if a.entry.Bounded() {
		a.entry.TryExtend(u.OutputTokens())
	}
}

// exchange sends the request to the provider and passes the provider's response to in.
func (a *attempts) exchange(ctx context.Context, t *target, watch *watchdog, in *incoming) error {
	if local, ok := t.adapter.(provider.Responder); ok && t.info.Local {
		err := local.Respond(ctx, &t.call, t.out, func(status int, b []byte) error {
			if err := context.Cause(ctx); err != nil {
				return err
			}
			watch.stop() // waiting for the client does not count as the provider's silence
			defer watch.reset()
			in.status = status
			return in.data(ctx, b)
		})
		watch.stop()
		if err != nil && !errors.Is(err, errComplete) {
			return err
		}
		return in.finish(ctx, nil)
	}
	a.propagate(t)
	resp, err := a.h.cfg.Upstreams.Send(ctx, t.provider, t.key, t.info, t.out, string(a.head.Request)+"-"+strconv.Itoa(a.number), a.connect)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if a.at == len(a.targets)-1 && len(t.provider.Credentials) < 2 && resp.StatusCode == http.StatusOK && !a.onlyCeiling(t) { // else the body may be needed again, or to read the error
		a.unload()
	}
	watch.reset()
	a.retryAfter = retryAfter(resp.Header, time.Now())
	in.status, in.header = resp.StatusCode, resp.Header
	broke, err := copyBody(ctx, resp, watch, in)
	watch.stop()
	switch {
	case errors.Is(err, errComplete):
		a.h.cfg.Upstreams.Release(resp)
		broke = nil
	case err != nil:
		return err
	}
	return in.finish(ctx, broke)
}

// copyBody passes the response body to s until the transfer ends or s wants no more.
// broke is the error that ended the transfer before its end, err is that of s.
func copyBody(ctx context.Context, resp *http.Response, watch *watchdog, s sink) (broke, err error) {
	buf := getBuffer()
	defer putBuffer(buf)
	for {
		n, end := resp.Body.Read(buf[:])
		if n > 0 {
			watch.stop() // waiting for the client does not count as the provider's silence
			watch.hears(buf[:n])
			if err := s.data(ctx, buf[:n]); err != nil {
				return nil, err
			}
			watch.reset()
		}
		if end != nil {
			return ignoreEOF(end), nil
		}
	}
}

// routeHeaders sets the response headers that name the provider, the model, the number
// of attempts, a lowered token limit and the fields that the provider got otherwise.
func (a *attempts) routeHeaders(t *target) {
	h := a.header
	route := t.Provider + "/" + t.Model
	if strings.ContainsFunc(route, func(r rune) bool { return r > unicode.MaxASCII }) { // clients read such headers as Latin-1
		route = (&url.URL{Path: route}).EscapedPath()
	}
	h["X-Bulkhead-Route"] = []string{route}
	if a.view.Labels(a.key).Header {
		h["X-Bulkhead-Ai-Generated"] = []string{"true"}
	}
	h["X-Bulkhead-Attempts"] = []string{strconv.Itoa(a.number)}
	if t.call.MaxOutput > 0 {
		h["X-Bulkhead-Clamped"] = []string{"max_tokens=" + strconv.FormatInt(t.call.MaxOutput, 10)}
	}
	if delete(h, "X-Bulkhead-Changed"); t.changed != "" { // another target may have set it
		h["X-Bulkhead-Changed"] = []string{t.changed}
	}
}
