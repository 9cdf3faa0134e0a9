package console

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/ledger"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
	"go.uber.org/zap"
)

// bank is the console on the real API, state machine, ledger and audit trail. Workers, other
// nodes and the identity provider are stand-ins, so that it can have a past.
type bank struct {
	*admintest.Fixture
	t        testing.TB
	url      string
	console  *Console
	sessions Sessions
	fleet    *admintest.Membership
	keys     map[string]bulkhead.KeyID // by TENANT/PROJECT
	request  string                    // the newest of the tenant fraud
	month    string                    // that is closed

	mu    sync.Mutex
	logs  map[bulkhead.TenantID][]receipt.Record
	asked map[bulkhead.TenantID]int // queries of each worker
	left  string                    // the person whose token is not valid any more
}

// people have their names as tokens. Roles in a tenant are in fraud, but for other, who owns support.
var people = []string{"admin", "auditor", "owner", "power", "user", "checker", "other", "nobody"}

func (b *bank) Identify(_ context.Context, name string) (access.Principal, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := access.Principal{Subject: name, Email: name + "@bank.example", Method: access.MethodOIDC}
	if !slices.Contains(people, name) || name == b.left {
		return p, bulkhead.NewError(bulkhead.CodeInvalidToken, "The token is not valid.")
	}
	p.Platform = map[string][]access.Role{"admin": {access.PlatformAdmin}, "auditor": {access.Auditor}}[name]
	p.Tenants = map[string]map[bulkhead.TenantID]access.Role{
		"owner": {"fraud": access.Owner}, "power": {"fraud": access.PowerUser}, "user": {"fraud": access.User}, "checker": {"fraud": access.Auditor}, "other": {"support": access.Owner},
	}[name]
	return p, nil
}

// Query answers as a worker does.
func (b *bank) Query(_ context.Context, id bulkhead.TenantID) (*http.Client, func(), error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.asked[id]++
	log := b.logs[id]
	return &http.Client{Transport: &inProcess{log: zap.NewNop(), api: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/limits" {
			json.NewEncoder(w).Encode([]control.LimitStatus{
				{Level: "environment", Name: "assistant/test", Limit: "requests per day", Max: "1000", Used: "871", Reserved: "2", Remaining: "127", Utilization: 0.873, ResetsAt: time.Now().Add(7 * time.Hour)},
				{Level: "tenant", Name: string(id), Limit: "cost per month", Max: "9000.00", Used: "5212.406", Reserved: "0.84", Remaining: "3786.754", Utilization: 0.579, ResetsAt: time.Now().Add(151 * time.Hour)},
				{Level: "tenant", Name: string(id), Limit: "tokens per minute", Max: "200000", Used: "41200", Reserved: "4096", Remaining: "154704", Utilization: 0.226, ResetsAt: time.Now().Add(40 * time.Second)},
			})
			return
		}
		left, _ := strconv.Atoi(cmp.Or(r.FormValue("limit"), "-1"))
		is := func(name, value string) bool { return cmp.Or(r.FormValue(name), value) == value }
		for _, rec := range slices.Backward(log) {
			if r.FormValue("content") == "" {
				rec.Prompt = ""
			}
			if left != 0 && rec.StartedAt >= moment(r.FormValue("from")).UnixMilli() && is("request", string(rec.Request)) && is("env", rec.Env) && is("model", rec.Model) && is("outcome", string(rec.Outcome)) {
				json.NewEncoder(w).Encode(rec)
				left--
			}
		}
	})}}, func() {}, nil
}

