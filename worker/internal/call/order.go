package call

import (
	"bytes"
	"cmp"
	"hash/maphash"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

const (
	lead            = 0.8 // part of the fastest target's time that another one must stay below to take its place
	measureEvery    = 100 // requests for a route until each target gets one again, to be measured
	answersPerRetry = 10  // answers that pay for a request that is sent to the same target again
	mostRetries     = 10  // of those that may follow each other
)

// turn names a route, for plain answers or streams, and the place of a target in it.
type turn struct {
	route  string
	stream bool
	place  int
}

// rank sets the ranks of the targets, by which order sorts those that serve. It is called once
// for each request.
func (h *health) rank(q *request, targets []target) {
	if q.route.Order != manifest.Weighted && q.route.Order != manifest.Fastest {
		return
	}
	talk, goesOn := q.conversation()
	h.mu.Lock()
	defer h.mu.Unlock()
	var serving []*target
	for i := range targets {
		if h.busyUntil(q, &targets[i], time.Now()).IsZero() {
			serving = append(serving, &targets[i])
		}
	}
	switch {
	case len(serving) < 2:
	case q.route.Order == manifest.Fastest:
		h.race(q, serving).rank = -1
	default:
		h.share(q, serving, talk, goesOn).rank = -1
	}
}

// share returns the target that has a conversation that goes on, else the one whose turn it
// is: of any number of new conversations each target gets its exact share.
func (h *health) share(q *request, serving []*target, talk uint64, goesOn bool) (next *target) {
	for _, t := range serving {
		if place, ok := h.talks[talk]; ok && goesOn && place == t.place {
			return t
		}
	}
	total, most := 0, 0
	for _, t := range serving {
		weight, id := int(max(t.Weight, 1)), turn{route: q.route.Name, place: t.place}
		total += weight
		if h.counts[id] += weight; next == nil || h.counts[id] > most {
			next, most = t, h.counts[id]
		}
	}
	h.counts[turn{route: q.route.Name, place: next.place}] -= total
	if len(h.talks) >= learnedSize {
		clear(h.talks)
	}
	h.talks[talk] = next.place
	return next
}

// conversation returns a hash that the requests of one conversation have in common: that of the
// client's own id, else of the user's first message. goesOn says that it may have begun earlier.
func (q *request) conversation() (id uint64, goesOn bool) {
	var named, first []byte
	for _, f := range q.doc.Fields {
		switch value := q.body[f.Start:f.End]; string(f.Key) {
		case "prompt_cache_key":
			named = append(named, value...)
		case "metadata": // Anthropic's has an id of the session or the person
			named = append(named, rawjson.Find(value, "user_id")...)
		case "messages", "input":
			goesOn = bytes.Contains(value, []byte(`"assistant"`))
			_ = rawjson.EachElement(value, func(turn []byte) bool { // a text has no elements
				first = turn
				return string(rawjson.Find(turn, "role")) != `"user"`
			})
		}
	}
	if named != nil {
		first, goesOn = named, true
	}
	return maphash.Bytes(q.h.learned.seed, append([]byte(q.key.ID), first...)), goesOn
}

// race returns the fastest target, which keeps its place until another one is clearly faster,
// or now and then another one, to measure it. All rank by their pace.
func (h *health) race(q *request, serving []*target) *target {
	id := turn{route: q.route.Name, stream: q.doc.Stream}
	n := h.counts[id] % measureEvery
	h.counts[id]++
	best := serving[0]
	for _, t := range serving {
		if t.rank = float64(h.of(t.id()).paces[q.doc.Stream]); t.place == h.fastest[id] {
			t.rank *= lead
		}
		if t.rank < best.rank {
			best = t
		}
	}
	if n < len(serving) {
		return serving[n]
	}
	h.fastest[id] = best.place
	return best
}

// timed records how long a target took to begin an answer.
func (h *health) timed(t *target, stream bool, took time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	paces := h.of(t.id()).paces
	average := cmp.Or(paces[stream], took)
	paces[stream] = average + (took-average)/8
}

// mayRetry reports whether a request may be sent to the same target again, and counts it.
func (h *health) mayRetry() (ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if ok = h.answers >= answersPerRetry; ok {
		h.answers -= answersPerRetry
	}
	return ok
}
