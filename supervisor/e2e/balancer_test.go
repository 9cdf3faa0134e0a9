package e2e_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// loadBalancerSourceIP is the source address of the load balancers. Each loopback address simulates a
// different machine.
const loadBalancerSourceIP = "127.0.0.9"

// httpClientFrom returns a client that connects from the given source address.
func httpClientFrom(t testing.TB, address string) *http.Client {
	t.Helper()
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(address)}}
	transport := &http.Transport{DialContext: d.DialContext}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: testbed.Timeout}
}

// sendChatVia sends a chat request to a local port. It returns status 0 and the error on failure.
func sendChatVia(t testing.TB, c *http.Client, port int, key, prompt string) (int, string) {
	t.Helper()
	r, err := http.NewRequest("POST", fmt.Sprintf("http://127.0.0.1:%d/v1/chat/completions", port), strings.NewReader(chatBody(prompt)))
	requireNoError(t, err)
	r.Header.Set("Authorization", "Bearer "+key)
	r.Header.Set("Content-Type", "application/json")
	resp, err := c.Do(r)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	b, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(b)
}

func portOfAddress(address string) string { return address[strings.LastIndexByte(address, ':')+1:] }

// Behind HAProxy and nginx, the gateway uses the real client address for source-restricted keys,
// the request log and per-address limits. Streams are not buffered, and one client's flood does
// not affect others.
func TestClientAddressIsPreservedBehindLoadBalancers(t *testing.T) {
	longParallelTest(t)
	for name, mode := range map[string]struct {
		client string
		start  func(t testing.TB, node string, port int)
	}{
		"HAProxy tcp": {"proxy-protocol", func(t testing.TB, node string, port int) {
			startHAProxy(t, fmt.Sprintf(`listen l
  mode tcp
  option httpchk GET /readyz
  bind 127.0.0.1:%d
  server n 127.0.0.1:%s source %s send-proxy-v2 check inter 200ms
`, port, node, loadBalancerSourceIP), port)
		}},
		"HAProxy http": {"x-forwarded-for", func(t testing.TB, node string, port int) {
			startHAProxy(t, fmt.Sprintf(`listen l
  mode http
  option forwardfor
  option httpchk
  bind 127.0.0.1:%d
  server n 127.0.0.1:%s source %s check inter 200ms
`, port, node, loadBalancerSourceIP), port)
		}},
		"nginx": {"x-forwarded-for", func(t testing.TB, node string, port int) {
			startNginx(t, fmt.Sprintf(`server {
  listen 127.0.0.1:%d;
  location / { proxy_pass http://127.0.0.1:%s; proxy_bind %s; proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for; }
}
`, port, node, loadBalancerSourceIP), port)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			n := startServer(t, fmt.Sprintf("balancer: {addresses: [%s/32], client: %s}", loadBalancerSourceIP, mode.client))
			port, upstream := freePort(t), startUpstream(t)
			mode.start(t, portOfAddress(n.URL), port)
			blue, red := n.createTenant("blue", "{}", upstream), n.createTenant("red", "{}", upstream)
			bound := n.createKey("blue", "prod", "--source", "127.0.0.7/32")
			unaffected := httpClientFrom(t, "127.0.0.7")
			eventually(t, "the balancer's health checks pass", func() error {
				if status, body := sendChatVia(t, unaffected, port, blue.Key, "x"); status != 200 {
					return fmt.Errorf("%d %s", status, body)
				}
				return nil
			})
			for address, want := range map[string]int{"127.0.0.7": 200, "127.0.0.8": 403} {
				if status, body := sendChatVia(t, httpClientFrom(t, address), port, bound.Key, "x"); status != want {
					t.Errorf("key bound to 127.0.0.7, from %s: %d %s", address, status, body)
				}
			}
			log := n.mustRun("", "logs", "--tenant", "blue", "-o", "json")
			if !strings.Contains(log, `"client":"127.0.0.7"`) || strings.Contains(log, loadBalancerSourceIP) {
				t.Errorf("the log does not have the client's address: %s", log)
			}

			via := newClientOnlyNode(t, fmt.Sprint("http://127.0.0.1:", port))
			s := via.openStream(blue.Key, chatBody("[[up gate=events]]", streamJSONField(true)))
			if _, ok := s.nextEvent(); !ok {
				t.Error("the first event was buffered")
			}
			upstream.Gate("events").Release()
			s.requireComplete()

			flood, stop := context.WithCancel(t.Context())
			var clients sync.WaitGroup
			defer clients.Wait()
			defer stop()
			attacker := httpClientFrom(t, "127.0.0.66")
			for range 1200 {
				c, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 66)}}).Dial("tcp", fmt.Sprint("127.0.0.1:", port))
				requireNoError(t, err)
				defer c.Close()
			}
			var rejected atomic.Int64
			for i := range 40 {
				clients.Go(func() {
					for flood.Err() == nil {
						status, _ := sendChatVia(t, attacker, port, []string{"bh_wrong", red.Key}[i%2], "x")
						if status == 429 {
							rejected.Add(1)
						}
					}
				})
			}
			testbed.Eventually(t, "the flood to be rate-limited", func() bool { return rejected.Load() > 0 })
			for range 30 {
				if status, body := sendChatVia(t, unaffected, port, blue.Key, "x"); status != 200 {
					t.Errorf("beside the flood: %d %s", status, body)
				}
				if status, body := sendChatVia(t, unaffected, port, "bh_wrong", "x"); status != 401 {
					t.Errorf("another client's invalid key during the flood: %d %s", status, body)
				}
			}
		})
	}
}

