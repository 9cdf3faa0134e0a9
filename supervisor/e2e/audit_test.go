package e2e_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// auditRecord is one line of `bulkhead audit -o json`.
type auditRecord struct {
	Log, Op, Phase, Action, Object, Reason, Result, Code, Request, Node string

	Seq           uint64
	Status, Count int
	Actor         struct{ Subject, Method, Role, Address string }
	Before, After any
}

// auditLog returns the audit records that the flags in filter select, oldest first.
func (n *node) auditLog(filter ...string) (out []auditRecord) {
	n.t.Helper()
	for line := range strings.Lines(n.mustRun("", append([]string{"audit", "-o", "json"}, filter...)...)) {
		out = append(out, decode[auditRecord](n.t, line))
	}
	slices.Reverse(out)
	return out
}

// The tenant's audit log records each change with its old value, new value and reason, once before
// the change is made and once afterwards with its outcome. It also records failures, and contains no secret. An
// export can be verified with the public key alone.
func TestAuditLogRecordsChangesFailuresAndReads(t *testing.T) {
	longParallelTest(t)
	n, upstream := startServer(t, ""), startUpstream(t)
	fraud := n.createTenant("fraud", "{daily: {requests: 41}}", upstream)
	n.createTenant("risk", "{}", nil)
	n.mustRun("kind: Tenant\nmetadata: {name: fraud}\nspec: {owner: owner@fraud.example, cost_center: CC-1, limits: {daily: {requests: 17}}}\n",
		"apply", "-f", "-", "--reason", "case 5: they asked for less")
	served := n.chat(200, fraud.Key, chatBody("x"))
	n.waitForLogRecord("fraud", served.RequestID())
	n.expectFailure(1, "", "key", "create", "--tenant", "fraud", "--project", "nowhere", "--env", "prod", "--service-account", "bot")
	n.expectFailure(1, "", "tenant", "suspend", "absent")

	all := n.auditLog("--tenant", "fraud")
	checkLimitChangeAudited(t, all)
	if !slices.ContainsFunc(all, func(r auditRecord) bool { return r.Action == "logs" && r.Result == "done" }) {
		t.Error("reading the request log was not audited")
	}
	if !slices.ContainsFunc(all, func(r auditRecord) bool { return r.Action == "create-key" && r.Result == "failed" && r.Status >= 400 }) {
		t.Errorf("the failed key creation was not audited: %+v", all)
	}
	for i, r := range all {
		if r.Log != "tenant/fraud" || r.Seq != uint64(i+1) {
			t.Errorf("record %d of the log is %s %d", i+1, r.Log, r.Seq)
		}
	}
	if raw := n.mustRun("", "audit", "--tenant", "fraud", "-o", "json"); strings.Contains(raw, fraud.Key) || !strings.Contains(raw, fraud.ID) {
		t.Error("the audit log must contain the key's ID but not its secret")
	}
	failedKeys := n.auditLog("--tenant", "fraud", "--action", "create-key", "--result", "failed")
	if len(failedKeys) != 1 || len(n.auditLog("--tenant", "risk", "--action", "logs")) != 0 {
		t.Error("the filters select the wrong records")
	}

	n.mustRun("", "audit", "verify")
	n.checkAuditExport("tenant/fraud")
	n.checkAuditExport("platform")
	n.checkUnwritableAuditLog(fraud)
	n.checkRejectedOperationsAndRestartsAreAudited()
}

// checkLimitChangeAudited requires two audit records for lowering a limit from 41 to 17: the one that is
// written before the change (the intent) and the one that is written after it (the outcome).
func checkLimitChangeAudited(t *testing.T, records []auditRecord) {
	t.Helper()
	index := slices.IndexFunc(records, func(r auditRecord) bool { return r.Reason == "case 5: they asked for less" && r.Phase == "intent" })
	if index < 0 {
		t.Fatalf("the change is not in the log: %+v", records)
	}
	intent := records[index]
	var outcome auditRecord
	for _, r := range records[index+1:] {
		if r.Op == intent.Op {
			outcome = r
		}
	}

	before, after := fmt.Sprint(intent.Before, outcome.Before), fmt.Sprint(intent.After, outcome.After)
	if !strings.Contains(before, "41") || !strings.Contains(after, "17") {
		t.Errorf("before %s, after %s", before, after)
	}
	isPair := intent.Result == "pending" && outcome.Phase == "outcome" && outcome.Result == "done" && outcome.Action == "apply"
	namesActor := intent.Actor.Method == "token" && intent.Actor.Role == "platform-admin" &&
		strings.HasPrefix(intent.Actor.Address, "127.0.0.1")
	if !isPair || !namesActor || intent.Request == "" || intent.Node != "node-1" {
		t.Errorf("intent %+v, outcome %+v", intent, outcome)
	}
}

