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

// balancerAddress is where balancers connect from: a client of its own loopback address stands for
// each machine.
const balancerAddress = "127.0.0.9"

// from returns a client on another machine, whose connections end with the story.
func from(t testing.TB, address string) *http.Client {
	t.Helper()
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(address)}}
	transport := &http.Transport{DialContext: d.DialContext}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: testbed.Timeout}
}

// ask sends a chat request with a client of its own and returns the status and the head of the answer.
func ask(t testing.TB, c *http.Client, port int, key, prompt string) (int, string) {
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

func portOf(address string) string { return address[strings.LastIndexByte(address, ':')+1:] }

// TestBalancers: behind HAProxy and nginx the client is the client: for keys that are bound to an
// address, in the log, and for the limits of who has no key. Streams come event by event. A flood by one
// client is not noticed by the others.
func TestBalancers(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]struct {
		client string
		start  func(t testing.TB, node string, port int)
	}{
		"HAProxy tcp": {"proxy-protocol", func(t testing.TB, node string, port int) {
			startHAProxy(t, fmt.Sprintf("listen l\n  mode tcp\n  option httpchk GET /readyz\n  bind 127.0.0.1:%d\n  server n 127.0.0.1:%s source %s send-proxy-v2 check inter 200ms\n", port, node, balancerAddress), port)
		}},
		"HAProxy http": {"x-forwarded-for", func(t testing.TB, node string, port int) {
			startHAProxy(t, fmt.Sprintf("listen l\n  mode http\n  option forwardfor\n  option httpchk\n  bind 127.0.0.1:%d\n  server n 127.0.0.1:%s source %s check inter 200ms\n", port, node, balancerAddress), port)
		}},
		"nginx": {"x-forwarded-for", func(t testing.TB, node string, port int) {
			startNginx(t, fmt.Sprintf("server { listen 127.0.0.1:%d; location / { proxy_pass http://127.0.0.1:%s; proxy_bind %s; proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for; } }\n", port, node, balancerAddress), port)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			n := startServer(t, fmt.Sprintf("balancer: {addresses: [%s/32], client: %s}", balancerAddress, mode.client))
			port, up := freePort(t), startUpstream(t)
			mode.start(t, portOf(n.URL), port)
			blue, red := n.createTenant("blue", "{}", up), n.createTenant("red", "{}", up)
			bound := n.createKey("blue", "prod", "--source", "127.0.0.7/32")
			calm := from(t, "127.0.0.7")
			eventually(t, "the balancer's checks let requests through", func() error {
				if status, body := ask(t, calm, port, blue.Key, "x"); status != 200 {
					return fmt.Errorf("%d %s", status, body)
				}
				return nil
			})
			for address, want := range map[string]int{"127.0.0.7": 200, "127.0.0.8": 403} {
				if status, body := ask(t, from(t, address), port, bound.Key, "x"); status != want {
					t.Errorf("key bound to 127.0.0.7, from %s: %d %s", address, status, body)
				}
			}
			if log := n.mustRun("", "logs", "--tenant", "blue", "-o", "json"); !strings.Contains(log, `"client":"127.0.0.7"`) || strings.Contains(log, balancerAddress) {
				t.Errorf("the log does not have the client's address: %s", log)
			}

			via := clientAt(t, fmt.Sprint("http://127.0.0.1:", port))
			s := via.openStream(blue.Key, strings.Replace(chatBody("[[up gate=events]]"), "{", `{"stream":true,`, 1))
			if _, ok := s.next(); !ok {
				t.Error("the first event is held back until the second")
			}
			up.Gate("events").Release()
			s.requireComplete()

			flood, stop := context.WithCancel(t.Context())
			var clients sync.WaitGroup
			defer clients.Wait()
			defer stop()
			angry := from(t, "127.0.0.66")
			for range 1200 {
				c, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 66)}}).Dial("tcp", fmt.Sprint("127.0.0.1:", port))
				requireNoError(t, err)
				defer c.Close()
			}
			var refused, sent atomic.Int64
			for i := range 40 {
				clients.Go(func() {
					for flood.Err() == nil {
						status, _ := ask(t, angry, port, []string{"bh_wrong", red.Key}[i%2], "x")
						if sent.Add(1); status == 429 {
							refused.Add(1)
						}
					}
				})
			}
			eventually(t, "the flood meets its limit", func() error {
				if refused.Load() == 0 {
					return fmt.Errorf("after %d requests", sent.Load())
				}
				return nil
			})
			for range 30 {
				if status, body := ask(t, calm, port, blue.Key, "x"); status != 200 {
					t.Errorf("beside the flood: %d %s", status, body)
				}
				if status, body := ask(t, calm, port, "bh_wrong", "x"); status != 401 {
					t.Errorf("another client's first mistakes beside the flood: %d %s", status, body)
				}
			}
		})
	}
}

