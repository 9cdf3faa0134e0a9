package e2e_test

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// connectionCountingListener is a TCP listener that counts connections which should never be made.
type connectionCountingListener struct {
	url       string
	connCount atomic.Int64
}

func (c *connectionCountingListener) connections() int64 { return c.connCount.Load() }

func listenAndCountConnections(t *testing.T) *connectionCountingListener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	requireNoError(t, err)
	c := &connectionCountingListener{url: "http://" + l.Addr().String()}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			c.connCount.Add(1)
			conn.Close()
		}
	}()
	t.Cleanup(func() { l.Close(); <-done })
	return c
}

// A provider on a private address is dialed only with allow_private, and a metadata address never.
// The error reveals nothing about the network.
func TestPrivateProviderAddressesAreNotDialed(t *testing.T) {
	longParallelTest(t)
	n, canary := startDevNode(t), listenAndCountConnections(t)
	key := n.createTenant("bank", "{}", nil)
	port := canary.url[strings.LastIndexByte(canary.url, ':')+1:]
	dialed := 0
	for i, host := range []string{
		"127.0.0.1", "localhost", "[::1]", "[::ffff:127.0.0.1]", "0x7f.1", "2130706433", "0.0.0.0", "10.0.0.1",
		"169.254.169.254", "[::ffff:10.0.0.1]", "[64:ff9b::7f00:1]",
	} {
		for _, private := range []bool{false, true} {
			if private && host != "169.254.169.254" && host != "0.0.0.0" && host != "[64:ff9b::7f00:1]" {
				continue // The provider setting allow_private permits these addresses.
			}
			name := fmt.Sprintf("p%d-%t", i, private)
			r := n.run(fmt.Sprintf(`kind: Provider
metadata: {name: %[1]s, tenant: bank}
spec: {adapter: openai, base_url: "http://%[2]s:%[3]s/v1", allow_private: %[4]t}
---
kind: Route
metadata: {name: %[1]s, tenant: bank}
spec: {targets: [{provider: %[1]s, model: m}]}
`, name, host, port, private), "apply", "-f", "-")
			if r.ExitCode != 0 { // Validation already rejects the address.
				if !strings.Contains(r.Stderr, "base_url") {
					t.Errorf("%s: %s", host, r.Stderr)
				}
				continue
			}
			dialed++
			resp := n.chat(502, key.Key, chatBodyFor(name, "x"))
			if strings.Contains(resp.Body, port) || strings.Contains(resp.Body, strings.Trim(host, "[]")) {
				t.Errorf("%s: the response reveals the provider's address: %s", host, resp)
			}
		}
	}
	if dialed == 0 {
		t.Fatal("no address passed validation, so the test proves nothing")
	}
	if canary.connections() != 0 {
		t.Errorf("%d connections to a private address", canary.connections())
	}
	if r := n.waitForUsage("bank", int64(dialed)); r.Failed != int64(dialed) || r.InputTokens != 0 || r.Unknown != 0 {
		t.Errorf("usage is %+v", r)
	}

	n.addProvider("bank", "allowed", &testbed.Upstream{URL: canary.url}, "")
	n.chat(502, key.Key, chatBodyFor("allowed", "x"))
	if canary.connections() == 0 {
		t.Error("the canary counts no connection even with allow_private, so the test proves nothing")
	}
}

func TestUpstreamRedirectsAreNotFollowed(t *testing.T) {
	longParallelTest(t)
	n, tenant := sharedDevNode(t)
	upstream, canary := startUpstream(t), listenAndCountConnections(t)
	n.CLIEnv = []string{"UPSTREAM_KEY=sk-secret"}
	key := n.createTenant(tenant, "{}", nil)
	n.addProvider(tenant, "up", upstream, ", credential: {env: UPSTREAM_KEY}")

	resp := n.chat(502, key.Key, chatBody("[[up to="+canary.url+"]]"))
	if canary.connections() != 0 || strings.Contains(resp.Body, canary.url) || resp.Header.Get("Location") != "" {
		t.Errorf("%d connections, response %s %v", canary.connections(), resp, resp.Header)
	}
	if len(upstream.Calls()) != 1 {
		t.Errorf("the upstream was called %d times", len(upstream.Calls()))
	}
}

