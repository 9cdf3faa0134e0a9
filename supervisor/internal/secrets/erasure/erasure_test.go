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

func (s *sim) runReconcileRounds(n int) {
	for range n {
		s.runReconcileRound()
	}
}

// When a node that is down is removed from the cluster, the erasure completes without it. The certificate of
// destruction must not claim that the data on that node's disk was destroyed.
func TestTenantErasureWaitsForDownNodeUntilItIsRemovedFromCluster(t *testing.T) {
	s := newSim(t, 3)
	s.nodes[2].down = true
	s.beginErasure()
	s.runReconcileRounds(20)
	if p := s.currentErasure(); p.Step != command.StepShred || p.Waiting != "not confirmed by n3" {
		t.Fatalf("with n3 down: %+v", p)
	}
	s.mustApply(&command.RemoveNode{ID: "n3"})
	s.runUntilErased(20)
	c, err := VerifyCertificate(s.currentErasure().Certificate, s.certificateVerifierKey)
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
	s.nodes[0].down, s.leaderNodeIndex = true, 1
	s.runReconcileRounds(5)
	if p := s.currentErasure(); p.Step != command.StepDrain || !strings.HasPrefix(p.Waiting, "node n1 has not stopped the worker") {
		t.Fatalf("with the owner down: %+v", p)
	}
	s.mustApply(&command.Assign{Moves: []command.Move{{Tenant: tenantName, From: "n1", To: "n2"}}})
	s.runReconcileRounds(5)
	if p := s.currentErasure(); p.Step != command.StepDrain {
		t.Fatalf("drained by a node that has not taken over: %+v", p)
	}
	s.mustApply(&command.BeginEpoch{Tenant: tenantName, Node: "n2", PublicKey: make([]byte, 32)})
	s.runReconcileRounds(5)
	if p := s.currentErasure(); p.Step != command.StepShred {
		t.Fatalf("after n2 took over: %+v", p)
	}
	// Node n2 has committed the receipts that node n1 left behind.
	s.nodes[0].down, s.nodes[0].hasUncommittedReceipts = false, false
	s.runUntilErased(20)
}

func TestAcceptingLossOfReceiptsUnblocksErasureAndIsStatedInCertificate(t *testing.T) {
	s := newSim(t, 3)
	// The node has a journal that no worker can open.
	s.nodes[0].hasUndecryptableUsageJournal, s.nodes[0].hasUncommittedReceipts = true, false
	s.beginErasure()
	s.runReconcileRounds(5)
	if p := s.currentErasure(); p.Step != command.StepDrain {
		t.Fatalf("%+v", p)
	}
	s.beginErasure(func(b *command.BeginErasure) { b.AcceptLoss = true })
	s.runUntilErased(20)
	c, err := VerifyCertificate(s.currentErasure().Certificate, s.certificateVerifierKey)
	if err != nil || !strings.Contains(strings.Join(c.NotCovered, " "), "its loss was accepted") {
		t.Errorf("the certificate does not mention the loss: %q, %v", c.NotCovered, err)
	}
}

func TestTenantRestoredFromOldSnapshotIsErasedAgain(t *testing.T) {
	for _, recipient := range []string{"", testAgePublicKey} {
		s := newSim(t, 3)
		var before bytes.Buffer
		if recipient != "" { // take the backup while the erasure waits for the export
			s.beginErasure(func(b *command.BeginErasure) { b.Recipient = recipient })
			s.runReconcileRounds(3)
			if s.currentErasure().Step != command.StepExport {
				t.Fatalf("at %q", s.currentErasure().Step)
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
		s.seenErasureCertificates, s.tenantDeletedAtRaftIndex = map[string]bool{}, 0
		s.nodes[1].hasTenantFiles = true               // simulate that a restored disk image brought the tenant's files back
		s.nodes[0].hasUndecryptableUsageJournal = true // simulate a restored journal that no worker can decrypt
		for range 30 {
			if p := s.currentErasure(); p.Step == command.StepDone {
				break
			}
			s.runReconcileRound()
		}
		p := s.currentErasure()
		s.wantRevokedAPIKeyCount = p.KeysRevoked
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
	n.hasTenantFiles, n.hasKeyShare = false, false
	s.runReconcileRounds(2)
	if !n.destroyedShareIDs[string(sampleKeyShareID())] {
		t.Error("a node that joined after the erasure has no tombstone")
	}
	again := n.opCount
	s.runReconcileRounds(2)
	if n.opCount != again {
		t.Errorf("the node keeps repeating operations: %v", s.opNames[again:])
	}
}

func TestTenantThatNeverStartedAWorkerCanBeErased(t *testing.T) {
	plain := newEmptySim(t, 1)
	plain.nodes[0].hasKeyShare = false
	plain.mustApply(&command.Apply{Upsert: tenantObjects()})
	plain.beginErasure()
	for range 10 {
		plain.runReconcileRound()
	}
	p := plain.currentErasure()
	if p.Step != command.StepDone {
		t.Fatalf("at %+v", p)
	}
	c, err := VerifyCertificate(p.Certificate, plain.certificateVerifierKey)
	if err != nil || c.Share != "" || len(c.Nodes) != 2 {
		t.Errorf("certificate: %+v, %v", c.Nodes, err)
	}
}

func TestTenantErasureDestroysNothingWhileAuditLogIsUnavailable(t *testing.T) {
	s := newSim(t, 1)
	s.beginErasure()
	for at := 1; at < 200; at++ { // make every audit record fail
		s.hooksBeforeOp[at] = func() {
			if strings.Contains(s.opNames[len(s.opNames)-1], "record") {
				s.faultsByOp[s.opCount] = failWithoutEffect
			}
		}
	}
	s.runReconcileRounds(10)
	if p := s.currentErasure(); p.Step != command.StepRetain || !s.nodes[0].hasKeyShare {
		t.Fatalf("without an audit log: step %s, share %v", p.Step, s.nodes[0].hasKeyShare)
	}
	s.hooksBeforeOp = map[int]func(){}
	s.runUntilErased(20)
}

func TestCanceledErasureDestroysNothingAndCanBeRestarted(t *testing.T) {
	s := newSim(t, 1)
	s.beginErasure(func(b *command.BeginErasure) { b.NotBefore = s.now.UnixMilli() + 1e9 })
	s.runReconcileRounds(5)
	p := s.currentErasure()
	if p.Step != command.StepRetain || !strings.HasPrefix(p.Waiting, "retention until 2023-11-") {
		t.Fatalf("%+v", p)
	}
	s.mustApply(&command.CancelErasure{Tenant: tenantName, ID: p.ID})
	s.runReconcileRounds(5)
	if n := s.nodes[0]; !n.hasKeyShare || !n.hasTenantFiles || n.filesErased {
		t.Error("data was destroyed after the erasure was canceled")
	}
	s.beginErasure(func(b *command.BeginErasure) { b.ID = "era_2" })
	s.wantRevokedAPIKeyCount = 0 // the first erasure has already revoked the keys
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
