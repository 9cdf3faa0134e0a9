package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// issuedKey is the JSON output of the commands that create an API key, rotate it, or fetch it from a one-time
// link.
type issuedKey struct {
	ID, Key   string
	LinkToken string `json:"link_token"`
}

// issueKey runs a command that prints an issuedKey.
func (n *node) issueKey(args ...string) issuedKey {
	n.t.Helper()
	return decode[issuedKey](n.t, n.mustRun("", append(args, "-o", "json")...))
}

// The test follows API keys on three nodes through delivery by a one-time link, client address restrictions,
// rotation with an overlap, revocation during a stream, and the report of unused and expired keys. No secret
// may appear in any error, log, metric or export.
func TestCreatingRotatingAndRevokingAPIKeysLeaksNoSecret(t *testing.T) {
	longParallelTest(t)
	c, upstream := startCluster(t, 3, ""), startUpstream(t)
	first := c.nodes[0]
	second := c.nodes[1]
	third := c.nodes[2]
	key := first.createTenant("fraud", "{}", upstream)
	create := []string{"key", "create", "--tenant", "fraud", "--project", "app", "--env", "test", "--service-account", "bot"}
	var output strings.Builder // every response that clients received
	ask := func(status int, n *node, key string) {
		t.Helper()
		fmt.Fprintln(&output, n.chat(status, key, chatBody("x")))
	}

	// A one-time link delivers the key once.
	link := first.issueKey(append(create, "--wrap", "1h")...)
	if link.Key != "" || link.LinkToken == "" {
		t.Fatalf("a wrapped key was shown: %+v", link)
	}
	stranger := second.withoutCredentials(second.AdminURL)
	wrapped := stranger.issueKey("key", "unwrap", link.LinkToken)
	ask(200, third, wrapped.Key)
	r := third.withoutCredentials(third.AdminURL).run("", "key", "unwrap", link.LinkToken)
	output.WriteString(r.Stderr)
	if r.ExitCode != 1 || r.Stdout != "" {
		t.Errorf("a link was used twice: exit %d %s", r.ExitCode, r.Stdout)
	}
	first.checkOneTimeLinkUsesAudited()

	// A key's list of allowed source addresses is checked against the real client address.
	near, far := first.issueKey(append(create, "--source", "127.0.0.0/8")...), first.issueKey(append(create, "--source", "192.0.2.0/24")...)
	for _, n := range c.nodes {
		ask(200, n, near.Key)
		if resp := n.chat(403, far.Key, chatBody("x")); resp.ErrorCode() != "source_not_allowed" {
			t.Errorf("from a forbidden source: %s", resp)
		}
	}
	if resp := third.post(far.Key, "chat/completions", chatBody("x"), "X-Forwarded-For", "192.0.2.7"); resp.Status != 403 {
		t.Errorf("with a forged X-Forwarded-For: %s", resp)
	}

	// During a rotation both keys work, and the report shows that the old one is still in use.
	old, brief := second.issueKey(create...), second.issueKey(create...)
	ask(200, third, old.Key)
	next := second.issueKey("key", "rotate", old.ID, "--overlap", "24h")
	for _, n := range c.nodes {
		ask(200, n, next.Key)
		ask(200, n, old.Key)
	}
	third.waitForUseOfRotatedKey(old.ID, next.ID)

	// The old API key expires at the end of the overlap, the period in which both the old and the new key work.
	later := second.issueKey("key", "rotate", brief.ID, "--overlap", "2s")
	for _, n := range c.nodes {
		eventually(t, "the old key expires", func() error {
			if resp := n.post(brief.Key, "models", ""); resp.Status != 401 {
				return errors.New(resp.String())
			}
			return nil
		})
		ask(200, n, later.Key)
	}

	// A revocation aborts the key's running streams on every node.
	streams := []*stream{}
	for _, n := range c.nodes {
		s := n.openStream(next.Key, chatBody("[[up gate=never chunks=3]]", `"stream":true`))
		s.nextEvent()
		streams = append(streams, s)
	}
	bystander := third.openStream(key.Key, chatBody("[[up gate=bystander]]", `"stream":true`))
	bystander.nextEvent()
	second.mustRun("", "key", "revoke", next.ID)
	for _, n := range c.nodes {
		ask(401, n, next.Key)
	}
	for i, s := range streams { // The upstream never ends these streams.
		if rest := s.readRemaining(); len(rest) > 0 && rest[len(rest)-1] == "[DONE]" {
			t.Errorf("the stream through %s completed normally: %q", c.nodes[i].ID, rest)
		} else {
			output.WriteString(strings.Join(rest, "\n"))
		}
	}
	upstream.Gate("bystander").Release()
	bystander.requireComplete()

	// Unused and expired keys are listed by `get orphans`.
	orphans := first.mustRun("", "get", "orphans", "--tenant", "fraud", "--unused-days", "0", "-o", "json")
	for _, want := range []string{far.ID, `"never_used"`, brief.ID, "expired"} {
		if !strings.Contains(orphans, want) {
			t.Errorf("%s is missing from the orphans: %s", want, orphans)
		}
	}
	for name, secret := range map[string]string{"unknown key": "bh_nonsense", "revoked key": next.Key} {
		resp := second.post(secret, "chat/completions", chatBody("x"))
		output.WriteString(resp.String())
		if resp.Status != 401 {
			t.Errorf("%s: %s", name, resp)
		}
	}

	secrets := map[string]string{
		"wrapped key": wrapped.Key, "link": link.LinkToken, "near": near.Key, "far": far.Key,
		"old": old.Key, "next": next.Key, "brief": brief.Key, "later": later.Key, "first": key.Key,
	}
	for _, n := range c.nodes {
		secrets["token of "+n.ID] = n.Token
	}
	checkNoSecrets(t, "the responses", []byte(output.String()), secrets)
	checkNoSecrets(t, "orphans", []byte(orphans), secrets)
	for _, n := range c.nodes {
		n.checkNoSecretsExposed(secrets)
	}
}

