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

// A provider adapter behaves the same whether it runs as a plugin process or is linked into the worker. Each
// tenant has its own plugin process, which has no secret in its environment and exits with its worker.
func TestProviderAdapterBehavesTheSameAsPluginAndBuiltIn(t *testing.T) {
	longParallelTest(t)
	n, upstream := startDevNode(t), startUpstream(t)
	n.CLIEnv = []string{"UPSTREAM_KEY=sk-plugin-must-not-see"}
	n.mustRun("", "plugin", "add", "openai", programPath("bulkhead-provider-openai"))
	key := n.createTenant("bank", "{}", upstream)
	n.addProvider("bank", "plugged", upstream, ", plugin: true, credential: {env: UPSTREAM_KEY}")
	strip := func(a testbed.Response) string { return strings.ReplaceAll(a.Body, a.RequestID(), "ID") }
	for _, more := range []string{`"stream":false`, `"stream":true`, `"stream":true,"stream_options":{"include_usage":true}`, `"tools":[{"x":1.50}]`} {
		linked := n.chat(200, key.Key, chatBody("[[up in=7]]", more))
		plugged := n.chat(200, key.Key, chatBodyFor("plugged", "[[up in=7]]", more))
		if strip(linked) != strip(plugged) {
			t.Errorf("%s: linked in\n%s\nas a plugin\n%s", more, linked, plugged)
		}
		calls := upstream.Calls()
		a, b := calls[len(calls)-2], calls[len(calls)-1]
		if string(a.Body) != string(b.Body) || b.Header.Get("Authorization") != "Bearer sk-plugin-must-not-see" {
			t.Errorf("%s: upstream received\n%s\nand\n%s %v", more, a.Body, b.Body, b.Header)
		}
	}
	a, b := n.chat(502, key.Key, chatBody("[[up status=500]]")), n.chat(502, key.Key, chatBodyFor("plugged", "[[up status=500]]"))
	if strip(a) != strings.ReplaceAll(strip(b), "plugged", "up") { // The message names the provider.
		t.Errorf("errors: %s and %s", a, b)
	}
	pid := n.requireSingleProcess("bulkhead-provider-openai tenant=bank")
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
	n.addProvider("other", "plugged", upstream, ", plugin: true")
	n.chat(200, other.Key, chatBodyFor("plugged", "x"))
	n.requireSingleProcess("bulkhead-provider-openai tenant=other")

	killProcess(t, n.requireSingleProcess(testbed.WorkerTitle+"bank"))
	testbed.Eventually(t, "the plugin to exit with its worker", func() bool { return !pathExists(fmt.Sprintf("/proc/%d", pid)) })
	n.chat(200, key.Key, chatBodyFor("plugged", "again"))
}

// A plugin file that differs from the registered one is never executed. The tenant's other providers
// keep working.
func TestPluginBinaryModifiedAfterRegistrationIsNotExecuted(t *testing.T) {
	longParallelTest(t)
	n, upstream := startDevNode(t), startUpstream(t)
	binary := programPath("bulkhead-provider-openai")
	n.mustRun("", "plugin", "add", "openai", binary)
	// Adding a second plugin evicts the first one's binary from the node's in-memory cache.
	n.mustRun("", "plugin", "add", "newer", programPath("bulkhead-provider-echo"))
	content, err := os.ReadFile(binary)
	requireNoError(t, err)
	sum := sha256.Sum256(content)
	stored := filepath.Join(n.DataDir, "plugins", hex.EncodeToString(sum[:]))
	if out := n.mustRun("", "plugin", "list", "-o", "json"); !strings.Contains(out, hex.EncodeToString(sum[:])) {
		t.Errorf("plugin list: %s", out)
	}
	key := n.createTenant("bank", "{}", upstream)
	n.addProvider("bank", "plugged", upstream, ", plugin: true")

	marker := filepath.Join(n.Dir, "ran")
	requireNoError(t, os.Remove(stored))
	requireNoError(t, os.WriteFile(stored, []byte("#!/bin/sh\ntouch "+marker+"\n"), 0o700))
	resp := n.chat(502, key.Key, chatBodyFor("plugged", "x"))
	if strings.Contains(resp.Body, n.Dir) || pathExists(marker) || len(upstream.Calls()) != 0 {
		t.Errorf("the replaced plugin ran, or the response reveals a path: %s", resp)
	}
	n.chat(200, key.Key, chatBody("x"))
	events := n.mustRun("", "audit", "-o", "json")
	if strings.Count(events, `"plugin.forged"`) != 1 || !strings.Contains(events, hex.EncodeToString(sum[:])) {
		t.Errorf("the audit log must name the plugin exactly once: %s", events)
	}

	requireNoError(t, os.Remove(stored))
	requireNoError(t, os.Symlink(programPath("bulkhead-provider-echo"), stored))
	n.chat(502, key.Key, chatBodyFor("plugged", "x"))
	n.expectFailure(1, "", "plugin", "remove", "openai")
}

func TestCrashingPluginFailsOnlyItsProvider(t *testing.T) {
	longParallelTest(t)
	n, upstream := startDevNode(t), startUpstream(t)
	// The program toygguf is not a plugin: it prints its help text and exits, so it cannot be registered.
	n.expectFailure(1, "exits during startup", "plugin", "add", "broken", programPath("toygguf"))
	n.mustRun("", "plugin", "add", "broken", programPath("escape")) // It passes registration, but exits when it is used.
	key := n.createTenant("bank", "{}", upstream)
	n.apply(`kind: Provider
metadata: {name: broken, tenant: bank}
spec: {adapter: broken, base_url: "%s/v1", allow_private: true}
---
kind: Route
metadata: {name: broken, tenant: bank}
spec: {targets: [{provider: broken, model: m}]}
`, upstream.URL)
	s := n.openStream(key.Key, chatBody("[[up gate=slow]]", `"stream":true`))
	s.nextEvent()
	worker := n.requireSingleProcess(testbed.WorkerTitle + "bank")
	for range 20 {
		if resp := n.post(key.Key, "chat/completions", chatBodyFor("broken", "x")); resp.Status != 502 && resp.Status != 503 {
			t.Fatalf("got %s", resp)
		}
		n.chat(200, key.Key, chatBody("x"))
		n.chat(200, n.DevEnv["GLOBEX_PROD_KEY"], echoBody("x"))
	}
	if now := n.requireSingleProcess(testbed.WorkerTitle + "bank"); now != worker {
		t.Errorf("the worker is process %d, was %d", now, worker)
	}
	upstream.Gate("slow").Release()
	s.requireComplete()
	if r := n.waitForUsage("bank", 41); r.Served != 21 || r.Failed != 20 {
		t.Errorf("usage is %+v", r)
	}
}