// Three nodes behind HAProxy are drained and restarted in turn while clients use old and new
// connections. No request fails, even though the balancer never retries.
func TestRollingRestartBehindLoadBalancerFailsNoRequest(t *testing.T) {
	longParallelTest(t)
	c := newCluster(t, 3, "gateway: {drain_notice: 3s}")
	backend := ""
	for i, n := range c.nodes {
		file := n.ConfigPath
		config, err := os.ReadFile(file)
		requireNoError(t, err)
		listenAddr := freeAddr(t) // The balancer needs an address that survives restarts.
		writeFile(t, file, strings.Replace(string(config), "\nlisten: 127.0.0.1:0", "\nlisten: "+listenAddr, 1))
		backend += fmt.Sprintf("  server n%d %s check inter 500ms fall 2 rise 1\n", i+1, listenAddr)
	}
	c.start()
	port, upstream := freePort(t), startUpstream(t)
	startHAProxy(t, fmt.Sprintf(`listen l
  mode tcp
  balance roundrobin
  option httpchk GET /readyz
  retries 0
  bind 127.0.0.1:%d
%s`, port, backend), port)
	via := newClientOnlyNode(t, fmt.Sprint("http://127.0.0.1:", port))

	stop := make(chan struct{})
	var clients sync.WaitGroup
	var served atomic.Int64
	defer clients.Wait()
	for i := range 3 {
		key := c.nodes[0].createTenant(fmt.Sprint("team-", i), "{}", upstream)
		for kind, body := range map[string]string{"plain": chatBody("x"), "stream": chatBody("x", streamJSONField(true))} {
			for _, connection := range []string{"keep-alive", "close"} {
				clients.Go(func() {
					for {
						select {
						case <-stop:
							return
						case <-time.After(20 * time.Millisecond):
						}
						resp, err := via.Send(context.Background(), key.Key, "chat/completions", body, "Connection", connection)
						truncated := kind == "stream" && !strings.HasSuffix(strings.TrimSpace(resp.Body), "data: [DONE]")
						if err != nil || resp.Status != 200 || truncated {
							t.Errorf("%s, %s, %s: %v %s", time.Now().UTC().Format("15:04:05.000"), kind, connection, err, resp)
						} else {
							served.Add(1)
						}
					}
				})
			}
		}
	}
	for _, n := range c.nodes {
		id, others := n.ID, c.otherNodes(n)
		before := served.Load()
		others[0].mustRun("", "cluster", "drain", id, "--wait")
		n.stop()
		t.Logf("%s was drained and has stopped, %s", id, time.Now().UTC().Format("15:04:05.000"))
		n.start()
		others[0].mustRun("", "cluster", "drain", id, "--off")
		c.waitUntilHealthy()
		t.Logf("%s is back, %s; %d requests were served meanwhile", id, time.Now().UTC().Format("15:04:05.000"), served.Load()-before)
	}
	close(stop)
	clients.Wait()
	if served.Load() < 100 {
		t.Errorf("only %d requests were served, so the test proves little", served.Load())
	}
}
