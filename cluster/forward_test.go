package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/hashicorp/raft"
)

func TestCommandNotSupportedByAllNodesIsRejected(t *testing.T) {
	n := openNode(t, Config{Dir: t.TempDir()})
	type futureCommand struct{}
	if err := n.checkFeatureLevel(&futureCommand{}); err != nil {
		t.Errorf("before InitCluster there is no feature level to check: %v", err)
	}
	propose(t, n, initCluster("c-one"))
	wantRejection(t, n.checkFeatureLevel(&futureCommand{}), "level_too_low")
	if err := n.checkFeatureLevel(createKey("k1", 1)); err != nil {
		t.Error(err)
	}
}

// A command forwarded by a newer build must not enter the log, where it would stop this node.
func TestUnknownCommandDoesNotEnterTheLog(t *testing.T) {
	n := openNode(t, Config{Dir: t.TempDir()})
	raw, err := state.Encode(createAcmeTenant(), "x", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	for _, typ := range []byte{99, 99 | skippableCommandBit} {
		raw[0] = typ
		f, err := n.HandleForward(testContext(t), raw)
		if err != nil || f.Rejection == nil || f.Rejection.Code != "level_too_low" {
			t.Errorf("type %d: %+v, %v", typ, f, err)
		}
	}
	_, err = n.HandleForward(testContext(t), []byte("nonsense"))
	wantRejection(t, err, "invalid_command")
	propose(t, n, createAcmeTenant())
}

// A forwarded command must produce the same result and error as a local one.
func TestForwardedResultsMatchLocalResults(t *testing.T) {
	n, twin := openNode(t, Config{Dir: t.TempDir()}), openNode(t, Config{Dir: t.TempDir()})
	for i, cmd := range []command.Command{
		createAcmeTenant(), createKey("k1", 1), &command.RevokeKey{ID: "k1"}, &command.RevokeKey{ID: "none"},
		&command.SetSuspended{Tenant: "acme"}, &command.SetDataKey{Tenant: "acme", Wrapped: []byte("w"), ShareID: make([]byte, 32)},
		initCluster("c-one"), beginEpoch(),
	} {
		raw, err := state.Encode(cmd, "x"+string(rune('a'+i)), time.UnixMilli(1))
		if err != nil {
			t.Fatal(err)
		}
		want := twin.applyAsLeader(testContext(t), cmd, raw)
		f, err := n.HandleForward(testContext(t), raw)
		if err != nil {
			t.Fatal(err)
		}
		wire, err := json.Marshal(f)
		if err != nil {
			t.Fatal(err)
		}
		var back ForwardResult
		if err := json.Unmarshal(wire, &back); err != nil {
			t.Fatal(err)
		}
		got := back.toOutcome(cmd)
		if got.status != want.status || !reflect.DeepEqual(got.result, want.result) || got.logIndex == 0 {
			t.Errorf("%T: %+v, want %+v", cmd, got, want)
		}
		if want.err != nil && (got.err == nil || got.err.Error() != want.err.Error()) {
			t.Errorf("%T: error %v, want %v", cmd, got.err, want.err)
		}
	}
}

func TestLeaderResponseTellsWhetherForwardedCommandWasApplied(t *testing.T) {
	unreachable := bulkhead.NewError(bulkhead.CodeNodeUnreachable, "no")
	for _, c := range []struct {
		what   string
		answer ForwardResult
		err    error
		want   proposalAttemptOutcome
	}{
		{"not sent", ForwardResult{}, unreachable, proposalAttemptOutcome{status: statusNotApplied}},
		{"no response", ForwardResult{}, errors.New("reset"), proposalAttemptOutcome{status: statusUnknown, inFlight: true}},
		{"another leader", ForwardResult{NotApplied: "not the leader"}, nil, proposalAttemptOutcome{status: statusNotApplied}},
		{"lost leadership", ForwardResult{Unknown: "leadership lost"}, nil, proposalAttemptOutcome{status: statusUnknown}},
		{"refused", ForwardResult{Index: 3, Rejection: toRejection(unreachable)}, nil, proposalAttemptOutcome{status: statusRejected, logIndex: 3}},
		{"nonsense", ForwardResult{Index: 3, Result: []byte("{")}, nil, proposalAttemptOutcome{status: statusUnknown}},
		{"applied", ForwardResult{Index: 3, Result: []byte("7")}, nil, proposalAttemptOutcome{status: statusApplied, logIndex: 3, result: bulkhead.Epoch(7)}},
	} {
		n := &Node{cfg: Config{Forward: func(context.Context, string, []byte) (ForwardResult, error) { return c.answer, c.err }}}
		got := n.sendToLeader(t.Context(), "n2", &proposal{cmd: &command.BeginEpoch{}})
		got.err = nil
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %+v, want %+v", c.what, got, c.want)
		}
	}
}

