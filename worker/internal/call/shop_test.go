package call_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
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
	"github.com/bulkhead-ai/bulkhead/worker/internal/lease"
	"github.com/bulkhead-ai/bulkhead/worker/internal/requestlog"
	"github.com/bulkhead-ai/bulkhead/worker/internal/serve"
	"github.com/bulkhead-ai/bulkhead/worker/internal/upstream"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"

	"go.uber.org/zap"
)

// setup is what a test wants differently; zero values are the usual.
type setup struct {
	limits      *manifest.Limits
	main, spare http.HandlerFunc // nil = nothing listens there
	refused     bulkhead.Code    // main is a hosted model, which the broker refuses so
	spareBusy   bool             // the broker refuses connections to spare, because the tenant has too many
	policy      func(p *control.TenantConfig)
	config      func(c *call.Config)
	copied      bool                        // the journal has copies
	lease       *lease.Page                 // of the node; nil = it is alone
	adapters    map[string]provider.Adapter // by name, before the linked ones
}

// shop is a handler behind a real server, with real books and a real ledger,
// between test and fake providers.
type shop struct {
	t       testing.TB
	books   *accounting.Accountant
	calls   *call.Caller
	handler *serve.Handler
	server  *httptest.Server
	policy  *control.TenantConfig
	disk    *accountingtest.Disk
	copies  *accountingtest.Replica
	ledger  *accountingtest.Ledger
	key     ed25519.PrivateKey
	booked  []receipt.Receipt
}

func newShop(t testing.TB, o setup) *shop {
	t.Helper()
	s := &shop{t: t, disk: accountingtest.NewDisk(), ledger: accountingtest.NewLedger(t), policy: accountingtest.TenantConfig(o.limits)}
	hosts := map[string]string{}
	for i, h := range []http.HandlerFunc{o.main, o.spare} {
		p := &s.policy.Providers[i]
		hosts[p.Name] = "127.0.0.1:1" // nobody listens
		if h != nil {
			up := httptest.NewServer(h)
			t.Cleanup(func() { up.CloseClientConnections(); up.Close() })
			hosts[p.Name] = up.Listener.Addr().String()
		}
		p.BaseURL = "http://" + hosts[p.Name] + "/v1"
	}
	if o.refused != "" {
		s.policy.Providers[0].Hosted, hosts[s.policy.Providers[0].Name] = true, string(o.refused)
	}
	if o.spareBusy {
		hosts["spare"] = control.CodeBusy
	}
	if o.policy != nil {
		o.policy(s.policy)
		hosts[control.Policy{Name: "house"}.CheckProviderName()] = hosts["spare"]
	}
	dir, dataKey := t.TempDir(), make([]byte, 32)
	bc := accounting.Config{
		Tenant: accountingtest.Tenant, Dir: filepath.Join(dir, "journal"), RequestLogDir: filepath.Join(dir, "requestlog"),
		DataKey: dataKey, MinFree: -1, TenantConfig: s.policy, FS: s.disk, Log: zap.NewNop(),
	}
	if o.copied {
		s.copies, bc.ReplicaConn = accountingtest.NewReplica(t, bc.Dir)
	}
	b, err := accounting.Open(bc)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	begun, key := s.ledger.Begin()
	if err := b.Begin(accounting.Epoch{Number: begun.Epoch, AppliedSeq: begun.AppliedSeq, Frontier: begun.Frontier}); err != nil {
		t.Fatal(err)
	}
	pool := upstream.New(dialer(hosts), o.lease, nil)
	t.Cleanup(pool.Close)
	seal, err := call.NewResponseIDCodec(dataKey, accountingtest.Tenant)
	if err != nil {
		t.Fatal(err)
	}
	cfg := call.Config{
		ResponseIDs: seal,
		Tenant:      accountingtest.Tenant, TenantConfig: s.policy, Accountant: b, Adapters: linked(o.adapters), Upstreams: pool,
		MaxBodyBytes: 1 << 20, MaxMemoryBytes: 8 << 20, QueueTimeout: 5 * time.Second, KeepAlive: time.Minute, Log: zap.NewNop(),
	}
	if o.config != nil {
		o.config(&cfg)
	}
	s.books, s.key, s.calls = b, key, call.New(cfg)
	s.handler = serve.New(s.calls, cfg.Log)
	s.server = httptest.NewServer(s.handler)
	t.Cleanup(func() { s.server.CloseClientConnections(); s.server.Close() })
	return s
}

