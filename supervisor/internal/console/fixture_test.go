package console

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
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

// testUsers lists the users of the fixture. Each user's name is also their bearer token.
var testUsers = []string{"admin", "auditor", "owner", "power", "user", "tenant-auditor", "other-owner", "no-role"}

var (
	platformRoles = map[string][]access.Role{"admin": {access.PlatformAdmin}, "auditor": {access.Auditor}}
	tenantRoles   = map[string]map[bulkhead.TenantID]access.Role{
		"owner":          {"fraud": access.Owner},
		"power":          {"fraud": access.PowerUser},
		"user":           {"fraud": access.User},
		"tenant-auditor": {"fraud": access.Auditor},
		"other-owner":    {"support": access.Owner},
	}
)

// fixture runs the console on the real API, state machine, ledger and audit log, with the tenants of
// testdata/bank.yaml. It fakes the workers, the other nodes and the identity provider, so that tests can create
// usage in the past.
type fixture struct {
	*admintest.Fixture
	t             testing.TB
	url           string // serves both the API and the console
	console       *Console
	sessions      Sessions
	membership    *admintest.Membership
	keysByProject map[string]bulkhead.KeyID // one key per TENANT/PROJECT

	// These are set by withSampleData.
	sampleRequestID       string // ID of the newest request of the tenant fraud
	finalizedBillingMonth string

	mu                sync.Mutex
	logs              map[bulkhead.TenantID][]receipt.Record
	workerQueryCounts map[bulkhead.TenantID]int
	disabledUser      string // the user whose token is no longer valid
}

func newFixture(t testing.TB, options ...func(*admin.Config)) *fixture {
	t.Helper()
	f := &fixture{
		t:                 t,
		membership:        admintest.NewMembership(),
		keysByProject:     map[string]bulkhead.KeyID{},
		logs:              map[bulkhead.TenantID][]receipt.Record{},
		workerQueryCounts: map[bulkhead.TenantID]int{},
	}
	useFakes := func(cfg *admin.Config) {
		cfg.Auth.Users = f
		cfg.Workloads.Workers = f
		cfg.Workloads.WorkerStatus = sampleWorkerStatus
		cfg.Cluster.Membership = f.membership
		cfg.Sessions.NewConsoleLink = f.sessions.NewLink
	}
	f.Fixture, _ = admintest.NewAudited(t, append([]func(*admin.Config){useFakes}, options...)...)

	var err error
	f.console, err = New(Config{API: f.API, Sessions: &f.sessions, Node: "n1", OnAuthFailure: func(netip.Addr) {}, Log: zap.NewExample()})
	f.requireNoError(err)
	mux := http.NewServeMux()
	mux.Handle("/", f.API)
	mux.Handle("/console/", f.console)
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	f.url = server.URL

	f.createTenants()
	return f
}

// createTenants applies testdata/bank.yaml and creates a key for each project.
func (f *fixture) createTenants() {
	f.t.Helper()
	manifests, err := os.ReadFile("testdata/bank.yaml")
	f.requireNoError(err)
	objects, err := documents.Objects("bank.yaml", bytes.NewReader(manifests))
	f.requireNoError(err)

	api := f.clientOf("admin")
	_, err = api.Apply(f.t.Context(), wire.Apply{Objects: objects})
	f.requireNoError(err)
	for _, object := range objects {
		if object.Kind == manifest.KindProject {
			req := wire.CreateKey{Tenant: object.Tenant, Project: object.Name, Env: "prod", ServiceAccount: "backend", Label: object.Name}
			key, err := api.CreateKey(f.t.Context(), req)
			f.requireNoError(err)
			f.keysByProject[string(object.Tenant)+"/"+object.Name] = key.ID
		}
	}
}