func TestUpstreamWithUntrustedCertificateGetsNoRequest(t *testing.T) {
	longParallelTest(t)
	n, tenant := sharedDevNode(t)
	n.CLIEnv = []string{"UPSTREAM_KEY=sk-secret"}
	var calls atomic.Int64
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { calls.Add(1) }))
	s.Config.ErrorLog = log.New(io.Discard, "", 0) // The handshake is expected to fail.
	s.StartTLS()
	t.Cleanup(s.Close)
	key := n.createTenant(tenant, "{}", nil)
	n.addProvider(tenant, "up", &testbed.Upstream{URL: s.URL}, ", credential: {env: UPSTREAM_KEY}")

	n.chat(502, key.Key, chatBody("x"))
	if calls.Load() != 0 {
		t.Error("a request was sent to a host with an untrusted certificate")
	}
	if r := n.waitForUsage(tenant, 1); r.Failed != 1 || r.InputTokens != 0 {
		t.Errorf("usage is %+v", r)
	}
}

// A request fails over when its target is unreachable, and also when the target may already have
// charged for it. In that case both attempts are billed.
func TestRequestFailsOverToNextProviderOfItsRoute(t *testing.T) {
	t.Parallel()
	n, upstream := startDevNode(t), startUpstream(t)
	key := n.createTenant("bank", "{}", upstream)
	dead, err := net.Listen("tcp", "127.0.0.1:0")
	requireNoError(t, err)
	requireNoError(t, dead.Close())
	n.addProvider("bank", "dead", &testbed.Upstream{URL: "http://" + dead.Addr().String()}, "")
	n.addProvider("bank", "broken", upstream, "")
	n.apply(`kind: Route
metadata: {name: safe, tenant: bank}
spec: {targets: [{provider: dead, model: m}, {provider: up, model: upstream-model}]}
---
kind: Route
metadata: {name: twice, tenant: bank}
spec: {targets: [{provider: broken, model: m}, {provider: up, model: upstream-model}]}
`)
	resp := n.chat(200, key.Key, chatBodyFor("safe", "x"))
	if resp.Header.Get("X-Bulkhead-Route") != "up/upstream-model" || resp.Header.Get("X-Bulkhead-Attempts") != "2" {
		t.Errorf("headers %v", resp.Header)
	}
	if resp := n.chat(200, key.Key, chatBodyFor("safe", "x")); resp.Header.Get("X-Bulkhead-Attempts") != "1" {
		t.Errorf("the unreachable target is tried again at once: %v", resp.Header)
	}
	n.chat(502, key.Key, chatBodyFor("twice", "[[up cut=1]]"))
	if calls := len(upstream.Calls()); calls != 4 {
		t.Errorf("the upstream was called %d times, want 4: twice for the last request", calls)
	}
	eventually(t, "the metrics report the targets in cooldown", func() error {
		for _, p := range []string{"broken", "dead"} {
			metric := `bulkhead_provider_target_state{model="m",provider="` + p + `",state="cooldown",tenant="bank"} 1`
			if !strings.Contains(n.adminGet("/metrics", "").Body, metric) {
				return fmt.Errorf("no %s", metric)
			}
		}
		return nil
	})
	// The cluster status is built from reports that each node sends periodically, so it lags behind the node's
	// metrics.
	eventually(t, "the cluster status lists the targets in cooldown", func() error {
		if out := n.mustRun("", "cluster", "status"); !strings.Contains(out, "bank/broken/m, bank/dead/m") {
			return unexpectedResult(out, nil)
		}
		return nil
	})
	if r := n.waitForUsage("bank", 3); r.Served != 2 || r.Failed != 1 || r.Unknown != 2 {
		t.Errorf("usage is %+v", r)
	}
}
