package routing

import (
	"bytes"
	"cmp"
	"hash/maphash"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/worker/internal/scan"
)

const (
	// preferredTargetRank is the rank of the target to try first. It is lower than every rank that is derived from
	// a latency.
	preferredTargetRank = -1

	// latencyRatioToSwitchTarget is the fraction of the fastest target's latency that another target must
	// stay below to replace it. It keeps traffic from flapping between similar targets.
	latencyRatioToSwitchTarget = 0.8

	// requestsPerLatencyMeasurement is the number of requests after which every target of a "fastest" route
	// gets one request, so that its latency stays up to date.
	requestsPerLatencyMeasurement = 100

	// latencySmoothingDivisor sets the weight of a new sample in the moving average of a latency: the average moves
	// by 1/latencySmoothingDivisor of the difference.
	latencySmoothingDivisor = 8

	// maxTrackedConversations is the number of conversations at which the table that keeps each conversation on its
	// target is cleared.
	maxTrackedConversations = 4096
)

// Request holds the properties of a request that Rank uses.
type Request struct {
	Route  string         // name of the route
	Order  string         // the route's strategy, see manifest.Route.Order
	Key    bulkhead.KeyID // conversations of different API keys are distinct
	Stream bool
	Body   []byte
	Fields []scan.Field // top-level fields of Body
}

// routeTargetID identifies a target (a provider's model) by the name of its route and its index in that route's
// list of targets.
type routeTargetID struct {
	routeName   string
	targetIndex int
}

// latencyComparisonKey identifies a comparison of the latencies of one route's targets. Streams and unary responses
// have different latencies, so they are compared separately.
type latencyComparisonKey struct {
	route       string
	isStreaming bool
}

// fastestTargetState is the state of a route that prefers its fastest target.
type fastestTargetState struct {
	numRequests        int // number of requests so far
	fastestTargetIndex int // index of the fastest target in the route's list of targets
}

// Rank applies the route's load balancing strategy to the available candidates; Sort then orders
// them accordingly. It must be called once per request, because it advances the round robin.
func Rank[C Candidate](s *Selection, req Request, candidates []C) {
	if req.Order != manifest.Weighted && req.Order != manifest.Fastest {
		return
	}
	r := s.router
	conversation, continued := r.conversationID(req)

	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	var available []*Target
	for _, c := range candidates {
		if t := c.RoutingTarget(); s.unavailableUntilLocked(t, now).IsZero() {
			available = append(available, t)
		}
	}
	if len(available) < 2 {
		return
	}

	if req.Order == manifest.Fastest {
		r.pickFastestLocked(req, available).rank = preferredTargetRank
	} else {
		r.pickWeightedLocked(req.Route, available, conversation, continued).rank = preferredTargetRank
	}
}

// pickWeightedLocked keeps a continued conversation on its target, where the provider has cached
// the prompt. It distributes new conversations by smooth weighted round robin, which gives every
// target its exact share.
func (r *Router) pickWeightedLocked(route string, targets []*Target, conversation uint64, continued bool) *Target {
	if position, ok := r.targetByConversation[conversation]; ok && continued {
		for _, t := range targets {
			if t.Position == position {
				return t
			}
		}
	}

	var picked *Target
	var totalWeight, highestCredit int
	for _, t := range targets {
		id := routeTargetID{route, t.Position}
		weight := int(max(t.Weight, 1))
		totalWeight += weight
		r.roundRobinCredits[id] += weight
		if picked == nil || r.roundRobinCredits[id] > highestCredit {
			picked, highestCredit = t, r.roundRobinCredits[id]
		}
	}
	r.roundRobinCredits[routeTargetID{route, picked.Position}] -= totalWeight

	if len(r.targetByConversation) >= maxTrackedConversations {
		clear(r.targetByConversation)
	}
	r.targetByConversation[conversation] = picked.Position
	return picked
}

// conversationID returns a hash that is equal for all requests of a conversation. It is derived
// from the client's session ID or, without that, from the first user message. continued reports
// whether the conversation may have had earlier requests.
func (r *Router) conversationID(req Request) (id uint64, continued bool) {
	var sessionID, firstMessage []byte
	for _, f := range req.Fields {
		value := req.Body[f.Start:f.End]
		switch string(f.Key) {
		case "prompt_cache_key":
			sessionID = append(sessionID, value...)
		case "metadata": // Anthropic's clients put the ID of the session or the user here
			sessionID = append(sessionID, rawjson.Find(value, "user_id")...)
		case "messages", "input":
			continued = bytes.Contains(value, []byte(`"assistant"`))
			_ = rawjson.EachElement(value, func(message []byte) bool { // fails for a plain string, which has no messages
				firstMessage = message
				return string(rawjson.Find(message, "role")) != `"user"`
			})
		}
	}

	identity := firstMessage
	if sessionID != nil {
		identity, continued = sessionID, true
	}
	return maphash.Bytes(r.conversationHashSeed, append([]byte(req.Key), identity...)), continued
}

// pickFastestLocked ranks the targets by their average latency and returns the fastest. Once in every
// requestsPerLatencyMeasurement requests, it returns each target in turn instead, so that all latencies stay up to
// date.
func (r *Router) pickFastestLocked(req Request, targets []*Target) *Target {
	id := latencyComparisonKey{req.Route, req.Stream}
	state := r.fastestTargets[id]
	if state == nil {
		state = &fastestTargetState{}
		r.fastestTargets[id] = state
	}
	turn := state.numRequests % requestsPerLatencyMeasurement
	state.numRequests++

	fastest := targets[0]
	for _, t := range targets {
		t.rank = float64(*r.breakerLocked(t.modelBreakerID()).latency(req.Stream))
		if t.Position == state.fastestTargetIndex {
			t.rank *= latencyRatioToSwitchTarget
		}
		if t.rank < fastest.rank {
			fastest = t
		}
	}

	if turn < len(targets) {
		return targets[turn]
	}
	state.fastestTargetIndex = fastest.Position
	return fastest
}

// RecordLatency records how long t took to send a unary response, or the first event of a stream.
func (r *Router) RecordLatency(t *Target, stream bool, latency time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	average := r.breakerLocked(t.modelBreakerID()).latency(stream)
	previous := cmp.Or(*average, latency)
	*average = previous + (latency-previous)/latencySmoothingDivisor
}

// latency returns a pointer to the average latency of streams or of unary responses.
func (b *breaker) latency(stream bool) *time.Duration {
	if stream {
		return &b.streamLatency
	}
	return &b.unaryLatency
}
