package admintest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// Workers stands in for the workers' query sockets.
type Workers struct {
	server *httptest.Server
	mu     sync.Mutex
	lines  map[bulkhead.TenantID][][]byte
	cut    bool // see SetTruncate
	leases int
	// Queries are the raw queries that were asked; read it between requests.
	Queries []string
	// Limits are the limits that every worker answers; write them between requests.
	Limits      []control.LimitStatus
	KeyNetworks map[bulkhead.KeyID]int // as admin.QueryKeyNetworks returns them
	Dropped     int                    // records that the journals no longer have, and the archive neither; write it between requests
}

// SetTruncate makes answers break off at their end.
func (w *Workers) SetTruncate(on bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cut = on
}

// Leases counts those that were not released.
func (w *Workers) Leases() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.leases
}

func newWorkers(t testing.TB) *Workers {
	w := &Workers{lines: map[bulkhead.TenantID][][]byte{}}
	w.server = httptest.NewServer(http.HandlerFunc(w.serve))
	t.Cleanup(w.server.Close)
	return w
}

// log appends a line to a tenant's log.
func (w *Workers) log(tenant bulkhead.TenantID, line []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lines[tenant] = append(w.lines[tenant], line)
}

// Query implements admin.Workers.
func (w *Workers) Query(_ context.Context, tenant bulkhead.TenantID) (*http.Client, func(), error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.leases++
	transport := &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, w.server.Listener.Addr().String())
		},
	}
	client := &http.Client{Transport: asTenant{transport, tenant}}
	return client, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.leases--
	}, nil
}

// asTenant stands for the socket, which belongs to one tenant.
type asTenant struct {
	next   http.RoundTripper
	tenant bulkhead.TenantID
}

func (a asTenant) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("X-Tenant", string(a.tenant))
	return a.next.RoundTrip(r)
}

func (w *Workers) serve(out http.ResponseWriter, r *http.Request) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.Queries = append(w.Queries, r.URL.RawQuery)
	if r.URL.Path == "/client-networks" {
		json.NewEncoder(out).Encode(w.KeyNetworks)
		return
	}
	if r.URL.Path == "/limits" {
		json.NewEncoder(out).Encode(w.Limits)
		return
	}
	if r.URL.Path == "/receipts" || r.URL.Path == "/bundle" {
		w.leaves(out, r, w.lines[bulkhead.TenantID(r.Header.Get("X-Tenant"))])
		return
	}
	lines := slices.Clone(w.lines[bulkhead.TenantID(r.Header.Get("X-Tenant"))])
	slices.Reverse(lines)
	for _, line := range lines {
		if matches(line, "request_id", r.URL.Query().Get("request")) && matches(line, "env", r.URL.Query().Get("env")) {
			out.Write(append(line, '\n'))
		}
	}
	if w.cut {
		out.(http.Flusher).Flush()
		panic(http.ErrAbortHandler)
	}
}

// leaves does what a worker does for the archive. Its files are not sealed, and line n is record n+1.
func (w *Workers) leaves(out http.ResponseWriter, r *http.Request, lines [][]byte) {
	number := func(name string) int { n, _ := strconv.Atoi(r.URL.Query().Get(name)); return n }
	after, to := number("after"), number("to")
	switch {
	case r.Method == http.MethodPost:
		file, _ := io.ReadAll(r.Body)
		lines = bytes.Split(file, []byte("\n"))
	case r.URL.Path == "/receipts":
		lines = lines[after:to]
	case number("count") == 0:
		out.WriteHeader(http.StatusNoContent)
		return
	case w.Dropped > after:
		out.WriteHeader(http.StatusGone)
		return
	default:
		var tree receipt.Frontier
		lines = lines[after : after+number("count")]
		for _, line := range lines {
			tree.Append(receipt.LeafHash(line))
		}
		root := tree.Root()
		out.Header().Set(control.HeaderBundle, fmt.Sprintf("%d %d %x", after+len(lines), time.Now().UnixMilli(), root[:]))
		out.Write(bytes.Join(lines, []byte("\n")))
		return
	}
	for _, line := range lines {
		out.Write(receipt.AppendLeaf(nil, line, bulkhead.RequestID(r.URL.Query().Get("request"))))
	}
}

func matches(line []byte, field, want string) bool {
	return want == "" || bytes.Contains(line, []byte(`"`+field+`":"`+want+`"`))
}
