package call

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// How long a target rests after a failure. Each further failure doubles the rest.
const (
	minRest = 5 * time.Second
	maxRest = 5 * time.Minute
	// restPerLoss is how much longer than the failed attempt a rest is at least. So
	// probes of a dead target take a small part of the time, however slowly it fails.
	restPerLoss = 10
	// leastPatience is how long a client must have waited in vain for its leaving to say
	// something about a target.
	leastPatience = 5 * time.Second
)

// health remembers which targets have failed, so that a dead one costs one request and
// not each. A target that failed rests: requests try it after all others. Later one
// request probes it, and the result tells whether it serves again or rests for longer.
// health is safe for concurrent use.
type health struct {
	mu      sync.Mutex
	targets map[targetID]*condition
	counts  map[turn]int   // weighted routes: what a target has left of its share; those by speed: their requests
	talks   map[uint64]int // weighted routes: the place of the target that has a conversation
	fastest map[turn]int   // place of the fastest target
	answers int            // those that have not paid for a retry
	changed chan struct{}  // has a value if status has news
	turn    int            // counts attempts, so that keys take turns
}

// targetID names a provider's model or, without a model, the provider's host.
type targetID struct{ provider, url, model string }

// condition is the state of a target or a host. If until is zero, it serves.
type condition struct {
	until    time.Time              // the end of its rest
	since    time.Time              // the beginning of its rest
	rest     time.Duration          // the length of its rest
	prober   *request               // tries it after its rest; nil = nobody
	heard    time.Time              // when it last answered
	paces    map[bool]time.Duration // average time to the beginning of plain answers, and of streams
	failures uint64
	overruns uint64
}

func newHealth() *health {
	return &health{targets: map[targetID]*condition{}, counts: map[turn]int{}, talks: map[uint64]int{}, fastest: map[turn]int{}, changed: make(chan struct{}, 1)}
}

func (t *target) id() targetID {
	return targetID{t.Provider, t.provider.BaseURL, cmp.Or(t.pattern, t.Model)}
}
func (t *target) host() targetID { return targetID{t.Provider, t.provider.BaseURL, ""} }

