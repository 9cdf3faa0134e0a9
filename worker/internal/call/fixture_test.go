package call_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/plugins/echo"
	"github.com/bulkhead-ai/bulkhead/plugins/openai"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting"
	"github.com/bulkhead-ai/bulkhead/worker/internal/accounting/accountingtest"
	"github.com/bulkhead-ai/bulkhead/worker/internal/call"
	"github.com/bulkhead-ai/bulkhead/worker/internal/journal"
	"github.com/bulkhead-ai/bulkhead/worker/internal/lease"
	"github.com/bulkhead-ai/bulkhead/worker/internal/serve"
	"github.com/bulkhead-ai/bulkhead/worker/internal/upstream"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"

	"go.uber.org/zap"
)

// fixtureOptions configures a fixture. The zero value of each field selects the default.
type fixtureOptions struct {
	limits      *manifest.Limits // limits of the tenant
	main, spare http.HandlerFunc // the two providers; nil makes a provider unreachable
	// hostedModelErrorCode, if set, makes the main provider a hosted model to which every connection is
	// refused with this error code.
	hostedModelErrorCode bulkhead.Code
	// spareRefusesConnections makes connections to the fallback provider fail as if the tenant had reached its
	// connection limit.
	spareRefusesConnections bool
	editTenant              func(p *control.TenantConfig) // edits the tenant's configuration
	editConfig              func(c *call.Config)          // edits the Caller's configuration
	replicated              bool                          // whether the usage journal is copied to a second node
	lease                   *lease.Page                   // the node's time-limited permission to serve; nil never expires
	adapters                map[string]provider.Adapter   // adds or overrides adapters by name
}

// fixture runs the worker's handler behind an HTTP server, with a real accountant and ledger and two
// fake providers. accountingtest.TenantConfig describes the tenant.
type fixture struct {
	t                 testing.TB
	accountant        *accounting.Accountant
	caller            *call.Caller
	handler           *serve.Handler
	server            *httptest.Server
	tenant            *control.TenantConfig
	disk              *accountingtest.Disk
	replica           *accountingtest.Replica
	ledger            *accountingtest.Ledger
	receiptSigningKey ed25519.PrivateKey // signs receipt batches
	committedReceipts []receipt.Receipt  // all receipts that the ledger has committed
	committedSeq      uint64             // sequence number of the last journal record committed to the ledger
}

func newFixture(t testing.TB, opts fixtureOptions) *fixture {
	t.Helper()
	f := &fixture{t: t, disk: accountingtest.NewDisk(), ledger: accountingtest.NewLedger(t), tenant: accountingtest.TenantConfig(opts.limits)}
	f.disk.FS = unsyncedFS{f.disk.FS}
	hosts := map[string]string{}
	for i, h := range []http.HandlerFunc{opts.main, opts.spare} {
		p := &f.tenant.Providers[i]
		hosts[p.Name] = "127.0.0.1:1" // a closed port
		if h != nil {
			up := httptest.NewServer(h)
			t.Cleanup(func() { up.CloseClientConnections(); up.Close() })
			hosts[p.Name] = up.Listener.Addr().String()
		}
		p.BaseURL = "http://" + hosts[p.Name] + "/v1"
	}
	if opts.hostedModelErrorCode != "" {
		f.tenant.Providers[0].Hosted, hosts[f.tenant.Providers[0].Name] = true, string(opts.hostedModelErrorCode)
	}
	if opts.spareRefusesConnections {
		hosts["spare"] = control.CodeBusy
	}
	if opts.editTenant != nil {
		opts.editTenant(f.tenant)
		hosts[control.Policy{Name: "house"}.CheckProviderName()] = hosts["spare"]
		hosts[control.TokenHost("main", 0)] = hosts["spare"]
	}
	dir, dataKey := t.TempDir(), make([]byte, 32)
	bc := accounting.Config{
		Tenant: accountingtest.Tenant, Dir: filepath.Join(dir, "journal"), RequestLogDir: filepath.Join(dir, "requestlog"),
		DataKey: dataKey, SegmentBytes: 4 << 20, MinFree: -1, TenantConfig: f.tenant, FS: f.disk, Log: zap.NewNop(),
		LazyRequestLog: true,
	}
	if opts.replicated {
		f.replica, bc.ReplicaConn = accountingtest.NewReplica(t, bc.Dir)
	}
	b, err := accounting.Open(bc)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	begun, key := f.ledger.Begin()
	if err := b.Begin(accounting.Epoch{Number: begun.Epoch, AppliedSeq: begun.AppliedSeq, Frontier: begun.Frontier}); err != nil {
		t.Fatal(err)
	}
	pool := upstream.New(fakeEgressBroker(hosts), opts.lease, nil)
	t.Cleanup(pool.Close)
	seal, err := call.NewResponseIDCodec(dataKey, accountingtest.Tenant)
	if err != nil {
		t.Fatal(err)
	}
	cfg := call.Config{
		ResponseIDs: seal,
		Tenant:      accountingtest.Tenant, TenantConfig: f.tenant, Accountant: b, Adapters: testAdapters(opts.adapters), Upstreams: pool,
		MaxBodyBytes: 1 << 20, MaxMemoryBytes: 8 << 20, QueueTimeout: 5 * time.Second, KeepAlive: time.Minute, Log: zap.NewNop(),
	}
	if opts.editConfig != nil {
		opts.editConfig(&cfg)
	}
	f.accountant, f.receiptSigningKey = b, key
	f.caller = call.New(cfg)
	f.handler = serve.New(f.caller, cfg.Log)
	f.server = httptest.NewServer(f.handler)
	t.Cleanup(func() { f.server.CloseClientConnections(); f.server.Close() })
	return f
}

