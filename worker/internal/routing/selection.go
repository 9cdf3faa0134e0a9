package routing

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// maxSkippedTargetListBytes limits the length of the list of skipped targets that Sort returns for the request log.
// Once it is reached, no more names are added.
const maxSkippedTargetListBytes = 256

// Selection is the routing state of one request. It must not be copied after its first use, and
// Release must be called when the request has ended.
type Selection struct {
	router          *Router
	keepsRouteOrder bool
	isBreakerProbe  bool // the request may be the trial request of a half-open circuit breaker
}

// NewSelection returns the routing state for a new request. If pinned is true, Sort keeps the
// route's order. That suits requests that refer to a stored object, which is most likely at the
// route's first provider.
func (r *Router) NewSelection(pinned bool) Selection {
	return Selection{router: r, keepsRouteOrder: pinned}
}

// Sort orders the candidates for the request: first the available targets by rank and position,
// then the targets in cooldown by the end of their cooldown. It returns the targets that were
// passed over because of a cooldown, as space-separated PROVIDER/MODEL pairs.
//
// If the cooldown of the first target has ended, the request becomes its prober. Other requests
// treat the target as unavailable until the probe has a result or Release is called.
func Sort[C Candidate](s *Selection, candidates []C) (skipped string) {
	if len(candidates) == 0 || s.keepsRouteOrder {
		return ""
	}
	r := s.router
	r.mu.Lock()
	defer r.mu.Unlock()

	now := time.Now()
	slices.SortFunc(candidates, func(a, b C) int {
		x, y := a.RoutingTarget(), b.RoutingTarget()
		return cmp.Or(s.unavailableUntilLocked(x, now).Compare(s.unavailableUntilLocked(y, now)), compareTargetPreference(x, y))
	})

	first := candidates[0].RoutingTarget()
	s.startProbeLocked(first, now)
	for _, c := range candidates[1:] {
		if t := c.RoutingTarget(); compareTargetPreference(t, first) < 0 && len(skipped) < maxSkippedTargetListBytes {
			skipped = strings.TrimSpace(skipped + " " + t.Provider.Name + "/" + t.Label)
		}
	}
	return skipped
}

// compareTargetPreference compares two targets without regard to their breakers.
func compareTargetPreference(x, y *Target) int {
	return cmp.Or(cmp.Compare(x.rank, y.rank), cmp.Compare(x.Position, y.Position))
}

// startProbeLocked makes this request the single trial request (prober) of those circuit breakers of t whose
// cooldown has ended and that have no prober yet.
func (s *Selection) startProbeLocked(t *Target, now time.Time) {
	for _, id := range [...]breakerID{t.modelBreakerID(), t.hostBreakerID()} {
		b := s.router.breakers[id]
		if b != nil && b.isOpen() && !now.Before(b.openUntil) && b.probingRequest == nil {
			b.probingRequest = s
			s.isBreakerProbe = true
			s.router.notifyChanged()
		}
	}
}

// unavailableUntilLocked returns the end of t's cooldown, or the zero time if t is available to
// this request.
func (s *Selection) unavailableUntilLocked(t *Target, now time.Time) (until time.Time) {
	for _, id := range [...]breakerID{t.modelBreakerID(), t.hostBreakerID()} {
		b := s.router.breakers[id]
		if b == nil {
			continue
		}
		inCooldown := now.Before(b.openUntil)
		probedByOther := b.probingRequest != nil && b.probingRequest != s
		if (inCooldown || probedByOther) && b.openUntil.After(until) {
			until = b.openUntil
		}
	}
	return until
}

// Release is called when the request ends. If the request was the trial request of a half-open circuit breaker and
// got no result, Release lets another request take over that role.
func (s *Selection) Release() {
	if !s.isBreakerProbe {
		return
	}
	r := s.router
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, b := range r.breakers {
		if b.probingRequest == s {
			b.probingRequest = nil
			r.notifyChanged()
		}
	}
}
