package e2e_test

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"golang.org/x/sys/unix"
)

// TestPluginAnswersTheSame: an adapter as a process of its own gives the same
// answers as linked in, shows itself in ps, is one per tenant, has none of the
// tenant's data and no secret, and dies with its worker.
func TestPluginAnswersTheSame(t *testing.T) {
	t.Parallel()
	n, up := startDev(t), startUpstream(t)
	n.CLIEnv = []string{"UPSTREAM_KEY=sk-plugin-must-not-see"}
	n.mustRun("", "plugin", "add", "openai", program("bulkhead-provider-openai"))
	k := n.createTenant("bank", "{}", up)
	n.addProvider("bank", "plugged", up, ", plugin: true, credential: {env: UPSTREAM_KEY}")
	strip := func(a testbed.Response) string { return strings.ReplaceAll(a.Body, a.RequestID(), "ID") }
	for _, more := range []string{`"stream":false`, `"stream":true`, `"stream":true,"stream_options":{"include_usage":true}`, `"tools":[{"x":1.50}]`} {
		linked, plugged := n.chat(200, k.Key, chatBody("[[up in=7]]", more)), n.chat(200, k.Key, chatBodyFor("plugged", "[[up in=7]]", more))
		if strip(linked) != strip(plugged) {
			t.Errorf("%s: linked in\n%s\nas a plugin\n%s", more, linked, plugged)
		}
		calls := up.Calls()
		if a, b := calls[len(calls)-2], calls[len(calls)-1]; string(a.Body) != string(b.Body) || b.Header.Get("Authorization") != "Bearer sk-plugin-must-not-see" {
			t.Errorf("%s: upstream received\n%s\nand\n%s %v", more, a.Body, b.Body, b.Header)
		}
	}
	if a, b := n.chat(502, k.Key, chatBody("[[up status=500]]")), n.chat(502, k.Key, chatBodyFor("plugged", "[[up status=500]]")); strip(a) != strip(b) {
		t.Errorf("errors: %s and %s", a, b)
	}
	pid := n.onlyProcess("bulkhead-provider-openai tenant=bank")
	t.Run("environment", func(t *testing.T) {
		environ, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
		if errors.Is(err, fs.ErrPermission) && !testbed.HasCapability(unix.CAP_SYS_PTRACE) {
			t.Skip("needs CAP_SYS_PTRACE to look into another uid's process: ", err)
		}
		requireNoError(t, err)
		if strings.Contains(string(environ), "sk-plugin-must-not-see") || strings.Contains(string(environ), "BULKHEAD_TOKEN") {
			t.Errorf("the plugin's environment: %q", environ)
		}
	})

	other := n.createTenant("other", "{}", nil)
	n.addProvider("other", "plugged", up, ", plugin: true")
	n.chat(200, other.Key, chatBodyFor("plugged", "x"))
	n.onlyProcess("bulkhead-provider-openai tenant=other")

	killProcess(t, n.onlyProcess("bulkhead-worker tenant=bank"))
	eventually(t, "the plugin has died with its worker", func() error {
		if exists(fmt.Sprintf("/proc/%d", pid)) {
			return fmt.Errorf("process %d: %s", pid, testbed.ProcessTitle(pid))
		}
		return nil
	})
	n.chat(200, k.Key, chatBodyFor("plugged", "again"))
}

// TestSwappedPlugin (V41): a binary that is not the one that was registered does
// not run, whatever its name; the tenant's other providers go on.
func TestSwappedPlugin(t *testing.T) {
	t.Parallel()
	n, up := startDev(t), startUpstream(t)
	binary := program("bulkhead-provider-openai")
	n.mustRun("", "plugin", "add", "openai", binary)
	n.mustRun("", "plugin", "add", "newer", program("bulkhead-provider-echo")) // the node has the newest in memory still
	content, err := os.ReadFile(binary)
	requireNoError(t, err)
	sum := sha256.Sum256(content)
	stored := filepath.Join(n.DataDir, "plugins", hex.EncodeToString(sum[:]))
	if out := n.mustRun("", "plugin", "list", "-o", "json"); !strings.Contains(out, hex.EncodeToString(sum[:])) {
		t.Errorf("plugin list: %s", out)
	}
	k := n.createTenant("bank", "{}", up)
	n.addProvider("bank", "plugged", up, ", plugin: true")

	marker := filepath.Join(n.Dir, "ran")
	requireNoError(t, os.Remove(stored))
	requireNoError(t, os.WriteFile(stored, []byte("#!/bin/sh\ntouch "+marker+"\n"), 0o700))
	a := n.chat(502, k.Key, chatBodyFor("plugged", "x"))
	if strings.Contains(a.Body, n.Dir) || exists(marker) || len(up.Calls()) != 0 {
		t.Errorf("a swapped plugin ran, or the answer tells too much: %s", a)
	}
	n.chat(200, k.Key, chatBody("x"))
	if events := n.mustRun("", "audit", "-o", "json"); strings.Count(events, `"plugin.forged"`) != 1 || !strings.Contains(events, hex.EncodeToString(sum[:])) {
		t.Errorf("the trail does not name the plugin once: %s", events)
	}

	requireNoError(t, os.Remove(stored))
	requireNoError(t, os.Symlink(program("bulkhead-provider-echo"), stored))
	n.chat(502, k.Key, chatBodyFor("plugged", "x"))
	if r := n.run("", "plugin", "remove", "openai"); r.ExitCode != 1 {
		t.Errorf("a plugin in use was removed: %+v", r)
	}
}

// TestPluginCrashLoop: a plugin that dies on every start fails its own provider
// and is not started without end; other providers and tenants do not notice.
func TestPluginCrashLoop(t *testing.T) {
	longParallelTest(t)
	n, up := startDev(t), startUpstream(t)
	if r := n.run("", "plugin", "add", "broken", program("toygguf")); r.ExitCode != 1 || !strings.Contains(r.Stderr, "exits during startup") { // it prints its usage
		t.Errorf("a program that is no plugin: %+v", r)
	}
	n.mustRun("", "plugin", "add", "broken", program("escape")) // it describes itself, and later exits
	k := n.createTenant("bank", "{}", up)
	n.apply(`kind: Provider
metadata: {name: broken, tenant: bank}
spec: {adapter: broken, base_url: "%s/v1", allow_private: true}
---
kind: Route
metadata: {name: broken, tenant: bank}
spec: {targets: [{provider: broken, model: m}]}
`, up.URL)
	s := n.openStream(k.Key, chatBody("[[up gate=slow]]", `"stream":true`))
	s.next()
	worker := n.onlyProcess("bulkhead-worker tenant=bank")
	for range 20 {
		if a := n.post(k.Key, "chat/completions", chatBodyFor("broken", "x")); a.Status != 502 && a.Status != 503 {
			t.Fatalf("got %s", a)
		}
		n.chat(200, k.Key, chatBody("x"))
		n.chat(200, n.DevEnv["GLOBEX_PROD_KEY"], echoBody("x"))
	}
	if now := n.onlyProcess("bulkhead-worker tenant=bank"); now != worker {
		t.Errorf("the worker is process %d, was %d", now, worker)
	}
	up.Gate("slow").Release()
	s.requireComplete()
	if r := n.waitForUsage("bank", 41); r.Served != 21 || r.Failed != 20 {
		t.Errorf("booked %+v", r)
	}
}
