package systemtest

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// expect compares problems with a text that one of them must hold; "" wants none.
func expect(t *testing.T, problems []error, want string) {
	t.Helper()
	got := errors.Join(problems...)
	if want == "" && got != nil {
		t.Errorf("problems where there are none: %v", got)
	}
	if want != "" && (got == nil || !strings.Contains(got.Error(), want)) {
		t.Errorf("problems %v, want %q", got, want)
	}
}

func TestFencing(t *testing.T) {
	const ms = 1000
	sent := func(request, node string, at int64) call {
		return call{Tenant: "t", Request: request, Attempt: 1, Node: node, At: at, Charged: true}
	}
	rec := func(request string, epoch uint64) (string, []record) {
		return request, []record{{Request: request, Attempt: 1, Epoch: epoch, Outcome: "served"}}
	}
	log := map[string][]record{}
	for request, epoch := range map[string]uint64{"a1": 1, "a2": 1, "b1": 2, "b2": 2, "c1": 3} {
		k, v := rec(request, epoch)
		log[k] = v
	}
	log["open"] = []record{{Request: "open", Attempt: 1, Epoch: 2, Outcome: "failed", Code: unknownOutcome}}
	moved := []call{sent("a1", "A", 0), sent("a2", "A", 100*ms), sent("open", "A", 200*ms), sent("b1", "B", 4000*ms), sent("b2", "B", 5000*ms), sent("c1", "A", 9000*ms)}
	for _, c := range []struct {
		name  string
		extra []call
		want  string
	}{
		{"a move and back", nil, ""},
		{"late on the wire", []call{sent("lost", "A", 4100*ms)}, ""},
		{"the sleeper wakes", []call{sent("ghost", "A", 4600*ms)}, "reached the upstream from A while B had the tenant"},
		{"a lost intent of the owner", []call{sent("lost", "B", 4500*ms)}, ""},
		{"of the epoch that follows", []call{sent("lost", "A", 8500*ms)}, ""},
		{"a third node", []call{sent("ghost", "C", 6000*ms)}, "from C"},
	} {
		t.Run(c.name, func(t *testing.T) {
			expect(t, checkFencing(append(moved, c.extra...), log), c.want)
		})
	}
	k, v := rec("old", 1)
	log[k] = v
	expect(t, checkFencing(append(moved, sent("old", "A", 4600*ms)), log), "600 ms after the first call of epoch 2")
	delete(log, "old")
	k, v = rec("two", 2)
	log[k] = v
	expect(t, checkFencing(append(moved, sent("two", "A", 3900*ms)), log), "") // the owner books what the one before it left
	expect(t, checkFencing(append(moved, sent("two", "C", 4600*ms)), log), "epoch 2 called the upstream from B (b1) and from C")
	delete(log, "two")
	log["late"] = []record{{Request: "late", Attempt: 1, Epoch: 2, Outcome: "failed", Code: unknownOutcome}}
	expect(t, checkFencing(append(moved, sent("late", "A", 4900*ms)), log), "resolved by epoch 2")
}

