package e2e_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// erasureResult is the output of `tenant delete -o json` for a finished erasure.
type erasureResult struct {
	Erasure     erasureListEntry
	Certificate string
	Key         string
}

// erasureListEntry is one element of `tenant erasures -o json`.
type erasureListEntry struct {
	ID, Tenant, Step, Waiting string
	KeysRevoked               int `json:"keys_revoked"`
}

// Distinctive values that must disappear when their tenant is erased.
const (
	erasedTenantCredential = "sk-canary-erased-credential-41c7"
	erasedTenantPrompt     = "canary prompt of a team that leaves 9be2"
	erasedTenantEndUser    = "canary.person.77d0@fraud.example"
	erasedTenantFeatureTag = "canary-feature-c3a9"
)

// Deleting a tenant revokes its keys on all nodes without affecting another tenant. Its bill and
// audit log remain, but no file on any node holds its key, credential, prompt or data key.
// Restoring an older snapshot and the old journal does not bring it back: it is erased again, its
// key never works, and the journal stays unreadable.
func TestErasureLeavesNoTenantDataOnDisk(t *testing.T) {
	longParallelTest(t)
	c, upstream := startCluster(t, 3, ""), startUpstream(t)
	first := c.nodes[0]
	first.CLIEnv = []string{"UPSTREAM_KEY=" + erasedTenantCredential}
	fraud, risk := first.createTenant("fraud", "{}", nil), first.createTenant("risk", "{}", upstream)
	first.addProvider("fraud", "up", upstream, ", credential: {env: UPSTREAM_KEY}")
	for _, n := range c.nodes {
		n.chat(200, fraud.Key, chatBody(erasedTenantPrompt), "X-Bulkhead-User", erasedTenantEndUser, "X-Bulkhead-Feature", erasedTenantFeatureTag)
		n.chat(200, risk.Key, chatBody("x"))
	}
	bill := first.waitForUsage("fraud", 3)
	if bill.Served != 3 {
		t.Fatalf("usage is %+v", bill)
	}
	backup := filepath.Join(first.Dir, "before.bhsnap")
	first.mustRun("", "cluster", "snapshot", "save", backup)
	needles := c.valuesThatErasureMustRemove(fraud.Key, backup)
	c.backUpTenantFiles("fraud")
	for _, name := range []string{"SHA-256 of the key (base64)", "key share", "wrapped data key (base64)"} {
		if len(c.searchDataDirs(map[string][]byte{name: needles[name]})) == 0 {
			t.Fatalf("%s is not found before the erasure, so the search proves nothing", name)
		}
	}

	inside := map[string][]byte{"prompt": needles["prompt"], "user": needles["user"], "feature": needles["feature"]}
	for _, trace := range c.searchDataDirs(inside) {
		t.Errorf("unencrypted before the erasure: %s", trace)
	}

	neighbor := c.nodes[1].openStream(risk.Key, chatBody("[[up gate=neighbor]]", `"stream":true`))
	neighbor.nextEvent()
	leaving := c.nodes[2].openStream(fraud.Key, chatBody("[[up gate=never]]", `"stream":true`))
	leaving.nextEvent()
	end := decode[erasureResult](t, first.mustRun("", "tenant", "delete", "fraud",
		"--reason", "case 12: the team has left", "--yes", "-o", "json"))
	if end.Erasure.Step != "done" || end.Erasure.KeysRevoked != 1 {
		t.Errorf("the erasure ended as %+v", end.Erasure)
	}
	for _, n := range c.nodes {
		if resp := n.post(fraud.Key, "chat/completions", chatBody("x")); resp.Status != 401 {
			t.Errorf("the key on %s: %s", n.ID, resp)
		}
	}
	if rest := leaving.readRemaining(); len(rest) > 0 && rest[len(rest)-1] == "[DONE]" {
		t.Errorf("a stream of the erased tenant completed normally: %q", rest)
	}
	upstream.Gate("neighbor").Release()
	neighbor.requireComplete()
	first.checkErasureCertificate(end)
	if row := c.nodes[1].usageReport("tenant", "--tenant", "fraud"); len(row) != 1 || row[0].Requests < 3 || row[0].Served != 3 {
		t.Errorf("the bill after the erasure: %+v", row)
	}
	auditRecords := c.nodes[2].mustRun("", "audit", "--tenant", "fraud", "-o", "json")
	for _, want := range []string{"case 12: the team has left", `"tenant.erased"`, `"create-key"`} {
		if !strings.Contains(auditRecords, want) {
			t.Errorf("%s is missing from the audit log after the erasure: %s", want, auditRecords)
		}
	}
	c.nodes[2].mustRun("", "audit", "verify", "--tenant", "fraud")
	first.expectFailure(1, "", "logs", "--tenant", "fraud")
	for _, trace := range c.searchDataDirs(needles) {
		t.Errorf("after the erasure: %s", trace)
	}

	c.checkErasedTenantIsErasedAgainAfterRestore(backup, fraud, end.Erasure.ID)
	c.nodes[1].chat(200, risk.Key, chatBody("x"))
	requireNoError(t, os.Remove(backup))
	for _, n := range c.nodes {
		requireNoError(t, os.RemoveAll(n.backupDir()))
		n.stop()
	}
	for _, trace := range c.searchDataDirs(needles) {
		t.Errorf("after the restore: %s", trace)
	}
}