// TestRestartsBehindBalancer: three nodes behind HAProxy are drained, restarted and taken up again, one after
// the other, as OPERATIONS says, while clients send requests on old and new connections. None fails,
// though the balancer tries nothing twice.
func TestRestartsBehindBalancer(t *testing.T) {
	longParallelTest(t)
	f := newCluster(t, 3, "gateway: {drain_notice: 3s}")
	backend := ""
	for i, n := range f.nodes {
		file := n.ConfigPath
		config, err := os.ReadFile(file)
		requireNoError(t, err)
		door := fmt.Sprint("127.0.0.1:", freePort(t)) // the balancer knows it for ever
		writeFile(t, file, strings.Replace(string(config), "\nlisten: 127.0.0.1:0", "\nlisten: "+door, 1))
		backend += fmt.Sprintf("  server n%d %s check inter 500ms fall 2 rise 1\n", i+1, door)
	}
	f.start()
	port, up := freePort(t), startUpstream(t)
	startHAProxy(t, fmt.Sprintf("listen l\n  mode tcp\n  balance roundrobin\n  option httpchk GET /readyz\n  retries 0\n  bind 127.0.0.1:%d\n%s", port, backend), port)
	via := clientAt(t, fmt.Sprint("http://127.0.0.1:", port))

	stop := make(chan struct{})
	var clients sync.WaitGroup
	var served atomic.Int64
	defer clients.Wait()
	for i := range 3 {
		k := f.nodes[0].createTenant(fmt.Sprint("team-", i), "{}", up)
		for kind, body := range map[string]string{"plain": chatBody("x"), "stream": strings.Replace(chatBody("x"), "{", `{"stream":true,`, 1)} {
			for _, connection := range []string{"keep-alive", "close"} {
				clients.Go(func() {
					for {
						select {
						case <-stop:
							return
						case <-time.After(20 * time.Millisecond):
						}
						a, err := via.Send(context.Background(), k.Key, "chat/completions", body, "Connection", connection)
						if err != nil || a.Status != 200 || kind == "stream" && !strings.HasSuffix(strings.TrimSpace(a.Body), "data: [DONE]") {
							t.Errorf("%s, %s, %s: %v %s", time.Now().UTC().Format("15:04:05.000"), kind, connection, err, a)
						} else {
							served.Add(1)
						}
					}
				})
			}
		}
	}
	for _, n := range f.nodes {
		id, others := n.memberID(), f.others(n)
		before := served.Load()
		others[0].mustRun("", "cluster", "drain", id, "--wait")
		n.stop()
		t.Logf("%s was drained and has ended, %s", id, time.Now().UTC().Format("15:04:05.000"))
		n.start()
		others[0].mustRun("", "cluster", "drain", id, "--off")
		f.waitUntilHealthy()
		t.Logf("%s is back, %s; %d requests were served meanwhile", id, time.Now().UTC().Format("15:04:05.000"), served.Load()-before)
	}
	close(stop)
	clients.Wait()
	if served.Load() < 100 {
		t.Errorf("%d requests were served: the story proves little", served.Load())
	}
}
