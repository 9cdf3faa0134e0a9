package cli_test

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

const productionReadyTeamsManifest = `kind: Tenant
metadata: {name: acme}
spec: {owner: owner@acme.example, cost_center: CC-1}
---
kind: Project
metadata: {name: web, tenant: acme}
spec:
  environments:
    prod: {models: [big, fast], limits: {daily: {cost: "10.00"}}}
    test: {models: [fast], limits: {daily: {cost: "1.00"}}, required_tags: [feature]}
---
kind: ServiceAccount
metadata: {name: bot, tenant: acme, project: web}
spec: {owner: dev@acme.example}
---
kind: ServiceAccount
metadata: {name: bot-test, tenant: acme, project: web}
spec: {owner: dev@acme.example}
---
kind: Tenant
metadata: {name: globex}
spec: {owner: owner@globex.example, cost_center: CC-2}
---
kind: Project
metadata: {name: shop, tenant: globex}
spec:
  environments:
    prod: {limits: {daily: {cost: "10.00"}}}
    sandbox: {limits: {daily: {cost: "1.00"}}}
---
kind: ServiceAccount
metadata: {name: bot, tenant: globex, project: shop}
spec: {owner: dev@globex.example}
---
kind: Provider
metadata: {name: echo}
spec: {adapter: echo}
---
kind: Route
metadata: {name: fast}
spec: {targets: [{provider: echo, model: echo}]}
---
kind: Route
metadata: {name: big}
spec: {targets: [{provider: echo, model: echo}]}
---
kind: PriceBook
metadata: {name: default}
spec:
  currency: USD
  prices: [{provider: echo, model: echo, per: 1000000, input: "0.25", output: "2.00"}]
`

// fakeGateway is a minimal inference API. It takes keys, scopes and limits from the real state, commits real
// receipts, and misbehaves in the way that injectedFault names.
type fakeGateway struct {
	fixture          *admintest.Fixture
	t                *testing.T
	mu               sync.Mutex
	servedCountByKey map[bulkhead.KeyID]int64
	injectedFault    string
	requests         []string // the environment, model and outcome of each request
	onRequest        func()
}

func (d *fakeGateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.onRequest != nil {
		d.onRequest()
	}
	var body struct {
		Model string `json:"model"`
	}
	json.NewDecoder(r.Body).Decode(&body)
	request := bulkhead.NewRequestID(time.Now())
	if d.injectedFault == "one request id" {
		request = bulkhead.RequestID("req_" + strings.Repeat("a", 32))
	}
	w.Header().Set("X-Request-Id", string(request))
	k, err := d.admit(r, body.Model)
	d.requests = append(d.requests, fmt.Sprintf("%s %s %v", k.Env, body.Model, err))
	if k.ID != "" && (err == nil || err.Kind == bulkhead.QuotaExhausted) {
		d.commitReceipt(&k, request, body.Model, r, err)
	}
	if err != nil {
		w.WriteHeader(err.Status())
		w.Write(err.Body(bulkhead.OpenAI, request))
		return
	}
	if d.injectedFault == "provider down" {
		w.WriteHeader(http.StatusBadGateway)
		return
	}
	w.Header().Set("X-Bulkhead-Cost", "0.00000625")
	if d.injectedFault == "other cost" {
		w.Header().Set("X-Bulkhead-Cost", "0.01")
	}
	fmt.Fprint(w, `{"choices":[]}`)
}

