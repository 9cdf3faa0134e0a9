package cli_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

const acmeManifest = `kind: Tenant
metadata: {name: acme}
spec: {owner: owner@acme.example, cost_center: CC-1, limits: {concurrency: 64}}
---
kind: Project
metadata: {name: web, tenant: acme}
spec: {environments: {prod: {models: [fast]}}}
---
kind: ServiceAccount
metadata: {name: bot, tenant: acme, project: web}
spec: {owner: dev@acme.example}
---
kind: Provider
metadata: {name: main, tenant: acme}
spec:
  adapter: openai
  base_url: https://upstream.example/v1
  credential: {env: UPSTREAM_KEY}
---
kind: Route
metadata: {name: fast, tenant: acme}
spec: {targets: [{provider: main, model: tiny}]}
`

// shell runs CLI commands in the test process, with its own environment and standard input.
type shell struct {
	t          *testing.T
	env        map[string]string
	stdin      string
	isTerminal bool
	programs   cli.Programs
}

func (s *shell) run(args ...string) (status int, out, errs string) {
	s.t.Helper()
	var o, e bytes.Buffer
	status = cli.Main(s.t.Context(), args, cli.Streams{
		In: strings.NewReader(s.stdin), Out: &o, Err: &e, Progress: s.isTerminal,
		Getenv: func(name string) string { return s.env[name] },
	}, s.programs)
	return status, o.String(), e.String()
}

// mustRun runs a command that must succeed without writing to standard error, and returns its output.
func (s *shell) mustRun(args ...string) string {
	s.t.Helper()
	status, out, errs := s.run(args...)
	if status != cli.ExitOK || strings.TrimSuffix(errs, "bulkhead: no results\n") != "" {
		s.t.Fatalf("bulkhead %s: exit %d\n%s", strings.Join(args, " "), status, errs)
	}
	return out
}

// mustFail runs a command that must exit with status and print an error that contains want.
func (s *shell) mustFail(status int, want string, args ...string) {
	s.t.Helper()
	got, out, errs := s.run(args...)
	if got != status || !strings.HasPrefix(errs, "bulkhead: ") || !strings.Contains(errs, want) || out != "" {
		s.t.Errorf("bulkhead %s: exit %d, want %d with error %q\nout: %s\nerr: %s", strings.Join(args, " "), got, status, want, out, errs)
	}
}

// newShell returns a shell whose environment points to the admin API at addr.
func newShell(t *testing.T, addr string) *shell {
	return &shell{t: t, env: map[string]string{"BULKHEAD_ADDR": addr, "BULKHEAD_TOKEN": admintest.Token, "UPSTREAM_KEY": "sk-canary"}}
}

// startNode starts an in-memory node and returns a shell that is connected to it.
func startNode(t *testing.T) (*shell, *admintest.Fixture) {
	f := admintest.New(t, nil)
	return newShell(t, f.URL), f
}

