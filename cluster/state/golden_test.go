package state

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/audit"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

var updateGolden = flag.Bool("update", false, "write the golden log of a feature level that has none")

// goldenPath returns the path of a feature level's golden log. The file has one Go-quoted command per line,
// followed by the checksum of the resulting state. It is written when the level is introduced and must
// never change after a release, because it stands for logs that exist on users' disks.
func goldenPath(level int) string {
	return filepath.Join("testdata", fmt.Sprintf("level%d.log", level))
}

// readGolden returns the commands of a golden log and the checksum of the resulting state.
func readGolden(t testing.TB, level int) (log [][]byte, sum string) {
	t.Helper()
	raw, err := os.ReadFile(goldenPath(level))
	if err != nil {
		t.Fatalf("%v (written with: go test ./cluster/state -run Golden -update)", err)
	}
	lines := strings.Split(strings.TrimSpace(string(raw)), "\n")
	for i, line := range lines[:len(lines)-1] {
		text, err := strconv.Unquote(line)
		if err != nil {
			t.Fatalf("line %d: %v", i+1, err)
		}
		log = append(log, []byte(text))
	}
	return log, lines[len(lines)-1]
}

// goldenCommands returns the commands of all golden logs.
func goldenCommands(t testing.TB) (all [][]byte) {
	for level := 1; level <= int(Level()); level++ {
		log, _ := readGolden(t, level)
		all = append(all, log...)
	}
	return all
}

// replay applies a log to an empty state and returns the checksum of the result.
func replay(t *testing.T, log [][]byte) string {
	t.Helper()
	st := New()
	for i, raw := range log {
		env, err := Decode(raw)
		if err != nil {
			t.Fatalf("command %d: %v", i+1, err)
		}
		var rejection *bulkhead.Error
		if _, err := st.Apply(uint64(i+1), env); err != nil && !errors.As(err, &rejection) {
			t.Fatalf("command %d stops the node: %v", i+1, err)
		}
	}
	return fmt.Sprintf("%x", checksumOf(t, st.View()))
}

