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

// record is a line of `audit -o json`.
type record struct {
	Log, Op, Phase, Action, Object, Reason, Result, Code, Request, Node string

	Seq           uint64
	Status, Count int
	Actor         struct{ Subject, Method, Role, Address string }
	Before, After any
}

// trail reads a log of the audit trail, oldest first.
func (n *node) trail(filter ...string) (out []record) {
	n.t.Helper()
	for line := range strings.Lines(n.mustRun("", append([]string{"audit", "-o", "json"}, filter...)...)) {
		out = append(out, decode[record](n.t, line))
	}
	slices.Reverse(out)
	return out
}

// TestAuditTrail: what was done, with before, after and why, stands in the log of
// the tenant it was done to, the intent before the outcome; what was refused or
// broke stands there too; and no secret does. An export verifies with the public
// key alone, a changed one does not.
func TestAuditTrail(t *testing.T) {
	t.Parallel()
	n, up := startServer(t, ""), startUpstream(t)
	fraud := n.createTenant("fraud", "{daily: {requests: 41}}", up)
	n.createTenant("risk", "{}", nil)
	n.mustRun("kind: Tenant\nmetadata: {name: fraud}\nspec: {owner: owner@fraud.example, cost_center: CC-1, limits: {daily: {requests: 17}}}\n",
		"apply", "-f", "-", "--reason", "case 5: they asked for less")
	asked := n.chat(200, fraud.Key, chatBody("x"))
	n.waitForLogRecord("fraud", asked.RequestID())
	if r := n.run("", "key", "create", "--tenant", "fraud", "--project", "nowhere", "--env", "prod", "--service-account", "bot"); r.ExitCode != 1 {
		t.Errorf("a key of no project: exit %d %s", r.ExitCode, r.Stdout)
	}
	if r := n.run("", "tenant", "suspend", "absent"); r.ExitCode != 1 {
		t.Errorf("suspended nobody: exit %d %s", r.ExitCode, r.Stdout)
	}

	all := n.trail("--tenant", "fraud")
	change := slices.IndexFunc(all, func(r record) bool { return r.Reason == "case 5: they asked for less" && r.Phase == "intent" })
	if change < 0 {
		t.Fatalf("the change is not in the log: %+v", all)
	}
	intent, outcome := all[change], record{}
	for _, r := range all[change+1:] {
		if r.Op == intent.Op {
			outcome = r
		}
	}
	if before, after := fmt.Sprint(intent.Before, outcome.Before), fmt.Sprint(intent.After, outcome.After); !strings.Contains(before, "41") || !strings.Contains(after, "17") {
		t.Errorf("before %s, after %s", before, after)
	}
	if intent.Result != "pending" || outcome.Phase != "outcome" || outcome.Result != "done" || outcome.Action != "apply" || intent.Request == "" ||
		intent.Actor.Method != "token" || intent.Actor.Role != "platform-admin" || !strings.HasPrefix(intent.Actor.Address, "127.0.0.1") || intent.Node != "node-1" {
		t.Errorf("intent %+v, outcome %+v", intent, outcome)
	}
	if !slices.ContainsFunc(all, func(r record) bool { return r.Action == "logs" && r.Result == "done" }) {
		t.Error("nothing tells that the request log was read")
	}
	if !slices.ContainsFunc(all, func(r record) bool { return r.Action == "create-key" && r.Result == "failed" && r.Status >= 400 }) {
		t.Errorf("nothing tells of the key that was not made: %+v", all)
	}
	for i, r := range all {
		if r.Log != "tenant/fraud" || r.Seq != uint64(i+1) {
			t.Errorf("record %d of the log is %s %d", i+1, r.Log, r.Seq)
		}
	}
	if raw := n.mustRun("", "audit", "--tenant", "fraud", "-o", "json"); strings.Contains(raw, fraud.Key) || !strings.Contains(raw, fraud.ID) {
		t.Error("the key is in the log, or its id is not")
	}
	if len(n.trail("--tenant", "fraud", "--action", "create-key", "--result", "failed")) != 1 || len(n.trail("--tenant", "risk", "--action", "logs")) != 0 {
		t.Error("filters do not filter")
	}
	n.mustRun("", "audit", "verify")
	n.exportVerifies("tenant/fraud")
	n.exportVerifies("platform")
	n.trailUnwritable(fraud)
	n.guessesAreCounted()
}