// unsyncedFS skips the journal's syncs, because no test here simulates a power failure.
type unsyncedFS struct{ journal.FS }

func (unsyncedFS) SyncDir(string) error { return nil }

func (fs unsyncedFS) Create(name string) (journal.File, error) {
	f, err := fs.FS.Create(name)
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f}, nil
}

// unsyncedFile is a file of an unsyncedFS.
type unsyncedFile struct{ journal.File }

func (unsyncedFile) Datasync() error { return nil }

// countForTestMode returns short if the tests run with -short, and full otherwise.
func countForTestMode(short, full int) int {
	if testing.Short() {
		return short
	}
	return full
}

// serveUntilAborted calls the handler directly and reports whether it aborted the response.
func serveUntilAborted(handler http.Handler, w http.ResponseWriter, r *http.Request) (aborted bool) {
	defer func() {
		p := recover()
		err, _ := p.(error)
		aborted = errors.Is(err, http.ErrAbortHandler)
		if p != nil && !aborted {
			panic(p)
		}
	}()
	handler.ServeHTTP(w, r)
	return false
}

// fakeEgressBroker maps a provider's name to its loopback address, or to the error code with which the
// connection is refused.
type fakeEgressBroker map[string]string

func (d fakeEgressBroker) Dial(ctx context.Context, name string) (net.Conn, error) {
	if d[name] == control.CodeBusy {
		return nil, &control.BrokerError{Op: control.OpDial, Code: control.CodeBusy}
	}
	if code := bulkhead.Code(d[name]); code.Kind() == bulkhead.Unavailable {
		return nil, &control.BrokerError{Op: control.OpDial, Code: d[name], Detail: code.Message()}
	}
	return new(net.Dialer).DialContext(ctx, "tcp", d[name])
}

// testAdapters resolves adapter names from the map, and otherwise to the built-in echo and openai
// adapters.
type testAdapters map[string]provider.Adapter

func (l testAdapters) Adapter(_ context.Context, p *control.Provider) (provider.Adapter, error) {
	switch {
	case l[p.Adapter] != nil:
		return l[p.Adapter], nil
	case p.Adapter == "echo":
		return echo.New(), nil
	case p.Adapter == "openai":
		return openai.New(), nil
	}
	return nil, bulkhead.NewError(bulkhead.CodeAdapterFailed, "The adapter of the provider failed.")
}

