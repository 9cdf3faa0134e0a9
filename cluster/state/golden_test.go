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

var update = flag.Bool("update", false, "write the golden log of a feature level that has none")

// golden is the file of a feature level's log: a line for each command, quoted as
// in Go, then the sum of the state that they lead to. It is written once, by the
// build that brings the level, and never changed: logs like it are on disks.
func golden(level int) string { return filepath.Join("testdata", fmt.Sprintf("level%d.log", level)) }

// readGolden returns the commands of a golden log and the sum that they lead to.
func readGolden(t testing.TB, level int) (log [][]byte, sum string) {
	t.Helper()
	raw, err := os.ReadFile(golden(level))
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

// goldenCommands are the commands of all golden logs.
func goldenCommands(t testing.TB) (all [][]byte) {
	for level := 1; level <= int(Level()); level++ {
		log, _ := readGolden(t, level)
		all = append(all, log...)
	}
	return all
}

// replay returns the sum of the state that a log leads to.
func replay(t *testing.T, log [][]byte) string {
	t.Helper()
	st := New()
	for i, raw := range log {
		env, err := Decode(raw)
		if err != nil {
			t.Fatalf("command %d: %v", i+1, err)
		}
		var refusal *bulkhead.Error
		if _, err := st.Apply(uint64(i+1), env); err != nil && !errors.As(err, &refusal) {
			t.Fatalf("command %d stops the node: %v", i+1, err)
		}
	}
	return fmt.Sprintf("%x", sumOf(t, st.View()))
}

// history is a log in which every command is applied and refused at least once.
func history(t testing.TB) *machine {
	m, w := ledger(t)
	w.book(
		w.receipt(),
		w.receipt(func(r *receipt.Receipt) { r.Outcome, r.Status, r.Day = bulkhead.Canceled, 499, "2024-02-29" }),
		w.receipt(func(r *receipt.Receipt) { r.Unknown, r.Cost, r.UpperBound = true, 0, 9 }),
		w.receipt(func(r *receipt.Receipt) { r.Unpriced, r.Cost, r.Currency, r.PriceBook = true, 0, "", "" }),
		w.receipt(func(r *receipt.Receipt) { r.Final, r.User, r.Feature = false, "Zoë \U0001F9FE", "\u2067rtl" }),
		w.receipt(func(r *receipt.Receipt) { r.Key = "user_1" }),
		w.receipt(func(r *receipt.Receipt) { r.Key = "made-after-the-backup" }),
		w.receipt(heldTime),
	)
	m.refused("receipts_invalid", w.batch([]receipt.Receipt{w.receipt(func(r *receipt.Receipt) { r.Project = "other" })}))
	w.seq--
	w.book(w.receipt(), w.receipt(func(r *receipt.Receipt) { r.Key, r.Attempt = "user_2", 2 }), w.receipt(heldTime))
	closing, _ := closeMonth(m, "acme", "2023-11")
	m.refused("usage_changed", moved(closing))
	m.must(closing)
	m.must(moved(closing))
	m.must(team("gone"))
	m.must(&command.Apply{Delete: refs(team("gone").Upsert...)})
	route := manifest.Object{
		Ref:  manifest.Ref{Kind: manifest.KindRoute, Name: "tiny"},
		Spec: &manifest.Route{Targets: []manifest.Target{{Provider: "main", Model: "tiny"}}},
	}
	m.must(upsert(providerObject("", "main"), bookObject("0.25"), route))
	route.Name = "Größe 3"
	m.must(upsert(route))
	m.must(remove1(route))
	m.must(upsert(bookObject("0.50")))
	m.refused("still_referenced", remove1(providerObject("", "main")))
	m.refused("invalid_manifest", upsert(accountObject("acme", "nothing", "bot")))
	m.refused("key_in_use", remove1(accountObject("acme", "chat", "bot")))
	m.must(remove1(bookObject("")))

	own := testKey("acme", "k2")
	own.Key.Sources, own.Key.Models, own.Key.Endpoints = []string{"192.0.2.0/24", "2001:db8::/32"}, []string{"tiny"}, []string{"chat/completions"}
	m.must(own)
	m.refused("key_exists", own)
	m.must(rotate("k2", "k3", func(r *command.RotateKey) { r.OldExpiresAt = m.in(day) }))
	m.refused("key_rotated", rotate("k2", "k4"))
	m.must(&command.RevokeKey{ID: "k2"})
	foreign := testKey("acme", "k5")
	foreign.Key.Imported = true
	m.refused("invalid_command", foreign) // it has no end
	foreign.Key.ExpiresAt = m.in(90 * day)
	m.must(foreign)
	m.must(&command.SetSuspended{Tenant: "acme", Key: "k3", Suspended: true})
	m.refused("key_suspended", rotate("k3", "k4"))
	m.refused("key_revoked", &command.SetSuspended{Tenant: "acme", Key: "k2", Suspended: true})
	heir := accountObject("acme", "chat", "bot")
	heir.Spec.(*manifest.ServiceAccount).Owner, heir.Revision = "heir@bank.example", 7
	m.refused("object_changed", upsert(heir))
	heir.Revision = 1
	m.must(upsert(heir))
	m.must(&command.SetSuspended{Tenant: "acme", Suspended: true})
	m.must(dataKey("acme", "w"))
	m.must(wrap(m, "w1"))
	m.must(wrap(m, "w2"))
	m.must(open(wrap(m, "w1")))
	m.must(grant(m, "g1", "a@bank.example", day, "test"))
	m.must(grant(m, "g2", "a@bank.example", day))
	m.must(&command.RevokeAccess{ID: "g1", Tenant: "acme"})
	event := appendAudit(audit.Platform, audit.TenantLog("acme"))
	event.Entries[0].Event.Before, event.Entries[0].Event.Reason = []byte(`{"b": "<&>\u2028", "a": 1e3}`), "why <é>\x7f"
	m.must(event)
	m.must(&command.AnchorAudit{Anchors: []command.Anchor{{Log: audit.Platform, Size: 1, Note: []byte("note")}}})
	m.must(&command.ArchiveAudit{First: 1, Last: 1, Files: []command.AuditFile{{SHA256: strings.Repeat("5a", 32), Size: 700}}})

	m.refused("no_cluster", m.token("early"))
	m.must(initCluster("n1"))
	m.join(testNode("n2"))
	m.join(testNode("n3"))
	m.must(m.token("unused"))
	m.must(startOf(m.node("n2"), "boot-2"))
	m.must(&command.RecordRaftIndexes{RaftIndex: map[string]uint64{"n1": 9, "n2": 12}})
	m.refused("disk_rolled_back", startOf(testNode("n2"), "boot-3"))
	m.must(&command.SetDraining{ID: "n1", Draining: true})
	m.must(move("acme", "n1", "n2"))
	m.must(&command.SetReplicas{Tenant: "acme", Epoch: 1, OldVoters: replicas(m, "n1"), Voters: replicas(m, "n1", "n2"), Learners: replicas(m, "n3")})
	m.must(&command.RemoveNode{ID: "n3"})
	m.slices()
	m.refused("level_unsupported", &command.SetLevel{Level: 99})
	for _, id := range []string{"n1", "n2"} {
		n := m.node(id)
		n.Level = 2
		m.must(startOf(n, "boot-upgraded-"+id))
	}
	m.must(&command.SetLevel{Level: 2})
	correction := command.CorrectUsage{
		Tenant: "acme", Day: "2023-11-14", Provider: "main", Model: "tiny", Kind: "unknown", Amount: bulkhead.TotalOf(7), Currency: "USD",
		Evidence: strings.Repeat("0f", 32), Reason: "invoice of November", By: "admin", Bound: bulkhead.TotalOf(10),
	}
	m.must(&correction)
	m.refused("correction_exists", &correction)
	m.must(remove1(providerObject("acme", "main")))
	for _, cmd := range []*command.Apply{upsert(bookObject("0.25")), upsert(bookObject("0.50")), remove1(bookObject(""))} {
		m.must(cmd)
	}
	odd := func(r *receipt.Receipt) { r.Provider, r.Day, r.Currency = "never", "9999-12-31", "EUR" }
	w.book(w.receipt(), w.receipt(odd), w.receipt(func(r *receipt.Receipt) { r.Provider = "own" }))
	w.book(w.receipt(odd))

	shared := &command.ShareCosts{Month: "2023-11", Currency: "USD", Costs: []string{"gpus"}, Parts: map[bulkhead.TenantID]map[string][]bulkhead.Money{"acme": {"CC-1": {7}}}}
	m.must(shared)
	m.refused("usage_changed", shared)
	m.refused("invalid_command", &command.ShareCosts{Month: "2023-13"})
	m.must(&command.RecordLaunchCheck{Tenant: "acme", Project: "chat"})
	m.refused("project_not_found", &command.RecordLaunchCheck{Tenant: "acme", Project: "none"})

	m.must(archived("acme", 0, 4, 5))
	m.refused("receipts_out_of_order", archived("acme", 0, 4, 5))
	m.must(&command.Rekey{Secrets: []command.ResealedSecret{{Old: []byte("w"), New: []byte("w2")}}})
	m.must(&command.ResetLog{Tenant: "acme"})

	alert := command.Alert{Tenant: "acme", ID: "a1", Rule: "budget", Subject: "tenant acme", Text: "is at 80 %", ExpiresAt: m.in(day), Limits: &manifest.Limits{Concurrency: new(int64)}, Sinks: []string{"oncall"}}
	m.must(&command.SetAlerts{Alerts: []command.Alert{alert}})
	m.refused("invalid_command", &command.SetAlerts{Alerts: []command.Alert{{Tenant: "acme", ID: "a2"}}})
	m.must(&command.SetAlerts{Alerts: []command.Alert{{Tenant: "acme", ID: "a1", Sent: []string{"oncall"}, Ack: &command.AlertAck{By: "o@acme.example", Reason: "why", At: 1}}}})
	watch := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindAlertRule, Name: "oncall"}, Spec: &manifest.AlertRule{Format: manifest.FormatSlack, URL: "https://hooks.example/x"}}
	m.must(upsert(watch, manifest.Object{Ref: manifest.Ref{Kind: manifest.KindPolicy, Name: "pii"}, Spec: &manifest.Policy{Masking: &manifest.Masking{Detectors: []string{"card"}}}}))
	m.must(&command.SetLegalHold{Tenant: "acme", Hold: true, Reason: "case 7", By: "admin"})
	m.refused("legal_hold", beginErasure("acme"))
	for _, id := range []string{"left", "stays", "leaves"} {
		m.must(team(id))
		m.must(testKey(id, id))
		m.must(dataKey(id, id))
		m.must(beginErasure(id))
	}
	m.must(&command.CancelErasure{Tenant: "stays", ID: "e-stays"})
	m.refused("tenant_not_suspended", &command.ResetLog{Tenant: "left"})
	m.must(&command.SetDraining{ID: "n1"})
	m.must(move("left", "", "n1"))
	left := newWorker(m, "left", "left")
	left.book(left.receipt(), left.receipt(func(r *receipt.Receipt) { r.Model = "big" }), left.receipt(heldTime))
	e, _ := m.st.View().Erasure("left")
	m.finish(e)
	return m
}

