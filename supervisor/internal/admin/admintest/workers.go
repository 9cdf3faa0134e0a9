package admintest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync"
	"testing/iotest"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// Workers is a fake of the tenants' worker processes that answers the admin API's queries, such as for request
// logs and limits. A test may access its exported fields only while no request is in progress.
type Workers struct {
	// Queries lists the raw query strings that the workers have received.
	Queries []string
	// Limits is every worker's response to admin.QueryLimits.
	Limits []control.LimitStatus
	// KeyNetworks is every worker's response to admin.QueryKeyNetworks.
	KeyNetworks map[bulkhead.KeyID]int
	// Dropped simulates data loss: it is the number of oldest records of each tenant's journal that were deleted
	// before they could be archived.
	Dropped int

	mu                    sync.Mutex
	receiptsByTenant      map[bulkhead.TenantID][][]byte // receipts as JSON; the one at index i has sequence number i+1
	simulateTruncatedLogs bool
	openQueryCount        int
}

func newWorkers() *Workers { return &Workers{receiptsByTenant: map[bulkhead.TenantID][][]byte{}} }

// SetTruncate controls whether request logs end with a read error, as if the connection had broken.
func (w *Workers) SetTruncate(truncate bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.simulateTruncatedLogs = truncate
}

// Leases returns how many calls of Query have not yet been followed by a call of their release function.
func (w *Workers) Leases() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.openQueryCount
}

func (w *Workers) appendToLog(tenant bulkhead.TenantID, line []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.receiptsByTenant[tenant] = append(w.receiptsByTenant[tenant], line)
}

// Query implements admin.Workers.
func (w *Workers) Query(_ context.Context, tenant bulkhead.TenantID) (*http.Client, func(), error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.openQueryCount++
	release := func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.openQueryCount--
	}
	return &http.Client{Transport: workerTransport{workers: w, tenant: tenant}}, release, nil
}

// workerTransport serves requests in memory, as the worker of one tenant.
type workerTransport struct {
	workers *Workers
	tenant  bulkhead.TenantID
}

func (t workerTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if err := req.Context().Err(); err != nil {
		return nil, err
	}
	w := t.workers
	w.mu.Lock()
	defer w.mu.Unlock()
	w.Queries = append(w.Queries, req.URL.RawQuery)

	recorder := httptest.NewRecorder()
	var err error
	switch req.URL.Path {
	case "/client-networks":
		err = json.NewEncoder(recorder).Encode(w.KeyNetworks)
	case "/limits":
		err = json.NewEncoder(recorder).Encode(w.Limits)
	case "/receipts":
		err = serveMerkleLeaves(recorder, req, w.receiptsByTenant[t.tenant])
	case "/bundle":
		serveArchiveFile(recorder, req, w.receiptsByTenant[t.tenant], w.Dropped)
	default:
		serveRequestLog(recorder, req, w.receiptsByTenant[t.tenant])
	}
	if err != nil {
		return nil, err
	}

	resp := recorder.Result()
	if w.simulateTruncatedLogs && req.URL.Path == "/logs" {
		resp.Body = io.NopCloser(io.MultiReader(resp.Body, iotest.ErrReader(io.ErrUnexpectedEOF)))
	}
	return resp, nil
}

// serveRequestLog writes the request log, newest first. It supports only the filters request and env.
func serveRequestLog(w io.Writer, req *http.Request, log [][]byte) {
	query := req.URL.Query()
	for _, line := range slices.Backward(log) {
		if hasField(line, "request_id", query.Get("request")) && hasField(line, "env", query.Get("env")) {
			fmt.Fprintf(w, "%s\n", line)
		}
	}
}

// hasField reports whether the JSON line has a string field with the given value. An empty value always matches.
func hasField(line []byte, field, value string) bool {
	return value == "" || bytes.Contains(line, []byte(`"`+field+`":"`+value+`"`))
}

// serveMerkleLeaves writes the Merkle tree leaves for the requested range of the usage receipts in log. For a
// POST, it takes the receipts from the archive file in the request body instead.
func serveMerkleLeaves(w io.Writer, req *http.Request, log [][]byte) error {
	if req.Method == http.MethodPost {
		file, err := io.ReadAll(req.Body)
		if err != nil {
			return err
		}
		log = bytes.Split(file, []byte("\n"))
	} else {
		log = log[intParam(req, "after"):intParam(req, "to")]
	}

	for _, line := range log {
		w.Write(receipt.AppendLeaf(nil, line, bulkhead.RequestID(req.URL.Query().Get("request"))))
	}
	return nil
}

// serveArchiveFile writes a range of a tenant's journal in the format in which old records are archived. Unlike a
// real worker, it does not encrypt the file.
func serveArchiveFile(w http.ResponseWriter, req *http.Request, log [][]byte, dropped int) {
	after, count := intParam(req, "after"), intParam(req, "count")
	if count == 0 {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	if dropped > after {
		w.WriteHeader(http.StatusGone)
		return
	}

	lines := log[after : after+count]
	var tree receipt.Frontier
	for _, line := range lines {
		tree.Append(receipt.LeafHash(line))
	}
	root := tree.Root()
	w.Header().Set(control.HeaderBundle, fmt.Sprintf("%d %d %x", after+count, time.Now().UnixMilli(), root[:]))
	w.Write(bytes.Join(lines, []byte("\n")))
}

// intParam returns a query parameter as an integer, or 0 if it is missing.
func intParam(req *http.Request, name string) int {
	n, _ := strconv.Atoi(req.URL.Query().Get(name))
	return n
}