// order sorts the targets that q may try: first those that serve, in the route's order,
// then those that rest, by the end of their rest. It returns the resting ones that the
// route has before the first, as in receipt.Details.
//
// If the first one's rest is over, q becomes the request that probes it. Until release,
// other requests treat it as resting.
func (h *health) order(q *request, targets []target) (passedOver string) {
	if len(targets) == 0 || q.doc.StoredObjectField != "" {
		return "" // what a provider stores is most likely with the route's first
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	slices.SortFunc(targets, func(x, y target) int {
		return cmp.Or(h.busyUntil(q, &x, now).Compare(h.busyUntil(q, &y, now)), cmp.Compare(x.rank, y.rank), x.place-y.place)
	})
	for _, id := range [...]targetID{targets[0].id(), targets[0].host()} {
		if c := h.targets[id]; c != nil && !c.until.IsZero() && !now.Before(c.until) && c.prober == nil {
			c.prober, q.probes = q, true
			h.news()
		}
	}
	for _, t := range targets[1:] {
		if cmp.Or(cmp.Compare(t.rank, targets[0].rank), t.place-targets[0].place) < 0 && len(passedOver) < maxPassedOver {
			passedOver = strings.TrimSpace(passedOver + " " + t.Provider + "/" + t.Model)
		}
	}
	return passedOver
}

// maxPassedOver is the length in bytes from which order returns no more targets.
const maxPassedOver = 256

// busyUntil returns when the rest of a target ends, or the zero time if q may try it in
// its turn. h.mu is held.
func (h *health) busyUntil(q *request, t *target, now time.Time) (until time.Time) {
	for _, id := range [...]targetID{t.id(), t.host()} {
		c := h.targets[id]
		if c == nil || !now.Before(c.until) && (c.prober == nil || c.prober == q) {
			continue
		}
		if c.until.After(until) {
			until = c.until
		}
	}
	return until
}

// release lets other requests probe what q has not finished to probe.
func (h *health) release(q *request) {
	if !q.probes {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.targets {
		if c.prober == q {
			c.prober = nil
			h.news()
		}
	}
}

// answered records that a target has answered an attempt that began at start.
func (h *health) answered(t *target, start time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.answers = min(h.answers+1, answersPerRetry*mostRetries)
	for _, c := range [...]*condition{h.of(t.id()), h.targets[t.host()], h.targets[keyID(t.provider, t.key)]} {
		if c == nil {
			continue
		}
		c.heard = time.Now()
		if !c.until.IsZero() && !start.Before(c.since) {
			c.until, c.since, c.rest, c.prober = time.Time{}, time.Time{}, 0, nil
			h.news()
		}
	}
}

// failed records that an attempt that began at start has failed. unreachable means that
// the provider did not take the request, which concerns all its models.
func (h *health) failed(t *target, unreachable bool, start time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.of(t.id())
	c.failures++
	h.news()
	if unreachable {
		c = h.of(t.host())
	}
	c.fail(start, restPerLoss*time.Since(start))
}

// abandoned records that a client has left an attempt that began at start, before any
// byte of its answer came. If that was after patience and nobody has had an answer since, the
// target may be silent.
func (h *health) abandoned(t *target, start time.Time, patience time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if c := h.of(t.id()); time.Since(start) >= patience && c.heard.Before(start) {
		c.failures++
		h.news()
		c.fail(start, minRest)
	}
}

// fail begins a rest of at least the given length, unless the failed attempt began before
// the failure that caused the present rest.
func (c *condition) fail(start time.Time, least time.Duration) {
	if start.Before(c.since) {
		return
	}
	c.rest = min(max(2*c.rest, least, minRest), maxRest)
	c.since, c.prober = time.Now(), nil
	c.until = c.since.Add(c.rest - rand.N(c.rest/5)) // so that tenants do not probe at the same moment
}

// limited records that a target or a key can serve nothing for a while.
func (h *health) limited(id targetID, wait time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.of(id)
	c.since, c.prober = time.Now(), nil
	c.until = c.since.Add(wait)
	h.news()
}

// overran records that a target charged more than was reserved.
func (h *health) overran(t *target) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.of(t.id()).overruns++
	h.news()
}

// of returns the condition with the given id. h.mu is held.
func (h *health) of(id targetID) *condition {
	c := h.targets[id]
	if c == nil {
		c = &condition{paces: map[bool]time.Duration{}}
		h.targets[id] = c
		h.news()
	}
	return c
}

func (h *health) news() {
	select {
	case h.changed <- struct{}{}:
	default:
	}
}

// keep forgets all targets that p does not have.
func (h *health) keep(p *control.TenantConfig) {
	urls, known := map[string]string{}, map[targetID]bool{}
	for _, pr := range p.Providers {
		urls[pr.Name] = pr.BaseURL
		known[targetID{pr.Name, pr.BaseURL, ""}] = true
		for i := range pr.Credentials {
			known[keyID(&pr, i)] = true
		}
	}
	for _, route := range p.Routes {
		for _, t := range route.Targets {
			known[targetID{t.Provider, urls[t.Provider], t.Model}] = true
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	clear(h.counts) // places may have changed
	clear(h.talks)
	clear(h.fastest)
	maps.DeleteFunc(h.targets, func(id targetID, _ *condition) bool { return !known[id] })
	h.news()
}

// status returns the states of all targets that were used, at most control.MaxTargets.
func (h *health) status() []control.TargetStatus {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := make([]control.TargetStatus, 0, len(h.targets))
	for id, c := range h.targets {
		if id.model == "" {
			continue
		}
		s := control.TargetStatus{Provider: id.provider, Model: id.model, State: c.state(), Failures: c.failures, Overruns: c.overruns}
		if host := h.targets[targetID{id.provider, id.url, ""}]; host != nil && s.State != control.TargetCooldown && host.state() != control.TargetServing {
			s.State = host.state()
		}
		out = append(out, s)
	}
	slices.SortFunc(out, func(x, y control.TargetStatus) int {
		if serves := x.State == control.TargetServing; serves != (y.State == control.TargetServing) {
			if serves {
				return 1
			}
			return -1
		}
		return cmp.Or(strings.Compare(x.Provider, y.Provider), strings.Compare(x.Model, y.Model))
	})
	return out[:min(len(out), control.MaxTargets)]
}

func (c *condition) state() control.TargetState {
	switch {
	case c.until.IsZero():
		return control.TargetServing
	case c.prober != nil:
		return control.TargetProbing
	}
	return control.TargetCooldown
}
