package relay

import (
	"bytes"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/transport"
)

func TestConnectErrorSurvivesWireEncoding(t *testing.T) {
	sent := &bulkhead.Error{Kind: bulkhead.RateLimited, Code: "c", Message: "m", Param: "p", RetryAfter: 1500 * time.Millisecond,
		Err: io.ErrUnexpectedEOF}
	var wire bytes.Buffer
	if err := transport.WriteMessage(&wire, maxHandshakeMessageBytes, &connectResponse{State: stateRejected, Error: transport.ToWire(sent)}); err != nil {
		t.Fatal(err)
	}
	var a connectResponse
	if err := transport.ReadMessage(&wire, maxHandshakeMessageBytes, &a); err != nil {
		t.Fatal(err)
	}
	got := clientError(a.Error, "n1")
	if got.Err == nil || !strings.Contains(got.Err.Error(), "node n1: "+sent.Err.Error()) {
		t.Errorf("the cause is %v", got.Err)
	}
	want := *sent
	want.Err, got.Err = nil, nil
	if *got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
	if e := clientError(nil, "n1"); e.Code != "tenant_unavailable" {
		t.Errorf("no reason: %v", e)
	}
}

func TestMalformedHandshakeFromAnotherNodeReachesNoWorker(t *testing.T) {
	c := newCluster(t, newPlainNetwork(t), nil)
	for name, text := range map[string]string{
		"too long": "\xff\xff\xff\xff", "no json": "\x00\x00\x00\x02{]", "cut off": "\x00\x00\x00\x09{",
		"eager": "\x00\x00\x00\x02{}GET / HTTP/1.1\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			ours, theirs := net.Pipe()
			done := make(chan struct{})
			go func() { defer close(done); c.nodes["n1"].router.ServeTenant(t.Context(), "n2", theirs) }()
			ours.SetDeadline(time.Now().Add(20 * time.Second)) // Fail instead of hanging.
			io.WriteString(ours, text)
			if name == "cut off" {
				ours.Close()
			}
			if got, _ := io.ReadAll(ours); bytes.Contains(got, []byte(stateConnectedToWorker)) {
				t.Errorf("the owner responded with %q", got)
			}
			<-done
		})
	}
	if c.nodes["n1"].workers.runningWorkers["acme"] != nil {
		t.Error("a worker was started")
	}
}