// testRequest describes a request to the worker.
type testRequest struct {
	endpoint       string         // default chat/completions
	key            bulkhead.KeyID // default key_bot
	configRevision uint64         // revision of the tenant configuration with which the gateway authenticated the request
	body           string
	header         map[string]string
	method         string // default POST, or GET for the models endpoint
}

// newHTTPRequest builds the HTTP request that the gateway would send for a testRequest.
func (f *fixture) newHTTPRequest(ctx context.Context, req testRequest) *http.Request {
	f.t.Helper()
	if req.endpoint == "" {
		req.endpoint = "chat/completions"
	}
	if req.key == "" {
		req.key = "key_bot"
	}
	method := http.MethodPost
	if strings.HasPrefix(req.endpoint, "models") {
		method = http.MethodGet
	}
	if req.method != "" {
		method = req.method
	}
	r, err := http.NewRequestWithContext(ctx, method, f.server.URL+"/v1/"+req.endpoint, strings.NewReader(req.body))
	if err != nil {
		f.t.Fatal(err)
	}
	control.RequestMeta{Request: bulkhead.NewRequestID(time.Now()), Key: req.key, Rev: req.configRevision}.SetHeaders(r.Header)
	for k, v := range req.header {
		r.Header.Set(k, v)
	}
	return r
}

// testResponse is the response that the client received.
type testResponse struct {
	status int
	header http.Header
	body   string
	err    error // error from reading the body
}

// errorCode returns the code of an OpenAI-format error, from the whole body or from the last event.
func (a testResponse) errorCode() string {
	text := a.body
	if i := strings.LastIndex(text, `data: {"error"`); i >= 0 {
		text = strings.TrimPrefix(text[i:], "data: ")
	}
	var v struct {
		Error struct{ Code string } `json:"error"`
	}
	_ = json.Unmarshal([]byte(text), &v) // a body that is not an error has no code
	return v.Error.Code
}

// encryptedResponseIDPattern matches the encrypted response IDs that clients receive.
var encryptedResponseIDPattern = regexp.MustCompile(`resp_[\w-]{40,}`)

// normalizeResponseIDs replaces every encrypted response ID in body with resp_1.
func normalizeResponseIDs(body string) string {
	return encryptedResponseIDPattern.ReplaceAllString(body, "resp_1")
}

