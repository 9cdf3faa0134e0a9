package invariant

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/record"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// expectViolation requires a violation that contains want, or none at all if want is empty.
func expectViolation(t *testing.T, violations []error, want string) {
	t.Helper()
	got := errors.Join(violations...)
	if want == "" && got != nil {
		t.Errorf("unexpected violations: %v", got)
	}
	if want != "" && (got == nil || !strings.Contains(got.Error(), want)) {
		t.Errorf("violations are %v, want %q", got, want)
	}
}

func TestCheckFencingDetectsProviderCallsFromNodeThatNoLongerOwnsTenant(t *testing.T) {
	call := func(requestID, node string, millis int64) Call {
		return Call{Tenant: "t", RequestID: requestID, Attempt: 1, Node: node, ArrivalMicros: millis * 1000, Charged: true}
	}
	served := func(epoch uint64) []testbed.LogRecord {
		return []testbed.LogRecord{{Attempts: 1, Epoch: epoch, Outcome: OutcomeServed}}
	}
	resolved := []testbed.LogRecord{{Attempts: 1, Epoch: 2, Outcome: "failed", Code: CodeOutcomeUnknown}}

	// The tenant moves from node A to node B and back. Each case adds the call "x".
	calls := []Call{
		call("a1", "A", 0), call("a2", "A", 100), call("open", "A", 200),
		call("b1", "B", 4000), call("b2", "B", 5000), call("c1", "A", 9000),
	}
	log := Log{"a1": served(1), "a2": served(1), "open": resolved, "b1": served(2), "b2": served(2), "c1": served(3)}
	expectViolation(t, CheckFencing(calls, log), "")

	for _, c := range []struct {
		name    string
		call    Call
		records []testbed.LogRecord
		want    string
	}{
		{"unlogged call delayed in the network", call("x", "A", 4100), nil, ""},
		{"unlogged call from the previous owner", call("x", "A", 4600), nil, "reached the provider from A while B owned the tenant"},
		{"unlogged call from the owner", call("x", "B", 4500), nil, ""},
		{"unlogged call from the next owner", call("x", "A", 8500), nil, ""},
		{"unlogged call from a third node", call("x", "C", 6000), nil, "from C"},
		{"late call of an old epoch", call("x", "A", 4600), served(1), "600 ms after the first call of epoch 2"},
		{"early call settled by the next epoch", call("x", "A", 3900), served(2), ""},
		{"two nodes in one epoch", call("x", "C", 4600), served(2), "epoch 2 called the provider from B (b1) and from C"},
		{"call arrives after it was resolved", call("x", "A", 4900), resolved, "resolved by epoch 2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			log["x"] = c.records
			expectViolation(t, CheckFencing(append(slices.Clone(calls), c.call), log), c.want)
		})
	}
}

func TestCheckBillingDetectsLostAndDuplicateCharges(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(h *History)
		want   string
	}{
		{"consistent", func(h *History) { h.Durable, h.TokenLimit = true, 15 }, ""},
		{"lost", func(h *History) { delete(h.Log, "complete") }, "complete: the client received the complete response, but it is missing"},
		{"duplicate", func(h *History) { h.Log["complete"] = slices.Repeat(h.Log["complete"], 2) }, "complete: logged 2 times"},
		{"duplicate without a response", func(h *History) { h.Log["x"] = make([]testbed.LogRecord, 2) }, "x: logged 2 times"},
		{"not served", func(h *History) { h.Log["complete"][0].Outcome = "failed" }, "the log has failed"},
		{"partial response lost", func(h *History) { delete(h.Log, "partial") }, ""},
		{"partial response lost, durable", func(h *History) {
			h.Durable = true
			delete(h.Log, "partial")
		}, "partial: the response started"},
		{"charge lost, durable", func(h *History) {
			h.Durable = true
			h.Requests = h.Requests[:1]
			delete(h.Log, "partial")
		}, "partial-2: the provider charged it"},
		{"sent twice", func(h *History) { h.Calls = append(h.Calls, h.Calls[0]) }, "sent upstream twice"},
		{"wrong attempt", func(h *History) { h.Log["partial"][0].Attempts = 1 }, "the log has attempt 1"},
		{"never sent", func(h *History) { h.Log["x"] = h.Log["complete"] }, "x-1: logged as served"},
		{"over the limit", func(h *History) { h.TokenLimit = 14 }, "charged 15 tokens, but the limit is 14"},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := History{
				Tenant: "t",
				Requests: []record.ClientRequest{
					{ID: "complete", Status: 200, Complete: true}, {ID: "partial", Status: 200}, {ID: "rejected", Status: 429, Complete: true},
				},
				Calls: []Call{
					{RequestID: "complete", Attempt: 1, Charged: true, Tokens: 10},
					{RequestID: "partial", Attempt: 2, Charged: true, Tokens: 5},
					{RequestID: "failed", Attempt: 1},
				},
				Log: Log{
					"complete": {{Attempts: 1, Outcome: OutcomeServed, InputTokens: 10}},
					"partial":  {{Attempts: 2, Outcome: "failed", Code: CodeOutcomeUnknown}},
				},
			}
			c.change(&h)
			expectViolation(t, CheckBilling(h), c.want)
		})
	}
}