// tempFile writes text to a new temporary file with the given base name, and returns its path.
func (s *shell) tempFile(name, text string) string {
	s.t.Helper()
	path := filepath.Join(s.t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
	return path
}

func TestObjectsCanBeAppliedListedAndDeleted(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	path := s.tempFile("acme.yaml", acmeManifest)
	const plan = "+ Tenant acme\n+ Provider acme/main\n+ Route acme/fast\n+ Project acme/web\n+ ServiceAccount acme/web/bot\n"
	out := s.mustRun("apply", "-f", path, "--dry-run")
	if out != plan+"5 created, 0 updated, 0 pruned, 0 unchanged (dry run: nothing was applied)\n" {
		t.Errorf("dry run:\n%s", out)
	}
	if out := s.mustRun("apply", "-f", path); out != plan+"5 created, 0 updated, 0 pruned, 0 unchanged\n" {
		t.Errorf("apply:\n%s", out)
	}
	if out := s.mustRun("apply", "-f", path); out != "0 created, 0 updated, 0 pruned, 5 unchanged\n" {
		t.Errorf("apply again:\n%s", out)
	}
	o, _, _ := f.Cluster.State().View().Object(manifest.Ref{Kind: manifest.KindProvider, Tenant: "acme", Name: "main"})
	plain, err := f.Box.Open(seal.CredentialContext("acme", "main"), o.Spec.(*manifest.Provider).Credential.Sealed)
	if err != nil || string(plain) != "sk-canary" {
		t.Errorf("credential in the state: %q, %v", plain, err)
	}
	out = s.mustRun("get", "tenants")
	if out != "KIND    TENANT  PROJECT  NAME  SUMMARY\nTenant  -       -        acme  standard, owner@acme.example\n" {
		t.Errorf("get table:\n%s", out)
	}
	var doc struct {
		Kind     string
		Metadata map[string]string
		Spec     map[string]any
	}
	if err := json.Unmarshal([]byte(s.mustRun("get", "route", "fast", "--tenant", "acme", "-o", "json")), &doc); err != nil ||
		doc.Metadata["tenant"] != "acme" || doc.Spec["targets"] == nil {
		t.Errorf("get json: %+v, %v", doc, err)
	}
	all := s.mustRun("get", "all", "-o", "yaml")
	if back, err := documents.Objects("all", strings.NewReader(all)); err != nil || len(back) != 5 || strings.Contains(all, "sk-canary") {
		t.Errorf("the output of get -o yaml cannot be parsed: %v\n%s", err, all)
	}
	s.stdin = all
	if out := s.mustRun("apply", "-f", "-"); !strings.Contains(out, "0 created, 0 updated, 0 pruned, 5 unchanged") {
		t.Errorf("reapplying the output of get -o yaml without a credential:\n%s", out)
	}
	s.stdin = strings.Replace(all, "upstream.example", "elsewhere.example", 1)
	s.mustRun("apply", "-f", "-")
	o, _, _ = f.Cluster.State().View().Object(o.Ref)
	if o.Spec.(*manifest.Provider).BaseURL != "https://elsewhere.example/v1" || o.Spec.(*manifest.Provider).Credential != nil {
		t.Errorf("the credential was kept after the provider's address changed: %+v", o.Spec.(*manifest.Provider))
	}
	s.mustFail(cli.ExitFailure, "Project acme/web", "delete", "Route", "fast", "--tenant", "acme")
	s.mustFail(cli.ExitFailure, `Route "nope" was not found`, "get", "route", "nope")
	s.mustRun("delete", "ServiceAccount", "bot", "--tenant", "acme", "--project", "web")
	s.mustFail(cli.ExitFailure, "ServiceAccount acme/web/bot was not found", "delete", "ServiceAccount", "bot", "--tenant", "acme", "--project", "web")
	s.stdin = strings.Split(acmeManifest, "---")[0]
	out = s.mustRun("apply", "-f", "-", "--prune", "--yes", "-o", "csv")
	if out != "action,kind,tenant,project,name\n"+
		"pruned,Provider,acme,,main\npruned,Route,acme,,fast\npruned,Project,acme,,web\nunchanged,Tenant,,,acme\n" {
		t.Errorf("prune:\n%s", out)
	}
}

func TestApplyErrorsNameFileAndLine(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	tests := []struct {
		name, from, to string
		want           string
	}{
		{"unknown field", "cost_center: CC-1,", "cost_center: CC-1, onwer: x,",
			"acme.yaml:3: spec.onwer: unknown field; did you mean owner?\n     2 | metadata: {name: acme}\n>    3 | spec:"},
		{"dangling", "provider: main", "provider: other",
			`acme.yaml:22: spec.targets[0].provider: no provider "other" belongs to tenant "acme" or to the platform`},
		{"unrouted", "models: [fast]", "models: [slow]",
			`acme.yaml:7: spec.environments.prod.models[0]: no route "slow" belongs to tenant "acme" or to the platform`},
		{"unset", "env: UPSTREAM_KEY", "env: UNSET_KEY",
			"acme.yaml:18: spec.credential: environment variable UNSET_KEY is empty or not set"},
		{"no file", "env: UPSTREAM_KEY", "file: /nonexistent/key",
			"acme.yaml:18: spec.credential: open /nonexistent/key: no such file or directory"},
		{"weak secret", "---\n",
			"---\nkind: AlertRule\nmetadata: {name: w}\n" +
				"spec: {format: webhook, url: \"https://a.example\", credential: {env: UPSTREAM_KEY}}\n---\n",
			"UPSTREAM_KEY is not a Standard Webhooks secret"},
	}
	for _, tt := range tests {
		path := s.tempFile("acme.yaml", strings.Replace(acmeManifest, tt.from, tt.to, 1))
		s.mustFail(cli.ExitFailure, tt.want, "apply", "-f", path)
	}
	good := s.tempFile("a.yaml", acmeManifest)
	s.mustFail(cli.ExitFailure, "Tenant acme is already defined in another file", "apply",
		"-f", good, "-f", s.tempFile("b.yaml", acmeManifest))
	s.mustFail(cli.ExitFailure, "no such file", "apply", "-f", "/nonexistent/x.yaml")
	s.mustFail(cli.ExitFailure, "no document", "apply", "-f", s.tempFile("c.yaml", "# nothing\n"))
	if f.Cluster.State().Index() != 0 {
		t.Error("a rejected file changed the state")
	}
}

func TestKeyCanBeCreatedRotatedAndRevoked(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", acmeManifest))
	create := []string{"key", "create", "--tenant", "acme", "--project", "web", "--env", "prod", "--service-account", "bot", "-o", "json"}
	out := s.mustRun(create...)
	var k map[string]string
	if err := json.Unmarshal([]byte(out), &k); err != nil || len(k) != 2 || !strings.HasPrefix(k["key"], "bh_") || k["id"] == "" {
		t.Fatalf("key create: %s", out)
	}
	var next map[string]string
	if err := json.Unmarshal([]byte(s.mustRun("key", "rotate", k["id"], "-o", "json")), &next); err != nil || next["id"] == k["id"] {
		t.Errorf("rotate: %v %v", next, err)
	}
	if out := s.mustRun("key", "revoke", k["id"]); !strings.Contains(out, k["id"]) {
		t.Errorf("revoke: %s", out)
	}
	if old, _ := f.Cluster.State().View().Key(bulkhead.KeyID(k["id"])); old.RevokedAt == 0 {
		t.Error("revoked key lives")
	}
	list := s.mustRun("key", "list", "--tenant", "acme")
	if strings.Count(list, "\n") != 3 || strings.Contains(list, k["key"]) || strings.Contains(list, next["key"]) {
		t.Errorf("list:\n%s", list)
	}
	s.mustFail(cli.ExitFailure, `no environment "dev"`, "key", "create", "--tenant",
		"acme", "--project", "web", "--env", "dev", "--service-account", "bot")
	s.mustFail(cli.ExitFailure, `API key "key_none" was not found`, "key", "revoke", "key_none")
}

func TestRequestAppearsInUsageReportAndLogs(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", acmeManifest))
	var k map[string]string
	if err := json.Unmarshal([]byte(s.mustRun("key", "create", "--tenant", "acme", "--project", "web",
		"--env", "prod", "--service-account", "bot", "-o", "json")), &k); err != nil {
		t.Fatal(err)
	}
	request, today := bulkhead.RequestID("req_"+strings.Repeat("a", 32)), time.Now().UTC().Format(time.DateOnly)
	f.CommitReceipts(t, receipt.Receipt{
		Tenant: "acme", Request: request, Attempt: 1, Final: true, Outcome: bulkhead.Served, Status: 200,
		StartedAt: 1_700_000_000_000, SettledAt: 1_700_000_000_100, Day: today, Project: "web", Env: "prod", Account: "bot",
		Key: bulkhead.KeyID(k["id"]), KeyOwner: "dev@acme.example", User: "=cmd|' /C calc'!A0", Endpoint: "chat/completions", Model: "fast",
		Provider: "main", UpstreamModel: "tiny", Usage: bulkhead.Usage{Input: 10, Output: 5},
		Cost: 1_250_000_000_000, Currency: "USD", PriceBook: "default@1", LatencyMS: 100,
	})
	var rows []map[string]any
	if err := json.Unmarshal([]byte(s.mustRun("usage", "report", "--by", "tenant,project,env,key,model,day",
		"--from", today, "--to", today, "-o", "json")), &rows); err != nil {
		t.Fatal(err)
	}
	want := map[string]any{
		"tenant": "acme", "project": "web", "env": "prod", "key": k["id"], "model": "fast", "day": today,
		"requests": 1.0, "served": 1.0, "failed": 0.0, "timed_out": 0.0, "cancelled": 0.0, "refused_limit": 0.0, "refused_policy": 0.0,
		"input_tokens": 10.0, "output_tokens": 5.0, "cost": "1.25",
	}
	for name, v := range want {
		if len(rows) != 1 || rows[0][name] != v {
			t.Errorf("usage %s: %v, want %v", name, rows, v)
		}
	}
	if out := s.mustRun("usage", "report", "--to", "2024-01-01", "-o", "json"); out != "[]\n" {
		t.Errorf("no usage: %s", out)
	}
	if out := s.mustRun("usage", "report", "--to", "2024-01-01"); !strings.HasPrefix(out, "TENANT  REQUESTS  SERVED") ||
		strings.Count(out, "\n") != 1 {
		t.Errorf("no usage, table: %q", out)
	}
	if out := s.mustRun("usage", "export"); !strings.HasPrefix(out, "tenant,project,env,service_account,key,model,day,profile,") ||
		strings.Count(out, "\n") != 2 {
		t.Errorf("export:\n%s", out)
	}
	for _, bad := range [][]string{{"--by", "color"}, {"--by", "day,day"},
		{"--from", "2023-13-01"}, {"--from", "2023-02-01", "--to", "2023-01-01"}} {
		s.mustFail(cli.ExitUsage, "", append([]string{"usage", "report"}, bad...)...)
	}
	line := s.mustRun("logs", "--tenant", "acme", "--request", string(request), "-o", "json")
	if strings.Count(line, "\n") != 1 || !strings.Contains(line, `"cost":"1.25"`) {
		t.Errorf("logs: %s", line)
	}
	if out := s.mustRun("logs", "--tenant", "acme", "-o", "csv"); !strings.Contains(out, ",'=cmd|' /C calc'!A0,") {
		t.Errorf("a formula in CSV:\n%s", out)
	}
	if out := s.mustRun("logs", "--tenant", "acme"); !strings.HasPrefix(out, "STARTED AT") || strings.Count(out, "\n") != 2 {
		t.Errorf("logs table:\n%s", out)
	}
	f.Workers.SetTruncate(true)
	if status, _, errs := s.run("logs", "--tenant", "acme", "-o", "json"); status != cli.ExitFailure || errs == "" {
		t.Errorf("truncated log: exit %d %s", status, errs)
	}
	s.mustFail(cli.ExitUsage, "--project requires --tenant", "logs", "--project", "web")
	if out := s.mustRun("tenant", "suspend", "acme", "-o", "yaml"); out != "tenant: acme\nsuspended: true\n" {
		t.Errorf("suspend: %s", out)
	}
	s.mustRun("tenant", "resume", "acme")
	s.mustFail(cli.ExitFailure, "ghost", "tenant", "suspend", "ghost")
}

func TestPluginCanBeAddedListedAndRemoved(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	path := s.tempFile("plugin", "\x7fELF"+strings.Repeat("x", 300_000))
	if out := s.mustRun("plugin", "add", "special", path); !strings.Contains(out, "300004") {
		t.Errorf("add: %s", out)
	}
	s.isTerminal = true
	if _, _, errs := s.run("plugin", "add", "special", path); !strings.Contains(errs,
		"[========================================] 100 %\n") {
		t.Errorf("no progress bar on a terminal: %q", errs)
	}
	s.isTerminal = false
	if out := s.mustRun("plugin", "list", "-o", "json"); !strings.Contains(out, `"name": "special"`) {
		t.Errorf("list: %s", out)
	}
	s.mustFail(cli.ExitFailure, "not a Linux executable", "plugin", "add", "x", s.tempFile("script", "#!/bin/sh\n"))
	large := s.tempFile("large", strings.Repeat("no binary", 2<<20)) // larger than the socket buffers
	s.mustFail(cli.ExitFailure, "not a Linux executable", "plugin", "add", "x", large)
	s.mustFail(cli.ExitFailure, "use 1 to 63", "plugin", "add", "Bad Name", large)
	s.mustFail(cli.ExitFailure, "no such file", "plugin", "add", "x", "/nonexistent/plugin")
	s.mustFail(cli.ExitFailure, "is not a regular file", "plugin", "add", "x", t.TempDir())
	s.mustRun("plugin", "remove", "special")
	s.mustFail(cli.ExitFailure, "Plugin special was not found", "plugin", "remove", "special")
}

func TestAddressAndTokenComeFromFlagsOrEnvironment(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	dead := "http://" + l.Addr().String()
	l.Close()
	s.env["BULKHEAD_ADDR"] = dead + " , " + strings.TrimPrefix(f.URL, "http://") + "/"
	s.mustRun("get", "all")
	s.mustFail(cli.ExitFailure, "nothing is listening at "+dead+"; is the node running? Set BULKHEAD_ADDR or --addr",
		"get", "all", "--addr", dead)
	f.Cluster.SetDown(&bulkhead.Error{Kind: bulkhead.Unavailable, Code: "x", Message: "The cluster cannot take changes now."})
	s.mustFail(cli.ExitFailure, "The cluster cannot take changes now.", "plugin", "remove", "x", "--addr", f.URL+","+f.URL)
	f.Cluster.SetDown(nil)
	token := s.tempFile("token", admintest.Token+"\n")
	s.env["BULKHEAD_TOKEN"] = "wrong"
	s.mustFail(cli.ExitFailure, f.URL+" refused the admin token (see BULKHEAD_TOKEN and --token-file)", "get", "all")
	s.mustRun("get", "all", "--token-file", token)
	if err := os.Chmod(token, 0o644); err != nil {
		t.Fatal(err)
	}
	s.mustFail(cli.ExitFailure, "mode 0644", "get", "all", "--token-file", token)
	delete(s.env, "BULKHEAD_TOKEN")
	s.mustFail(cli.ExitUsage, "no admin token", "get", "all")
	for _, bad := range []string{"ftp://x", "http://", "http://u:p@h", "http://h/admin", ","} {
		s.mustFail(cli.ExitUsage, "address", "get", "all", "--addr", bad)
	}
}

// The token must not follow a redirect. An address that is not an admin port gets a clear, sanitized error.
func TestCLIRejectsRedirectsAndServersThatAreNotTheAdminAPI(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	thief := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the redirect was followed") }))
	defer thief.Close()
	lure := httptest.NewServer(http.RedirectHandler(thief.URL, http.StatusTemporaryRedirect))
	defer lure.Close()
	s.mustFail(cli.ExitFailure, "is this the admin port?", "get", "all", "--addr", lure.URL)
	data := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusUnauthorized)
		io.WriteString(w, `{"error":{"message":"The API key is missing or not valid."}}`)
	}))
	defer data.Close()
	s.mustFail(cli.ExitFailure, "401 Unauthorized; is this the admin port?", "get", "all", "--addr", data.URL)
	hostile := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(400)
		io.WriteString(w, `{"detail": "\u001b[2Jgone"}`)
	}))
	defer hostile.Close()
	if _, _, errs := s.run("get", "all", "--addr", hostile.URL); strings.Contains(errs, "\x1b") {
		t.Errorf("terminal control in %q", errs)
	}
}

