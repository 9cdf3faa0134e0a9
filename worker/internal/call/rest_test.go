package call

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

// pair returns two targets of different providers.
func pair() []target {
	var out []target
	for i, name := range []string{"a", "b"} {
		out = append(out, target{place: i, Target: manifest.Target{Provider: name, Model: "m"}, provider: &control.Provider{Name: name}})
	}
	return out
}

// first returns the provider that q tries first.
func first(h *health, q *request) string {
	targets := pair()
	h.order(q, targets)
	return targets[0].Provider
}

// TestRests: a target that failed is probed by one request at a time, rests longer each
// time that it fails again, and serves after its first answer.
func TestRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, a := newHealth(), &pair()[0]
		last := time.Duration(0)
		for range 12 {
			h.failed(a, false, time.Now())
			began := time.Now()
			h.failed(a, false, began.Add(-time.Second)) // began before: it changes nothing
			probe := &request{}
			for first(h, probe) != "a" {
				time.Sleep(100 * time.Millisecond)
			}
			rest := time.Since(began)
			if rest < last*3/2 && rest < maxRest*3/4 || rest > maxRest+time.Second || rest < minRest*3/4 {
				t.Errorf("a rest of %s after one of %s", rest, last)
			}
			last = rest
			if got := first(h, &request{}); got != "b" {
				t.Error("two requests probe at the same time")
			}
			if got := first(h, probe); got != "a" {
				t.Error("the request that probes was sent elsewhere when its turn came")
			}
		}
		gone := &request{}
		h.failed(a, false, time.Now())
		time.Sleep(maxRest)
		first(h, gone)
		h.release(gone)
		if first(h, &request{}) != "a" {
			t.Error("nobody may probe after a client that left")
		}
		h.answered(a, time.Now())
		if first(h, &request{}) != "a" || h.status()[0].State != control.TargetServing {
			t.Error("the target does not serve after an answer")
		}
	})
}

// TestRestOutlastsTheLoss: the more time a target costs when it fails, the longer it
// rests.
func TestRestOutlastsTheLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, a := newHealth(), &pair()[0]
		start := time.Now()
		time.Sleep(10 * time.Second)
		h.failed(a, true, start)
		time.Sleep(restPerLoss * 10 * time.Second * 3 / 4)
		if first(h, &request{}) != "b" {
			t.Error("it is probed although that would take more than a tenth of the time")
		}
	})
}

// TestUnreachableHostRestsWhole: no model of a provider that cannot be reached is tried.
func TestUnreachableHostRestsWhole(t *testing.T) {
	h, targets := newHealth(), pair()
	other := targets[0]
	other.Model = "other"
	h.failed(&other, true, time.Now())
	if first(h, &request{}) != "b" {
		t.Error("another model of the same host is tried")
	}
	h = newHealth()
	h.failed(&other, false, time.Now())
	if first(h, &request{}) != "a" {
		t.Error("one model that fails takes the others with it")
	}
}

// TestClientsThatGiveUp: a target that answers nobody rests as soon as a client has given
// up on it, however long the provider may be silent. One that answers others does not.
func TestClientsThatGiveUp(t *testing.T) {
	for _, c := range []struct {
		name   string
		wait   time.Duration
		others bool
		want   string
	}{
		{"at once", leastPatience / 2, false, "a"},
		{"after a while", leastPatience, false, "b"},
		{"after a while, but others have an answer", leastPatience, true, "a"},
	} {
		synctest.Test(t, func(t *testing.T) {
			h, a := newHealth(), &pair()[0]
			start := time.Now()
			time.Sleep(c.wait)
			if c.others {
				h.answered(a, start)
			}
			h.abandoned(a, start, leastPatience)
			if got := first(h, &request{}); got != c.want {
				t.Errorf("%s: the next request goes to %s, want %s", c.name, got, c.want)
			}
		})
	}
}

// chosen counts which of two targets are tried first by n requests for a route.
func chosen(h *health, order string, n int, request func(i int) *request, weights ...int64) map[string]int {
	got := map[string]int{}
	for i := range n {
		q, targets := request(i), pair()
		q.h, q.key, q.route.Order = &Caller{learned: newLearned()}, &control.Key{}, order
		for i, w := range weights {
			targets[i].Weight = w
		}
		h.rank(q, targets)
		h.order(q, targets)
		got[targets[0].Provider]++
	}
	return got
}

func plainRequest(int) *request { return &request{} }