// checkAuditExport checks that an export of the log verifies offline, and that a modified one fails.
func (n *node) checkAuditExport(log string) {
	t := n.t
	t.Helper()
	file, key := filepath.Join(n.Dir, "export.ndjson"), strings.TrimSpace(n.mustRun("", "audit", "key"))
	n.mustRun("", "audit", "export", "--log", log, "-f", file)
	offline := n.withoutCredentials("")
	offline.mustRun("", "audit", "verify", "--file", file, "--key", key)
	complete, err := os.ReadFile(file)
	requireNoError(t, err)
	lines := bytes.SplitAfter(complete, []byte("\n"))
	at := slices.IndexFunc(lines, func(l []byte) bool { return bytes.Contains(l, []byte(`"seq":3`)) })
	if at < 0 {
		t.Fatalf("record 3 is not in the export: %.500s", complete)
	}
	for defect, changed := range map[string][][]byte{
		"a changed record": slices.Concat(lines[:at], [][]byte{bytes.Replace(lines[at], []byte(`"action":"`), []byte(`"action":"x`), 1)},
			lines[at+1:]),
		"a missing record":    slices.Concat(lines[:at], lines[at+1:]),
		"two swapped records": slices.Concat(lines[:at], [][]byte{lines[at+1], lines[at]}, lines[at+2:]),
		"a truncated end":     lines[:len(lines)-2],
	} {
		t.Logf("verifying an export with %s", defect)
		writeFile(t, file, string(bytes.Join(changed, nil)))
		offline.expectFailure(1, "", "audit", "verify", "--file", file, "--key", key)
	}
	writeFile(t, file, string(complete))
	offline.mustRun("", "audit", "verify", "--file", file, "--key", key)
	requireNoError(t, os.Remove(file))
}

// checkUnwritableAuditLog makes the audit directory unusable for a while. Admin operations must
// fail meanwhile, while inference continues. Afterwards the audit log must verify.
func (n *node) checkUnwritableAuditLog(key testbed.APIKey) {
	t := n.t
	t.Helper()
	auditDir, movedDir := filepath.Join(n.DataDir, "audit"), filepath.Join(n.DataDir, "audit.moved")
	requireNoError(t, os.Rename(auditDir, movedDir))
	writeFile(t, auditDir, "not a directory")
	eventually(t, "admin operations fail", func() error {
		if resp := n.adminGet("/admin/v1/keys", n.Token); resp.Status != 503 || !strings.Contains(resp.Body, "audit_unavailable") {
			return errors.New(resp.String())
		}
		return nil
	})
	const tenant = "kind: Tenant\nmetadata: {name: late}\nspec: {owner: owner@late.example, cost_center: CC-1}\n"
	if result := n.run(tenant, "apply", "-f", "-"); result.ExitCode != 1 || !strings.Contains(result.Stderr, "audit") {
		t.Errorf("apply without an audit log: exit %d %s%s", result.ExitCode, result.Stdout, result.Stderr)
	}
	n.expectFailure(1, "", "key", "revoke", key.ID)
	n.chat(200, key.Key, chatBody("x"))
	if m := n.adminGet("/metrics", "").Body; !strings.Contains(m, "\nbulkhead_audit_unwritable 1\n") {
		t.Error("the metrics do not report the unwritable audit log")
	}

	requireNoError(t, os.Remove(auditDir))
	requireNoError(t, os.Rename(movedDir, auditDir))
	eventually(t, "admin operations work again", func() error {
		if result := n.run("", "key", "list"); result.ExitCode != 0 {
			return errors.New(result.Stderr)
		}
		return nil
	})
	if got := n.mustRun("", "get", "tenant", "-o", "csv"); strings.Contains(got, "late") {
		t.Errorf("the rejected apply took effect: %s", got)
	}
	n.chat(200, key.Key, chatBody("x"))
	n.mustRun("", "audit", "verify")
}