// The node at the first address creates the key and drops the connection. The retry must not apply it again.
func TestRetriedKeyCreateMakesOneKey(t *testing.T) {
	t.Parallel()
	s, f := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", acmeManifest))
	broken := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Body = io.NopCloser(r.Body)
		f.API.ServeHTTP(httptest.NewRecorder(), r)
		panic(http.ErrAbortHandler)
	}))
	defer broken.Close()
	s.env["BULKHEAD_ADDR"] = broken.URL + "," + f.URL
	s.mustFail(cli.ExitFailure, "revoke it and create another", "key", "create", "--tenant",
		"acme", "--project", "web", "--env", "prod", "--service-account", "bot")
	if n := len(f.Cluster.State().View().Keys("acme")); n != 1 {
		t.Errorf("one command created %d keys", n)
	}
}

func TestServerDevAndDoctorCommandsCallTheInjectedFunctions(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	var got []any
	s.programs = cli.Programs{
		Version: "v1.2.3",
		Server:  func(_ context.Context, cfg configs.Server) error { got = append(got, cfg.NodeID); return nil },
		Dev: func(_ context.Context, o cli.DevOptions) error {
			got = append(got, filepath.Base(o.Data), filepath.IsAbs(o.Data), o.Listen, o.AdminListen)
			return nil
		},
		Doctor: func(_ context.Context, o cli.DoctorOptions) error {
			got = append(got, o.Output)
			return errors.New("layer uid is missing")
		},
		Spawner: func() int { return 7 },
	}
	s.mustRun("server", "--config", s.tempFile("n.yaml", "node_id: n1\nallow_plain: true\n"))
	s.mustRun("dev", "--listen", "127.0.0.1:1")
	s.mustFail(cli.ExitFailure, "layer uid is missing", "doctor", "-o", "json")
	want := []any{"n1", ".bulkhead", true, "127.0.0.1:1", "127.0.0.1:8081", "json"}
	for i := range want {
		if len(got) != len(want) || got[i] != want[i] {
			t.Fatalf("programs got %v, want %v", got, want)
		}
	}
	if status, _, _ := s.run("spawner", "--anything", "probe"); status != 7 {
		t.Errorf("spawner: exit %d, want the spawner's status 7", status)
	}
	if out := s.mustRun("version"); !strings.Contains(out, "v1.2.3") {
		t.Errorf("version: %s", out)
	}
	if out := s.mustRun("version", "-o", "json"); !strings.Contains(out, `"version": "v1.2.3"`) {
		t.Errorf("version: %s", out)
	}
	s.mustFail(cli.ExitUsage,
		"n.yaml:2: listne: unknown field; did you mean listen?\n     1 | node_id: n1\n>    2 | listne: x\n         ^",
		"server", "--config", s.tempFile("n.yaml", "node_id: n1\nlistne: x\n"))
	s.mustFail(cli.ExitUsage, "no such file", "server", "--config", "/nonexistent/n.yaml")
	s.mustFail(cli.ExitUsage, "--config is required", "server")
	s.mustFail(cli.ExitUsage, "is not supported by this command", "doctor", "-o", "csv")
}