func (f *fixture) requireNoError(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// clientOf returns an API client that authenticates as one of testUsers.
func (f *fixture) clientOf(user string) *client.Client {
	f.t.Helper()
	api, err := client.New(client.Config{Addrs: []string{f.url}, Token: user})
	f.requireNoError(err)
	return api
}

func (f *fixture) propose(cmd command.Command) {
	f.t.Helper()
	_, err := f.Cluster.Propose(f.t.Context(), cmd)
	f.requireNoError(err)
}

// Identify implements authz.Authenticator for testUsers.
func (f *fixture) Identify(_ context.Context, name string) (access.Principal, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !slices.Contains(testUsers, name) || name == f.disabledUser {
		return access.Principal{}, bulkhead.NewError(bulkhead.CodeInvalidToken, "The token is not valid.")
	}
	return access.Principal{
		Subject:  name,
		Email:    name + "@bank.example",
		Method:   access.MethodOIDC,
		Platform: platformRoles[name],
		Tenants:  tenantRoles[name],
	}, nil
}

// disableUser invalidates the token of one user, and makes all others valid again.
func (f *fixture) disableUser(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.disabledUser = name
}

// Query implements admin.Workers with fixed limits and the request logs in f.logs.
func (f *fixture) Query(_ context.Context, tenant bulkhead.TenantID) (*http.Client, func(), error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.workerQueryCounts[tenant]++
	log := f.logs[tenant]

	return inProcessClient(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/limits" {
			json.NewEncoder(w).Encode(sampleLimits(tenant))
		} else {
			serveRequestLog(w, r, log)
		}
	}), func() {}, nil
}

func (f *fixture) workerQueryCount(tenant bulkhead.TenantID) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.workerQueryCounts[tenant]
}

// inProcessClient returns an HTTP client whose requests go directly to handler.
func inProcessClient(handler http.HandlerFunc) *http.Client {
	return &http.Client{Transport: &handlerTransport{handler: handler, log: zap.NewNop()}}
}

// serveRequestLog writes the records of log that match the request's filters, newest first.
func serveRequestLog(w http.ResponseWriter, r *http.Request, log []receipt.Record) {
	remaining, err := strconv.Atoi(r.FormValue("limit"))
	if err != nil {
		remaining = len(log)
	}
	from := toTime(r.FormValue("from")).UnixMilli()
	passes := func(filter, value string) bool { return r.FormValue(filter) == "" || r.FormValue(filter) == value }

	for _, record := range slices.Backward(log) {
		matches := record.StartedAt >= from && passes("request", string(record.Request)) &&
			passes("env", record.Env) && passes("model", record.Model) && passes("outcome", string(record.Outcome))
		if !matches || remaining == 0 {
			continue
		}
		if r.FormValue("content") == "" {
			record.Prompt = ""
		}
		json.NewEncoder(w).Encode(record)
		remaining--
	}
}

func sampleLimits(tenant bulkhead.TenantID) []control.LimitStatus {
	return []control.LimitStatus{
		{
			Level: "environment", Name: "assistant/test", Limit: "requests per day", ResetsAt: time.Now().Add(7 * time.Hour),
			Max: "1000", Used: "871", Reserved: "2", Remaining: "127", Utilization: 0.873,
		},
		{
			Level: "tenant", Name: string(tenant), Limit: "cost per month", ResetsAt: time.Now().Add(151 * time.Hour),
			Max: "9000.00", Used: "5212.406", Reserved: "0.84", Remaining: "3786.754", Utilization: 0.579,
		},
		{
			Level: "tenant", Name: string(tenant), Limit: "tokens per minute", ResetsAt: time.Now().Add(40 * time.Second),
			Max: "200000", Used: "41200", Reserved: "4096", Remaining: "154704", Utilization: 0.226,
		},
	}
}

func sampleWorkerStatus(context.Context, bulkhead.TenantID) (wire.Worker, error) {
	worker := wire.Worker{Node: "n2", State: "serving", MemoryBytes: 19_300_000, Starts: 3, Crashes: 1}
	for name := range strings.FieldsSeq("uid userns mount pid net landlock seccomp rlimits cgroup") {
		worker.Layers = append(worker.Layers, control.Layer{Name: name, On: true})
	}
	return worker, nil
}

