package erasure

import (
	"bytes"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
)

func (s *sim) beginErasure(edit ...func(*command.BeginErasure)) {
	s.t.Helper()
	cmd := &command.BeginErasure{ID: "era_1", Tenant: tenantName, Reason: "the team leaves", By: "admin@bank.example"}
	for _, e := range edit {
		e(cmd)
	}
	s.mustApply(cmd)
}

func (s *sim) runRounds(n int) {
	for range n {
		s.runRound()
	}
}

// When a node that is down is removed from the cluster, the erasure completes without it. The certificate of
// destruction must not claim that the data on that node's disk was destroyed.
func TestErasureWaitsForDownNodeUntilItIsRemoved(t *testing.T) {
	s := newSim(t, 3)
	s.nodes[2].down = true
	s.beginErasure()
	s.runRounds(20)
	if p := s.erasure(); p.Step != command.StepShred || p.Waiting != "not confirmed by n3" {
		t.Fatalf("with n3 down: %+v", p)
	}
	s.mustApply(&command.RemoveNode{ID: "n3"})
	s.runUntilErased(20)
	c, err := VerifyCertificate(s.erasure().Certificate, s.verifierKey)
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range c.Nodes {
		if w.Node == "n3" {
			t.Errorf("the certificate lists a confirmation of a removed node: %+v", w)
		}
	}
	if !strings.Contains(strings.Join(c.NotCovered, " "), "removed before they confirmed") {
		t.Errorf("the certificate does not mention removed nodes: %q", c.NotCovered)
	}
}

func TestErasureWaitsForTenantsNewNodeAfterFailover(t *testing.T) {
	s := newSim(t, 3)
	s.beginErasure()
	s.nodes[0].down, s.leaderIndex = true, 1
	s.runRounds(5)
	if p := s.erasure(); p.Step != command.StepDrain || !strings.HasPrefix(p.Waiting, "node n1 has not stopped the worker") {
		t.Fatalf("with the owner down: %+v", p)
	}
	s.mustApply(&command.Assign{Moves: []command.Move{{Tenant: tenantName, From: "n1", To: "n2"}}})
	s.runRounds(5)
	if p := s.erasure(); p.Step != command.StepDrain {
		t.Fatalf("drained by a node that has not taken over: %+v", p)
	}
	s.mustApply(&command.BeginEpoch{Tenant: tenantName, Node: "n2", PublicKey: make([]byte, 32)})
	s.runRounds(5)
	if p := s.erasure(); p.Step != command.StepShred {
		t.Fatalf("after n2 took over: %+v", p)
	}
	// Node n2 has committed the usage receipts that node n1 left behind.
	s.nodes[0].down, s.nodes[0].hasUncommittedReceipts = false, false
	s.runUntilErased(20)
}

func TestAcceptingLossOfUsageRecordsUnblocksErasureAndIsStatedInCertificate(t *testing.T) {
	s := newSim(t, 3)
	// The node has a usage journal that no worker can open.
	s.nodes[0].unreadableJournal, s.nodes[0].hasUncommittedReceipts = true, false
	s.beginErasure()
	s.runRounds(5)
	if p := s.erasure(); p.Step != command.StepDrain {
		t.Fatalf("%+v", p)
	}
	s.beginErasure(func(b *command.BeginErasure) { b.AcceptLoss = true })
	s.runUntilErased(20)
	c, err := VerifyCertificate(s.erasure().Certificate, s.verifierKey)
	if err != nil || !strings.Contains(strings.Join(c.NotCovered, " "), "its loss was accepted") {
		t.Errorf("the certificate does not mention the loss: %q, %v", c.NotCovered, err)
	}
}