// exportVerifies takes an export to where no node is.
func (n *node) exportVerifies(log string) {
	t := n.t
	t.Helper()
	file, key := filepath.Join(n.Dir, "export.ndjson"), strings.TrimSpace(n.mustRun("", "audit", "key"))
	n.mustRun("", "audit", "export", "--log", log, "-f", file)
	offline := n.withoutCredentials("")
	offline.mustRun("", "audit", "verify", "--file", file, "--key", key)
	whole, err := os.ReadFile(file)
	requireNoError(t, err)
	lines := bytes.SplitAfter(whole, []byte("\n"))
	at := slices.IndexFunc(lines, func(l []byte) bool { return bytes.Contains(l, []byte(`"seq":3`)) })
	if at < 0 {
		t.Fatalf("record 3 is not in the export: %.500s", whole)
	}
	for what, changed := range map[string][][]byte{
		"a changed record":    slices.Concat(lines[:at], [][]byte{bytes.Replace(lines[at], []byte(`"action":"`), []byte(`"action":"x`), 1)}, lines[at+1:]),
		"a record less":       slices.Concat(lines[:at], lines[at+1:]),
		"two swapped records": slices.Concat(lines[:at], [][]byte{lines[at+1], lines[at]}, lines[at+2:]),
		"no end":              lines[:len(lines)-2],
	} {
		writeFile(t, file, string(bytes.Join(changed, nil)))
		if r := offline.run("", "audit", "verify", "--file", file, "--key", key); r.ExitCode != 1 {
			t.Errorf("an export of %s with %s: exit %d %s", log, what, r.ExitCode, r.Stdout)
		}
	}
	writeFile(t, file, string(whole))
	offline.mustRun("", "audit", "verify", "--file", file, "--key", key)
	requireNoError(t, os.Remove(file))
}

// trailUnwritable: without a place to keep the trail nothing is done, but clients
// are served; when the place is back, so is everything, and the trail is whole.
func (n *node) trailUnwritable(k testbed.APIKey) {
	t := n.t
	t.Helper()
	place, away := filepath.Join(n.DataDir, "audit"), filepath.Join(n.DataDir, "audit.away")
	requireNoError(t, os.Rename(place, away))
	writeFile(t, place, "no folder")
	eventually(t, "nothing can be done without a trail", func() error {
		if a := n.get("/admin/v1/keys", n.Token); a.Status != 503 || !strings.Contains(a.Body, "audit_unavailable") {
			return errors.New(a.String())
		}
		return nil
	})
	if r := n.run("kind: Tenant\nmetadata: {name: late}\nspec: {owner: owner@late.example, cost_center: CC-1}\n", "apply", "-f", "-"); r.ExitCode != 1 || !strings.Contains(r.Stderr, "audit") {
		t.Errorf("apply without a trail: exit %d %s%s", r.ExitCode, r.Stdout, r.Stderr)
	}
	if r := n.run("", "key", "revoke", k.ID); r.ExitCode != 1 {
		t.Errorf("revoke without a trail: exit %d %s", r.ExitCode, r.Stdout)
	}
	n.chat(200, k.Key, chatBody("x"))
	if m := n.get("/metrics", "").Body; !strings.Contains(m, "\nbulkhead_audit_unwritable 1\n") {
		t.Error("no alarm tells that the trail cannot be written")
	}
	requireNoError(t, os.Remove(place))
	requireNoError(t, os.Rename(away, place))
	eventually(t, "the trail is written again", func() error {
		if r := n.run("", "key", "list"); r.ExitCode != 0 {
			return errors.New(r.Stderr)
		}
		return nil
	})
	if got := n.mustRun("", "get", "tenant", "-o", "csv"); strings.Contains(got, "late") {
		t.Errorf("what was refused was done: %s", got)
	}
	n.chat(200, k.Key, chatBody("x"))
	n.mustRun("", "audit", "verify")
}