func (b *bank) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func newBank(t testing.TB, changes ...func(*admin.Config)) *bank {
	b := &bank{t: t, fleet: admintest.NewMembership(), keys: map[string]bulkhead.KeyID{}, logs: map[bulkhead.TenantID][]receipt.Record{}, asked: map[bulkhead.TenantID]int{}}
	b.Fixture, _ = admintest.NewAudited(t, func(cfg *admin.Config) {
		cfg.Auth.Users, cfg.Workloads.Workers, cfg.Cluster.Membership, cfg.Sessions.NewConsoleLink = b, b, b.fleet, b.sessions.NewLink
		cfg.Workloads.WorkerStatus = func(context.Context, bulkhead.TenantID) (wire.Worker, error) {
			w := wire.Worker{Node: "n2", State: "serving", MemoryBytes: 19_300_000, Starts: 3, Crashes: 1}
			for name := range strings.FieldsSeq("uid userns mount pid net landlock seccomp rlimits cgroup") {
				w.Layers = append(w.Layers, control.Layer{Name: name, On: true})
			}
			return w, nil
		}
		for _, change := range changes {
			change(cfg)
		}
	})
	var err error
	b.console, err = New(Config{API: b.API, Sessions: &b.sessions, Node: "n1", OnAuthFailure: func(netip.Addr) {}, Log: zap.NewExample()})
	b.must(err)
	mux := http.NewServeMux()
	mux.Handle("/", b.API)
	mux.Handle("/console/", b.console)
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	b.url = server.URL

	desired, err := os.ReadFile("testdata/bank.yaml")
	b.must(err)
	objects, err := documents.Objects("bank.yaml", bytes.NewReader(desired))
	b.must(err)
	b.post("admin", "/apply", wire.Apply{Objects: objects}, nil)
	for _, o := range objects {
		if o.Kind == manifest.KindProject {
			var k wire.KeyCreated
			b.post("admin", "/keys", wire.CreateKey{Tenant: o.Tenant, Project: o.Name, Env: "prod", ServiceAccount: "backend", Label: o.Name}, &k)
			b.keys[string(o.Tenant)+"/"+o.Name] = k.ID
		}
	}
	return b
}

func (b *bank) do(who string, call client.Call, out any) {
	b.t.Helper()
	api, err := client.New(client.Config{Addrs: []string{b.url}, Token: who})
	b.must(err)
	b.must(api.Do(b.t.Context(), call, out))
}

func (b *bank) post(who, path string, body, out any) {
	b.t.Helper()
	b.do(who, client.Call{Method: http.MethodPost, Path: path, Body: body}, out)
}

func (b *bank) propose(cmd command.Command) {
	b.t.Helper()
	_, err := b.Cluster.Propose(b.t.Context(), cmd)
	b.must(err)
}

// served returns the receipt of a request of team, TENANT/PROJECT. n varies model and latency.
func (b *bank) served(team string, at time.Time, cents, n int64) receipt.Receipt {
	tenant, project, _ := strings.Cut(team, "/")
	route := [][3]string{{"fast", "openai", "gpt-5-mini"}, {"smart", "openai", "gpt-5"}, {"private", "onprem", "llama-70b"}}[n%7%5%3]
	return receipt.Receipt{
		Tenant: bulkhead.TenantID(tenant), Project: project, Env: "prod", Account: "backend", Key: b.keys[team], Request: bulkhead.NewRequestID(at),
		Attempt: 1, Final: true, Outcome: bulkhead.Served, Status: 200, Endpoint: "chat/completions", Model: route[0], Provider: route[1], UpstreamModel: route[2],
		StartedAt: at.UnixMilli(), SettledAt: at.UnixMilli(), Day: at.In(ledger.TimeZone(b.Cluster.State().View(), bulkhead.TenantID(tenant))).Format(time.DateOnly),
		Usage: bulkhead.Usage{Input: 310*cents + n%97, Output: 40 + n*37%900}, Cost: bulkhead.Money(cents * 1e10), Currency: "USD", PriceBook: "default@1",
		QueueMS: 24, FirstMS: 410, LatencyMS: 900 + n*131%1100, Stream: true,
	}
}

// book brings receipts of one tenant into its log and then into the ledger.
func (b *bank) book(receipts ...receipt.Receipt) {
	b.mu.Lock()
	for _, r := range receipts {
		r.Seq = uint64(len(b.logs[r.Tenant]) + 1)
		b.logs[r.Tenant] = append(b.logs[r.Tenant], receipt.Record{Receipt: r, Details: receipt.Details{
			ContentSeq: 1, Prompt: "a confidential prompt", FailedAttempts: []receipt.FailedAttempt{{Provider: "onprem", UpstreamModel: "llama-8b", Code: "upstream_error", StartMS: 24, LatencyMS: 130}},
		}})
	}
	b.mu.Unlock()
	for batch := range slices.Chunk(receipts, 200) {
		b.CommitReceipts(b.t, batch...)
	}
}