// successfulRequestUsageRecord returns the receipt of a served request of team, which is TENANT/PROJECT. variant
// selects the model and varies the tokens and the latency. Variant 0 uses the model fast, and variant 1 the model
// smart.
func (f *fixture) successfulRequestUsageRecord(team string, at time.Time, cents, variant int64) receipt.Receipt {
	routes := []struct{ model, provider, upstreamModel string }{
		{"fast", "openai", "gpt-5-mini"},
		{"smart", "openai", "gpt-5"},
		{"private", "onprem", "llama-70b"},
	}
	route := routes[variant%7%5%3]
	tenant, project, _ := strings.Cut(team, "/")
	timeZone := ledger.TimeZone(f.Cluster.State().View(), bulkhead.TenantID(tenant))

	return receipt.Receipt{
		Tenant: bulkhead.TenantID(tenant), Project: project, Env: "prod", Account: "backend", Key: f.keysByProject[team],
		Request: bulkhead.NewRequestID(at), Attempt: 1, Final: true, Outcome: bulkhead.Served, Status: 200, Stream: true,
		Endpoint: "chat/completions", Model: route.model, Provider: route.provider, UpstreamModel: route.upstreamModel,
		StartedAt: at.UnixMilli(), SettledAt: at.UnixMilli(), Day: at.In(timeZone).Format(time.DateOnly),
		QueueMS: 24, FirstMS: 410, LatencyMS: 900 + variant*131%1100,
		Usage: bulkhead.Usage{Input: 310*cents + variant%97, Output: 40 + variant*37%900},
		Cost:  bulkhead.Money(cents * 1e10), Currency: "USD", PriceBook: "default@1",
	}
}

// recordRequests adds receipts of one tenant to its request log, each with a prompt and a failed attempt, and then
// to the ledger.
func (f *fixture) recordRequests(receipts ...receipt.Receipt) {
	details := receipt.Details{
		ContentSeq: 1,
		Prompt:     "a confidential prompt",
		FailedAttempts: []receipt.FailedAttempt{
			{Provider: "onprem", UpstreamModel: "llama-8b", Code: "upstream_error", ProviderError: "500 <out of memory>", StartMS: 24, LatencyMS: 130},
		},
	}
	f.mu.Lock()
	for _, r := range receipts {
		r.Seq = uint64(len(f.logs[r.Tenant]) + 1)
		f.logs[r.Tenant] = append(f.logs[r.Tenant], receipt.Record{Receipt: r, Details: details})
	}
	f.mu.Unlock()

	for batch := range slices.Chunk(receipts, 200) {
		f.CommitReceipts(f.t, batch...)
	}
}

// withSampleData adds data for every console page: usage, a month with a billing statement, a rotated API key,
// an access grant, an alert, GPUs and a draining node.
func (f *fixture) withSampleData() *fixture {
	ctx := f.t.Context()
	_, err := f.clientOf("admin").RotateKey(ctx, string(f.keysByProject["fraud/triage"]), wire.RotateKey{})
	f.requireNoError(err)

	past := time.Now().UTC().AddDate(0, 0, -70)
	f.finalizedBillingMonth = past.Format("2006-01")
	for i, team := range slices.Sorted(maps.Keys(f.keysByProject)) {
		n := int64(i)
		f.CommitReceipts(f.t, f.successfulRequestUsageRecord(team, past, 81234+n*977, 0), f.successfulRequestUsageRecord(team, past, 145078-n*9133, 1))

		recent := f.successfulRequestUsageRecord(team, time.Now(), 31+n, 0)
		recent.Attempt = 2
		recent.LatencyMS = 780 + n*97
		f.recordRequests(recent)
		if recent.Tenant == "fraud" {
			f.sampleRequestID = string(recent.Request)
		}
	}
	f.requireNoError(f.Archive.ClosePeriods(ctx, time.Now()))

	grant := wire.CreateGrant{To: "oncall@bank.example", Reason: "Incident 4711: slow responses", ExpiresIn: 7200}
	_, err = f.clientOf("owner").CreateGrant(ctx, "fraud", grant)
	f.requireNoError(err)
	f.propose(&command.SetAlerts{Alerts: []command.Alert{{
		Tenant: "support", ID: "a1", Rule: "limit", Subject: "tenant support",
		Text: "80% of the tokens per month are used.", ExpiresAt: time.Now().Add(time.Hour).UnixMilli(),
	}}})

	f.addSampleGPUs()
	f.membership.UpdateStatus(func(status *wire.ClusterStatus) {
		node := &status.Nodes[2]
		node.Draining = true
		node.Tenants = 1
		node.Lag = 4
	})
	return f
}