func TestRequestLogTotalsIncludeEveryRecord(t *testing.T) {
	log := NewLog([]testbed.LogRecord{
		{RequestID: "a", Outcome: OutcomeServed, InputTokens: 3, OutputTokens: 4},
		{RequestID: "b", Outcome: "failed", InputTokens: 1},
	})
	if got, want := log.Totals(), (Totals{Requests: 2, Served: 1, InputTokens: 4, OutputTokens: 4}); got != want {
		t.Errorf("totals are %+v, want %+v", got, want)
	}
}

func TestNonLinearizableAPIKeyOperationsAreDetected(t *testing.T) {
	type history = []KeyOperation
	action := func(action KeyAction, ok bool) func(begin, end int64) KeyOperation {
		return func(begin, end int64) KeyOperation {
			return KeyOperation{KeyID: "k", Action: action, OK: ok, Begin: begin, End: end}
		}
	}
	create := action(CreateKey, true)
	revoke := action(RevokeKey, true)
	accepted := action(UseKey, true)
	rejected := action(UseKey, false)
	unconfirmedRevoke := action(RevokeKey, false)(3, 0)
	const illegal = "not linearizable"

	for _, c := range []struct {
		name       string
		operations history
		want       string
	}{
		{"normal life cycle", history{create(1, 2), accepted(3, 4), revoke(5, 6), rejected(7, 8)}, ""},
		{"used during revocation", history{create(1, 2), revoke(3, 8), accepted(4, 6), rejected(5, 7)}, ""},
		{"rejected, then accepted, during revocation", history{create(1, 2), revoke(3, 9), rejected(4, 5), accepted(6, 7)}, ""},
		{"rejected before revocation", history{create(1, 2), rejected(3, 4), revoke(5, 6)}, illegal},
		{"accepted after the second revocation", history{create(1, 2), unconfirmedRevoke, revoke(4, 5), accepted(6, 7)}, illegal},
		{"accepted after revocation", history{create(1, 2), revoke(3, 4), accepted(5, 6)}, illegal},
		{"rejected after creation", history{create(1, 2), rejected(3, 4)}, illegal},
		{"unconfirmed revocation takes effect", history{create(1, 2), unconfirmedRevoke, accepted(5, 6), rejected(7, 8)}, ""},
		{"unconfirmed revocation reaches some nodes", history{create(1, 2), unconfirmedRevoke, rejected(5, 6), accepted(7, 8)}, ""},
		{"accepted before creation", history{accepted(1, 2), create(3, 4)}, illegal},
	} {
		t.Run(c.name, func(t *testing.T) { expectViolation(t, CheckKeys(c.operations, time.Minute), c.want) })
	}
}

func TestMockProviderCallLogIsParsed(t *testing.T) {
	const text = `{"client_request_id":"req_a-b-12","label":"t","complete":true,"status":200,"input":3,"output":4,"peer":"10.77.77.11","at":17}
{"client_request_id":"x","label":"t","complete":false,"status":0,"peer":"10.77.77.10","at":18}
{"client_req`
	path := filepath.Join(t.TempDir(), "calls.ndjson")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	calls, err := ReadCalls(path, map[string]string{"10.77.77.11": "n1"})
	want := []Call{
		{Tenant: "t", RequestID: "req_a-b", Attempt: 12, Node: "n1", ArrivalMicros: 17, Charged: true, Tokens: 7},
		{Tenant: "t", ArrivalMicros: 18},
	}
	if err != nil || !slices.Equal(calls["t"], want) {
		t.Errorf("got %#v, %v", calls, err)
	}
	if _, err := ReadCalls(path+".missing", nil); err == nil {
		t.Error("a missing call log is not an error")
	}
}
