package routing

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/scan"
)

// RoutingTarget lets the tests use targets directly as candidates.
func (t *Target) RoutingTarget() *Target { return t }

func newTestRouter() *Router { return NewRouter(func() {}) }

func newSelection(r *Router) *Selection {
	s := r.NewSelection(false)
	return &s
}

// newTwoTestTargets returns a route with one target at each of the providers "a" and "b".
func newTwoTestTargets() []*Target {
	return []*Target{
		{Provider: &control.Provider{Name: "a"}, Model: "m", Position: 0},
		{Provider: &control.Provider{Name: "b"}, Model: "m", Position: 1},
	}
}

// firstProviderTried returns the provider of newTwoTestTargets that the request of s tries first.
func firstProviderTried(s *Selection) string {
	targets := newTwoTestTargets()
	Sort(s, targets)
	return targets[0].Provider.Name
}

// countFirstProviders routes req n times and counts how often each provider is tried first.
func countFirstProviders(r *Router, req Request, n int, weights ...int64) map[string]int {
	counts := map[string]int{}
	for range n {
		s, targets := newSelection(r), newTwoTestTargets()
		for i, weight := range weights {
			targets[i].Weight = weight
		}
		Rank(s, req, targets)
		Sort(s, targets)
		counts[targets[0].Provider.Name]++
	}
	return counts
}

func TestCircuitBreakerCooldownDoublesUntilSingleTrialRequestSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, a := newTestRouter(), newTwoTestTargets()[0]
		var previous time.Duration
		for range 12 {
			r.RecordFailure(a, time.Now())
			openedAt := time.Now()
			r.RecordFailure(a, openedAt.Add(-time.Second)) // an older attempt must not extend the cooldown

			probe := newSelection(r)
			for firstProviderTried(probe) != "a" {
				time.Sleep(100 * time.Millisecond)
			}
			cooldown := time.Since(openedAt)
			grew := cooldown >= previous*3/2 || cooldown >= maxCooldown*3/4
			if !grew || cooldown > maxCooldown+time.Second || cooldown < minCooldown*3/4 {
				t.Errorf("cooldown of %s after a cooldown of %s", cooldown, previous)
			}
			previous = cooldown

			if firstProviderTried(newSelection(r)) != "b" {
				t.Error("two requests probe at the same time")
			}
			if firstProviderTried(probe) != "a" {
				t.Error("the probing request was routed elsewhere when it left the queue")
			}
		}

		r.RecordFailure(a, time.Now())
		time.Sleep(maxCooldown)
		abandoned := newSelection(r)
		firstProviderTried(abandoned)
		abandoned.Release()
		if firstProviderTried(newSelection(r)) != "a" {
			t.Error("no request may probe after the prober was released")
		}

		r.RecordSuccess(a, time.Now())
		if firstProviderTried(newSelection(r)) != "a" || r.Status()[0].State != control.TargetServing {
			t.Error("the breaker is still open after a success")
		}
	})
}

func TestProviderThatTakesLongToFailGetsLongerCircuitBreakerCooldown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, start := newTestRouter(), time.Now()
		time.Sleep(10 * time.Second)
		r.RecordUnreachable(newTwoTestTargets()[0], start)
		time.Sleep(minCooldownToAttemptRatio * 10 * time.Second * 3 / 4)
		if firstProviderTried(newSelection(r)) != "b" {
			t.Error("the target is probed although probes would take more than a tenth of the time")
		}
	})
}

func TestFailureOfOneModelAffectsOtherModelsOnlyIfHostIsUnreachable(t *testing.T) {
	other := newTwoTestTargets()[0]
	other.Model = "other"

	r := newTestRouter()
	r.RecordUnreachable(other, time.Now())
	if firstProviderTried(newSelection(r)) != "b" {
		t.Error("another model of an unreachable host is tried first")
	}

	r = newTestRouter()
	r.RecordFailure(other, time.Now())
	if firstProviderTried(newSelection(r)) != "a" {
		t.Error("the failure of one model opened the breaker of another")
	}
}

func TestClientDisconnectOpensCircuitBreakerOfUnresponsiveProvider(t *testing.T) {
	for _, tc := range []struct {
		name         string
		wait         time.Duration
		servesOthers bool
		want         string
	}{
		{"short wait", minWaitBeforeDisconnectIsFailure / 2, false, "a"},
		{"long wait", minWaitBeforeDisconnectIsFailure, false, "b"},
		{"long wait while other requests succeed", minWaitBeforeDisconnectIsFailure, true, "a"},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, a := newTestRouter(), newTwoTestTargets()[0]
			start := time.Now()
			time.Sleep(tc.wait)
			if tc.servesOthers {
				r.RecordSuccess(a, start)
			}
			r.RecordDisconnect(a, start)
			if got := firstProviderTried(newSelection(r)); got != tc.want {
				t.Errorf("%s: the next request goes to %s, want %s", tc.name, got, tc.want)
			}
		})
	}
}