// TestGolden: whatever build applies a log, it holds the state that the log led to
// when it was written.
func TestGolden(t *testing.T) {
	newest := int(Level())
	if _, err := os.Stat(golden(newest)); *update && os.IsNotExist(err) {
		var out bytes.Buffer
		m := history(t)
		for _, raw := range m.log {
			fmt.Fprintln(&out, strconv.QuoteToASCII(string(raw)))
		}
		fmt.Fprintf(&out, "%x\n", sumOf(t, m.st.View()))
		if err := os.MkdirAll("testdata", 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(golden(newest), out.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, old := range []string{"", "urlstrictcolons=0,urlmaxqueryparams=0,netedns0=0,panicnil=1,randautoseed=0"} { // as Go was
		t.Setenv("GODEBUG", old)
		for level := 1; level <= newest; level++ {
			log, want := readGolden(t, level)
			if got := replay(t, log); got != want {
				t.Errorf("the log of level %d leads to %s, not to %s as it did: nodes of two builds would hold two states (GODEBUG=%s)", level, got, want, old)
			}
		}
	}
}

// An older build, with an older Go, has let in what this one would refuse to propose.
func TestWhatIsInTheLogIsApplied(t *testing.T) {
	m := newMachine(t)
	m.must(team("acme"))
	odd := providerObject("acme", "odd")
	odd.Spec.(*manifest.Provider).BaseURL = "http://::1/v1" // Go 1.25 parsed it
	cmd := upsert(odd)
	if cmd.Check() == nil {
		t.Fatal("this build would propose it, too: the test needs another example")
	}
	if _, err := m.st.Apply(m.index+1, m.envelope("odd", cmd)); err != nil {
		t.Error(err)
	}
	if _, _, ok := m.st.View().Object(odd.Ref); !ok {
		t.Error("the provider is not there")
	}
}