// newGoldenFixture returns a fixture whose log contains every command type, and rejections of many of them.
func newGoldenFixture(t testing.TB) *fixture {
	fx, w := newBillingFixture(t)
	w.commit(
		w.nextReceipt(),
		w.nextReceipt(func(r *receipt.Receipt) {
			r.Outcome = bulkhead.Canceled
			r.Status = 499
			r.Day = "2024-02-29"
		}),
		w.nextReceipt(unknownCost(9)),
		w.nextReceipt(func(r *receipt.Receipt) {
			r.Unpriced = true
			r.Cost = 0
			r.Currency = ""
			r.PriceBook = ""
		}),
		w.nextReceipt(func(r *receipt.Receipt) {
			r.Final = false
			r.User = "Zoë \U0001F9FE"
			r.Feature = "\u2067rtl"
		}),
		w.nextReceipt(func(r *receipt.Receipt) { r.Key = "user_1" }),
		w.nextReceipt(func(r *receipt.Receipt) { r.Key = "made-after-the-backup" }),
		w.nextReceipt(asGPUSliceReceipt),
	)
	fx.mustReject("receipts_invalid", w.signBatch([]receipt.Receipt{w.nextReceipt(func(r *receipt.Receipt) { r.Project = "other" })}))
	w.seq--
	w.commit(w.nextReceipt(), w.nextReceipt(func(r *receipt.Receipt) { r.Key, r.Attempt = "user_2", 2 }), w.nextReceipt(asGPUSliceReceipt))
	archive, _ := archiveMonth(fx, "acme", "2023-11")
	fx.mustReject("usage_changed", completeArchive(archive))
	fx.mustApply(archive)
	fx.mustApply(completeArchive(archive))
	fx.mustApply(createTenant("gone"))
	fx.mustApply(&command.Apply{Delete: refsOf(createTenant("gone").Upsert...)})
	route := manifest.Object{
		Ref:  manifest.Ref{Kind: manifest.KindRoute, Name: "tiny"},
		Spec: &manifest.Route{Targets: []manifest.Target{{Provider: "main", Model: "tiny"}}},
	}
	fx.mustApply(upsert(providerObject("", "main"), priceBookObject("0.25"), route))
	route.Name = "Größe 3"
	fx.mustApply(upsert(route))
	fx.mustApply(deleteObject(route))
	fx.mustApply(upsert(priceBookObject("0.50")))
	fx.mustReject("still_referenced", deleteObject(providerObject("", "main")))
	fx.mustReject("invalid_manifest", upsert(accountObject("acme", "nothing", "bot")))
	fx.mustReject("key_in_use", deleteObject(accountObject("acme", "chat", "bot")))
	fx.mustApply(deleteObject(priceBookObject("")))

	own := createKey("acme", "k2")
	own.Key.Sources = []string{"192.0.2.0/24", "2001:db8::/32"}
	own.Key.Models, own.Key.Endpoints = []string{"tiny"}, []string{"chat/completions"}
	fx.mustApply(own)
	fx.mustReject("key_exists", own)
	fx.mustApply(rotateKey("k2", "k3", func(r *command.RotateKey) { r.OldExpiresAt = fx.timeAfter(dayMillis) }))
	fx.mustReject("key_rotated", rotateKey("k2", "k4"))
	fx.mustApply(&command.RevokeKey{ID: "k2"})
	imported := createKey("acme", "k5")
	imported.Key.Imported = true
	fx.mustReject("invalid_command", imported) // an imported key must expire
	imported.Key.ExpiresAt = fx.timeAfter(90 * dayMillis)
	fx.mustApply(imported)
	fx.mustApply(&command.SetSuspended{Tenant: "acme", Key: "k3", Suspended: true})
	fx.mustReject("key_suspended", rotateKey("k3", "k4"))
	fx.mustReject("key_revoked", &command.SetSuspended{Tenant: "acme", Key: "k2", Suspended: true})
	newOwner := accountObject("acme", "chat", "bot")
	newOwner.Spec.(*manifest.ServiceAccount).Owner, newOwner.Revision = "heir@bank.example", 7
	fx.mustReject("object_changed", upsert(newOwner))
	newOwner.Revision = 1
	fx.mustApply(upsert(newOwner))
	fx.mustApply(&command.SetSuspended{Tenant: "acme", Suspended: true})
	fx.mustApply(setDataKey("acme", "w"))
	fx.mustApply(wrapKey(fx, "w1"))
	fx.mustApply(wrapKey(fx, "w2"))
	fx.mustApply(unwrapKey(wrapKey(fx, "w1")))
	fx.mustApply(grantAccess(fx, "g1", "a@bank.example", dayMillis, "test"))
	fx.mustApply(grantAccess(fx, "g2", "a@bank.example", dayMillis))
	fx.mustApply(&command.RevokeAccess{ID: "g1", Tenant: "acme"})
	event := appendAudit(audit.Platform, audit.TenantLog("acme"))
	event.Entries[0].Event.Before, event.Entries[0].Event.Reason = []byte(`{"b": "<&>\u2028", "a": 1e3}`), "why <é>\x7f"
	fx.mustApply(event)
	fx.mustApply(&command.AnchorAudit{Anchors: []command.Anchor{{Log: audit.Platform, Size: 1, Note: []byte("note")}}})
	fx.mustApply(&command.ArchiveAudit{First: 1, Last: 1, Files: []command.AuditFile{{SHA256: strings.Repeat("5a", 32), Size: 700}}})

	fx.assignTenants()
	fx.join(testNode("n2"))
	fx.join(testNode("n3"))
	fx.mustApply(fx.createJoinToken("unused"))
	fx.mustApply(startNode(fx.node("n2"), "boot-2"))
	fx.mustApply(&command.RecordRaftIndexes{RaftIndex: map[string]uint64{"n1": 9, "n2": 12}})
	fx.mustReject("disk_rolled_back", startNode(testNode("n2"), "boot-3"))
	fx.mustApply(&command.SetDraining{ID: "n1", Draining: true})
	fx.mustApply(moveTenant("acme", "n1", "n2"))
	fx.mustApply(&command.SetReplicas{
		Tenant: "acme", Epoch: 1, OldVoters: replicasOn(fx, "n1"), Voters: replicasOn(fx, "n1", "n2"), Learners: replicasOn(fx, "n3"),
	})
	fx.mustApply(&command.RemoveNode{ID: "n3"})
	fx.applySliceCommands()
	fx.mustReject("level_unsupported", &command.SetLevel{Level: 99})
	for _, id := range []string{"n1", "n2"} {
		n := fx.node(id)
		n.Level = 2
		fx.mustApply(startNode(n, "boot-upgraded-"+id))
	}
	fx.mustApply(&command.SetLevel{Level: 2})
	correction := command.CorrectUsage{
		Tenant: "acme", Day: "2023-11-14", Provider: "main", Model: "tiny", Kind: "unknown", Amount: bulkhead.TotalOf(7), Currency: "USD",
		Evidence: strings.Repeat("0f", 32), Reason: "invoice of November", By: "admin", Bound: bulkhead.TotalOf(10),
	}
	fx.mustApply(&correction)
	fx.mustReject("correction_exists", &correction)
	fx.mustApply(deleteObject(providerObject("acme", "main")))
	for _, cmd := range []*command.Apply{upsert(priceBookObject("0.25")), upsert(priceBookObject("0.50")), deleteObject(priceBookObject(""))} {
		fx.mustApply(cmd)
	}
	odd := func(r *receipt.Receipt) {
		r.Provider = "never"
		r.Day = "9999-12-31"
		r.Currency = "EUR"
	}
	w.commit(w.nextReceipt(), w.nextReceipt(odd), w.nextReceipt(func(r *receipt.Receipt) { r.Provider = "own" }))
	w.commit(w.nextReceipt(odd))

	shared := &command.ShareCosts{
		Month: "2023-11", Currency: "USD", Costs: []string{"gpus"},
		Parts: map[bulkhead.TenantID]map[string][]bulkhead.Money{"acme": {"CC-1": {7}}},
	}
	fx.mustApply(shared)
	fx.mustReject("usage_changed", shared)
	fx.mustReject("invalid_command", &command.ShareCosts{Month: "2023-13"})
	fx.mustApply(&command.RecordLaunchCheck{Tenant: "acme", Project: "chat"})
	fx.mustReject("project_not_found", &command.RecordLaunchCheck{Tenant: "acme", Project: "none"})

	fx.mustApply(archiveReceipts("acme", 0, 4, 5))
	fx.mustReject("receipts_out_of_order", archiveReceipts("acme", 0, 4, 5))
	fx.mustApply(&command.Rekey{Secrets: []command.ResealedSecret{{Old: []byte("w"), New: []byte("w2")}}})
	fx.mustApply(&command.ResetLog{Tenant: "acme"})

	alert := command.Alert{
		Tenant: "acme", ID: "a1", Rule: "budget", Subject: "tenant acme", Text: "is at 80 %", ExpiresAt: fx.timeAfter(dayMillis),
		Limits: &manifest.Limits{Concurrency: new(int64)}, Sinks: []string{"oncall"},
	}
	fx.mustApply(&command.SetAlerts{Alerts: []command.Alert{alert}})
	fx.mustReject("invalid_command", &command.SetAlerts{Alerts: []command.Alert{{Tenant: "acme", ID: "a2"}}})
	ack := &command.AlertAck{By: "o@acme.example", Reason: "why", At: 1}
	fx.mustApply(&command.SetAlerts{Alerts: []command.Alert{{Tenant: "acme", ID: "a1", Sent: []string{"oncall"}, Ack: ack}}})
	rule := manifest.Object{
		Ref:  manifest.Ref{Kind: manifest.KindAlertRule, Name: "oncall"},
		Spec: &manifest.AlertRule{Format: manifest.FormatSlack, URL: "https://hooks.example/x"},
	}
	policy := manifest.Object{
		Ref:  manifest.Ref{Kind: manifest.KindPolicy, Name: "pii"},
		Spec: &manifest.Policy{Masking: &manifest.Masking{Detectors: []string{"card"}}},
	}
	fx.mustApply(upsert(rule, policy))
	fx.mustApply(&command.SetLegalHold{Tenant: "acme", Hold: true, Reason: "case 7", By: "admin"})
	fx.mustReject("legal_hold", beginErasure("acme"))
	for _, id := range []string{"left", "stays", "leaves"} {
		fx.mustApply(createTenant(id))
		fx.mustApply(createKey(id, id))
		fx.mustApply(setDataKey(id, id))
		fx.mustApply(beginErasure(id))
	}
	fx.mustApply(&command.CancelErasure{Tenant: "stays", ID: "e-stays"})
	fx.mustReject("tenant_not_suspended", &command.ResetLog{Tenant: "left"})
	fx.mustApply(&command.SetDraining{ID: "n1"})
	fx.mustApply(moveTenant("left", "", "n1"))
	left := newFakeWorker(fx, "left", "left")
	left.commit(left.nextReceipt(), left.nextReceipt(func(r *receipt.Receipt) { r.Model = "big" }), left.nextReceipt(asGPUSliceReceipt))
	e, _ := fx.state.View().Erasure("left")
	fx.finishErasure(e)
	return fx
}