// checkOneTimeLinkUsesAudited requires audit records of a successful and of a failed use of a one-time link.
func (n *node) checkOneTimeLinkUsesAudited() {
	n.t.Helper()
	tenantRecords := n.auditLog("--tenant", "fraud", "--action", "unwrap-key")
	allRecords := slices.Concat(tenantRecords, n.auditLog("--action", "unwrap-key"))
	hasSuccess := slices.ContainsFunc(tenantRecords, func(r auditRecord) bool { return r.Result == "done" })
	hasFailure := slices.ContainsFunc(allRecords, func(r auditRecord) bool { return r.Result != "done" && r.Status == 404 })
	if !hasSuccess || !hasFailure {
		n.t.Errorf("the audit log must have both uses of the link: %+v", allRecords)
	}
}

// waitForUseOfRotatedKey waits until `key rotations` shows that a rotated key is still being used.
func (n *node) waitForUseOfRotatedKey(oldID, successorID string) {
	n.t.Helper()
	type rotation struct {
		ID, Successor string
		InUse         bool `json:"in_use"`
	}
	eventually(n.t, "the report shows the old key in use", func() error {
		out := n.mustRun("", "key", "rotations", "--tenant", "fraud", "-o", "json")
		if !slices.Contains(decode[[]rotation](n.t, out), rotation{ID: oldID, Successor: successorID, InUse: true}) {
			return errors.New(out)
		}
		return nil
	})
}

// checkNoSecretsExposed searches the node's log, metrics, audit exports, CLI output and process
// information for secrets.
func (n *node) checkNoSecretsExposed(secrets map[string]string) {
	t := n.t.(*testing.T)
	t.Helper()
	log, err := os.ReadFile(n.LogPath)
	requireNoError(t, err)
	checkNoSecrets(t, "the log of "+n.ID, log, secrets)
	checkNoSecrets(t, "the metrics of "+n.ID, []byte(n.adminGet("/metrics", "").Body), secrets)
	for _, log := range []string{"platform", "tenant/fraud"} {
		file := n.Dir + "/canaries.ndjson"
		n.mustRun("", "audit", "export", "--log", log, "-f", file)
		raw, err := os.ReadFile(file)
		requireNoError(t, err)
		checkNoSecrets(t, "the audit export of "+log, raw, secrets)
	}
	for _, args := range [][]string{
		{"logs", "--tenant", "fraud", "-o", "json"},
		{"key", "list", "-o", "json"},
		{"get", "all", "-o", "yaml"},
		{"audit", "--tenant", "fraud", "-o", "csv"},
	} {
		checkNoSecrets(t, strings.Join(args, " "), []byte(n.mustRun("", args...)), secrets)
	}
	for _, p := range testbed.ProcessTree(n.Process.Pid) {
		for _, file := range []string{"environ", "cmdline"} {
			b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", p.PID, file)) // The process may have exited.
			checkNoSecrets(t, fmt.Sprintf("%s of %s", file, testbed.ProcessTitle(p.PID)), b, secrets)
		}
	}
}