func TestBill(t *testing.T) {
	answers := []answer{{"t", "whole", 200, true}, {"t", "cut", 200, false}, {"t", "refused", 429, true}}
	calls := []call{{Request: "whole", Attempt: 1, Charged: true, Tokens: 10}, {Request: "cut", Attempt: 2, Charged: true, Tokens: 5}, {Request: "bad", Attempt: 1}}
	for _, c := range []struct {
		name   string
		terms  terms
		change func(a *[]answer, c *[]call, log map[string][]record)
		want   string
	}{
		{"agree", terms{Durable: true, Tokens: 15}, nil, ""},
		{"lost", terms{}, func(_ *[]answer, _ *[]call, log map[string][]record) { delete(log, "whole") }, "whole: the client holds the whole answer, the bill knows nothing"},
		{"twice", terms{}, func(_ *[]answer, _ *[]call, log map[string][]record) {
			log["whole"] = append(log["whole"], log["whole"][0])
		}, "on the bill 2 times"},
		{"unasked twice", terms{}, func(_ *[]answer, _ *[]call, log map[string][]record) {
			log["x"] = []record{{Outcome: "failed"}, {Outcome: "failed"}}
		}, "x: 2 records"},
		{"not served", terms{}, func(_ *[]answer, _ *[]call, log map[string][]record) { log["whole"][0].Outcome = "failed" }, "the bill says failed"},
		{"cut and forgotten, standard", terms{}, func(_ *[]answer, _ *[]call, log map[string][]record) { delete(log, "cut") }, ""},
		{"cut and forgotten, durable", terms{Durable: true}, func(_ *[]answer, _ *[]call, log map[string][]record) { delete(log, "cut") }, "cut: an answer began"},
		{"charged and forgotten, durable", terms{Durable: true}, func(a *[]answer, _ *[]call, log map[string][]record) { *a = (*a)[:1]; delete(log, "cut") }, "cut-2: the upstream charged it"},
		{"sent twice", terms{}, func(_ *[]answer, c *[]call, _ map[string][]record) { *c = append(*c, (*c)[0]) }, "sent upstream twice"},
		{"another attempt", terms{}, func(_ *[]answer, _ *[]call, log map[string][]record) { log["cut"][0].Attempt = 1 }, "the bill has attempt 1"},
		{"invented", terms{}, func(_ *[]answer, _ *[]call, log map[string][]record) {
			log["x"] = []record{{Attempt: 1, Outcome: "served"}}
		}, "x-1: billed as served"},
		{"over the limit", terms{Tokens: 14}, nil, "charged 15 tokens, the limit is 14"},
	} {
		t.Run(c.name, func(t *testing.T) {
			log := map[string][]record{"whole": {{Attempt: 1, Outcome: "served", Input: 10}}, "cut": {{Attempt: 2, Outcome: "failed", Code: unknownOutcome}}}
			a, u := append([]answer{}, answers...), append([]call{}, calls...)
			if c.change != nil {
				c.change(&a, &u, log)
			}
			expect(t, checkBill("t", c.terms, a, u, log), c.want)
		})
	}
	if s := sumUp(map[string][]record{"a": {{Outcome: "served", Input: 3, Output: 4}}, "b": {{Outcome: "failed", Input: 1}}}); s != (sums{2, 1, 4, 4}) {
		t.Errorf("sum %+v", s)
	}
}

func TestKeys(t *testing.T) {
	did := func(act act, ok bool, begin, end int64) op {
		return op{Key: "k", Act: act, OK: ok, Begin: begin, End: end}
	}
	for _, c := range []struct {
		name string
		ops  []op
		want string
	}{
		{"a life", []op{did(create, true, 1, 2), did(use, true, 3, 4), did(revoke, true, 5, 6), did(use, false, 7, 8)}, ""},
		{"used while revoked", []op{did(create, true, 1, 2), did(revoke, true, 3, 8), did(use, true, 4, 6), did(use, false, 5, 7)}, ""},
		{"refused, then let in, while revoked", []op{did(create, true, 1, 2), did(revoke, true, 3, 9), did(use, false, 4, 5), did(use, true, 6, 7)}, ""},
		{"refused before it is revoked", []op{did(create, true, 1, 2), did(use, false, 3, 4), did(revoke, true, 5, 6)}, "fit no order"},
		{"let in after one of two revocations", []op{did(create, true, 1, 2), did(revoke, false, 3, 0), did(revoke, true, 4, 5), did(use, true, 6, 7)}, "fit no order"},
		{"revoked but let in", []op{did(create, true, 1, 2), did(revoke, true, 3, 4), did(use, true, 5, 6)}, "fit no order"},
		{"created but not known", []op{did(create, true, 1, 2), did(use, false, 3, 4)}, "fit no order"},
		{"revocation of unknown outcome", []op{did(create, true, 1, 2), did(revoke, false, 3, 0), did(use, true, 5, 6), did(use, false, 7, 8)}, ""},
		{"which some nodes know of", []op{did(create, true, 1, 2), did(revoke, false, 3, 0), did(use, false, 5, 6), did(use, true, 7, 8)}, ""},
		{"before it is created", []op{did(use, true, 1, 2), did(create, true, 3, 4)}, "fit no order"},
	} {
		t.Run(c.name, func(t *testing.T) { expect(t, checkKeys(c.ops, time.Minute), c.want) })
	}
}

func TestSplitClientID(t *testing.T) {
	if r, a, ok := splitClientID("req_a-b-12"); r != "req_a-b" || a != 12 || !ok {
		t.Error(r, a, ok)
	}
	if _, _, ok := splitClientID("x"); ok {
		t.Error("took an id without an attempt")
	}
}