func (d *fakeGateway) admit(r *http.Request, model string) (command.Key, *bulkhead.Error) {
	hash := sha256.Sum256([]byte(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")))
	st := d.fixture.Cluster.State()
	var k command.Key
	st.View().RangeKeys(func(one *command.Key) bool {
		if string(one.Hash) == string(hash[:]) {
			k = *one
		}
		return true
	})
	if k.ID == "" || (k.RevokedAt != 0 && d.injectedFault != "revoked key works") {
		return k, bulkhead.NewError(bulkhead.CodeInvalidAPIKey, "The API key is not valid.")
	}
	project, _, _ := st.View().Object(manifest.Ref{Kind: manifest.KindProject, Tenant: k.Tenant, Name: k.Project})
	env := project.Spec.(*manifest.Project).Environments[k.Env]
	if len(env.Models) > 0 && !slices.Contains(env.Models, model) && d.injectedFault != "models open" {
		return k, bulkhead.NewError(bulkhead.CodeModelNotAllowed, "This API key may not use this model.")
	}
	if slices.Contains(env.RequiredTags, "feature") && r.Header.Get("X-Bulkhead-Feature") == "" && d.injectedFault != "tags open" {
		return k, bulkhead.NewError(bulkhead.CodeMissingTag, "The request lacks the required tag feature.")
	}
	account, _, ok := st.View().Object(manifest.Ref{Kind: manifest.KindServiceAccount,
		Tenant: k.Tenant, Project: k.Project, Name: k.Account})
	if ok && d.servedCountByKey[k.ID] >= *account.Spec.(*manifest.ServiceAccount).Limits.Daily.Requests && d.injectedFault != "no limit" {
		return k, bulkhead.NewError(bulkhead.CodeDailyRequestsExceeded, "The service account's limit of requests per day is reached.")
	}
	d.servedCountByKey[k.ID]++
	return k, nil
}

func (d *fakeGateway) commitReceipt(k *command.Key, request bulkhead.RequestID, model string, r *http.Request, refused *bulkhead.Error) {
	now := time.Now()
	rec := receipt.Receipt{
		Tenant: k.Tenant, Request: request, Attempt: 1, Final: true, Outcome: bulkhead.Served, Status: 200,
		StartedAt: now.UnixMilli(), SettledAt: now.UnixMilli(), Day: now.UTC().Format(time.DateOnly),
		Project: k.Project, Env: k.Env, Account: k.Account, Key: k.ID, KeyOwner: k.Owner,
		Feature: r.Header.Get("X-Bulkhead-Feature"), Endpoint: "chat/completions", Model: model, Provider: "echo", UpstreamModel: "echo",
		Usage: bulkhead.Usage{Input: 9, Output: 2}, Cost: 6_250_000, Currency: "USD", PriceBook: "default@1",
	}
	if refused != nil {
		rec.Attempt = 0
		rec.Outcome = bulkhead.RefusedLimit
		rec.Status = 429
		rec.Code = string(refused.Code)
		rec.Usage = bulkhead.Usage{}
		rec.Cost = 0
		rec.Provider = ""
		rec.UpstreamModel = ""
		rec.Currency = ""
		rec.PriceBook = ""
	}
	if d.injectedFault == "no feature" {
		rec.Feature = ""
	}
	d.fixture.CommitReceipts(d.t, rec)
}

// startLaunchCheckFixture starts a node and a fake gateway, applies the manifests, and creates two keys for acme.
func startLaunchCheckFixture(t *testing.T, desired string) (*shell, *fakeGateway) {
	s, f := startNode(t)
	return prepareLaunchCheckFixture(s, f, desired)
}

func prepareLaunchCheckFixture(s *shell, f *admintest.Fixture, desired string) (*shell, *fakeGateway) {
	t := s.t
	s.mustRun("apply", "-f", s.tempFile("ready.yaml", desired))
	s.mustRun("key", "create", "--tenant", "acme", "--project", "web", "--env", "prod", "--service-account", "bot")
	s.mustRun("key", "create", "--tenant", "acme", "--project", "web", "--env", "test", "--service-account", "bot-test", "--expires-in", "720h")
	d := &fakeGateway{fixture: f, t: t, servedCountByKey: map[bulkhead.KeyID]int64{}}
	server := httptest.NewServer(d)
	t.Cleanup(server.Close)
	s.env["BULKHEAD_URL"] = server.URL
	return s, d
}

type launchCheckFinding struct{ Team, Env, Check, Result, Why string }

func (s *shell) runLaunchCheck(args ...string) (status int, found []launchCheckFinding, errs string) {
	s.t.Helper()
	status, out, errs := s.run(append([]string{"doctor", "--launch", "-o", "json", "--yes"}, args...)...)
	if err := json.Unmarshal([]byte(out), &found); err != nil {
		s.t.Fatalf("exit %d: %v in %s%s", status, err, out, errs)
	}
	return status, found, errs
}

func TestLaunchCheckPassesForCorrectlyConfiguredTeams(t *testing.T) {
	t.Parallel()
	s, d := startLaunchCheckFixture(t, productionReadyTeamsManifest)
	status, found, errs := s.runLaunchCheck("--team", "acme/web", "--team", "globex/shop")
	if status != cli.ExitOK || !strings.Contains(errs, "send two small requests to "+s.env["BULKHEAD_URL"]) {
		t.Errorf("exit %d: %+v\n%s", status, found, errs)
	}
	ok := map[string]int{}
	for _, f := range found {
		if f.Result == "FAIL" || f.Why == "" {
			t.Errorf("%+v", f)
		}
		if f.Result == "ok" {
			ok[f.Check]++
		}
	}
	for check, n := range map[string]int{
		"environments": 2, "limits present": 4, "keys separated": 2, "keys expire": 2,
		"keys owned": 2, "required tags": 3, "models separated": 1,
		"request": 4, "limit enforced": 4, "revocation": 4, "log record": 4, "tags present": 4,
		"cost recorded": 4, "unique request IDs": 2, "owners separated": 2, "cleaned up": 2,
	} {
		if ok[check] != n {
			t.Errorf("%s: %d ok, want %d", check, ok[check], n)
		}
	}
	d.expectCleanedUp(2)
	if len(d.requests) != 4+4+4+1+1 {
		t.Errorf("%d requests: %q", len(d.requests), d.requests)
	}
	// Each run of the check creates new service accounts, so a second run is not blocked by the daily limit that the
	// first one used up.
	if status, again, _ := s.runLaunchCheck("--team", "acme/web"); status != cli.ExitOK {
		t.Errorf("the second run: %+v", again)
	}
}

func TestLaunchCheckWorksWithoutPermissionToReadRequestLogs(t *testing.T) {
	t.Parallel()
	f := admintest.Start(t, nil, nil, func(c *admin.Config) { c.Auth.TokenReadsContent = false })
	s, d := prepareLaunchCheckFixture(newShell(t, f.URL), f, productionReadyTeamsManifest)
	status, found, _ := s.runLaunchCheck("--team", "acme/web", "--team", "globex/shop")
	records := 0
	for _, f := range found {
		if f.Check == "log record" && f.Result == "ok" {
			records++
		}
	}
	if status != cli.ExitOK || records != 4 {
		t.Errorf("exit %d, %d records: %+v", status, records, found)
	}
	d.expectCleanedUp(2)
}

// If the prod environment has the setting "launch: required", it accepts no long-lived API key until the project
// has passed the launch check, the readiness test run by "bulkhead doctor --launch".
func TestLongLivedProdAPIKeysRequirePassedLaunchCheck(t *testing.T) {
	t.Parallel()
	s, d := startLaunchCheckFixture(t, strings.Replace(productionReadyTeamsManifest, "prod: {limits", "prod: {launch: required, limits", 1))
	create := []string{"key", "create", "--tenant", "globex", "--project", "shop", "--service-account", "bot", "--env"}
	s.mustFail(cli.ExitFailure, "bulkhead doctor --launch --team globex/shop", append(create, "prod")...)
	s.mustRun(append(create, "prod", "--expires-in", "10m")...)
	d.injectedFault = "no limit"
	if status, _, _ := s.runLaunchCheck("--team", "globex/shop"); status != cli.ExitFailure {
		t.Fatalf("exit %d", status)
	}
	s.mustFail(cli.ExitFailure, "requires a launch check", append(create, "prod")...)
	d.injectedFault = ""
	if status, found, _ := s.runLaunchCheck("--team", "globex/shop"); status != cli.ExitOK {
		t.Fatalf("exit %d: %+v", status, found)
	}
	s.mustRun("apply", "-f", s.tempFile("more.yaml",
		// A passed launch check stays valid when the project is changed.
		strings.Replace(productionReadyTeamsManifest, "prod: {limits", "prod: {launch: required, models: [fast], limits", 1)))
	s.mustRun(append(create, "prod")...)
}

func TestLaunchCheckRequiresANonProdEnvironmentButNoProd(t *testing.T) {
	t.Parallel()
	const prod = "    prod: {limits: {daily: {cost: \"10.00\"}}}\n"
	const sandbox = "    sandbox: {limits: {daily: {cost: \"1.00\"}}}\n"
	s, d := startLaunchCheckFixture(t, strings.Replace(productionReadyTeamsManifest, prod, "", 1))
	status, found, _ := s.runLaunchCheck("--team", "globex/shop")
	served := 0
	for _, f := range found {
		if f.Check == "request" && f.Env == "sandbox" && f.Result == "ok" {
			served++
		}
	}
	if status != cli.ExitOK || served != 1 {
		t.Errorf("exit %d: %+v", status, found)
	}
	d.expectCleanedUp(2)
	s, _ = startLaunchCheckFixture(t, strings.Replace(productionReadyTeamsManifest, sandbox, "", 1))
	if status, found, _ := s.runLaunchCheck("--team", "globex/shop"); status != cli.ExitFailure ||
		!strings.Contains(found[0].Why, "no environment of the class test or sandbox") {
		t.Errorf("only prod: exit %d: %+v", status, found)
	}
}

func TestLaunchCheckCoversEveryEnvironmentOfTheClassProd(t *testing.T) {
	t.Parallel()
	const prod = "    prod: {limits: {daily: {cost: \"10.00\"}}}\n"
	const euLive = "    eu-live: {class: prod, limits: {concurrency: 8}}\n"
	s, _ := startLaunchCheckFixture(t, strings.Replace(productionReadyTeamsManifest, prod, prod+euLive, 1))
	status, found, _ := s.runLaunchCheck("--team", "globex/shop")
	isServed := func(f launchCheckFinding) bool {
		return f.Env == "eu-live" && f.Check == "request" && f.Result == "ok"
	}
	if status != cli.ExitOK || !slices.ContainsFunc(found, isServed) {
		t.Errorf("exit %d: %+v", status, found)
	}
}

// expectCleanedUp checks that the launch check left no temporary service accounts, and that exactly n
// keys are active.
func (d *fakeGateway) expectCleanedUp(n int) {
	d.t.Helper()
	living := 0
	d.fixture.Cluster.State().View().RangeKeys(func(k *command.Key) bool {
		if k.RevokedAt == 0 {
			living++
		}
		return true
	})
	for _, o := range d.fixture.Cluster.State().View().Objects(manifest.KindServiceAccount) {
		if strings.HasPrefix(o.Name, "launch-check") {
			d.t.Errorf("left behind: %s", o.Ref)
		}
	}
	if living != n {
		d.t.Errorf("%d keys live, want %d", living, n)
	}
}

// Each case has one fault in the configuration or the gateway. The launch check must report it and
// still delete its temporary objects.
func TestLaunchCheckReportsEachInjectedMisconfigurationOrGatewayBug(t *testing.T) {
	t.Parallel()
	replaced := func(old, new string) string {
		if !strings.Contains(productionReadyTeamsManifest, old) {
			t.Fatalf("nothing to replace: %s", old)
		}
		return strings.Replace(productionReadyTeamsManifest, old, new, 1)
	}
	for name, tt := range map[string]struct {
		desired, fault string
		create         []string
		check, why     string
	}{
		"no limit":       {fault: "no limit", check: "limit enforced", why: "expected 429"},
		"revoked works":  {fault: "revoked key works", check: "revocation", why: "expected 401"},
		"models open":    {fault: "models open", check: "models separated", why: "a request for big, which only prod may use, got 200"},
		"tags open":      {fault: "tags open", check: "required tags", why: "without [feature] got 200"},
		"no feature":     {fault: "no feature", check: "tags present", why: `feature is ""`},
		"other cost":     {fault: "other cost", check: "cost recorded", why: `told a cost of "0.01", but the ledger has "0.00000625"`},
		"one request id": {fault: "one request id", check: "unique request IDs", why: "was used for requests in"},
		"shared limits": {desired: replaced(`limits: {daily: {cost: "1.00"}}, required`, `required`),
			check: "limits present", why: "no limits of its own"},
		"one owner": {desired: strings.ReplaceAll(productionReadyTeamsManifest, "dev@acme.example", "owner@acme.example"),
			check: "owners separated", why: "is the only owner"},
		"shared owner": {desired: strings.ReplaceAll(productionReadyTeamsManifest, "dev@globex.example", "dev@acme.example"),
			check: "owners separated", why: "owns keys or service accounts of several projects"},
		"shared account": {create: []string{"--env", "prod", "--service-account", "bot-test"},
			check: "keys separated", why: "bot-test has keys in"},
		"endless": {create: []string{"--env", "test", "--service-account", "bot-test"},
			check: "keys expire", why: "never expire: key_"},
	} {
		t.Run(name, func(t *testing.T) {
			desired := tt.desired
			if desired == "" {
				desired = productionReadyTeamsManifest
			}
			s, d := startLaunchCheckFixture(t, desired)
			living := 2
			if tt.create != nil {
				s.mustRun(append([]string{"key", "create", "--tenant", "acme", "--project", "web"}, tt.create...)...)
				living++
			}
			d.injectedFault = tt.fault
			teams := []string{"--team", "acme/web"}
			if name == "shared owner" {
				teams = append(teams, "--team", "globex/shop")
			}
			status, found, _ := s.runLaunchCheck(teams...)
			named := false
			for _, f := range found {
				if f.Result == "FAIL" && f.Check == tt.check && strings.Contains(f.Why, tt.why) {
					named = true
				}
			}
			if status != cli.ExitFailure || !named {
				t.Errorf("exit %d, no finding %q for %q: %+v", status, tt.why, tt.check, found)
			}
			d.expectCleanedUp(living)
		})
	}
}

func TestLaunchCheckSkipsBillingVerificationIfTestRequestFails(t *testing.T) {
	t.Parallel()
	s, d := startLaunchCheckFixture(t, productionReadyTeamsManifest)
	d.injectedFault = "provider down"
	_, found, _ := s.runLaunchCheck("--team", "acme/web")
	for _, f := range found {
		if (f.Check == "cost recorded" && f.Why != "no request was served") || (f.Check == "request" && f.Result != "FAIL") {
			t.Errorf("%+v", f)
		}
	}
}

func TestLaunchCheckSendsNoRequestsUntilUserConfirms(t *testing.T) {
	t.Parallel()
	s, d := startLaunchCheckFixture(t, productionReadyTeamsManifest)
	s.isTerminal = true
	const want = "nothing was changed"
	for _, answer := range []string{"n\n", "\n", ""} {
		s.stdin = answer
		if status, out, errs := s.run("doctor", "--launch", "--team", "acme/web"); status != cli.ExitFailure ||
			out != "" || !strings.Contains(errs, "Continue? [y/N]") || !strings.Contains(errs, want) {
			t.Errorf("answer %q: exit %d %s%s", answer, status, out, errs)
		}
	}
	if len(d.requests) != 0 {
		t.Errorf("asked %q without leave", d.requests)
	}
	s.stdin = "y\n"
	if status, out, errs := s.run("doctor", "--launch", "--team", "acme/web"); status != cli.ExitOK ||
		!strings.Contains(out, "limit enforced") {
		t.Errorf("exit %d %s%s", status, out, errs)
	}
	s.isTerminal = false
	for want, args := range map[string][]string{
		"requires a terminal":        {"--team", "acme/web"},
		"TENANT/PROJECT":             {"--team", "acme"},
		"is required":                {},
		"listed twice":               {"--team", "acme/web", "--team", "acme/web", "--yes"},
		"expected http://HOST:PORT ": {"--team", "acme/web", "--url", "ftp://x"},
	} {
		if status, _, errs := s.run(append([]string{"doctor", "--launch"}, args...)...); status != cli.ExitUsage ||
			!strings.Contains(errs, want) {
			t.Errorf("%v: exit %d %s", args, status, errs)
		}
	}
	delete(s.env, "BULKHEAD_URL")
	s.mustFail(cli.ExitUsage, "set BULKHEAD_URL or use --url", "doctor", "--launch", "--team", "acme/web", "--yes")
}

func TestLaunchCheckReportsMissingTeamAndMissingGateway(t *testing.T) {
	t.Parallel()
	s, d := startLaunchCheckFixture(t, productionReadyTeamsManifest)
	status, found, _ := s.runLaunchCheck("--team", "acme/nothing", "--team", "ghost/web")
	if status != cli.ExitFailure || len(found) < 2 || len(found) > 3 || !strings.Contains(found[0].Why, "no project nothing") ||
		!strings.Contains(found[1].Why, "tenant ghost was not found") {
		t.Errorf("exit %d: %+v", status, found)
	}
	dead := httptest.NewServer(nil)
	dead.Close()
	status, found, _ = s.runLaunchCheck("--team", "acme/web", "--url", dead.URL)
	if status != cli.ExitFailure || !slices.ContainsFunc(found, func(f launchCheckFinding) bool {
		return f.Check == "request" && f.Result == "FAIL" && strings.Contains(f.Why, "connection refused")
	}) {
		t.Errorf("exit %d: %+v", status, found)
	}
	d.expectCleanedUp(2)
}

func TestInterruptedLaunchCheckRemovesItsTemporaryAccountsAndKeys(t *testing.T) {
	t.Parallel()
	for at := 1; at <= 8; at += 2 {
		t.Run(fmt.Sprint(at), func(t *testing.T) {
			s, d := startLaunchCheckFixture(t, productionReadyTeamsManifest)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			n := 0
			d.onRequest = func() {
				n++
				if n == at {
					cancel()
				}
			}
			var out, errs strings.Builder
			status := cli.Main(ctx, []string{"doctor", "--launch", "--team", "acme/web", "--yes"}, cli.Streams{
				In: strings.NewReader(""), Out: &out, Err: &errs, Getenv: func(name string) string { return s.env[name] },
			}, s.programs)
			if status != cli.ExitFailure || !strings.Contains(out.String(), "cleaned up") {
				t.Errorf("exit %d\n%s%s", status, out.String(), errs.String())
			}
			d.mu.Lock()
			defer d.mu.Unlock()
			d.expectCleanedUp(2)
		})
	}
}