// TestGoldenLogsReplayToSameState checks that this build derives the same state from each golden log as
// the build that wrote it.
func TestGoldenLogsReplayToSameState(t *testing.T) {
	newest := int(Level())
	if _, err := os.Stat(goldenPath(newest)); *updateGolden && os.IsNotExist(err) {
		var out bytes.Buffer
		fx := newGoldenFixture(t)
		for _, raw := range fx.log {
			fmt.Fprintln(&out, strconv.QuoteToASCII(string(raw)))
		}
		fmt.Fprintf(&out, "%x\n", checksumOf(t, fx.state.View()))
		if err := os.MkdirAll("testdata", 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(goldenPath(newest), out.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	const oldGoDefaults = "urlstrictcolons=0,urlmaxqueryparams=0,netedns0=0,panicnil=1,randautoseed=0"
	for _, old := range []string{"", oldGoDefaults} {
		t.Setenv("GODEBUG", old)
		for level := 1; level <= newest; level++ {
			log, want := readGolden(t, level)
			if got := replay(t, log); got != want {
				t.Errorf("the log of level %d yields checksum %s, want %s; nodes with different builds would diverge (GODEBUG=%s)",
					level, got, want, old)
			}
		}
	}
}

// TestCommandAcceptedByOlderBuildIsReplayedWithoutRevalidation checks that a command that an older build
// accepted is applied even if this build would refuse to propose it.
func TestCommandAcceptedByOlderBuildIsReplayedWithoutRevalidation(t *testing.T) {
	fx := newFixture(t)
	fx.mustApply(createTenant("acme"))
	odd := providerObject("acme", "odd")
	odd.Spec.(*manifest.Provider).BaseURL = "http://::1/v1" // Go 1.25 accepted this URL
	cmd := upsert(odd)
	if cmd.Check() == nil {
		t.Fatal("this build accepts the command, so the test needs another example")
	}
	if _, err := fx.state.Apply(fx.logIndex+1, fx.envelope("odd", cmd)); err != nil {
		t.Error(err)
	}
	if _, _, ok := fx.state.View().Object(odd.Ref); !ok {
		t.Error("the provider was not created")
	}
}
