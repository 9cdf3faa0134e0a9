package cli_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
)

// fakeClusterOps records the operations on a stopped node.
type fakeClusterOps struct {
	calls []string
	err   error
}

func (o *fakeClusterOps) Init(_ context.Context, cfg configs.Server) (cli.InitResult, error) {
	o.calls = append(o.calls, "init "+cfg.NodeID)
	return cli.InitResult{ID: "c1", Node: cfg.NodeID, Addr: cfg.Cluster.Listen}, o.err
}

func (o *fakeClusterOps) Join(_ context.Context, cfg configs.Server, token string, peers []string) error {
	o.calls = append(o.calls, fmt.Sprintf("join %s %s %v", cfg.NodeID, token, peers))
	return o.err
}

func (o *fakeClusterOps) Recover(_ context.Context, cfg configs.Server, voters []string) error {
	o.calls = append(o.calls, fmt.Sprintf("recover %s %v", cfg.NodeID, voters))
	return o.err
}

func (o *fakeClusterOps) NextKey(configs.Server) ([]byte, error) { return []byte("next\n"), nil }

func (o *fakeClusterOps) InspectSnapshot(r io.Reader) (wire.SnapshotInfo, error) {
	raw, err := io.ReadAll(r)
	if err != nil || string(raw) != "snapshot" {
		return wire.SnapshotInfo{}, errors.Join(err, errors.New("the checksum does not fit"))
	}
	return wire.SnapshotInfo{Cluster: "c1", Version: "v9", Index: 40, Tenants: 2, Size: int64(len(raw))}, nil
}

func startClusterMember(t *testing.T) (*shell, *admintest.Fixture, *admintest.Membership, *fakeClusterOps) {
	membership, o := admintest.NewMembership(), new(fakeClusterOps)
	f := admintest.NewMember(t, nil, membership)
	s := newShell(t, f.URL)
	s.programs.Cluster = o
	return s, f, membership, o
}

const nodeConfig = `node_id: n2
data_dir: /nonexistent/n2
listen: 127.0.0.1:8080
admin: {listen: "127.0.0.1:8081"}
cluster: {name: c, listen: "127.0.0.1:8082", key_file: /nonexistent/key}
`

func TestCommandsForAStoppedNodeDelegateToTheClusterOpsInterface(t *testing.T) {
	t.Parallel()
	s, _, _, o := startClusterMember(t)
	path := s.tempFile("n2.yaml", nodeConfig)
	out := s.mustRun("cluster", "init", "--config", path)
	for _, want := range []string{"cluster c1 was created with node n2 at 127.0.0.1:8082", "bulkhead cluster token",
		"cluster join --config FILE --token TOKEN", "server --config " + path} {
		if !strings.Contains(out, want) {
			t.Errorf("the output of init lacks %q:\n%s", want, out)
		}
	}
	if out := s.mustRun("cluster", "init", "--config", path, "-o", "json"); !strings.Contains(out, `"id": "c1"`) {
		t.Errorf("init json: %s", out)
	}
	s.mustRun("cluster", "join", "--config", path, "--token", "bh1.x", "--peer", "a:1,b:2", "--peer", "c:3")
	s.stdin = "bh1.y\n"
	s.mustRun("cluster", "join", "--config", path, "--token", "-")
	s.mustRun("cluster", "join", "--config", path, "--token-from", s.tempFile("token", "bh1.z\n"))
	s.mustRun("cluster", "recover", "--config", path)
	s.mustRun("cluster", "recover", "--config", path, "--voter", "n2,n3=h:1")
	want := []string{"init n2", "init n2", "join n2 bh1.x [a:1 b:2 c:3]", "join n2 bh1.y []",
		"join n2 bh1.z []", "recover n2 [n2]", "recover n2 [n2 n3=h:1]"}
	if !slices.Equal(o.calls, want) {
		t.Errorf("calls %q", o.calls)
	}
	s.mustFail(cli.ExitUsage, "--config is required", "cluster", "init")
	s.mustFail(cli.ExitUsage, "no such file", "cluster", "init", "--config", "/nonexistent/n.yaml")
	s.mustFail(cli.ExitUsage, "node_id", "cluster", "join", "--token", "x", "--config", s.tempFile("bad.yaml", "listen: x\n"))
	s.mustFail(cli.ExitUsage, "--token is required", "cluster", "join", "--config", path)
	s.mustFail(cli.ExitUsage, "--token and --token-from cannot be used together", "cluster",
		"join", "--config", path, "--token", "a", "--token-from", "b")
	s.mustFail(cli.ExitUsage, "contains whitespace", "cluster", "join", "--config", path, "--token", "a b")
	s.mustFail(cli.ExitUsage,
		"a subcommand is required: drain, init, join", "cluster")
	o.err = errors.New("the node runs")
	s.mustFail(cli.ExitFailure, "the node runs", "cluster", "init", "--config", path)
}

