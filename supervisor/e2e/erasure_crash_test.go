package e2e_test

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// The erasure of a tenant's data resumes after the node is killed at any step. It destroys nothing before the
// tenant's owner has downloaded the data export or during a legal hold, and it ends with exactly one signed
// certificate of destruction.
func TestTenantErasureResumesAfterCrashes(t *testing.T) {
	longParallelTest(t)
	n, upstream := startServer(t, ""), startUpstream(t)
	n.CLIEnv = []string{"UPSTREAM_KEY=" + erasedTenantCredential}
	key := n.createTenant("fraud", "{}", nil)
	n.addProvider("fraud", "up", upstream, ", credential: {env: UPSTREAM_KEY}")
	served := n.chat(200, key.Key, chatBody(erasedTenantPrompt), "X-Bulkhead-User", erasedTenantEndUser)
	n.waitForUsage("fraud", 1)
	owner, err := age.GenerateX25519Identity()
	requireNoError(t, err)
	recipient := owner.Recipient().String()

	// A legal hold prevents the erasure.
	n.mustRun("", "tenant", "hold", "fraud", "--reason", "case 9: a court asks")
	n.expectFailure(1, "hold", "tenant", "delete", "fraud", "--reason", "x", "--yes")
	n.chat(200, key.Key, chatBody("x"))
	n.mustRun("", "tenant", "hold", "fraud", "--reason", "case 9: the court has it", "--release")
	n.expectFailure(2, "--reason", "tenant", "delete", "fraud", "--yes")

	// The erasure waits until the tenant's data export is downloaded, but its API keys are already revoked.
	n.mustRun("", "tenant", "delete", "fraud", "--reason", "case 12: the team has left", "--recipient", recipient, "--yes")
	id := n.waitForErasureStep("fraud", "export").ID
	n.chat(401, key.Key, chatBody("x"))
	n.killAndRestart()
	if e := n.waitForErasureStep("fraud", "export"); e.ID != id {
		t.Errorf("a different erasure after the crash: %+v", e)
	}
	n.chat(401, key.Key, chatBody("x"))

	// A legal hold that is placed now stops the next step of the erasure, even after a crash.
	n.mustRun("", "tenant", "hold", "fraud", "--reason", "case 10: another court")
	file := filepath.Join(n.Dir, "fraud.tar.age")
	n.mustRun("", "tenant", "export", "fraud", "--recipient", recipient, "-f", file)
	n.checkTenantExport(file, owner, served.RequestID(), key.Key)
	eventually(t, "the erasure waits for the hold", func() error {
		if e := n.waitForErasureStep("fraud", "retain"); !strings.Contains(e.Waiting, "another court") {
			return fmt.Errorf("%+v", e)
		}
		return nil
	})
	n.killAndRestart()
	if e := n.waitForErasureStep("fraud", "retain"); e.ID != id {
		t.Errorf("a different erasure after the crash: %+v", e)
	}
	shares, _ := filepath.Glob(filepath.Join(n.DataDir, "shares", "fraud.*.share"))
	if len(shares) != 1 {
		t.Errorf("the key share under a legal hold: %v", shares)
	}
	n.mustRun("", "tenant", "hold", "fraud", "--reason", "case 10: done", "--release")

	// From here on, the node is killed at every step.
	seen := n.crashAtEveryErasureStep("fraud", id)
	t.Logf("killed at %v", seen)
	if len(seen) < 2 {
		t.Errorf("killed only at %v, so the test proves little", seen)
	}
	certificate := n.mustRun("", "tenant", "certificate", "fraud")
	n.killAndRestart()
	if again := n.mustRun("", "tenant", "certificate", "fraud"); again != certificate || !strings.Contains(certificate, id) {
		t.Errorf("the certificate has changed from\n%s to\n%s", certificate, again)
	}
	list := decode[[]erasureListEntry](t, n.mustRun("", "tenant", "erasures", "-o", "json"))
	if len(list) != 1 || list[0].ID != id || list[0].Step != "done" {
		t.Errorf("erasures: %+v", list)
	}
	if row := n.waitForUsage("fraud", 2); row.Served != 2 {
		t.Errorf("the bill after the erasure: %+v", row)
	}
	n.mustRun("", "audit", "verify")
	if shares, _ := filepath.Glob(filepath.Join(n.DataDir, "shares", "fraud.*.share")); len(shares) > 0 {
		t.Errorf("key shares are left: %v", shares)
	}
}

