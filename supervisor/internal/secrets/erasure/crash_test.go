package erasure

import (
	"fmt"
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

// erasureScenario describes the cluster and the options with which an erasure is run.
type erasureScenario struct {
	name                string
	nodeCount           int
	beginErasureOptions []func(*command.BeginErasure)
	chooseLeader        func(s *sim) func(n *simNode) bool // chooses the leader; if nil, the leader changes only when it crashes
}

const testAgePublicKey = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"

func erasureScenarios() []erasureScenario {
	export := func(b *command.BeginErasure) { b.Recipient = testAgePublicKey }
	retain := func(b *command.BeginErasure) { b.NotBefore = 1_700_000_000_000 + 5*60_000 }
	return []erasureScenario{
		{name: "one node", nodeCount: 1},
		{name: "three nodes", nodeCount: 3, beginErasureOptions: []func(*command.BeginErasure){export, retain}},
		{name: "leader changes every round", nodeCount: 3, chooseLeader: func(s *sim) func(*simNode) bool {
			return func(n *simNode) bool { return s.nodes[int(s.now.Unix()/60)%len(s.nodes)] == n }
		}},
		{name: "every node acts as leader", nodeCount: 3, beginErasureOptions: []func(*command.BeginErasure){export}, chooseLeader: func(*sim) func(*simNode) bool {
			return func(*simNode) bool { return true }
		}},
	}
}

func (st *erasureScenario) start(t testing.TB) *sim {
	s := newSim(t, st.nodeCount)
	if st.chooseLeader != nil {
		s.actsAsLeader = st.chooseLeader(s)
	}
	s.beginErasure(st.beginErasureOptions...)
	return s
}

// opsBetweenInjectedFaults returns the distance between the simulated operations at which a test injects faults: 1
// normally, and n under -short.
func opsBetweenInjectedFaults(n int) int {
	if testing.Short() {
		return n
	}
	return 1
}

func TestTenantErasureCompletesDespiteACrashOrErrorAtAnyOperation(t *testing.T) {
	for _, st := range erasureScenarios() {
		t.Run(st.name, func(t *testing.T) {
			faultFree := st.start(t)
			faultFree.runUntilErased(30)
			if faultFree.opCount < 14 {
				t.Fatalf("the erasure took only %d operations, so the faults below would miss most of it", faultFree.opCount)
			}
			runs := 0
			for at := 1; at <= faultFree.opCount; at += opsBetweenInjectedFaults(3) {
				for kind := crashBefore; kind < numFaults; kind++ {
					runs++
					s := st.start(t)
					s.faultsByOp[at] = kind
					s.runUntilErased(60)
					if t.Failed() {
						t.Fatalf("fault %d at operation %d (%s)", kind, at, s.opNames[at-1])
					}
				}
			}
			t.Logf("%d operations, %d runs", faultFree.opCount, runs)
		})
	}
}

func TestTenantErasureCompletesDespiteAnyTwoNodeCrashes(t *testing.T) {
	for _, st := range erasureScenarios()[:2] {
		t.Run(st.name, func(t *testing.T) {
			faultFree := st.start(t)
			faultFree.runUntilErased(30)
			for first := 1; first <= faultFree.opCount; first += opsBetweenInjectedFaults(3) {
				for second := first + 1; second <= faultFree.opCount+3; second += opsBetweenInjectedFaults(3) {
					s := st.start(t)
					s.faultsByOp[first], s.faultsByOp[second] = crashAfter, crashAfter
					if (first+second)%2 == 0 {
						s.faultsByOp[first], s.faultsByOp[second] = failAndApplyLater, crashBefore
					}
					s.runUntilErased(60)
					if t.Failed() {
						t.Fatalf("crashes at operations %d and %d", first, second)
					}
				}
			}
		})
	}
}

// The test repeats the erasure many times, and each time places a legal hold (an order that forbids deleting the
// tenant's data) before a different simulated operation.
func TestLegalHoldDuringTenantErasureEitherPreservesAllDataOrIsRejected(t *testing.T) {
	for _, st := range erasureScenarios() {
		t.Run(st.name, func(t *testing.T) {
			faultFree := st.start(t)
			faultFree.runUntilErased(30)
			var held, late int
			for at := 1; at <= faultFree.opCount; at++ {
				s := st.start(t)
				var accepted bool
				s.hooksBeforeOp[at] = func() {
					_, err := s.apply(&command.SetLegalHold{Tenant: tenantName, Hold: true, Reason: "case 7", By: "legal"})
					accepted = err == nil
				}
				for range 10 {
					s.runReconcileRound()
					if p := s.currentErasure(); p.Step == command.StepExport && p.Recipient != "" {
						s.apply(&command.AdvanceErasure{Tenant: tenantName, ID: p.ID, Step: p.Step, ExportSHA256: make([]byte, 32)})
					}
				}
				if !accepted {
					late++
				} else {
					held++
					if p := s.currentErasure(); p.Step != command.StepRetain || p.Waiting != "legal hold: case 7" {
						t.Fatalf("hold before operation %d (%s): %+v", at, s.opNames[at-1], p)
					}
					for _, n := range s.nodes {
						if !n.hasKeyShare || !n.hasTenantFiles || n.filesErased {
							t.Fatalf("hold before operation %d: %s destroyed something", at, n.id)
						}
					}
					s.mustApply(&command.SetLegalHold{Tenant: tenantName, Reason: "closed", By: "legal"})
				}
				s.runUntilErased(60)
			}
			if held == 0 || late == 0 {
				t.Errorf("%d holds in time, %d too late: want some of each", held, late)
			}
		})
	}
}

func ExampleNewID() {
	fmt.Println(NewID()[:4])
	// Output: era_
}