func TestClusterCommandsCallAdminAPI(t *testing.T) {
	t.Parallel()
	s, _, membership, _ := startClusterMember(t)
	if out := s.mustRun("cluster", "token", "--expires-in", "10m"); out != "bh1.pin.t1.secret\n" {
		t.Errorf("token is not alone on its line: %q", out)
	}
	if out := s.mustRun("cluster", "token", "-o", "json"); !strings.Contains(out, `"expires_at"`) {
		t.Errorf("token json: %s", out)
	}
	membership.UpdateStatus(func(st *wire.ClusterStatus) {
		st.Nodes[1].Draining = true
		st.Nodes[2].Alive = false
		st.Nodes[2].LastContactMS = -1
		st.Unassigned = []wire.Unassigned{{Tenant: "acme", Reason: "no node has the label gpu"}}
		st.Nodes[0].Cooldown = []string{"acme/main/tiny"}
	})
	out := s.mustRun("cluster", "status")
	for _, want := range []string{"leader n1, term 3, index 40", "failure tolerance 1",
		"n1.example:8082  leader", "alive, draining", "dead", "never", "2500ms", "TENANT"} {
		if !strings.Contains(out, want) {
			t.Errorf("the output of status lacks %q:\n%s", want, out)
		}
	}
	for _, format := range []string{"table", "json", "yaml", "csv"} {
		if out := s.mustRun("cluster", "status", "-o", format); !strings.Contains(out, "acme/main/tiny") {
			t.Errorf("status as %s does not name the target in cooldown:\n%s", format, out)
		}
	}
	var st wire.ClusterStatus
	if err := json.Unmarshal([]byte(s.mustRun("cluster", "status", "-o", "json")), &st); err != nil ||
		len(st.Nodes) != 3 || st.Unassigned[0].Tenant != "acme" {
		t.Errorf("status json: %+v, %v", st, err)
	}
	membership.Calls()
	if out := s.mustRun("cluster", "transfer", "n1"); out != "LEADER\nn1\n" {
		t.Errorf("transfer: %q", out)
	}
	s.mustRun("cluster", "transfer")
	s.mustRun("cluster", "drain", "n1", "--off")
	s.mustRun("cluster", "remove", "--reason", "test", "n3")
	s.mustRun("cluster", "remove", "--reason", "test", "n3", "--accept-loss")
	if got := membership.Calls(); !slices.Equal(got,
		[]string{"transfer n1", "transfer n2", "draining n1 false", "remove n3", "remove n3 accepting loss"}) {
		t.Errorf("asked %q", got)
	}
	s.mustFail(cli.ExitFailure, "1 live voters", "cluster", "remove", "--reason", "test", "n2")
	s.mustFail(cli.ExitFailure, `no node "n9"`, "cluster", "drain", "n9")
	s.mustFail(cli.ExitUsage, "expected NODE", "cluster", "drain")
	s.mustFail(cli.ExitUsage, "at most one NODE", "cluster", "transfer", "a", "b")
	s.mustFail(cli.ExitUsage, "cannot be used together", "cluster", "drain", "n1", "--off", "--wait")
	s.mustFail(cli.ExitUsage, "--expires-in", "cluster", "token", "--expires-in", "1000h")
	single, _ := startNode(t)
	if out := single.mustRun("cluster", "status"); !strings.Contains(out, "leader n1") || !strings.Contains(out, "alive") {
		t.Errorf("status of a single-node cluster: %s", out)
	}
}

func TestDrainCommandWaitsUntilNodeHasNoTenants(t *testing.T) {
	t.Parallel()
	s, _, membership, _ := startClusterMember(t)
	s.isTerminal = true
	membership.OnStatus(func(st *wire.ClusterStatus) {
		if n := &st.Nodes[1]; n.Draining && n.Tenants > 0 {
			n.Tenants--
		}
	})
	status, out, errs := s.run("cluster", "drain", "n2", "--wait")
	if status != cli.ExitOK || !strings.Contains(out, "n2    alive, draining  0") || !strings.Contains(errs, "2 of 2 tenants moved\n") {
		t.Errorf("drain: exit %d\n%s\n%s", status, out, errs)
	}
	s.isTerminal = false
	s.mustFail(cli.ExitFailure, "2 tenants remain", "cluster", "drain", "n3", "--wait", "--timeout", "50ms")
}