// A rejection is not final while an earlier attempt may still be applied.
func TestRejectedRetryReportsUnknownOutcomeIfEarlierAttemptMayStillApply(t *testing.T) {
	n := openNode(t, Config{Dir: t.TempDir()})
	rejection := &bulkhead.Error{Kind: bulkhead.Conflict, Code: "some_conflict", Message: "no"}
	for _, inFlight := range []bool{false, true} {
		_, err := n.finishProposal(testContext(t), &proposal{id: "x", inFlight: inFlight}, proposalAttemptOutcome{status: statusRejected, err: rejection})
		if errors.Is(err, ErrUnknownOutcome) != inFlight {
			t.Errorf("in flight %v: %v", inFlight, err)
		}
		wantRejection(t, err, "some_conflict")
	}
}

func TestMemberIsPromotableOnlyAfterStayingCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end := uint64(5000)
		c := newContactTracker(func() uint64 { return end }, time.Second)
		n := &Node{cfg: Config{StableFor: 10 * time.Second}, memberContacts: c}
		respondFor := func(seconds int, last uint64) {
			for range seconds * 10 {
				c.record("n2", last)
				time.Sleep(100 * time.Millisecond)
			}
		}
		stable := func(want bool, when string) {
			t.Helper()
			p, alive := c.latest("n2")
			if got := alive && time.Since(p.caughtUpSince) >= n.cfg.StableFor; got != want {
				t.Errorf("%s: stable %v, want %v", when, got, want)
			}
		}
		if _, alive := c.latest("n2"); alive {
			t.Error("alive before its first response")
		}
		respondFor(20, 10)
		stable(false, "far behind")
		respondFor(9, 4500)
		stable(false, "keeping up for 9 s")
		respondFor(2, 4500)
		stable(true, "keeping up for 11 s")
		time.Sleep(1500 * time.Millisecond)
		if _, alive := c.latest("n2"); alive {
			t.Error("alive after a long silence")
		}
		respondFor(9, 5000)
		stable(false, "after a gap")
		respondFor(2, 5000)
		stable(true, "a while after the gap")
	})
}

func TestVoteIsNotStoredAfterDiskFailure(t *testing.T) {
	store := &memLog{InmemStore: raft.NewInmemStore()}
	g := &stallGuard{logStore: store, writeTimeout: time.Minute, onFailure: func(error) {}}
	votes := guardedStableStore{store.InmemStore, g}
	if err := errors.Join(votes.SetUint64([]byte("t"), 1), votes.Set([]byte("v"), []byte("n1"))); err != nil {
		t.Fatal(err)
	}
	broken := errors.New("input/output error")
	g.beforeWrite = func() error { return broken }
	if err := votes.Set([]byte("v"), []byte("n2")); !errors.Is(err, broken) {
		t.Errorf("a vote that failed: %v", err)
	}
	g.beforeWrite = nil
	// the write must report success, because raft would panic on an error
	if err := votes.SetUint64([]byte("t"), 2); err != nil {
		t.Errorf("a term after the stop: %v", err)
	}
	if err := votes.Set([]byte("v"), []byte("n2")); !errors.Is(err, errStopped) {
		t.Errorf("a vote after the stop: %v", err)
	}
	if v, _ := votes.Get([]byte("v")); string(v) != "n1" {
		t.Errorf("voted for %s", v)
	}
}