// dialer connects a provider's name to a loopback address, or refuses with a code.
type dialer map[string]string

func (d dialer) Dial(ctx context.Context, name string) (net.Conn, error) {
	if d[name] == control.CodeBusy {
		return nil, &control.BrokerError{Op: control.OpDial, Code: control.CodeBusy}
	}
	if code := bulkhead.Code(d[name]); code.Kind() == bulkhead.Unavailable {
		return nil, &control.BrokerError{Op: control.OpDial, Code: d[name], Detail: code.Message()}
	}
	return new(net.Dialer).DialContext(ctx, "tcp", d[name])
}

type linked map[string]provider.Adapter

func (l linked) Adapter(_ context.Context, p *control.Provider) (provider.Adapter, error) {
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

// ask is one request to the worker.
type ask struct {
	endpoint string // default chat/completions
	key      bulkhead.KeyID
	rev      uint64
	body     string
	header   map[string]string
	method   string // default POST, but GET for models
}

func (s *shop) request(ctx context.Context, c ask) *http.Request {
	s.t.Helper()
	if c.endpoint == "" {
		c.endpoint = "chat/completions"
	}
	if c.key == "" {
		c.key = "key_bot"
	}
	method := http.MethodPost
	if strings.HasPrefix(c.endpoint, "models") {
		method = http.MethodGet
	}
	if c.method != "" {
		method = c.method
	}
	r, err := http.NewRequestWithContext(ctx, method, s.server.URL+"/v1/"+c.endpoint, strings.NewReader(c.body))
	if err != nil {
		s.t.Fatal(err)
	}
	control.RequestMeta{Request: bulkhead.NewRequestID(time.Now()), Key: c.key, Rev: c.rev}.SetHeaders(r.Header)
	for k, v := range c.header {
		r.Header.Set(k, v)
	}
	return r
}

// answer is what the client got.
type answer struct {
	status int
	header http.Header
	body   string
	err    error // while the body was read
}

// code is the error code of an OpenAI-shaped body, whole or the last event.
func (a answer) code() string {
	text := a.body
	if i := strings.LastIndex(text, `data: {"error"`); i >= 0 {
		text = strings.TrimPrefix(text[i:], "data: ")
	}
	var v struct {
		Error struct{ Code string } `json:"error"`
	}
	_ = json.Unmarshal([]byte(text), &v) // not an error: no code
	return v.Error.Code
}

// sealedID is what clients get for a response's id.
var sealedID = regexp.MustCompile(`resp_[\w-]{40,}`)

// unsealed is a body with resp_1 for every id of a response.
func unsealed(body string) string { return sealedID.ReplaceAllString(body, "resp_1") }

func (s *shop) do(c ask) answer {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	resp, err := http.DefaultClient.Do(s.request(ctx, c))
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return answer{resp.StatusCode, resp.Header, string(body), err}
}

// receipts books all that waits in the ledger, which checks it, and returns
// everything booked so far.
func (s *shop) receipts() []receipt.Receipt {
	s.t.Helper()
	for {
		raw, err := s.books.NextBatch(s.key, false)
		if err != nil {
			s.t.Fatal(err)
		}
		if raw == nil {
			return s.booked
		}
		b, err := receipt.VerifyBatch(raw, s.key.Public().(ed25519.PublicKey))
		if err != nil {
			s.t.Fatal(err)
		}
		s.booked = append(s.booked, s.batched(b.To, len(b.Hashes))...)
		if err := s.books.Ack(s.ledger.Commit(raw)); err != nil {
			s.t.Fatal(err)
		}
	}
}

// batched returns the last n receipts up to a record.
func (s *shop) batched(to uint64, n int) []receipt.Receipt {
	s.t.Helper()
	var out []receipt.Receipt
	err := s.books.Query(context.Background(), requestlog.Filter{Before: to + 1, Limit: n}, func(raw []byte) error {
		out = append(out, receipt.Receipt{})
		return json.Unmarshal(raw, &out[len(out)-1])
	})
	if err != nil || len(out) != n {
		s.t.Fatalf("%d receipts in the log, want %d, %v", len(out), n, err)
	}
	slices.Reverse(out)
	return out
}

// ended waits until n requests have ended, each with exactly one final receipt.
func (s *shop) ended(n int) []receipt.Receipt {
	s.t.Helper()
	deadline := time.Now().Add(30 * time.Second)
	for {
		finals := map[bulkhead.RequestID]int{}
		for _, r := range s.receipts() {
			if r.Final {
				finals[r.Request]++
			}
		}
		for id, k := range finals {
			if k != 1 {
				s.t.Fatalf("request %s has %d final receipts", id, k)
			}
		}
		if len(finals) == n {
			return s.booked
		}
		if len(finals) > n || time.Now().After(deadline) {
			s.t.Fatalf("%d requests have ended, want %d", len(finals), n)
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// last is the newest receipt, which must be final.
func (s *shop) last(n int) receipt.Receipt {
	s.t.Helper()
	all := s.ended(n)
	r := all[len(all)-1]
	if !r.Final {
		s.t.Errorf("the last receipt is not final: %+v", r)
	}
	return r
}

// reply is a provider that answers with a status and a body.
func reply(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}

func completion(usage string) string {
	if usage != "" {
		usage = `,"usage":` + usage
	}
	return `{"id":"c1","object":"chat.completion","choices":[{"index":0,"message":{"role":"assistant","content":"hello"},"finish_reason":"stop"}]` + usage + `}`
}

const goodUsage = `{"prompt_tokens":5,"completion_tokens":7,"total_tokens":12}`

// events is a provider that streams.
func events(list ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Content-Type", "text/event-stream")
		for _, e := range list {
			io.WriteString(w, e)
			w.(http.Flusher).Flush()
		}
	}
}

func piece(text string) string {
	return `data: {"choices":[{"index":0,"delta":{"role":"assistant","content":"` + text + `"},"finish_reason":null}]}` + "\n\n"
}

const (
	finish = `data: {"choices":[{"index":0,"delta":{},"finish_reason":"stop"}]}` + "\n\n"
	usage  = `data: {"choices":[],"usage":` + goodUsage + "}\n\n"
	done   = "data: [DONE]\n\n"
)

const (
	chat     = `{"model":"fast","messages":[{"role":"user","content":"hi"}],"max_tokens":50}`
	solo     = `{"model":"solo","messages":[{"role":"user","content":"hi"}],"max_tokens":50}`
	streamed = `{"model":"solo","messages":[{"role":"user","content":"hi"}],"max_tokens":50,"stream":true}`
)

func tokensADay(n int64) *manifest.Limits {
	return &manifest.Limits{Daily: &manifest.Window{Tokens: &n}}
}

// seen collects what providers were asked.
type seen struct {
	mu     sync.Mutex
	bodies []string
	heads  []http.Header
}

func (s *seen) then(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		s.mu.Lock()
		s.bodies = append(s.bodies, string(body))
		s.heads = append(s.heads, r.Header.Clone())
		s.mu.Unlock()
		r.Body = io.NopCloser(bytes.NewReader(body))
		next(w, r)
	}
}

func (s *seen) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.bodies)
}

func describe(r receipt.Receipt) string {
	return fmt.Sprintf("%s/%s/%d unknown=%v estimated=%v suspect=%v usage=%d+%d attempt=%d",
		r.Outcome, r.Code, r.Status, r.Unknown, r.Estimated, r.Suspect, r.Usage.InputTokens(), r.Usage.OutputTokens(), r.Attempt)
}