func TestWeightedRouteSplitsRequestsExactlyByTargetWeight(t *testing.T) {
	req := Request{Order: manifest.Weighted}
	for _, weights := range []struct{ a, b int64 }{{0, 0}, {1, 1}, {3, 1}, {1, 4}, {7, 3}} {
		r := newTestRouter()
		wantA, wantB := 10*int(max(weights.a, 1)), 10*int(max(weights.b, 1))
		if got := countFirstProviders(r, req, wantA+wantB, weights.a, weights.b); got["a"] != wantA || got["b"] != wantB {
			t.Errorf("weights %v: %v", weights, got)
		}
		r.RecordFailure(newTwoTestTargets()[0], time.Now())
		if got := countFirstProviders(r, req, 5, weights.a, weights.b); got["b"] != 5 {
			t.Errorf("while a is in cooldown: %v", got)
		}
	}
}

func TestConversationStaysWithSameProviderWhileThatProviderIsAvailable(t *testing.T) {
	for name, makeBody := range map[string]func(id string, continued bool) string{
		"first message": func(id string, continued bool) string {
			body := `{"messages":[{"role":"system","content":"be brief"},{"role":"user","content":"` + id + `"}`
			if continued {
				body += `,{"role":"assistant","content":"yes"},{"role":"user","content":"and?"}`
			}
			return body + `]}`
		},
		"session": func(id string, _ bool) string {
			return `{"metadata":{"user_id":"` + id + `"},"messages":[{"role":"user","content":"hi"}]}`
		},
		"cache key": func(id string, _ bool) string { return `{"prompt_cache_key":"` + id + `","input":"hi"}` },
	} {
		r := newTestRouter()
		route := func(id string, continued bool) string {
			body := []byte(makeBody(id, continued))
			summary, err := scan.Body(body, bulkhead.ChatCompletions)
			if err != nil {
				t.Fatal(err)
			}
			if countFirstProviders(r, Request{Order: manifest.Weighted, Body: body, Fields: summary.Fields}, 1)["a"] == 1 {
				return "a"
			}
			return "b"
		}

		startedAt, counts := map[string]string{}, map[string]int{}
		for i := range 20 {
			id := strconv.Itoa(i)
			startedAt[id] = route(id, false)
			counts[startedAt[id]]++
		}
		if counts["a"] != 10 || counts["b"] != 10 {
			t.Errorf("%s: new conversations went to %v", name, counts)
		}
		for range 3 {
			for id, want := range startedAt {
				if got := route(id, true); got != want {
					t.Errorf("%s: conversation %s started at %s and continued at %s", name, id, want, got)
				}
			}
		}

		r.RecordFailure(newTwoTestTargets()[0], time.Now())
		for id := range startedAt {
			if route(id, true) != "b" {
				t.Errorf("%s: a conversation stays on a target in cooldown", name)
			}
		}
	}
}

func TestLatencyRoutingSwitchesTargetOnlyForClearlyLowerLatency(t *testing.T) {
	r, targets := newTestRouter(), newTwoTestTargets()
	measure := func(stream bool, a, b time.Duration) {
		for range 100 {
			r.RecordLatency(targets[0], stream, a)
			r.RecordLatency(targets[1], stream, b)
		}
	}
	wantFastest := func(stream bool, want string) {
		t.Helper()
		got := countFirstProviders(r, Request{Order: manifest.Fastest, Stream: stream}, requestsPerLatencyMeasurement)
		if got[want] != requestsPerLatencyMeasurement-1 {
			t.Errorf("stream %v: %v, want all but one request at %s", stream, got, want)
		}
	}
	for _, tc := range []struct {
		a, b time.Duration
		want string
	}{
		{time.Second, 900 * time.Millisecond, "a"},
		{time.Second, 700 * time.Millisecond, "b"},
		{600 * time.Millisecond, 700 * time.Millisecond, "b"},
		{500 * time.Millisecond, 700 * time.Millisecond, "a"},
	} {
		measure(false, tc.a, tc.b)
		wantFastest(false, tc.want)
	}

	// Streams and unary responses are measured separately.
	measure(true, time.Second, time.Millisecond)
	wantFastest(true, "b")
	wantFastest(false, "a")
}