// checkErasedTenantIsErasedAgainAfterRestore restores the journal of the erased tenant "fraud", and a snapshot that has
// its key and its wrapped data key. A second erasure must follow, and neither the key nor the log
// may be usable meanwhile.
func (c *cluster) checkErasedTenantIsErasedAgainAfterRestore(snapshot string, key testbed.APIKey, firstErasureID string) {
	t := c.t
	t.Helper()
	first := c.nodes[0]
	c.restoreTenantFiles("fraud")
	follower := c.follower()
	follower.expectFailure(1, "reason", "cluster", "snapshot", "restore", snapshot, "--yes")
	follower.mustRun("", "cluster", "snapshot", "restore", snapshot, "--yes", "--reason", "drill")

	eventually(t, "the tenant is erased again", func() error {
		for _, n := range c.nodes {
			if n.tryChat(key) == nil {
				t.Errorf("%s accepts the key of the erased tenant", n.ID)
			}
		}
		if logs := first.run("", "logs", "--tenant", "fraud", "-o", "json"); logs.ExitCode == 0 && strings.Contains(logs.Stdout, "req_") {
			t.Errorf("the log is readable again: %.300s", logs.Stdout)
		}
		latest, err := first.latestErasure("fraud")
		if err != nil || latest.Step != "done" || latest.ID == firstErasureID {
			return unexpectedResult(latest, err)
		}
		return nil
	})
	if len(first.auditLog("--tenant", "fraud", "--action", "tenant.restored")) == 0 {
		t.Error("the tenant's reappearance was not audited")
	}
}

// checkErasureCertificate checks that the signed certificate of a tenant's erasure verifies offline, and that a
// modified one fails.
func (n *node) checkErasureCertificate(end erasureResult) {
	t := n.t
	t.Helper()
	offline := n.withoutCredentials("")
	file := filepath.Join(n.Dir, "certificate")
	writeFile(t, file, end.Certificate)
	if out := offline.mustRun("", "tenant", "certificate", "--verify", file, "--key", end.Key); !strings.Contains(out, end.Erasure.ID) {
		t.Errorf("verifying the certificate printed %s", out)
	}
	at := map[string]int{
		"a letter of the reason":  strings.Index(end.Certificate, "left"),
		"a digit of the time":     strings.Index(end.Certificate, "202"),
		"the tenant":              strings.Index(end.Certificate, end.Erasure.Tenant),
		"a byte of the signature": len(end.Certificate) - 12,
	}
	for what, i := range at {
		if i < 0 {
			t.Errorf("%s is not in the certificate: %s", what, end.Certificate)
			continue
		}
		changed := []byte(end.Certificate)
		changed[i] ^= 1
		writeFile(t, file, string(changed))
		offline.expectFailure(1, "", "tenant", "certificate", "--verify", file, "--key", end.Key)
	}
	requireNoError(t, os.Remove(file))
}

// latestErasure returns the tenant's most recent erasure, or the zero value if there is none.
func (n *node) latestErasure(tenant string) (found erasureListEntry, err error) {
	result := n.run("", "tenant", "erasures", "-o", "json")
	if result.ExitCode != 0 {
		return found, fmt.Errorf("tenant erasures: exit %d %s", result.ExitCode, result.Stderr)
	}
	for _, e := range decode[[]erasureListEntry](n.t, result.Stdout) {
		if e.Tenant == tenant {
			found = e
		}
	}
	return found, nil
}

