package relay

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// The worker is on another node, and the client disconnects in each phase of the request.
func TestClientDisconnectCancelsRequestOnWorkerOfAnotherNode(t *testing.T) {
	runOverTLSAndPlainNetworks(t, testClientDisconnect)
}

func testClientDisconnect(t *testing.T, network testNetwork) {
	c := newCluster(t, network, nil)
	entered, gone := make(chan struct{}), make(chan struct{})
	c.nodes["n1"].workers.setHandler("acme", func(w http.ResponseWriter, r *http.Request) {
		entered <- struct{}{}
		if strings.HasPrefix(r.Header.Get("Accept"), "text/event-stream") {
			w.Header().Set("Content-Type", "text/event-stream")
			w.Write([]byte("data: 1\n\n"))
			w.(http.Flusher).Flush()
		}
		if _, err := io.Copy(io.Discard, r.Body); err == nil {
			<-r.Context().Done()
		}
		gone <- struct{}{}
	})
	large := post("acme", strings.Repeat("x", 100_000))
	for name, text := range map[string]string{
		"waiting for the response": post("acme", "{}"),
		"behind a large body":      large,
		"within the body":          large[:90_000],
		"within the response":      strings.Replace(post("acme", "{}"), "Host:", "Accept: text/event-stream\r\nHost:", 1),
	} {
		t.Run(name, func(t *testing.T) {
			client := c.nodes["n2"].dial(t)
			client.send(text)
			<-entered
			if strings.Contains(text, "Accept") {
				if _, err := client.r.Peek(1); err != nil {
					t.Fatal(err)
				}
			}
			client.Close()
			select {
			case <-gone:
			case <-time.After(20 * time.Second):
				t.Fatal("the worker's request was not canceled")
			}
		})
	}
}

// The client disconnects while the tenant is being reassigned to another node, and while its worker starts on
// another node.
func TestRequestOfClientThatDisconnectsWhileWaitingReachesNoWorker(t *testing.T) {
	network := newPlainNetwork(t)
	c := newCluster(t, network, nil)
	var seen atomic.Int64
	c.nodes["n1"].workers.setHandler("acme", func(http.ResponseWriter, *http.Request) { seen.Add(1) })
	c.assign("acme", "")
	client := c.nodes["n2"].dial(t)
	client.send(post("acme", "x"))
	c.nodes["n2"].waitForQueuedRequests(t, 1)
	client.Close()
	c.nodes["n2"].waitForQueuedRequests(t, 0)

	c.assign("acme", "n1")
	open := c.nodes["n1"].workers.blockStarts()
	client = c.nodes["n2"].dial(t)
	client.send(post("acme", "x"))
	testbed.Eventually(t, "the stream to be opened", func() bool { return network.openStreams("n2", "n1") == 1 })
	client.Close()
	testbed.Eventually(t, "the stream to be closed", func() bool { return network.openStreams("n2", "n1") == 0 })
	open()
	c.nodes["n1"].workers.setHandler("globex", c.nodes["n1"].workers.echo)
	c.nodes["n2"].roundTrip(t, post("globex", "x"), 200, "n1 ")
	if seen.Load() != 0 {
		t.Error("a request whose client had left was handed over")
	}
}

// A client that does not read its response blocks its own worker after a bounded number of bytes,
// and does not affect other streams between the same two nodes.
func TestSlowReaderBlocksOnlyItsOwnStream(t *testing.T) {
	runOverTLSAndPlainNetworks(t, testSlowReader)
}

func testSlowReader(t *testing.T, network testNetwork) {
	c := newCluster(t, network, nil)
	piece := bytes.Repeat([]byte("a"), 64<<10)
	var written atomic.Int64
	c.nodes["n1"].workers.setHandler("acme", func(w http.ResponseWriter, r *http.Request) {
		for range 4096 { // 256 MiB
			n, err := w.Write(piece)
			written.Add(int64(n))
			if err != nil {
				return
			}
		}
	})
	var stuck []*client
	for range 4 {
		client := c.nodes["n2"].dial(t)
		client.send(post("acme", "x"))
		stuck = append(stuck, client)
	}
	// The streams are blocked once they make no progress while other requests are served.
	for last := int64(-1); last <= 0 || last != written.Load(); {
		last = written.Load()
		for range 50 {
			c.nodes["n2"].roundTrip(t, post("globex", "x"), 200, "n1 ")
		}
	}
	// Each stream can buffer a few MiB in the sockets of two hops, in the yamux flow control window and in the
	// copy buffers.
	if n := written.Load(); n > int64(len(stuck))*32<<20 {
		t.Errorf("%d MiB were taken for %d clients that read nothing", n>>20, len(stuck))
	}
	for _, client := range stuck {
		client.Close()
	}
}

// A worker that does not read its requests must not affect other tenants.
func TestStuckUploadsDoNotBlockOtherTenants(t *testing.T) {
	runOverTLSAndPlainNetworks(t, testStuckUploads)
}

func testStuckUploads(t *testing.T, network testNetwork) {
	c := newCluster(t, network, nil)
	release := make(chan struct{})
	entered := make(chan struct{}, 16)
	c.nodes["n1"].workers.setHandler("acme", func(w http.ResponseWriter, r *http.Request) {
		entered <- struct{}{}
		<-release
	})
	uploads := 16
	if testing.Short() {
		uploads = 4
	}
	request := []byte(post("acme", strings.Repeat("x", 16<<20)))
	for range uploads {
		client := c.nodes["n2"].dial(t)
		go client.Write(request) // This returns when the test closes the connection.
		<-entered
	}
	for range 50 {
		c.nodes["n2"].roundTrip(t, post("globex", "x"), 200, "n1 ")
	}
	close(release)
}