// checkRejectedOperationsAndRestartsAreAudited checks that the audit log records an operation without a reason,
// invalid credentials (aggregated by address and port), and each stop and start of the node.
func (n *node) checkRejectedOperationsAndRestartsAreAudited() {
	t := n.t
	t.Helper()
	const recipient = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"
	saved := n.run("", "cluster", "shares", "save", "--recipient", recipient, "-f", filepath.Join(n.Dir, "shares.age"))
	if saved.ExitCode != 1 || !strings.Contains(saved.Stderr, "reason") {
		t.Errorf("saving key shares without a reason: %+v", saved)
	}
	denied := n.auditLog("--action", "save-shares")
	if len(denied) != 1 || denied[0].Result != "failed" || denied[0].Status != 422 || denied[0].Code != "reason_required" {
		t.Errorf("audit records of the operation without a reason: %+v", denied)
	}

	for range 3 {
		if resp := n.adminGet("/admin/v1/keys", "guess"); resp.Status != 401 {
			t.Errorf("invalid token at the admin port: %s", resp)
		}
	}
	n.chat(401, "bh_guess", chatBody("x"))
	n.stop()
	n.start()
	counts := map[string]int{}
	for _, r := range n.auditLog("--action", "auth.refused") {
		if r.Result != "denied" || !strings.HasPrefix(r.Actor.Address, "127.0.0.1") {
			t.Errorf("record of invalid credentials: %+v", r)
		}
		counts[r.Object] += max(r.Count, 1)
	}
	if len(counts) != 2 || counts["port admin"] != 3 || counts["port data"] != 1 {
		t.Errorf("invalid credentials by port: %v", counts)
	}
	if stops, starts := n.auditLog("--action", "node.stop"), n.auditLog("--action", "node.start"); len(stops) != 1 || len(starts) != 2 {
		t.Errorf("recorded %d stops and %d starts, want 1 and 2", len(stops), len(starts))
	}
	n.mustRun("", "audit", "verify")
}

// fillFirstAuditLogFile writes audit records until the first file (segment) of the audit log is full and closed,
// and returns that file's path.
func (n *node) fillFirstAuditLogFile() string {
	n.t.Helper()
	var left atomic.Int64
	left.Store(1100)
	var wg sync.WaitGroup
	for range 64 {
		wg.Go(func() {
			for left.Add(-1) >= 0 {
				if resp := n.adminGet("/admin/v1/audit/key", n.Token); resp.Status != 200 {
					n.t.Errorf("read %s", resp)
					return
				}
			}
		})
	}
	wg.Wait()
	return n.waitForClosedAuditLogFile()
}

// waitForClosedAuditLogFile waits for the file that holds the first records of the tenant "fraud".
func (n *node) waitForClosedAuditLogFile() (file string) {
	n.t.Helper()
	eventually(n.t, "the first records are closed", func() error {
		all, err := filepath.Glob(filepath.Join(n.DataDir, "audit", strings.Repeat("[0-9a-f]", 64)))
		for _, file = range all {
			if raw, err := os.ReadFile(file); err == nil && bytes.Contains(raw, []byte(`{"log":"tenant/fraud","seq":1,`)) {
				return nil
			}
		}
		return unexpectedResult(all, err)
	})
	return file
}

// auditTamperCases lists ways to tamper with a completed audit log file. In each case, first is the first
// record that no longer verifies, and edit receives the file's lines and the index of the line that holds the
// tenant's third record.
var auditTamperCases = []struct {
	name  string
	first int
	edit  func(lines [][]byte, at int) [][]byte
}{
	{"flipped byte", 3, func(lines [][]byte, at int) [][]byte {
		lines[at][len(lines[at])/2] ^= 1
		return lines
	}},
	{"deleted line", 3, func(lines [][]byte, at int) [][]byte { return slices.Delete(lines, at, at+1) }},
	{"moved line", 3, func(lines [][]byte, at int) [][]byte { return slices.Concat(lines[:at], lines[at+1:], lines[at:at+1]) }},
	{"truncated", 3, func(lines [][]byte, at int) [][]byte { return lines[:at] }},
	{"emptied", 1, func([][]byte, int) [][]byte { return nil }},
}

