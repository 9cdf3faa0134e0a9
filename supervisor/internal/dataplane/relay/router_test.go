package relay

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestRequestsOfOneTenantReachTheSameWorkerThroughEveryNode(t *testing.T) {
	runOverTLSAndPlainNetworks(t, testAnyNodeServes)
}

func testAnyNodeServes(t *testing.T, network testNetwork) {
	c := newCluster(t, network, nil)
	for _, id := range []string{"n1", "n2", "n3"} {
		n := c.nodes[id]
		client := n.dial(t)
		for _, size := range []int{0, 10, 64 << 10, 64<<10 + 1, 3 << 20} {
			body := strings.Repeat("0123456789abcdef", size/16+1)[:size]
			sent := make(chan error, 1)
			go func() { _, err := io.WriteString(client, post("acme", body)); sent <- err }()
			if _, got := client.readResponse(); got != "n1 /v1/responses\n"+body {
				t.Fatalf("through %s: %.80q, %d bytes for %d", id, got, len(got), size)
			}
			if err := <-sent; err != nil {
				t.Fatal(err)
			}
		}
	}
	if e := c.nodes["n1"].workers.runningWorkers["acme"].epoch; e != 1 {
		t.Errorf("epoch %d: more than one worker was started", e)
	}
	local, remote := c.nodes["n1"], c.nodes["n2"]
	if got := remote.counterValue(t, remote.router.metrics.outboundRequests); got != 5 {
		t.Errorf("%d requests of n2 went to another node, want 5", got)
	}
	if got := local.counterValue(t, local.router.metrics.inboundRequests); got != 10 {
		t.Errorf("n1 served %d requests of others, want 10", got)
	}
	if got := local.counterValue(t, local.router.metrics.localRequests); got != 5 {
		t.Errorf("n1 served %d requests of its own, want 5", got)
	}
}

func TestServerSentEventsAreRelayedBetweenNodesWithoutBuffering(t *testing.T) {
	runOverTLSAndPlainNetworks(t, testEventsAreNotBuffered)
}

func testEventsAreNotBuffered(t *testing.T, network testNetwork) {
	c := newCluster(t, network, nil)
	next := make(chan struct{})
	c.nodes["n1"].workers.setHandler("acme", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		for i := range 3 {
			fmt.Fprintf(w, "data: %d\n\n", i)
			w.(http.Flusher).Flush()
			<-next
		}
	})
	client := c.nodes["n3"].dial(t)
	client.send(post("acme", "{}"))
	res, err := http.ReadResponse(client.r, nil)
	if err != nil || res.StatusCode != 200 {
		t.Fatal(res, err)
	}
	for i := range 3 { // Each event must arrive before the next is sent.
		want := fmt.Sprintf("data: %d\n\n", i)
		got := make([]byte, len(want))
		if _, err := io.ReadFull(res.Body, got); err != nil || string(got) != want {
			t.Fatalf("%q %v", got, err)
		}
		next <- struct{}{}
	}
	if rest, err := io.ReadAll(res.Body); err != nil || len(rest) > 0 {
		t.Fatalf("%q %v", rest, err)
	}
}

func TestWorkerCanRespondBeforeReadingBody(t *testing.T) {
	runOverTLSAndPlainNetworks(t, testResponseBeforeBodyIsRead)
}

func testResponseBeforeBodyIsRead(t *testing.T, network testNetwork) {
	c := newCluster(t, network, nil)
	c.nodes["n1"].workers.setHandler("acme", func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, "no", http.StatusTeapot)
	})
	client := c.nodes["n2"].dial(t)
	go io.WriteString(client, post("acme", strings.Repeat("x", 8<<20)))
	if res, err := http.ReadResponse(client.r, nil); err != nil || res.StatusCode != http.StatusTeapot {
		t.Fatal(res, err)
	}
}