// valuesThatErasureMustRemove returns, by description, the byte strings that must be gone after the tenant
// "fraud" is erased. backup is the path of a snapshot that contains the tenant.
func (c *cluster) valuesThatErasureMustRemove(key, backup string) map[string][]byte {
	t := c.t
	t.Helper()
	sum := sha256.Sum256([]byte(key))
	out := map[string][]byte{
		"key":                         []byte(key),
		"credential":                  []byte(erasedTenantCredential),
		"prompt":                      []byte(erasedTenantPrompt),
		"user":                        []byte(erasedTenantEndUser),
		"feature":                     []byte(erasedTenantFeatureTag),
		"SHA-256 of the key (raw)":    sum[:],
		"SHA-256 of the key (hex)":    []byte(hex.EncodeToString(sum[:])),
		"SHA-256 of the key (base64)": []byte(base64.StdEncoding.EncodeToString(sum[:])),
	}
	for _, n := range c.nodes {
		files, err := filepath.Glob(filepath.Join(n.DataDir, "shares", "fraud.*.share"))
		requireNoError(t, err)
		if len(files) != 1 {
			t.Fatalf("%s has %d key shares of fraud", n.ID, len(files))
		}
		b, err := os.ReadFile(files[0])
		requireNoError(t, err)
		share := b[36:68] // These bytes are the secret; the Go package "shares" documents the file format.
		out["key share"] = share
		out["key share (base64)"] = []byte(base64.StdEncoding.EncodeToString(share))
		out["key share (hex)"] = []byte(hex.EncodeToString(share))
	}
	// The tenant's record in the snapshot holds the wrapped data key.
	raw, err := os.ReadFile(backup)
	requireNoError(t, err)
	at := bytes.Index(raw, out["SHA-256 of the key (base64)"])
	if at < 0 {
		t.Fatal("the snapshot does not contain the key's hash")
	}
	shareID := sha256.Sum256(out["key share"])
	quotedID := regexp.QuoteMeta(base64.StdEncoding.EncodeToString(shareID[:]))
	m := regexp.MustCompile(`"data_key":"([^"]+)","share_id":"` + quotedID).FindSubmatch(raw)
	if m == nil {
		t.Fatal("the backup has no data key that the share belongs to")
	}
	wrapped, err := base64.StdEncoding.DecodeString(string(m[1]))
	requireNoError(t, err)
	out["wrapped data key (base64)"], out["wrapped data key (raw)"] = m[1], wrapped
	return out
}

// searchDataDirs describes every occurrence of one of the byte strings in needles in the files of the nodes' data
// directories.
func (c *cluster) searchDataDirs(needles map[string][]byte) (traces []string) {
	c.t.Helper()
	for _, n := range c.nodes {
		requireNoError(c.t, filepath.WalkDir(n.DataDir, func(path string, d fs.DirEntry, err error) error {
			if errors.Is(err, fs.ErrNotExist) {
				return nil // The running node has deleted it.
			}
			if err != nil || !d.Type().IsRegular() {
				return err
			}
			content, err := os.ReadFile(path)
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			for name, needle := range needles {
				if at := bytes.Index(content, needle); at >= 0 {
					excerpt := content[max(0, at-80):min(len(content), at+80)]
					traces = append(traces, fmt.Sprintf("%s is in %s of %s at %d: ...%q...", name, path, n.ID, at, excerpt))
				}
			}
			return err
		}))
	}
	return traces
}

// backUpTenantFiles copies the tenant's directory on every node into backupDir: the journal and the request
// log on the node that runs the tenant's worker, and their copies on the other nodes.
func (c *cluster) backUpTenantFiles(tenant string) {
	c.t.Helper()
	for _, n := range c.nodes {
		requireNoError(c.t, os.MkdirAll(n.backupDir(), 0o700))
		copyTree(c.t, filepath.Join(n.DataDir, "tenants", tenant), filepath.Join(n.backupDir(), tenant))
		if files, _ := filepath.Glob(filepath.Join(n.backupDir(), tenant, "data", "*")); len(files) == 0 {
			c.t.Fatalf("%s has no files of %s", n.ID, tenant)
		}
	}
}

// restoreTenantFiles copies the files of backUpTenantFiles back while the nodes are running.
func (c *cluster) restoreTenantFiles(tenant string) {
	c.t.Helper()
	for _, n := range c.nodes {
		copyTree(c.t, filepath.Join(n.backupDir(), tenant), filepath.Join(n.DataDir, "tenants", tenant))
	}
}

func (n *node) backupDir() string { return filepath.Join(n.Dir, "image") }
