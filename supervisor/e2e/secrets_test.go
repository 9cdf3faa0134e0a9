package e2e_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// Under many kinds of failure, no API key, provider credential or prompt appears in a log, an error,
// a metric, a process's environment or command line, or unencrypted on disk.
func TestSecretsDoNotLeakUnderFailures(t *testing.T) {
	longParallelTest(t)
	const (
		credential = "sk-canary-provider-credential-71b3"
		prompt     = "canary prompt about project Halcyon 5d1e"
	)
	n := startServer(t, "worker: {idle_timeout: 0s}") // The node logs at debug level.
	n.CLIEnv = []string{"UPSTREAM_KEY=" + credential}
	upstream := startUpstream(t)
	key := n.createTenant("bank", "{}", nil)
	n.mustRun("", "plugin", "add", "openai", programPath("bulkhead-provider-openai"))
	n.addProvider("bank", "up", upstream, ", credential: {env: UPSTREAM_KEY}")
	n.addProvider("bank", "plugged", upstream, ", plugin: true, credential: {env: UPSTREAM_KEY}")
	n.addProvider("bank", "impatient", upstream, `, timeout: "100ms", credential: {env: UPSTREAM_KEY}`)
	n.addProvider("bank", "nowhere", &testbed.Upstream{URL: "https://127.0.0.1:1"}, `, credential: {env: UPSTREAM_KEY}`)
	revoked := n.createKey("bank", "prod")
	n.mustRun("", "key", "revoke", revoked.ID)
	var responses strings.Builder
	ask := func(key, body string, header ...string) {
		a, err := n.Send(context.Background(), key, "chat/completions", body, header...)
		fmt.Fprintln(&responses, a.Status, a.Header, a.Body, err)
	}
	for _, model := range []string{"model", "plugged", "impatient", "nowhere", "unknown"} {
		for _, directive := range []string{"", "[[up status=401]]", "[[up status=500]]", "[[up cut=1]]", "[[up status=429]]"} {
			if model == "impatient" {
				directive = "[[up gate=never]]"
			}
			for _, stream := range []bool{false, true} {
				ask(key.Key, chatBodyFor(model, prompt+directive, streamJSONField(stream)))
			}
		}
	}
	ask(revoked.Key, chatBody(prompt))
	ask(key.Key+"x", chatBody(prompt))
	ask(key.Key, chatBody(prompt)+"trailing")
	ask(key.Key, chatBody(prompt, `"max_tokens":"`+prompt+`"`))
	ask(key.Key, chatBodyFor(strings.ReplaceAll(prompt, " ", "-"), prompt))
	ask(key.Key, chatBody(prompt), "X-Api-Key", revoked.Key)
	n.sendRaw("POST /v1/chat/completions?key=" + key.Key + " HTTP/1.1\r\nHost: h\r\nX-A: b\nAuthorization: Bearer " + key.Key + "\r\n\r\n" + prompt)
	s := n.openStream(key.Key, chatBody(prompt+"[[up gate=slow]]", `"stream":true`))
	s.nextEvent()
	killProcess(t, n.requireSingleProcess(testbed.WorkerTitle+"bank"))
	s.readRemaining()
	n.chat(200, key.Key, chatBody(prompt))
	if len(upstream.Calls()) < 10 {
		t.Fatal("too few requests reached the upstream, so the test proves nothing")
	}

	places := map[string]func() []byte{
		"responses": func() []byte { return []byte(responses.String()) },
		"metrics":   func() []byte { return []byte(n.adminGet("/metrics", "").Body) },
		"command line": func() []byte {
			var b strings.Builder
			for _, args := range [][]string{
				{"logs", "--tenant", "bank", "-o", "json"},
				{"key", "list", "-o", "json"},
				{"get", "all", "-o", "yaml"},
				{"get", "all", "-o", "json"},
				{"usage", "export"},
			} {
				b.WriteString(n.mustRun("", args...))
			}
			return []byte(b.String())
		},
		"log of the node": func() []byte { return []byte(fileText(t, n.LogPath)) },
	}
	for _, p := range testbed.ProcessTree(n.Process.Pid) {
		for _, file := range []string{"environ", "cmdline"} {
			places[fmt.Sprintf("%s of %s", file, testbed.ProcessTitle(p.PID))] = func() []byte {
				content, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", p.PID, file))
				return content
			}
		}
	}
	secrets := map[string]string{
		"client key": key.Key, "revoked key": revoked.Key, "credential": credential, "prompt": prompt, "key in an error": "sk-upstream-leak",
	}
	const upstreamError = "upstream-secret-words"
	for place, content := range places {
		text := content()
		checkNoSecrets(t, place, text, secrets)
		if isTenantLog := place == "command line"; bytes.Contains(text, []byte(upstreamError)) != isTenantLog {
			t.Errorf("%s: want the provider's message in the tenant's request log, and nowhere else", place)
		}
	}
	for _, model := range []string{"model", "plugged"} {
		rejection := n.post(key.Key, "chat/completions", chatBodyFor(model, prompt+"[[up status=422]]"))
		if !strings.Contains(rejection.Body, upstreamError+" [redacted]") {
			t.Errorf("%s: got %s, want the provider's redacted message", model, rejection.Body)
		}
	}
	secrets["upstream error"] = upstreamError
	n.stop() // This flushes everything to disk.
	secrets["admin token"] = n.Token
	requireNoError(t, filepath.WalkDir(n.Dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || strings.HasPrefix(path, filepath.Join(n.DataDir, "plugins")) {
			return err
		}
		if d.Name() == "admin.token" {
			return nil // This file is meant to hold the token.
		}
		b, err := os.ReadFile(path)
		checkNoSecrets(t, path, b, secrets)
		return err
	}))
}