// addSampleGPUs gives the node n1 two GPUs, and allocates two slices (partitions) of the first GPU to tenants.
func (f *fixture) addSampleGPUs() {
	profiles := []gpu.Profile{
		{ID: 0, Name: "1g.18gb", Compute: 1, Starts: []int{0, 1, 2, 3, 4, 5, 6}, Size: 1, Max: 7},
		{ID: 2, Name: "3g.71gb", Compute: 3, Starts: []int{0, 4}, Size: 4, Max: 2},
	}
	f.AssignTenants(f.t)
	f.propose(&command.OfferSlices{Node: "n1", Inventory: gpu.Inventory{
		Host: gpu.Resources{CPUMilli: 8000, MemoryBytes: 16 << 30},
		GPUs: []gpu.Device{
			{UUID: "GPU-a", Model: "NVIDIA H200", MemoryBytes: 141 << 30, MIG: true, Compute: 7, Memory: 8, Profiles: profiles},
			{UUID: "GPU-b", Model: "NVIDIA H200", MemoryBytes: 141 << 30},
		},
	}})

	for i, tenant := range []bulkhead.TenantID{"research", "fraud"} {
		placement := &gpu.SlicePlacement{
			Resources: gpu.Resources{CPUMilli: 2000, MemoryBytes: 4 << 30},
			GPU:       "GPU-a", Profile: profiles[i].Name, ID: profiles[i].ID, Start: 4 - 4*i, Size: profiles[i].Size,
		}
		f.propose(&command.BindSlice{Tenant: tenant, Claim: "scoring", ClaimGeneration: 1, Node: "n1", State: "ready", Placement: placement})
	}
}

// moveTenantsToTimeZoneWhereItIsNoon moves all tenants to a time zone in which the day cannot end during the test.
func (f *fixture) moveTenantsToTimeZoneWhereItIsNoon() {
	tenants := f.Cluster.State().View().Objects(manifest.KindTenant)
	for i := range tenants {
		spec := *tenants[i].Spec.(*manifest.Tenant)
		spec.TimeZone = fmt.Sprintf("Etc/GMT%+d", time.Now().UTC().Hour()-12)
		tenants[i].Spec = &spec
	}
	f.propose(&command.Apply{Upsert: tenants})
}

// addTenants creates count tenants without projects, named by numberedTenant.
func (f *fixture) addTenants(count int) {
	objects := make([]manifest.Object, count)
	for i := range objects {
		objects[i].Ref = manifest.Ref{Kind: manifest.KindTenant, Name: numberedTenant(i)}
		objects[i].Spec = &manifest.Tenant{Owner: "o@bank.example", CostCenter: "CC"}
	}
	for batch := range slices.Chunk(objects, 2000) {
		f.propose(&command.Apply{Upsert: batch})
	}
}

func numberedTenant(i int) string { return fmt.Sprintf("t%05d", i) }

// chargeTenant commits one current request with the given cost for a tenant without projects.
func (f *fixture) chargeTenant(tenant string, cents int64) {
	r := f.successfulRequestUsageRecord(tenant, time.Now(), cents, 0)
	r.Env, r.Account = "", ""
	f.CommitReceipts(f.t, r)
}
