package tenants

import (
	"crypto/ed25519"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"go.uber.org/goleak"
	"golang.org/x/sys/unix"
)

// workerModeEnv names an environment variable. If it is set, the test binary acts as a worker on the
// real file descriptors. The value "good" follows the protocol; other values select a misbehavior.
const workerModeEnv = "BULKHEAD_TEST_WORKER"

func TestMain(m *testing.M) {
	if mode := os.Getenv(workerModeEnv); mode != "" {
		os.Exit(runFakeWorker(mode))
	}
	code := m.Run()
	if err := goleak.Find(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// fakeWorker implements the worker's side of the control protocol.
type fakeWorker struct {
	mode           string
	conn           *control.Conn
	broker         *control.Broker
	start          control.Start
	key            ed25519.PrivateKey
	epoch          bulkhead.Epoch
	lastReceiptSeq uint64
	merkleFrontier receipt.Frontier
	configRev      atomic.Uint64
	ackedSeqs      chan uint64

	replica *os.File
}

func runFakeWorker(mode string) int {
	p := &fakeWorker{mode: mode, conn: control.NewConn(os.NewFile(control.FDControl, "control")), ackedSeqs: make(chan uint64, 100)}
	fmt.Fprintln(os.Stderr, `{"level":"warn","msg":"hello","tenant":"forged"}`)
	broker, err := control.FileBrokerConn(os.NewFile(control.FDBroker, "broker"))
	if err != nil {
		return 10
	}
	p.broker = control.NewBroker(broker)
	if _, err := receive(p, control.TypeStart, &p.start); err != nil {
		return 11
	}
	switch mode {
	case "exits":
		return 7
	case "fatal":
		p.conn.Send(control.TypeFatal, control.Fatal{Reason: "low_disk", Detail: "3 bytes left\n"})
		return 1
	case "silent":
		p.conn.Receive() // blocks until the supervisor closes the socket
		return 0
	case "skips-hello":
		p.conn.Send(control.TypeReady, control.Ready{Epoch: 1})
	case "huge":
		io.Copy(os.NewFile(control.FDControl, "control"), strings.NewReader("\xff\xff\xff\xff\x10"))
		select {}
	}
	if code := p.handshake(); code != 0 {
		return code
	}
	return p.serve()
}

// receive reads one message of the given type and decodes it.
func receive[T any](p *fakeWorker, want control.Type, into *T) (control.Type, error) {
	kind, raw, err := p.conn.Receive()
	if err != nil || kind != want {
		return kind, fmt.Errorf("type %d: %w", kind, err)
	}
	*into, err = control.Decode[T](raw)
	return kind, err
}

func (p *fakeWorker) handshake() int {
	public, private, _ := ed25519.GenerateKey(nil)
	p.key = private
	p.conn.Send(control.TypeHello, control.Hello{PublicKey: public, Layers: []control.Layer{{Name: "seccomp", On: true}}})
	var serve control.Serve
	if _, err := receive(p, control.TypeServe, &serve); err != nil {
		return 12
	}
	p.epoch, p.lastReceiptSeq = serve.Epoch, serve.AppliedSeq
	p.replica = os.NewFile(control.FDReplica, "replica")
	if serve.Replicated != (p.mode == "replicated") {
		return 17
	}
	if len(serve.Frontier) > 0 && p.merkleFrontier.UnmarshalBinary(serve.Frontier) != nil {
		return 13
	}
	p.configRev.Store(p.start.TenantConfig.Rev)
	for fd, handler := range map[uintptr]http.Handler{control.FDRequests: p.requestHandler(), control.FDQueries: p.queryHandler()} {
		l, err := net.FileListener(os.NewFile(fd, "listener"))
		if err != nil {
			return 14
		}
		go http.Serve(l, handler)
	}
	p.conn.Send(control.TypeReady, control.Ready{Epoch: p.epoch})
	return 0
}

func (p *fakeWorker) serve() int {
	for {
		kind, raw, err := p.conn.Receive()
		if err != nil {
			return 0
		}
		switch kind {
		case control.TypeTenantConfig:
			if p.mode == "ignores-config" {
				continue
			}
			policy, err := control.Decode[control.TenantConfig](raw)
			if err != nil {
				return 15
			}
			p.configRev.Store(policy.Rev)
			p.conn.Send(control.TypeTenantConfigApplied, control.TenantConfigApplied{Rev: policy.Rev})
		case control.TypeAck:
			ack, _ := control.Decode[control.Ack](raw)
			p.ackedSeqs <- ack.Seq
		case control.TypeSliceUsage:
			h, _ := control.Decode[control.SliceUsage](raw)
			switch h.Claim {
			case "crashes":
				os.Exit(3)
			case "no-response":
			default:
				// A billing result with an unknown ID, which the supervisor must ignore.
				p.conn.Send(control.TypeSliceUsageResult, control.SliceUsageResult{ID: "another/1"})
				p.conn.Send(control.TypeSliceUsageResult, control.SliceUsageResult{ID: h.ID, Error: h.Model})
			}
		case control.TypeDrain:
			if p.mode == "ignores-drain" {
				continue
			}
			p.conn.Send(control.TypeDrained, control.Drained{HeadSeq: p.lastReceiptSeq})
			return 0
		}
	}
}

// requestHandler returns the endpoints with which tests inspect and control the worker.
func (p *fakeWorker) requestHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/policy", func(w http.ResponseWriter, r *http.Request) {
		json.NewEncoder(w).Encode(p.start.TenantConfig)
	})
	mux.HandleFunc("/start", func(w http.ResponseWriter, r *http.Request) {
		json.NewEncoder(w).Encode(p.start)
	})
	mux.HandleFunc("/rev", func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, p.configRev.Load()) })
	mux.HandleFunc("/chunk", func(w http.ResponseWriter, _ *http.Request) { // simulates one journal write
		if _, err := control.WriteChunk(p.replica, control.JournalChunk{Segment: 1, Data: []byte("sealed")}, nil); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		seq, err := control.ReadAck(p.replica)
		fmt.Fprint(w, seq, err)
	})
	mux.HandleFunc("/stop-replicating", func(http.ResponseWriter, *http.Request) { p.replica.Close(); select {} })
	mux.HandleFunc("/lease", func(w http.ResponseWriter, _ *http.Request) {
		m, err := unix.Mmap(control.FDLease, 0, 8, unix.PROT_READ, unix.MAP_SHARED)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		fmt.Fprint(w, int64(binary.NativeEndian.Uint64(m)))
	})
	mux.HandleFunc("/crash", func(http.ResponseWriter, *http.Request) { os.Exit(3) })
	mux.HandleFunc("/send", func(_ http.ResponseWriter, r *http.Request) { // sends an arbitrary message
		kind, _ := strconv.Atoi(r.FormValue("type"))
		p.conn.Send(control.Type(kind), json.RawMessage(r.FormValue("json")))
		select {}
	})
	mux.HandleFunc("/receipt", func(w http.ResponseWriter, r *http.Request) {
		p.sendReceipt()
		fmt.Fprint(w, <-p.ackedSeqs)
	})
	mux.HandleFunc("/forge", func(http.ResponseWriter, *http.Request) {
		_, p.key, _ = ed25519.GenerateKey(nil)
		p.sendReceipt()
		select {}
	})
	mux.HandleFunc("/dial", func(w http.ResponseWriter, r *http.Request) {
		conn, err := p.broker.Dial(r.Context(), r.FormValue("provider"))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		defer conn.Close()
		io.Copy(w, conn)
	})
	return mux
}

