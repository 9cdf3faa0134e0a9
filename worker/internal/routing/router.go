// Package routing decides in which order a request tries the targets of its route, and with which
// of a provider's credentials.
//
// Rank applies the route's strategy (ordered, weighted or fastest), and Sort moves targets whose
// circuit breaker is open to the end. A breaker opens after a single failure, so a dead target
// delays one request instead of every request. An open target is still tried as a last resort.
// When its cooldown has ended, one request probes it; the result closes the breaker or doubles
// the cooldown.
//
// All state is in memory and belongs to one tenant's worker, so a tenant's failures never affect
// the routing of another tenant.
package routing

import (
	"cmp"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Target is a provider's model that may serve a request.
type Target struct {
	Provider *control.Provider
	// Model is the model as the route spells it. A wildcard is not expanded, so that clients
	// cannot create any number of breakers.
	Model      string
	Label      string // model name for the request log, with the wildcard expanded
	Position   int    // index in the route's list of targets
	Weight     int64  // share of new conversations on a weighted route; 0 means 1
	Credential int    // index into Provider.Credentials; set by SelectCredential

	rank float64 // set by Rank; lower ranks are tried first
}

// Candidate is the caller's own representation of a target, which Rank and Sort work on.
type Candidate interface {
	RoutingTarget() *Target
}

// Router holds the circuit breakers and load balancing state of a tenant. It is safe for
// concurrent use.
type Router struct {
	notifyChanged        func()
	conversationHashSeed maphash.Seed

	mu       sync.Mutex
	breakers map[breakerID]*breaker
	// roundRobinCredits holds the smooth weighted round-robin counter of each target of a weighted route.
	roundRobinCredits map[routeTargetID]int
	// targetByConversation maps a conversation's hash to the position of the target that serves it.
	targetByConversation map[uint64]int
	// fastestTargets holds the state of the routes that prefer the fastest target.
	fastestTargets map[latencyComparisonKey]*fastestTargetState
	// retryBudget counts successful responses that have not been spent on retries.
	retryBudget int
	// credentialRotationCounter increases with every selection, so that credentials are used in rotation.
	credentialRotationCounter int
}

// NewRouter returns a Router whose breakers are all closed. It calls notifyChanged whenever the
// result of Status may have changed. notifyChanged must not block or call the Router.
func NewRouter(notifyChanged func()) *Router {
	return &Router{
		notifyChanged:        notifyChanged,
		conversationHashSeed: maphash.MakeSeed(),
		breakers:             map[breakerID]*breaker{},
		roundRobinCredits:    map[routeTargetID]int{},
		targetByConversation: map[uint64]int{},
		fastestTargets:       map[latencyComparisonKey]*fastestTargetState{},
	}
}

// SetTenantConfig drops the breakers of all targets, hosts and credentials that are not in config.
// It also resets load balancing, because the positions of targets may have changed.
func (r *Router) SetTenantConfig(config *control.TenantConfig) {
	baseURLs := map[string]string{}
	configured := map[breakerID]bool{}
	for i := range config.Providers {
		p := &config.Providers[i]
		baseURLs[p.Name] = p.BaseURL
		configured[breakerID{provider: p.Name, baseURL: p.BaseURL}] = true
		for credential := range p.Credentials {
			configured[credentialBreakerID(p, credential)] = true
		}
	}
	for _, route := range config.Routes {
		for _, t := range route.Targets {
			configured[breakerID{provider: t.Provider, baseURL: baseURLs[t.Provider], model: t.Model}] = true
		}
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.roundRobinCredits)
	clear(r.targetByConversation)
	clear(r.fastestTargets)
	maps.DeleteFunc(r.breakers, func(id breakerID, _ *breaker) bool { return !configured[id] })
	r.notifyChanged()
}

// Status returns the states of at most control.MaxTargets targets that have been used. Targets
// with an open breaker come first.
func (r *Router) Status() []control.TargetStatus {
	r.mu.Lock()
	defer r.mu.Unlock()

	statuses := make([]control.TargetStatus, 0, len(r.breakers))
	for id, b := range r.breakers {
		if id.model == "" {
			continue // a host's state is reported as part of its targets' states
		}
		state := b.state()
		host := r.breakers[breakerID{provider: id.provider, baseURL: id.baseURL}]
		if host != nil && host.isOpen() && state != control.TargetCooldown {
			state = host.state()
		}
		statuses = append(statuses, control.TargetStatus{
			Provider: id.provider,
			Model:    id.model,
			State:    state,
			Failures: b.failures,
			Overruns: b.costOverruns,
		})
	}
	slices.SortFunc(statuses, compareTargetStatus)
	return statuses[:min(len(statuses), control.MaxTargets)]
}

// compareTargetStatus sorts targets with an open circuit breaker before healthy ones, and otherwise by name.
func compareTargetStatus(x, y control.TargetStatus) int {
	xServing, yServing := x.State == control.TargetServing, y.State == control.TargetServing
	switch {
	case xServing && !yServing:
		return 1
	case yServing && !xServing:
		return -1
	}
	return cmp.Or(strings.Compare(x.Provider, y.Provider), strings.Compare(x.Model, y.Model))
}