// do sends a request and reads the whole response.
func (f *fixture) do(req testRequest) testResponse {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	resp, err := http.DefaultClient.Do(f.newHTTPRequest(ctx, req))
	if err != nil {
		f.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return testResponse{resp.StatusCode, resp.Header, string(body), err}
}

// commitReceipts commits all pending receipts to the ledger, which verifies them, and returns all
// receipts committed so far.
func (f *fixture) commitReceipts() []receipt.Receipt {
	f.t.Helper()
	for {
		raw, err := f.accountant.NextBatch(f.receiptSigningKey, false)
		if err != nil {
			f.t.Fatal(err)
		}
		if raw == nil {
			return f.committedReceipts
		}
		b, err := receipt.VerifyBatch(raw, f.receiptSigningKey.Public().(ed25519.PublicKey))
		if err != nil {
			f.t.Fatal(err)
		}
		f.committedReceipts = append(f.committedReceipts, f.readUncommittedReceipts(b.To, len(b.Hashes))...)
		f.committedSeq = b.To
		if err := f.accountant.Ack(f.ledger.Commit(raw)); err != nil {
			f.t.Fatal(err)
		}
	}
}

// readUncommittedReceipts returns the n usage receipts that the ledger has not committed yet, up to the journal
// sequence number given by to.
func (f *fixture) readUncommittedReceipts(to uint64, n int) []receipt.Receipt {
	f.t.Helper()
	var out []receipt.Receipt
	err := f.accountant.ReadReceipts(f.committedSeq, to, func(raw []byte) error {
		out = append(out, receipt.Receipt{})
		return json.Unmarshal(raw, &out[len(out)-1])
	})
	if err != nil || len(out) != n {
		f.t.Fatalf("%d receipts in the journal, want %d, %v", len(out), n, err)
	}
	return out
}

// waitForReceipts waits until n requests have ended, and returns the usage records (receipts) of all their
// attempts to call a provider. Each request must have exactly one receipt that is marked as its last.
func (f *fixture) waitForReceipts(n int) []receipt.Receipt {
	f.t.Helper()
	deadline := time.Now().Add(30 * time.Second)
	for {
		finals := map[bulkhead.RequestID]int{}
		for _, r := range f.commitReceipts() {
			if r.Final {
				finals[r.Request]++
			}
		}
		for id, k := range finals {
			if k != 1 {
				f.t.Fatalf("request %s has %d final receipts", id, k)
			}
		}
		if len(finals) == n {
			return f.committedReceipts
		}
		if len(finals) > n || time.Now().After(deadline) {
			f.t.Fatalf("%d requests have ended, want %d", len(finals), n)
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// lastReceipt waits until n requests have ended and returns the newest usage record (receipt), which must be
// marked as the last one of its request.
func (f *fixture) lastReceipt(n int) receipt.Receipt {
	f.t.Helper()
	all := f.waitForReceipts(n)
	r := all[len(all)-1]
	if !r.Final {
		f.t.Errorf("the last receipt is not final: %+v", r)
	}
	return r
}

// providerReplying returns a provider that responds with the given status and JSON body.
func providerReplying(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}

// chatCompletionJSON returns a chat completion with the text "hello" and the given usage, if any.
func chatCompletionJSON(usage string) string {
	if usage != "" {
		usage = `,"usage":` + usage
	}
	return `{"id":"c1","object":"chat.completion","choices":[{"index":0,"message":{"role":"assistant","content":"hello"},"finish_reason":"stop"}]` + usage + `}`
}

const validUsageJSON = `{"prompt_tokens":5,"completion_tokens":7,"total_tokens":12}`

// streamEvents returns a provider that streams the given events.
func streamEvents(list ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Content-Type", "text/event-stream")
		for _, e := range list {
			io.WriteString(w, e)
			w.(http.Flusher).Flush()
		}
	}
}

// textEvent returns a chat completion event with the given text.
func textEvent(text string) string {
	return `data: {"choices":[{"index":0,"delta":{"role":"assistant","content":"` + text + `"},"finish_reason":null}]}` + "\n\n"
}

// The events that end a chat completion stream.
const (
	finishEvent = `data: {"choices":[{"index":0,"delta":{},"finish_reason":"stop"}]}` + "\n\n"
	usageEvent  = `data: {"choices":[],"usage":` + validUsageJSON + "}\n\n"
	doneEvent   = "data: [DONE]\n\n"
)

// Chat request bodies. The route "fast" has a fallback target, and the route "solo" has none.
const (
	chatBodyWithFallback = `{"model":"fast","messages":[{"role":"user","content":"hi"}],"max_tokens":50}`
	chatBody             = `{"model":"solo","messages":[{"role":"user","content":"hi"}],"max_tokens":50}`
	streamBody           = `{"model":"solo","messages":[{"role":"user","content":"hi"}],"max_tokens":50,"stream":true}`
)

func tokensPerDay(n int64) *manifest.Limits {
	return &manifest.Limits{Daily: &manifest.Window{Tokens: &n}}
}

// requestRecorder records the requests that a provider receives.
type requestRecorder struct {
	mu      sync.Mutex
	bodies  []string
	headers []http.Header
}

// wrap returns a provider that records each request and then calls next.
func (s *requestRecorder) wrap(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		s.mu.Lock()
		s.bodies = append(s.bodies, string(body))
		s.headers = append(s.headers, r.Header.Clone())
		s.mu.Unlock()
		r.Body = io.NopCloser(bytes.NewReader(body))
		next(w, r)
	}
}

func (s *requestRecorder) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.bodies)
}

// describeReceipt formats a receipt's outcome and usage for comparisons and failure messages.
func describeReceipt(r receipt.Receipt) string {
	return fmt.Sprintf("%s/%s/%d unknown=%v estimated=%v suspect=%v usage=%d+%d attempt=%d",
		r.Outcome, r.Code, r.Status, r.Unknown, r.Estimated, r.Suspect, r.Usage.InputTokens(), r.Usage.OutputTokens(), r.Attempt)
}