func (p *fakeWorker) queryHandler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "the request log") })
}

// sendReceipt sends the supervisor a batch with one usage receipt.
func (p *fakeWorker) sendReceipt() {
	p.lastReceiptSeq++
	now := time.Now()
	r := receipt.Receipt{
		Tenant: p.start.Tenant, Seq: p.lastReceiptSeq, Epoch: p.epoch, Request: bulkhead.NewRequestID(now), Attempt: 1, Final: true,
		Outcome: bulkhead.Served, Status: 200, StartedAt: now.UnixMilli(), SettledAt: now.UnixMilli(), Day: now.UTC().Format(time.DateOnly),
		Endpoint: "chat/completions", Model: "fast", Provider: "main", Usage: bulkhead.Usage{Input: 10, Output: 5},
		Cost: 15, Currency: "USD", PriceBook: "default@1", Salt: strings.Repeat("0a", 16),
	}
	line := r.AppendJSON(nil)
	p.merkleFrontier.Append(receipt.LeafHash(line))
	raw, err := receipt.SignBatch(&receipt.Batch{
		Tenant: r.Tenant, Epoch: r.Epoch, From: p.lastReceiptSeq, To: p.lastReceiptSeq, Leaves: [][]byte{line},
		TreeSize: p.merkleFrontier.Size(), Root: p.merkleFrontier.Root(),
	}, p.key)
	if err != nil {
		os.Exit(16)
	}
	p.conn.Send(control.TypeReceipts, raw)
}