// Erasing a tenant cannot finish while a node that stores a part of the tenant's encryption key (its key
// share) is down, even across leader changes. It finishes when the node returns.
func TestTenantErasureDoesNotFinishWhileANodeIsDown(t *testing.T) {
	longParallelTest(t)
	c, upstream := startCluster(t, 3, ""), startUpstream(t)
	key := c.nodes[0].createTenant("fraud", "{}", upstream)
	c.nodes[0].chat(200, key.Key, chatBody(erasedTenantPrompt))
	c.nodes[0].waitForUsage("fraud", 1)
	absent := c.otherNodes(c.workerNode("fraud"))[0]
	absent.kill()
	result := c.runningNode().run("", "tenant", "delete", "fraud", "--reason", "case 12", "--yes", "--timeout", "15s")
	if want := "not confirmed by " + absent.ID; result.ExitCode != 1 || !strings.Contains(result.Stderr, want) {
		t.Errorf("deleted without %s: exit %d, want 1 and %q: %s%s", absent.ID, result.ExitCode, want, result.Stdout, result.Stderr)
	}
	for _, n := range c.otherNodes(absent) {
		n.chat(401, key.Key, chatBody("x"))
	}
	c.runningNode().expectFailure(1, "", "tenant", "certificate", "fraud")
	shares := filepath.Join(absent.DataDir, "shares", "fraud.*.share")
	if left, _ := filepath.Glob(shares); len(left) != 1 {
		t.Fatalf("the stopped node has %d key shares, so the test proves nothing", len(left))
	}
	for _, n := range c.otherNodes(absent) { // One of them is the leader.
		n.killAndRestart()
	}
	absent.start()
	e := c.nodes[0].waitForErasureStep("fraud", "done")
	if left, _ := filepath.Glob(shares); len(left) != 0 {
		t.Errorf("the key share is on the node that came back: %v", left)
	}
	certificate := absent.mustRun("", "tenant", "certificate", "fraud")
	if !strings.Contains(certificate, e.ID) || !strings.Contains(certificate, absent.ID) {
		t.Errorf("the certificate: %s", certificate)
	}
	for _, n := range c.nodes {
		n.chat(401, key.Key, chatBody("x"))
	}
}

// killAndRestart kills the supervisor, waits for its descendants to exit, and starts it again.
func (n *node) killAndRestart() {
	n.t.Helper()
	n.kill()
	n.checkNoLeakedResources()
	n.start()
}

// waitForErasureStep waits until the tenant's erasure is at the given step, and returns it.
func (n *node) waitForErasureStep(tenant, step string) (e erasureListEntry) {
	n.t.Helper()
	eventually(n.t, "the erasure is at step "+step, func() (err error) {
		if e, err = n.latestErasure(tenant); err == nil && e.Step != step {
			err = fmt.Errorf("%+v", e)
		}
		return err
	})
	return e
}

// crashAtEveryErasureStep kills and restarts the node whenever it first observes a step of the erasure,
// until that is done. It returns the observed steps; very short ones may be missed.
func (n *node) crashAtEveryErasureStep(tenant, id string) (seen []string) {
	n.t.Helper()
	deadline := time.Now().Add(2 * testbed.Timeout)
	for time.Now().Before(deadline) {
		resp := n.adminGet("/admin/v1/erasures", n.Token)
		step := ""
		for _, e := range decode[struct{ Erasures []erasureListEntry }](n.t, resp.Body).Erasures {
			if e.Tenant == tenant {
				step = e.Step
				if e.ID != id {
					n.t.Fatalf("a different erasure: %+v", e)
				}
			}
		}
		if step == "done" {
			return seen
		}
		if step != "retain" && !slices.Contains(seen, step) {
			seen = append(seen, step)
			n.killAndRestart()
		}
	}
	n.t.Fatalf("the erasure did not finish; killed at %v", seen)
	return nil
}

// checkTenantExport decrypts an export and checks that it has the tenant's data and no secret.
func (n *node) checkTenantExport(file string, owner age.Identity, request, key string) {
	t := n.t
	t.Helper()
	f, err := os.Open(file)
	requireNoError(t, err)
	defer f.Close()
	plain, err := age.Decrypt(f, owner)
	requireNoError(t, err)
	content := map[string]string{}
	for files := tar.NewReader(plain); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		requireNoError(t, err)
		b, err := io.ReadAll(files)
		requireNoError(t, err)
		content[h.Name] = string(b)
	}
	for name, want := range map[string]string{
		"requests-000001.ndjson": request,
		"objects-000001.yaml":    "owner@fraud.example",
		"keys-000001.csv":        "bot",
		"usage-000001.ndjson":    `"served":2`,
		"audit-000001.ndjson":    "another court",
	} {
		if !strings.Contains(content[name], want) {
			t.Errorf("%s of the export does not contain %q: %.2000s", name, want, content[name])
		}
	}
	for line := range strings.Lines(content["requests-000001.ndjson"]) {
		if !json.Valid([]byte(line)) {
			t.Errorf("a line of the export is not JSON: %s", line)
		}
	}
	for name, text := range content {
		for _, secret := range []string{key, erasedTenantCredential, erasedTenantPrompt} {
			if strings.Contains(text, secret) {
				t.Errorf("%q is in %s of the archive", secret, name)
			}
		}
	}

	stranger, err := age.GenerateX25519Identity()
	requireNoError(t, err)
	_, err = f.Seek(0, io.SeekStart)
	requireNoError(t, err)
	if _, err := age.Decrypt(f, stranger); err == nil {
		t.Error("another identity can decrypt the export")
	}
}