// checkNoSecrets fails the test if content contains a secret, verbatim or in a common encoding.
func checkNoSecrets(t *testing.T, place string, content []byte, secrets map[string]string) {
	t.Helper()
	for name, secret := range secrets {
		for coding, text := range map[string]string{
			"plain":  secret,
			"hex":    hex.EncodeToString([]byte(secret)),
			"base64": base64.StdEncoding.EncodeToString([]byte(secret))[:len(secret)],
			"url":    url.QueryEscape(secret),
		} {
			if at := bytes.Index(content, []byte(text)); at >= 0 {
				t.Errorf("%s is in %s (%s): ...%q...", name, place, coding, content[max(0, at-80):min(len(content), at+80)])
			}
		}
	}
}

// Only the Unix user who owns the data directory can read files or write directories below it, and workers
// cannot dump core.
func TestDataFilesAreAccessibleOnlyToTheirOwner(t *testing.T) {
	t.Parallel()
	n := startDevNode(t)
	n.chat(200, n.DevEnv["ACME_PROD_KEY"], echoBody("x"))
	st, err := os.Stat(n.DataDir)
	requireNoError(t, err)
	if st.Mode().Perm() != 0o700 {
		t.Errorf("the data directory has mode %04o", st.Mode().Perm())
	}
	requireNoError(t, filepath.WalkDir(n.DataDir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if os.IsNotExist(err) {
			return nil // The running node has deleted it.
		}
		requireNoError(t, err)
		perm := info.Mode().Perm()
		exposedFile := d.Type().IsRegular() && perm&0o077 != 0
		writableDir := d.IsDir() && perm&0o022 != 0
		if exposedFile || writableDir {
			t.Errorf("%s has mode %04o", path, perm)
		}
		return nil
	}))
	worker := n.requireSingleProcess(testbed.WorkerTitle + "acme")
	limits, err := os.ReadFile(fmt.Sprintf("/proc/%d/limits", worker))
	if err != nil {
		t.Skipf("the worker's limits cannot be read here: %v", err) // Only root can inspect a non-dumpable process.
	}
	if !strings.Contains(string(limits), "Max core file size        0                    0") {
		t.Errorf("a worker may write a core file:\n%s", limits)
	}
}