// After the files of a stopped node are edited, verification fails and names the log and the
// record, and the damage is itself audited. New records and inference are unaffected.
func TestEditedAuditLogIsDetected(t *testing.T) {
	longParallelTest(t)
	n, upstream := startServer(t, ""), startUpstream(t)
	fraud := n.createTenant("fraud", "{}", upstream)
	n.createTenant("risk", "{}", nil)
	file := n.fillFirstAuditLogFile()
	n.stop()
	pristine, err := os.ReadFile(file)
	requireNoError(t, err)
	for _, d := range auditTamperCases {
		lines := bytes.SplitAfter(bytes.Clone(pristine), []byte("\n"))
		at := slices.IndexFunc(lines, func(l []byte) bool { return bytes.HasPrefix(l, []byte(`{"log":"tenant/fraud","seq":3,`)) })
		if at < 0 {
			t.Fatal("record 3 is not in the file")
		}
		requireNoError(t, os.Remove(file)) // The file is read-only.
		writeFile(t, file, string(bytes.Join(d.edit(lines, at), nil)))
		n.start()
		want := fmt.Sprintf("log tenant/fraud, records %d to ", d.first)
		n.expectFailure(1, want, "audit", "verify")
		eventually(t, "the damage is audited: "+d.name, func() error {
			reports := n.auditLog("--action", "audit.damaged", "--object", "log tenant/fraud")
			if len(reports) == 0 || !strings.Contains(fmt.Sprint(reports[len(reports)-1].After), fmt.Sprint("from:", d.first)) {
				return fmt.Errorf("%+v", reports)
			}
			return nil
		})
		// The event above may stem from an earlier case, so this start's check may not have finished yet.
		eventually(t, "the metrics report the damage: "+d.name, func() error {
			if strings.Contains(n.adminGet("/metrics", "").Body, "\nbulkhead_audit_damaged_logs 0\n") {
				return errors.New("bulkhead_audit_damaged_logs is 0")
			}
			return nil
		})
		n.chat(200, fraud.Key, chatBody("x"))
		n.stop()
		requireNoError(t, os.Remove(file+".damaged")) // The node keeps the damaged file.
		writeFile(t, file, string(pristine))
	}
	n.start()
	n.mustRun("", "audit", "verify") // With the original file restored, the audit log verifies again.
}

// A node replaces a tampered audit log file with another node's copy, and records the repair in the audit log.
func TestEditedAuditLogIsRepairedFromPeers(t *testing.T) {
	longParallelTest(t)
	c, upstream := startCluster(t, 3, ""), startUpstream(t)
	key := c.nodes[0].createTenant("fraud", "{}", upstream)
	c.nodes[0].fillFirstAuditLogFile()
	victim := c.nodes[1]
	file := victim.waitForClosedAuditLogFile()
	victim.mustRun("", "audit", "verify")
	victim.stop()
	pristine, err := os.ReadFile(file)
	requireNoError(t, err)
	edited := bytes.Replace(pristine, []byte("owner@fraud"), []byte("0wner@fraud"), 1)
	if bytes.Equal(edited, pristine) {
		t.Fatal("the log does not name the owner")
	}
	requireNoError(t, os.Remove(file)) // The file is read-only.
	writeFile(t, file, string(edited))
	victim.start()
	eventually(t, "the repair is audited", func() error {
		for _, r := range c.nodes[2].auditLog("--action", "audit.repaired") {
			if strings.Contains(r.Object, "tenant/fraud") && r.Node == victim.ID {
				return nil
			}
		}
		return errors.New("no such record")
	})
	victim.mustRun("", "audit", "verify")
	if now, err := os.ReadFile(file); err != nil || !bytes.Equal(now, pristine) {
		t.Errorf("the file was not restored: %v", err)
	}
	if kept, err := os.ReadFile(file + ".damaged"); err != nil || !bytes.Equal(kept, edited) {
		t.Errorf("the damaged file was not kept: %v", err)
	}
	victim.chat(200, key.Key, chatBody("x"))
}