func TestTenantRestoredFromOldSnapshotIsErasedAgain(t *testing.T) {
	for _, recipient := range []string{"", ageKey} {
		s := newSim(t, 3)
		var before bytes.Buffer
		if recipient != "" { // take the backup while the erasure waits for the export
			s.beginErasure(func(b *command.BeginErasure) { b.Recipient = recipient })
			s.runRounds(3)
			if s.erasure().Step != command.StepExport {
				t.Fatalf("at %q", s.erasure().Step)
			}
		}
		if _, err := s.state.View().WriteTo(&before); err != nil {
			t.Fatal(err)
		}
		if recipient == "" {
			s.beginErasure()
		}
		s.runUntilErased(30)
		if err := s.state.Restore(&before); err != nil {
			t.Fatal(err)
		}
		s.certificates, s.deletedAtIndex = map[string]bool{}, 0
		s.nodes[1].hasFiles = true          // simulate that a restored disk image brought the tenant's files back
		s.nodes[0].unreadableJournal = true // simulate a restored usage journal that no worker can decrypt
		for range 30 {
			if p := s.erasure(); p.Step == command.StepDone {
				break
			}
			s.runRound()
		}
		p := s.erasure()
		s.wantRevokedKeys = p.KeysRevoked
		s.checkErasureComplete(&p)
		again := s.hasAuditEvent(p.ID + " single " + ActionRestored)
		switch {
		case recipient != "" && !p.ExportLost:
			t.Errorf("waits for an export that is no longer possible: %+v", p)
		case recipient == "" && p.Reason != reasonErasedAgainAfterRestore:
			t.Errorf("erased again for %q", p.Reason)
		}
		if recipient == "" && !again && !strings.Contains(strings.Join(s.auditEvents, "\n"), "single "+ActionRestored) {
			t.Errorf("the restore is not in the audit log:\n%s", strings.Join(s.auditEvents, "\n"))
		}
		if log, _ := s.state.View().AuditLog(audit.Platform); recipient == "" && log.Size == 0 {
			t.Error("the restore is not in the platform's audit log")
		}
	}
}

func TestNodeThatJoinsAfterErasureRecordsTenantKeyAsDestroyed(t *testing.T) {
	s := newSim(t, 3)
	s.beginErasure()
	s.runUntilErased(30)
	s.join("n4")
	n := s.addNode("n4")
	n.hasFiles, n.hasShare = false, false
	s.runRounds(2)
	if !n.tombstones[string(shareID())] {
		t.Error("a node that joined after the erasure has no tombstone")
	}
	again := n.opCount
	s.runRounds(2)
	if n.opCount != again {
		t.Errorf("the node keeps repeating operations: %v", s.opNames[again:])
	}
}

func TestTenantThatNeverStartedAWorkerCanBeErased(t *testing.T) {
	plain := newEmptySim(t, 1)
	plain.nodes[0].hasShare = false
	plain.mustApply(&command.Apply{Upsert: tenantObjects()})
	plain.beginErasure()
	for range 10 {
		plain.runRound()
	}
	p := plain.erasure()
	if p.Step != command.StepDone {
		t.Fatalf("at %+v", p)
	}
	c, err := VerifyCertificate(p.Certificate, plain.verifierKey)
	if err != nil || c.Share != "" || len(c.Nodes) != 2 {
		t.Errorf("certificate: %+v, %v", c.Nodes, err)
	}
}

func TestNothingIsDestroyedWhileAuditLogIsUnavailable(t *testing.T) {
	s := newSim(t, 1)
	s.beginErasure()
	for at := 1; at < 200; at++ { // make every audit record fail
		s.hooksBeforeOp[at] = func() {
			if strings.Contains(s.opNames[len(s.opNames)-1], "record") {
				s.faultsByOp[s.opCount] = failWithoutEffect
			}
		}
	}
	s.runRounds(10)
	if p := s.erasure(); p.Step != command.StepRetain || !s.nodes[0].hasShare {
		t.Fatalf("without an audit log: step %s, share %v", p.Step, s.nodes[0].hasShare)
	}
	s.hooksBeforeOp = map[int]func(){}
	s.runUntilErased(20)
}

func TestCanceledErasureDestroysNothingAndCanBeRestarted(t *testing.T) {
	s := newSim(t, 1)
	s.beginErasure(func(b *command.BeginErasure) { b.NotBefore = s.now.UnixMilli() + 1e9 })
	s.runRounds(5)
	p := s.erasure()
	if p.Step != command.StepRetain || !strings.HasPrefix(p.Waiting, "retention until 2023-11-") {
		t.Fatalf("%+v", p)
	}
	s.mustApply(&command.CancelErasure{Tenant: tenantName, ID: p.ID})
	s.runRounds(5)
	if n := s.nodes[0]; !n.hasShare || !n.hasFiles || n.filesErased {
		t.Error("data was destroyed after the erasure was canceled")
	}
	s.beginErasure(func(b *command.BeginErasure) { b.ID = "era_2" })
	s.wantRevokedKeys = 0 // the first erasure has already revoked the keys
	s.runUntilErased(20)
}

func TestLongAuditReasonIsTruncatedAtCharacterBoundary(t *testing.T) {
	for _, n := range []int{1, audit.MaxText, audit.MaxText + 1, 2 * audit.MaxText} {
		reason := strings.Repeat("€", n)
		if got := truncateReason(reason); len(got) > audit.MaxText || !utf8.ValidString(got) || !strings.HasPrefix(reason, got) {
			t.Errorf("%d characters were truncated to %d bytes", n, len(got))
		}
	}
}