func TestSnapshotIsVerifiedAndConfirmedBeforeRestore(t *testing.T) {
	t.Parallel()
	s, _, membership, _ := startClusterMember(t)
	dir := t.TempDir()
	path := filepath.Join(dir, "backup")
	if out := s.mustRun("cluster", "snapshot", "save", path); !strings.Contains(out, "v9") {
		t.Errorf("save: %s", out)
	}
	s.mustRun("cluster", "snapshot", "inspect", path)
	s.mustFail(cli.ExitFailure, "exists", "cluster", "snapshot", "save", path)
	if status, _, errs := s.run("cluster", "snapshot", "restore", "--reason", "test", path); status != cli.ExitUsage ||
		!strings.Contains(errs, "--yes") {
		t.Errorf("restore without confirmation: exit %d, %s", status, errs)
	}
	if got := membership.Calls(); slices.Contains(got, "restore") || !slices.Contains(got, "drill") {
		t.Errorf("calls before the confirmation: %q", got)
	}
	if out := s.mustRun("cluster", "snapshot", "drill", path); !strings.Contains(out, "It can be restored here") {
		t.Errorf("drill: %s", out)
	}
	s.mustRun("cluster", "snapshot", "restore", "--reason", "test", "--yes", path)
	if got := membership.Calls(); !slices.Contains(got, "restore") {
		t.Errorf("asked %q", got)
	}
	bad := s.tempFile("bad", "snap")
	s.mustFail(cli.ExitFailure, "checksum", "cluster", "snapshot", "inspect", bad)
	s.mustFail(cli.ExitFailure, "checksum", "cluster", "snapshot", "restore", "--reason", "test", bad)
	if got := membership.Calls(); len(got) != 0 {
		t.Errorf("an invalid file was uploaded: %q", got)
	}
	membership.Fail(errors.New("broken"))
	if status, _, _ := s.run("cluster", "snapshot", "save", filepath.Join(dir, "half")); status != cli.ExitFailure {
		t.Errorf("half a snapshot: exit %d", status)
	}
	if files, _ := os.ReadDir(dir); len(files) != 1 {
		t.Errorf("left behind: %v", files)
	}
}

// stubAdmin is an admin port with a configurable readiness and handler.
type stubAdmin struct {
	mu                  sync.Mutex
	seenIdempotencyKeys []string
	ready               bool
	handler             http.HandlerFunc
}

func (u *stubAdmin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/readyz" {
		if !u.ready {
			http.Error(w, "no lease", http.StatusServiceUnavailable)
		}
		return
	}
	u.mu.Lock()
	u.seenIdempotencyKeys = append(u.seenIdempotencyKeys, r.Header.Get(wire.HeaderIdempotencyKey))
	u.mu.Unlock()
	io.Copy(io.Discard, r.Body)
	u.handler(w, r)
}

// idempotencyKeys returns the idempotency key of each request so far.
func (u *stubAdmin) idempotencyKeys() []string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Clone(u.seenIdempotencyKeys)
}