// A provider echoes the credential and the prompt in places that make its response malformed.
// Libraries quote such bytes in their errors, but nothing that the node writes may contain them.
func TestMalformedUpstreamResponsesLeakNoSecrets(t *testing.T) {
	longParallelTest(t)
	const credential, prompt = "sk-canary-provider-credential-71b3", "canary-prompt-about-Halcyon-5d1e"
	const canary = credential + " " + prompt
	n := startServer(t, "worker: {idle_timeout: 0s}")
	n.CLIEnv = []string{"UPSTREAM_KEY=" + credential}
	key := n.createTenant("bank", "{}", nil)
	const ok, chunked = "HTTP/1.1 200 OK\r\n", "Transfer-Encoding: chunked\r\n"
	responses := map[string]string{
		"protocol": canary + "\r\n\r\n", "version": "HTTP/" + canary + " 200 OK\r\n\r\n", "status": "HTTP/1.1 " + canary + "\r\n\r\n",
		"no-colon": ok + canary + "\r\n\r\n", "name": ok + canary + ": x\r\n\r\n", "value": ok + "X-A: \x00" + canary + "\r\n\r\n",
		"folded": ok + " " + canary + "\r\n\r\n", "length": ok + "Content-Length: " + canary + "\r\n\r\n",
		"lengths":  ok + "Content-Length: 1\r\nContent-Length: " + canary + "\r\n\r\n",
		"encoding": ok + "Transfer-Encoding: " + canary + "\r\n\r\n",
		"gzip":     ok + "Content-Encoding: gzip\r\nContent-Length: 60\r\n\r\n" + canary, "chunk": ok + chunked + "\r\n" + canary + "\r\n",
		"chunk-end": ok + chunked + "\r\n2\r\n{}" + canary, "trailer": ok + chunked + "\r\n2\r\n{}\r\n0\r\n" + canary + "\r\n\r\n",
		"location": "HTTP/1.1 307 " + canary + "\r\nLocation: ://" + canary + "\r\nContent-Length: 0\r\n\r\n",
		"retry":    "HTTP/1.1 429 x\r\nRetry-After: " + canary + "\r\nContent-Length: 0\r\n\r\n",
		"json":     ok + "Content-Length: 90\r\n\r\n{\"usage\":{\"prompt_tokens\":\"" + canary + "\"" + strings.Repeat("x", 90),
		"sse":      ok + "Content-Type: text/event-stream\r\n\r\ndata: {\"" + canary + "\r\n\r\n" + canary,
		"unasked":  ok + "Content-Length: 2\r\n\r\n{}" + ok + "X-A: " + canary + "\r\n\r\n",
		"type":     ok + "Content-Type: text/html; " + canary + "\r\nContent-Length: 2\r\n\r\n{}",
		"refusal":  "HTTP/1.1 400 Bad Request\r\nContent-Type: application/json\r\n\r\n{\"error\":{\"message\":\"" + canary + "\",\"type\":\"" + canary + "\",\"code\":\"" + canary + "\"}}",
		"filter":   "HTTP/1.1 403 " + canary + "\r\nContent-Type: text/html\r\n\r\n<html>" + canary,
		"http2":    "\x00\x00\x12\x04\x00\x00\x00\x00\x00" + canary,
	}
	for name, raw := range responses {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		requireNoError(t, err)
		defer l.Close()
		go func() {
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				if r, err := http.ReadRequest(bufio.NewReader(c)); err == nil {
					io.Copy(io.Discard, r.Body)
					io.WriteString(c, raw)
				}
				c.Close()
			}
		}()
		n.addProvider("bank", name, &testbed.Upstream{URL: "http://" + l.Addr().String()}, ", credential: {env: UPSTREAM_KEY}")
		for _, stream := range []bool{false, true} {
			n.post(key.Key, "chat/completions", chatBodyFor(name, prompt, streamJSONField(stream)))
		}
	}
	if lines := n.requestLog("bank"); len(lines) != 2*len(responses) {
		t.Errorf("%d records in the log, want %d", len(lines), 2*len(responses))
	}
	secrets := map[string]string{"credential": credential, "prompt": prompt}
	checkNoSecrets(t, "the tenant's log", []byte(n.mustRun("", "logs", "--tenant", "bank", "-o", "json")), secrets)
	checkNoSecrets(t, "the audit log", []byte(n.mustRun("", "audit", "-o", "json")), secrets)
	n.stop()
	requireNoError(t, filepath.WalkDir(n.Dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		b, err := os.ReadFile(path)
		checkNoSecrets(t, path, b, secrets)
		return err
	}))
}