// TestWeightsAreExact: each target gets its share of new conversations, to the request, and all
// of them while the other one rests.
func TestWeightsAreExact(t *testing.T) {
	for _, c := range []struct{ a, b int64 }{{0, 0}, {1, 1}, {3, 1}, {1, 4}, {7, 3}} {
		h := newHealth()
		share := int(max(c.a, 1) + max(c.b, 1))
		got := chosen(h, manifest.Weighted, 10*share, plainRequest, c.a, c.b)
		if got["a"] != 10*int(max(c.a, 1)) || got["b"] != 10*int(max(c.b, 1)) {
			t.Errorf("weights %d and %d: %v", c.a, c.b, got)
		}
		h.failed(&pair()[0], false, time.Now())
		if got := chosen(h, manifest.Weighted, 5, plainRequest, c.a, c.b); got["b"] != 5 {
			t.Errorf("while a rests: %v", got)
		}
	}
}

// TestConversationsStay: a conversation goes on where it began, as long as that target serves.
func TestConversationsStay(t *testing.T) {
	turns := func(text string, goesOn bool) string {
		body := `{"messages":[{"role":"system","content":"be brief"},{"role":"user","content":"` + text + `"}`
		if goesOn {
			body += `,{"role":"assistant","content":"yes"},{"role":"user","content":"and?"}`
		}
		return body + `]}`
	}
	session := func(text string, _ bool) string {
		return `{"metadata":{"user_id":"` + text + `"},"messages":[{"role":"user","content":"hi"}]}`
	}
	cached := func(text string, _ bool) string { return `{"prompt_cache_key":"` + text + `","input":"hi"}` }
	for name, write := range map[string]func(string, bool) string{"first message": turns, "session": session, "cache key": cached} {
		h, l := newHealth(), newLearned()
		first := func(text string, goesOn bool) string {
			body := []byte(write(text, goesOn))
			doc, err := scan.Body(body, bulkhead.ChatCompletions)
			if err != nil {
				t.Fatal(err)
			}
			q, targets := &request{h: &Caller{learned: l}, key: &control.Key{}, body: body, doc: doc}, pair()
			q.route.Order = manifest.Weighted
			h.rank(q, targets)
			h.order(q, targets)
			return targets[0].Provider
		}
		began, spread := map[string]string{}, map[string]int{}
		for i := range 20 {
			text := strconv.Itoa(i)
			began[text] = first(text, false)
			spread[began[text]]++
		}
		if spread["a"] != 10 || spread["b"] != 10 {
			t.Errorf("%s: new conversations went to %v", name, spread)
		}
		for range 3 {
			for text, target := range began {
				if got := first(text, true); got != target {
					t.Errorf("%s: %s began at %s and went on at %s", name, text, target, got)
				}
			}
		}
		h.failed(&pair()[0], false, time.Now())
		for text := range began {
			if first(text, true) != "b" {
				t.Errorf("%s: a conversation stays with a target that rests", name)
			}
		}
	}
}

// TestFastestKeepsItsPlace: a target that is a little faster than the first changes nothing, a
// clearly faster one takes over, and plain answers say nothing about streams.
func TestFastestKeepsItsPlace(t *testing.T) {
	h, both := newHealth(), pair()
	measure := func(stream bool, a, b time.Duration) {
		for range 100 {
			h.timed(&both[0], stream, a)
			h.timed(&both[1], stream, b)
		}
	}
	for _, c := range []struct {
		a, b time.Duration
		want string
	}{
		{time.Second, 900 * time.Millisecond, "a"},
		{time.Second, 700 * time.Millisecond, "b"},
		{600 * time.Millisecond, 700 * time.Millisecond, "b"},
		{500 * time.Millisecond, 700 * time.Millisecond, "a"},
	} {
		measure(false, c.a, c.b)
		got := chosen(h, manifest.Fastest, measureEvery, plainRequest)
		if got[c.want] != measureEvery-1 {
			t.Errorf("%s and %s: %v, want all but one measurement at %s", c.a, c.b, got, c.want)
		}
	}
	measure(true, time.Second, time.Millisecond)
	streams := func(int) *request { return &request{doc: scan.Summary{Stream: true}} }
	if got := chosen(h, manifest.Fastest, measureEvery, streams); got["b"] != measureEvery-1 {
		t.Errorf("streams: %v", got)
	}
	if got := chosen(h, manifest.Fastest, measureEvery, plainRequest); got["a"] != measureEvery-1 {
		t.Errorf("plain answers after streams: %v", got)
	}
}