// guessesAreCounted: credentials that nobody knows are on record, by address and
// port and not one by one, and so are the end and the beginning of the record.
func (n *node) guessesAreCounted() {
	t := n.t
	t.Helper()
	if r := n.run("", "cluster", "shares", "save", "--recipient", "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p", "-f", filepath.Join(n.Dir, "shares.age")); r.ExitCode != 1 || !strings.Contains(r.Stderr, "reason") {
		t.Errorf("key shares for no reason: exit %d %s", r.ExitCode, r.Stderr)
	}
	if denied := n.trail("--action", "save-shares"); len(denied) != 1 || denied[0].Result != "failed" || denied[0].Status != 422 || denied[0].Code != "reason_required" {
		t.Errorf("what was asked for without a reason: %+v", denied)
	}
	for range 3 {
		if a := n.get("/admin/v1/keys", "guess"); a.Status != 401 {
			t.Errorf("a guess at the admin port: %s", a)
		}
	}
	n.chat(401, "bh_guess", chatBody("x"))
	n.stop()
	n.start()
	counts := map[string]int{}
	for _, r := range n.trail("--action", "auth.refused") {
		if r.Result != "denied" || !strings.HasPrefix(r.Actor.Address, "127.0.0.1") {
			t.Errorf("guesses: %+v", r)
		}
		counts[r.Object] += max(r.Count, 1)
	}
	if len(counts) != 2 || counts["port admin"] != 3 || counts["port data"] != 1 {
		t.Errorf("guesses: %v", counts)
	}
	if stops, starts := n.trail("--action", "node.stop"), n.trail("--action", "node.start"); len(stops) != 1 || len(starts) != 2 {
		t.Errorf("the record ended %d times and began %d times, want 1 and 2", len(stops), len(starts))
	}
	n.mustRun("", "audit", "verify")
}

// flood writes so many records that the first ones are closed. It returns the file that has them.
func (n *node) flood() string {
	n.t.Helper()
	var left atomic.Int64
	left.Store(1100)
	var wg sync.WaitGroup
	for range 64 {
		wg.Go(func() {
			for left.Add(-1) >= 0 {
				if a := n.get("/admin/v1/audit/key", n.Token); a.Status != 200 {
					n.t.Errorf("read %s", a)
					return
				}
			}
		})
	}
	wg.Wait()
	return n.closed()
}

// closed returns the file on this node that has the first records of the tenant fraud.
func (n *node) closed() (file string) {
	n.t.Helper()
	eventually(n.t, "the first records are closed", func() error {
		all, err := filepath.Glob(filepath.Join(n.DataDir, "audit", strings.Repeat("[0-9a-f]", 64)))
		for _, file = range all {
			if raw, err := os.ReadFile(file); err == nil && bytes.Contains(raw, []byte(`{"log":"tenant/fraud","seq":1,`)) {
				return nil
			}
		}
		return fmt.Errorf("%d files, %v", len(all), err)
	})
	return file
}

// damages are ways to edit the file with the first records of a tenant, and the first of them that does
// not hold afterwards. at is the line of its record 3.
var damages = []struct {
	name  string
	first int
	edit  func(lines [][]byte, at int) [][]byte
}{
	{"flipped byte", 3, func(lines [][]byte, at int) [][]byte { lines[at][len(lines[at])/2] ^= 1; return lines }},
	{"deleted line", 3, func(lines [][]byte, at int) [][]byte { return slices.Delete(lines, at, at+1) }},
	{"moved", 3, func(lines [][]byte, at int) [][]byte { return slices.Concat(lines[:at], lines[at+1:], lines[at:at+1]) }},
	{"truncated", 3, func(lines [][]byte, at int) [][]byte { return lines[:at] }},
	{"emptied", 1, func([][]byte, int) [][]byte { return nil }},
}