func respondWithProblem(status int, detail string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"status":%d,"detail":%q}`, status, detail)
	}
}

// A node that accepts connections but never responds costs one short probe, and the client then avoids it.
// If no other node is ready, the call fails soon.
func TestCLISkipsUnresponsiveNodeAndUsesTheNextAddress(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0") // The kernel accepts connections that are never read.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	for name, c := range map[string]struct {
		other   *stubAdmin
		wantErr string
	}{
		"another node is ready": {&stubAdmin{ready: true, handler: func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `{}`) }}, ""},
		"no node is ready":      {&stubAdmin{handler: respondWithProblem(503, "no lease")}, "does not respond"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if testing.Short() && c.wantErr != "" {
				t.Skip("waits for the client's timeouts")
			}
			server := httptest.NewServer(c.other)
			defer server.Close()
			api, err := client.New(client.Config{Addrs: []string{"http://" + l.Addr().String(), server.URL}})
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			for n := range 20 {
				_, err := api.Whoami(ctx)
				isExpected := (err == nil) == (c.wantErr == "") && strings.Contains(fmt.Sprint(err), c.wantErr)
				if ctx.Err() != nil || !isExpected {
					t.Fatalf("call %d: %v", n, err)
				}
				if err != nil {
					break
				}
			}
		})
	}
}

// The CLI tries the next address if a node is down, is not ready, or drops the connection. Every retry of a
// write has the same idempotency key.
func TestWriteFailsOverToNextAddress(t *testing.T) {
	t.Parallel()
	revoked := func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `{"id":"key_1"}`) }
	cut := func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	for _, c := range []struct {
		name    string
		first   *stubAdmin // the server at the first address; nil if nothing listens there
		second  *stubAdmin
		want    int
		wantErr string
		asked   [2]int // expected number of requests at each address
	}{
		{"refused", nil, &stubAdmin{ready: true, handler: revoked}, cli.ExitOK, "", [2]int{0, 1}},
		{"no lease", &stubAdmin{handler: respondWithProblem(503, "no lease")},
			&stubAdmin{ready: true, handler: revoked}, cli.ExitOK, "", [2]int{0, 1}},
		{"ready, then not", &stubAdmin{ready: true, handler: respondWithProblem(503, "no leader")},
			&stubAdmin{ready: true, handler: revoked}, cli.ExitOK, "", [2]int{1, 1}},
		{"cut in a write", &stubAdmin{ready: true, handler: cut}, &stubAdmin{ready: true, handler: revoked}, cli.ExitOK, "", [2]int{1, 1}},
		{"unknown outcome", &stubAdmin{ready: true, handler: respondWithProblem(504, "unknown")},
			&stubAdmin{ready: true, handler: revoked}, cli.ExitOK, "", [2]int{1, 1}},
		{"unknown everywhere", &stubAdmin{ready: true, handler: respondWithProblem(504, "unknown")},
			&stubAdmin{ready: true, handler: respondWithProblem(504, "unknown here too")}, cli.ExitFailure, "unknown here too", [2]int{2, 2}},
		{"refused for a reason", &stubAdmin{ready: true, handler: respondWithProblem(404, "no key")},
			&stubAdmin{ready: true, handler: revoked}, cli.ExitFailure, "no key", [2]int{1, 0}},
		{"none ready", &stubAdmin{handler: respondWithProblem(503, "no lease")}, &stubAdmin{handler: respondWithProblem(503, "no lease here")},
			cli.ExitFailure, "no lease here", [2]int{1, 1}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var addrs []string
			for _, u := range []*stubAdmin{c.first, c.second} {
				if u == nil {
					l, err := net.Listen("tcp", "127.0.0.1:0")
					if err != nil {
						t.Fatal(err)
					}
					addrs = append(addrs, l.Addr().String())
					l.Close()
					continue
				}
				server := httptest.NewServer(u)
				defer server.Close()
				addrs = append(addrs, server.URL)
			}
			var out, errs bytes.Buffer
			env := map[string]string{"BULKHEAD_ADDR": strings.Join(addrs, ","), "BULKHEAD_TOKEN": admintest.Token}
			status := cli.Main(t.Context(), []string{"key", "revoke", "key_1"}, cli.Streams{
				In: strings.NewReader(""), Out: &out, Err: &errs, Getenv: func(name string) string { return env[name] },
			}, cli.Programs{})
			if status != c.want || !strings.Contains(errs.String(), c.wantErr) {
				t.Errorf("exit %d: %s", status, &errs)
			}
			ids := map[string]bool{}
			for i, u := range []*stubAdmin{c.first, c.second} {
				if u == nil {
					continue
				}
				ops := u.idempotencyKeys()
				if len(ops) != c.asked[i] {
					t.Errorf("address %d received %d requests, want %d", i, len(ops), c.asked[i])
				}
				for _, id := range ops {
					ids[id] = true
				}
			}
			if len(ids) != 1 || ids[""] {
				t.Errorf("one write used %d idempotency keys: %v", len(ids), ids)
			}
		})
	}
}

func TestDevCommandAcceptsOneOrThreeNodes(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	var got cli.DevOptions
	s.programs.Dev = func(_ context.Context, o cli.DevOptions) error { got = o; return nil }
	s.mustRun("dev", "--nodes", "3", "--data", t.TempDir())
	if got.Nodes != 3 {
		t.Errorf("%+v", got)
	}
	s.mustFail(cli.ExitUsage, "expected 1 or 3", "dev", "--nodes", "2")
}