func TestInvalidCommandLinesExitWithUsageError(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	for want, args := range map[string][]string{
		`unknown command "frobnicate"`:                  {"frobnicate"},
		`unknown flag: --color`:                         {"get", "all", "--color"},
		`unknown format "xml"; use table`:               {"get", "all", "-o", "xml"},
		`expected KIND [NAME]`:                          {"get"},
		`unknown kind "planet"; use one of all,`:        {"get", "planet"},
		`expected KIND NAME`:                            {"delete", "Route"},
		`KIND cannot be all`:                            {"delete", "all", "x"},
		`a subcommand is required: create, get, import`: {"key"},
		`unknown command "burn"`:                        {"key", "burn"},
		`expected ID`:                                   {"key", "revoke"},
		`--file is required`:                            {"apply"},
		`expected NAME PATH`:                            {"plugin", "add", "x"},
		`--limit: expected a positive number`:           {"logs", "--tenant", "acme", "--limit", "0"},
		`invalid argument`:                              {"logs", "--tenant", "acme", "--limit", "x"},
	} {
		s.mustFail(cli.ExitUsage, want, args...)
	}
	if status, out, _ := s.run("--help"); status != cli.ExitOK || !strings.Contains(out, "apply") || strings.Contains(out, "spawner") {
		t.Errorf("help: exit %d\n%s", status, out)
	}
}