// furnish gives every screen something to show.
func (b *bank) furnish() *bank {
	past := time.Now().UTC().AddDate(0, 0, -70)
	b.month = past.Format("2006-01")
	b.post("admin", "/keys/"+string(b.keys["fraud/triage"])+"/rotate", nil, nil)
	for i, team := range slices.Sorted(maps.Keys(b.keys)) {
		n := int64(i)
		now := b.served(team, time.Now(), 31+n, 0)
		now.Attempt, now.LatencyMS = 2, 780+n*97
		b.CommitReceipts(b.t, b.served(team, past, 81234+n*977, 0), b.served(team, past, 145078-n*9133, 1))
		b.book(now)
		if now.Tenant == "fraud" {
			b.request = string(now.Request)
		}
	}
	b.must(b.Archive.ClosePeriods(b.t.Context(), time.Now()))
	b.post("owner", "/tenants/fraud/grants", wire.CreateGrant{To: "oncall@bank.example", Reason: "Incident 4711: slow answers", ExpiresIn: 7200}, nil)
	b.propose(&command.SetAlerts{Alerts: []command.Alert{{Tenant: "support", ID: "a1", Rule: "limit", Subject: "tenant support", Text: "80% of the tokens per month are used.", ExpiresAt: time.Now().Add(time.Hour).UnixMilli()}}})
	profiles := []gpu.Profile{{ID: 0, Name: "1g.18gb", Compute: 1, Starts: []int{0, 1, 2, 3, 4, 5, 6}, Size: 1, Max: 7}, {ID: 2, Name: "3g.71gb", Compute: 3, Starts: []int{0, 4}, Size: 4, Max: 2}}
	b.propose(&command.OfferSlices{Node: "n1", Inventory: gpu.Inventory{Host: gpu.Resources{CPUMilli: 8000, MemoryBytes: 16 << 30}, GPUs: []gpu.Device{
		{UUID: "GPU-a", Model: "NVIDIA H200", MemoryBytes: 141 << 30, MIG: true, Compute: 7, Memory: 8, Profiles: profiles}, {UUID: "GPU-b", Model: "NVIDIA H200", MemoryBytes: 141 << 30},
	}}})
	for i, id := range []bulkhead.TenantID{"research", "fraud"} {
		place := &gpu.SlicePlacement{Resources: gpu.Resources{CPUMilli: 2000, MemoryBytes: 4 << 30}, GPU: "GPU-a", Profile: profiles[i].Name, ID: profiles[i].ID, Start: 4 - 4*i, Size: profiles[i].Size}
		b.propose(&command.BindSlice{Tenant: id, Claim: "scoring", ClaimGeneration: 1, Node: "n1", State: "ready", Placement: place})
	}
	b.fleet.UpdateStatus(func(s *wire.ClusterStatus) { s.Nodes[2].Draining, s.Nodes[2].Tenants, s.Nodes[2].Lag = true, 1, 4 })
	return b
}

// tab is a browser without a screen.
type tab struct {
	*bank
	cookie string
}

func (b *bank) signIn(who string) *tab {
	b.t.Helper()
	x := &tab{bank: b}
	x.cookie, _, _ = strings.Cut(x.want(303, x.form("sign-in", "link", b.sessions.NewLink(who, who).Link)).Header().Get("Set-Cookie"), ";")
	return x
}

func (x *tab) page(name string) *http.Request {
	r := httptest.NewRequest(http.MethodGet, "/console/"+name, nil)
	r.Header = http.Header{"Cookie": {x.cookie}, "Sec-Fetch-Site": {"same-origin"}}
	return r
}

func (x *tab) form(name string, pairs ...any) *http.Request {
	r := x.page(name)
	r.Method, r.Body = http.MethodPost, io.NopCloser(strings.NewReader(query(pairs...).Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	return r
}

func (x *tab) send(r *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	x.console.ServeHTTP(w, r)
	return w
}

// want sends r and expects the status and the texts, of which those after a ! must be absent.
func (x *tab) want(status int, r *http.Request, texts ...string) *httptest.ResponseRecorder {
	x.t.Helper()
	w := x.send(r)
	if w.Code != status {
		x.t.Errorf("%s %s: status %d, want %d %s", r.Method, r.URL, w.Code, status, regexp.MustCompile(`role="alert">[^<]*`).Find(w.Body.Bytes()))
	}
	for _, s := range texts {
		if s, absent := strings.CutPrefix(s, "!"); strings.Contains(w.Body.String(), s) == absent {
			x.t.Errorf("%s %s: contains %q: %t", r.Method, r.URL, s, absent)
		}
	}
	return w
}
