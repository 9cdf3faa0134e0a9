package daemon

import (
	"bytes"
	"crypto/ed25519"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/lease"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeSupervisor controls a worker that runs in the test process, without a sandbox.
type fakeSupervisor struct {
	t                     *testing.T
	conn                  *control.Conn
	disk                  *accountingtest.Disk
	ledger                *accountingtest.Ledger
	publicKey             ed25519.PublicKey
	committedReceipts     int            // number of receipts committed to the ledger
	committedUsageTotals  receipt.Totals // totals of those receipts
	requestURL            string         // base URL of the request socket
	queryURL              string         // base URL of the query socket
	startMessage          control.Start
	exitCode              chan int           // receives the worker's exit code
	workerReplicationConn io.ReadWriteCloser // the worker's end of the replication socket
}

// socketpair holds the test's and the worker's end of a Unix socket pair.
type socketpair struct{ testEnd, workerEnd *os.File }

func newSocketpair(t *testing.T, kind int) socketpair {
	t.Helper()
	fds, err := unix.Socketpair(unix.AF_UNIX, kind|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	return socketpair{os.NewFile(uintptr(fds[0]), "ours"), os.NewFile(uintptr(fds[1]), "theirs")}
}

// fileConn converts f, which it closes, to a connection with a generous deadline.
func fileConn(t *testing.T, f *os.File) net.Conn {
	t.Helper()
	c, err := net.FileConn(f)
	f.Close()
	if err == nil {
		err = c.SetDeadline(time.Now().Add(2 * time.Minute)) // fails the test if a message never arrives
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// startWorker starts a worker with the data directory dir, whose providers use the echo adapter. The worker
// waits for the Start message.
func startWorker(t *testing.T, dir string, ledger *accountingtest.Ledger) *fakeSupervisor {
	t.Helper()
	sup := &fakeSupervisor{t: t, disk: accountingtest.NewDisk(), ledger: ledger, exitCode: make(chan int, 1)}
	ctl, brk := newSocketpair(t, unix.SOCK_STREAM), newSocketpair(t, unix.SOCK_SEQPACKET)
	sup.conn = control.NewConn(fileConn(t, ctl.testEnd))
	requests, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	queries, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	sup.requestURL, sup.queryURL = "http://"+requests.Addr().String(), "http://"+queries.Addr().String()
	theirs := control.NewConn(fileConn(t, ctl.workerEnd))
	socketsOpened := false
	w := &worker{
		control:      theirs,
		applySandbox: func(control.Sandbox) ([]control.Layer, error) { return []control.Layer{{Name: "none"}}, nil },
		openSockets: func() (sockets, error) {
			socketsOpened = true
			conn, err := control.FileBrokerConn(brk.workerEnd)
			return sockets{requests: requests, queries: queries, broker: conn}, err
		},
		openReplicaConn: func() (io.ReadWriteCloser, error) { return sup.workerReplicationConn, nil },
		mmapNodeLease:   func() (*lease.Page, error) { return nil, nil },
		disk:            sup.disk,
	}
	cfg := accountingtest.TenantConfig(nil)
	for i := range cfg.Providers {
		cfg.Providers[i].Adapter = "echo"
		cfg.Providers[i].Options = map[string]string{"directives": "true"}
	}
	sup.startMessage = control.Start{
		Tenant: accountingtest.Tenant, DataKey: make([]byte, 32), Sandbox: control.Sandbox{DataDir: dir}, TenantConfig: *cfg,
		Tuning: control.Tuning{MinFreeBytes: -1, ReceiptInterval: 5 * time.Millisecond, LogLevel: "fatal"},
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		sup.exitCode <- w.run()
		theirs.Close()
	}()
	t.Cleanup(func() {
		sup.conn.Close()
		select {
		case <-ended:
		case <-time.After(30 * time.Second):
			t.Error("the worker did not exit")
			return
		}
		requests.Close()
		queries.Close()
		brk.testEnd.Close()
		if !socketsOpened {
			brk.workerEnd.Close()
		}
		http.DefaultClient.CloseIdleConnections()
	})
	return sup
}

func (sup *fakeSupervisor) send(k control.Type, v any) {
	sup.t.Helper()
	if err := sup.conn.Send(k, v); err != nil {
		sup.t.Fatal(err)
	}
}

// expectMessage returns the next message of the type want. Like a real supervisor, it commits and acknowledges the
// receipts that arrive in the meantime. It skips status messages, and fails the test on any other.
func (sup *fakeSupervisor) expectMessage(want control.Type) []byte {
	sup.t.Helper()
	for {
		k, raw, err := sup.conn.Receive()
		if err != nil {
			sup.t.Fatalf("waiting for message %d: %v", want, err)
		}
		if k == control.TypeReceipts {
			b, err := receipt.VerifyBatch(raw, sup.publicKey)
			if err != nil {
				sup.t.Fatal(err)
			}
			sup.committedReceipts += len(b.Hashes)
			for i := range b.Sums {
				sup.committedUsageTotals.Add(&b.Sums[i].Totals)
			}
			// This fails if a draining worker has already exited. The next worker learns from its Serve message which
			// receipts are committed.
			_ = sup.conn.Send(control.TypeAck, control.Ack{Seq: sup.ledger.Commit(raw)})
		}
		if k == want {
			return raw
		}
		if k != control.TypeReceipts && k != control.TypeStatus {
			sup.t.Fatalf("message %d %s, want %d", k, raw, want)
		}
	}
}

func decode[T any](t *testing.T, raw []byte) T {
	t.Helper()
	v, err := control.Decode[T](raw)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// handshake sends Start, waits for Hello and sends Serve, which it returns.
func (sup *fakeSupervisor) handshake() control.Serve {
	sup.t.Helper()
	sup.send(control.TypeStart, sup.startMessage)
	sup.publicKey = decode[control.Hello](sup.t, sup.expectMessage(control.TypeHello)).PublicKey
	serve := sup.ledger.BeginWith(sup.publicKey)
	serve.Replicated = sup.workerReplicationConn != nil
	sup.send(control.TypeServe, serve)
	return serve
}

// startServing performs the handshake and waits for Ready.
func (sup *fakeSupervisor) startServing() {
	sup.t.Helper()
	serve := sup.handshake()
	if r := decode[control.Ready](sup.t, sup.expectMessage(control.TypeReady)); r.Epoch != serve.Epoch {
		sup.t.Fatalf("ready for epoch %d, want %d", r.Epoch, serve.Epoch)
	}
}

// drain sends Drain and waits for the worker to confirm it and exit successfully.
func (sup *fakeSupervisor) drain() {
	sup.t.Helper()
	sup.send(control.TypeDrain, control.Drain{Timeout: time.Second})
	sup.expectMessage(control.TypeDrained)
	sup.expectExit(0)
}

// expectFatal waits for a Fatal message with the given reason, and for the worker to exit with code 1.
func (sup *fakeSupervisor) expectFatal(reason string) {
	sup.t.Helper()
	f := decode[control.Fatal](sup.t, sup.expectMessage(control.TypeFatal))
	if f.Reason != reason || f.Detail == "" {
		sup.t.Errorf("fatal %+v, want %q", f, reason)
	}
	sup.expectExit(1)
}

// expectExit waits for the worker to exit with the given code.
func (sup *fakeSupervisor) expectExit(code int) {
	sup.t.Helper()
	select {
	case got := <-sup.exitCode:
		if got != code {
			sup.t.Errorf("exit code %d, want %d", got, code)
		}
	case <-time.After(30 * time.Second):
		sup.t.Fatal("the worker did not exit")
	}
}

// postChat sends a chat completion request. text may contain directives that control how the fake provider (the echo
// adapter) responds.
func (sup *fakeSupervisor) postChat(text string, stream bool) *http.Response {
	sup.t.Helper()
	raw, err := json.Marshal(map[string]any{
		"model": "solo", "max_tokens": 20, "stream": stream, "messages": []any{map[string]string{"role": "user", "content": text}},
	})
	if err != nil {
		sup.t.Fatal(err)
	}
	r, err := http.NewRequestWithContext(sup.t.Context(), http.MethodPost, sup.requestURL+"/v1/chat/completions", bytes.NewReader(raw))
	if err != nil {
		sup.t.Fatal(err)
	}
	control.RequestMeta{Request: bulkhead.NewRequestID(time.Now()), Key: "key_bot"}.SetHeaders(r.Header)
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		sup.t.Fatal(err)
	}
	sup.t.Cleanup(func() { resp.Body.Close() })
	return resp
}

// startStream starts a streaming request and returns once the first bytes of the response have arrived.
func (sup *fakeSupervisor) startStream(text string) *http.Response {
	sup.t.Helper()
	resp := sup.postChat(text, true)
	if _, err := io.ReadFull(resp.Body, make([]byte, 10)); err != nil || resp.StatusCode != 200 {
		sup.t.Fatalf("status %d, %v", resp.StatusCode, err)
	}
	return resp
}

func (sup *fakeSupervisor) chat(text string) (status int, body string) {
	sup.t.Helper()
	resp := sup.postChat(text, false)
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		sup.t.Fatal(err)
	}
	return resp.StatusCode, string(b)
}

func (sup *fakeSupervisor) mustChat(text string) {
	sup.t.Helper()
	if status, body := sup.chat(text); status != 200 {
		sup.t.Fatalf("%d %s", status, body)
	}
}