// TestAuditTrailEdited (V50): whoever edits the files of a node that is down is
// found out at its next start: the verification fails and names log and record,
// and so does the trail itself. New records, and clients, are not stopped by it.
func TestAuditTrailEdited(t *testing.T) {
	t.Parallel()
	n, up := startServer(t, ""), startUpstream(t)
	fraud := n.createTenant("fraud", "{}", up)
	n.createTenant("risk", "{}", nil)
	file := n.flood()
	n.stop()
	pristine, err := os.ReadFile(file)
	requireNoError(t, err)
	for _, d := range damages {
		lines := bytes.SplitAfter(bytes.Clone(pristine), []byte("\n"))
		at := slices.IndexFunc(lines, func(l []byte) bool { return bytes.HasPrefix(l, []byte(`{"log":"tenant/fraud","seq":3,`)) })
		if at < 0 {
			t.Fatal("record 3 is not in the file")
		}
		requireNoError(t, os.Remove(file)) // it cannot be written
		writeFile(t, file, string(bytes.Join(d.edit(lines, at), nil)))
		n.start()
		if r, want := n.run("", "audit", "verify"), fmt.Sprintf("log tenant/fraud, records %d to ", d.first); r.ExitCode != 1 || !strings.Contains(r.Stderr, want) {
			t.Errorf("%s: exit %d, want 1 and %q: %s%s", d.name, r.ExitCode, want, r.Stdout, r.Stderr)
		}
		eventually(t, "the trail tells of "+d.name, func() error {
			told := n.trail("--action", "audit.damaged", "--object", "log tenant/fraud")
			if len(told) == 0 || !strings.Contains(fmt.Sprint(told[len(told)-1].After), fmt.Sprint("from:", d.first)) {
				return fmt.Errorf("%+v", told)
			}
			return nil
		})
		if m := n.get("/metrics", "").Body; strings.Contains(m, "\nbulkhead_audit_damaged_logs 0\n") {
			t.Errorf("%s: no alarm", d.name)
		}
		n.chat(200, fraud.Key, chatBody("x"))
		n.stop()
		requireNoError(t, os.Remove(file+".damaged")) // what was edited is kept
		writeFile(t, file, string(pristine))
	}
	n.start()
	n.mustRun("", "audit", "verify") // the right file holds again
}

// TestAuditTrailRepaired (V50): what was done to the files of one node is
// repaired from the others, and told.
func TestAuditTrailRepaired(t *testing.T) {
	longParallelTest(t)
	f, up := startCluster(t, 3, ""), startUpstream(t)
	k := f.nodes[0].createTenant("fraud", "{}", up)
	f.nodes[0].flood()
	victim := f.nodes[1]
	file := victim.closed()
	victim.mustRun("", "audit", "verify")
	victim.stop()
	pristine, err := os.ReadFile(file)
	requireNoError(t, err)
	edited := bytes.Replace(pristine, []byte("owner@fraud"), []byte("0wner@fraud"), 1)
	if bytes.Equal(edited, pristine) {
		t.Fatal("the log does not name the owner")
	}
	requireNoError(t, os.Remove(file)) // it cannot be written
	writeFile(t, file, string(edited))
	victim.start()
	eventually(t, "the trail tells of the repair", func() error {
		for _, r := range f.nodes[2].trail("--action", "audit.repaired") {
			if strings.Contains(r.Object, "tenant/fraud") && r.Node == victim.memberID() {
				return nil
			}
		}
		return errors.New("it does not")
	})
	victim.mustRun("", "audit", "verify")
	if now, err := os.ReadFile(file); err != nil || !bytes.Equal(now, pristine) {
		t.Errorf("the file is not what it was: %v", err)
	}
	if kept, err := os.ReadFile(file + ".damaged"); err != nil || !bytes.Equal(kept, edited) {
		t.Errorf("what was edited was not kept: %v", err)
	}
	victim.chat(200, k.Key, chatBody("x"))
}
