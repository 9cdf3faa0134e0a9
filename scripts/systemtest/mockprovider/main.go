// Command mockprovider is an OpenAI-compatible chat provider for load tests. It parses as little
// of each request as possible, so that measurements show the gateway and not the provider. A
// directive in the prompt controls each response; see the type directive.
//
//	mockprovider LISTEN_ADDRESS [CALL_LOG]
//
// CALL_LOG receives one JSON line per request (record.ProviderCall), which stands for the
// provider's invoice. A GET request returns the request counters by label; GET /_reset clears them.
package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"log"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/record"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 && len(os.Args) != 3 {
		log.Fatal("usage: mockprovider LISTEN_ADDRESS [CALL_LOG]")
	}

	s := newServer()
	if len(os.Args) == 3 {
		file, err := os.OpenFile(os.Args[2], os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			log.Fatal(err)
		}
		s.callLog = json.NewEncoder(file)
	}

	listener, err := net.Listen("tcp", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	for {
		conn, err := listener.Accept()
		if err != nil {
			log.Fatal(err)
		}
		go s.serveConn(conn)
	}
}

// callCounts counts the requests whose prompts have the same label (k=) in their [[mock ...]] directive.
type callCounts struct {
	Requests int `json:"requests"`
	Complete int `json:"complete"` // requests whose 200 response was written entirely
}

type server struct {
	mu                sync.Mutex
	callCountsByLabel map[string]callCounts // request counts by the label in the prompt's directive
	callLog           *json.Encoder         // nil if calls are not logged
}

func newServer() *server { return &server{callCountsByLabel: map[string]callCounts{}} }

func (s *server) serveConn(conn net.Conn) {
	defer conn.Close()
	peer, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
	requests := &requestReader{conn: conn, reader: bufio.NewReaderSize(conn, 16<<10)}
	responses := &responseWriter{conn: conn}

	for {
		req, err := requests.next()
		if err != nil {
			return
		}
		if req.method == http.MethodGet {
			if responses.writeJSON(http.StatusOK, s.encodeCounts(req.path == "/_reset")) != nil {
				return
			}
			continue
		}

		d := parseDirective(req.body)
		d.outputTokens = min(d.outputTokens, maxTokens(req.body))
		call := record.ProviderCall{ClientRequestID: req.clientRequestID, Label: d.label, Peer: peer, ArrivalMicros: time.Now().UnixMicro()}
		time.Sleep(d.latency)
		if d.hang {
			s.recordCall(call)
			requests.reader.ReadByte() // Blocks until the caller disconnects.
			return
		}

		call.Status = d.status
		if d.status == http.StatusOK {
			call.InputTokens = d.inputTokens
			call.OutputTokens = d.outputTokens
		}
		err = responses.write(d, bytes.Contains(req.body, []byte(`"stream":true`)))
		call.Complete = err == nil
		s.recordCall(call)
		if err != nil {
			return
		}
	}
}

func (s *server) recordCall(call record.ProviderCall) {
	s.mu.Lock()
	defer s.mu.Unlock()

	counts := s.callCountsByLabel[call.Label]
	counts.Requests++
	if call.Complete && call.Status == http.StatusOK {
		counts.Complete++
	}
	s.callCountsByLabel[call.Label] = counts
	if s.callLog != nil {
		s.callLog.Encode(call)
	}
}

// encodeCounts returns the counters as JSON, after clearing them if reset is true.
func (s *server) encodeCounts(reset bool) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if reset {
		clear(s.callCountsByLabel)
	}
	encoded, _ := json.Marshal(s.callCountsByLabel)
	return encoded
}
