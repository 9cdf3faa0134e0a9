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

// canary is a listener that nobody may connect to.
type canary struct {
	url   string
	count atomic.Int64
}

func (c *canary) hits() int64 { return c.count.Load() }

func listenCanary(t *testing.T) *canary {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	requireNoError(t, err)
	c := &canary{url: "http://" + l.Addr().String()}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			c.count.Add(1)
			conn.Close()
		}
	}()
	t.Cleanup(func() { l.Close(); <-done })
	return c
}

// TestPrivateAddresses (V7): a provider on a private address is not dialled
// unless the operator says so for that provider; metadata addresses never are.
// The client learns nothing of the network.
func TestPrivateAddresses(t *testing.T) {
	t.Parallel()
	n, canary := startDev(t), listenCanary(t)
	k := n.createTenant("bank", "{}", nil)
	port := canary.url[strings.LastIndexByte(canary.url, ':')+1:]
	dialled := 0
	for i, host := range []string{"127.0.0.1", "localhost", "[::1]", "[::ffff:127.0.0.1]", "0x7f.1", "2130706433", "0.0.0.0", "10.0.0.1", "169.254.169.254", "[::ffff:10.0.0.1]", "[64:ff9b::7f00:1]"} {
		for _, private := range []bool{false, true} {
			if private && host != "169.254.169.254" && host != "0.0.0.0" && host != "[64:ff9b::7f00:1]" {
				continue // the operator's choice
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
			if r.ExitCode != 0 { // refused already when it is saved
				if !strings.Contains(r.Stderr, "base_url") {
					t.Errorf("%s: %s", host, r.Stderr)
				}
				continue
			}
			dialled++
			a := n.chat(502, k.Key, chatBodyFor(name, "x"))
			if strings.Contains(a.Body, port) || strings.Contains(a.Body, strings.Trim(host, "[]")) {
				t.Errorf("%s: the answer tells where the provider is: %s", host, a)
			}
		}
	}
	if dialled == 0 {
		t.Fatal("no address came as far as a dial: the story proves nothing")
	}
	if canary.hits() != 0 {
		t.Errorf("%d connections to a private address", canary.hits())
	}
	if r := n.waitForUsage("bank", int64(dialled)); r.Failed != int64(dialled) || r.InputTokens != 0 || r.Unknown != 0 {
		t.Errorf("booked %+v", r)
	}

	n.addProvider("bank", "allowed", &testbed.Upstream{URL: canary.url}, "")
	n.chat(502, k.Key, chatBodyFor("allowed", "x"))
	if canary.hits() == 0 {
		t.Error("the canary hears nothing even where it may: the story proves nothing")
	}
}

// TestRedirects: an upstream cannot send the gateway, and the credential with
// it, somewhere else.
func TestRedirects(t *testing.T) {
	t.Parallel()
	n, up, canary := startDev(t), startUpstream(t), listenCanary(t)
	n.CLIEnv = []string{"UPSTREAM_KEY=sk-secret"}
	k := n.createTenant("bank", "{}", nil)
	n.addProvider("bank", "up", up, ", credential: {env: UPSTREAM_KEY}")
	a := n.chat(502, k.Key, chatBody("[[up to="+canary.url+"]]"))
	if canary.hits() != 0 || strings.Contains(a.Body, canary.url) || a.Header.Get("Location") != "" {
		t.Errorf("%d connections, answer %s %v", canary.hits(), a, a.Header)
	}
	if len(up.Calls()) != 1 {
		t.Errorf("the upstream was called %d times", len(up.Calls()))
	}
}

// TestUntrustedUpstream: an upstream whose certificate nobody vouches for gets
// neither the request nor the credential.
func TestUntrustedUpstream(t *testing.T) {
	t.Parallel()
	n := startDev(t)
	n.CLIEnv = []string{"UPSTREAM_KEY=sk-secret"}
	var calls atomic.Int64
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { calls.Add(1) }))
	s.Config.ErrorLog = log.New(io.Discard, "", 0) // it complains about the broken handshake
	s.StartTLS()
	t.Cleanup(s.Close)
	k := n.createTenant("bank", "{}", nil)
	n.addProvider("bank", "up", &testbed.Upstream{URL: s.URL}, ", credential: {env: UPSTREAM_KEY}")
	n.chat(502, k.Key, chatBody("x"))
	if calls.Load() != 0 {
		t.Error("a request was sent to a host that cannot prove who it is")
	}
	if r := n.waitForUsage("bank", 1); r.Failed != 1 || r.InputTokens != 0 {
		t.Errorf("booked %+v", r)
	}
}

// TestFallback: a target that cannot be reached is replaced by the next one,
// under the same request; so is one that may have charged, and the bill has both.
func TestFallback(t *testing.T) {
	t.Parallel()
	n, up := startDev(t), startUpstream(t)
	k := n.createTenant("bank", "{}", up)
	dead, err := net.Listen("tcp", "127.0.0.1:0")
	requireNoError(t, err)
	requireNoError(t, dead.Close())
	n.addProvider("bank", "dead", &testbed.Upstream{URL: "http://" + dead.Addr().String()}, "")
	n.addProvider("bank", "broken", up, "")
	n.apply(`kind: Route
metadata: {name: safe, tenant: bank}
spec: {targets: [{provider: dead, model: m}, {provider: up, model: upstream-model}]}
---
kind: Route
metadata: {name: twice, tenant: bank}
spec: {targets: [{provider: broken, model: m}, {provider: up, model: upstream-model}]}
`)
	a := n.chat(200, k.Key, chatBodyFor("safe", "x"))
	if a.Header.Get("X-Bulkhead-Route") != "up/upstream-model" || a.Header.Get("X-Bulkhead-Attempts") != "2" {
		t.Errorf("headers %v", a.Header)
	}
	if a := n.chat(200, k.Key, chatBodyFor("safe", "x")); a.Header.Get("X-Bulkhead-Attempts") != "1" {
		t.Errorf("the unreachable target is tried again at once: %v", a.Header)
	}
	n.chat(502, k.Key, chatBodyFor("twice", "[[up cut=1]]"))
	if calls := len(up.Calls()); calls != 4 {
		t.Errorf("the upstream was called %d times, want 4: twice for the last request", calls)
	}
	eventually(t, "the metrics say which targets rest", func() error {
		for _, p := range []string{"broken", "dead"} {
			metric := `bulkhead_provider_target_state{model="m",provider="` + p + `",state="cooldown",tenant="bank"} 1`
			if !strings.Contains(n.get("/metrics", "").Body, metric) {
				return fmt.Errorf("no %s", metric)
			}
		}
		return nil
	})
	if out := n.mustRun("", "cluster", "status"); !strings.Contains(out, "bank/broken/m, bank/dead/m") {
		t.Errorf("cluster status does not say which targets rest: %s", out)
	}
	if r := n.waitForUsage("bank", 3); r.Served != 2 || r.Failed != 1 || r.Unknown != 2 {
		t.Errorf("booked %+v", r)
	}
}
