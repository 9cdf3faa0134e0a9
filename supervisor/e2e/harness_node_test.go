package e2e_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// node binds a testbed.Node to a test. Its unexported methods fail the test instead of returning
// an error.
type node struct {
	*testbed.Node
	t     testing.TB
	leaks *leakTracker
}

// leakTracker holds the data that the cleanup of a node needs to detect leaked resources.
type leakTracker struct {
	mu            sync.Mutex
	processes     []testbed.ProcessInfo // every descendant of the node that the test has observed
	nodeWasKilled bool                  // the node was killed at least once, so temporary files may remain
}

// startDevNode starts `bulkhead dev` on free ports.
func startDevNode(t testing.TB) *node {
	t.Helper()
	n := newNode(t)
	n.ConfigureDev()
	n.start()
	return n
}

// sharedNode is a `bulkhead dev` that is started on first use and stopped by TestMain.
var sharedNode struct {
	once    sync.Once
	node    *testbed.Node
	err     error
	tenants atomic.Int64 // number of tenant names that sharedDevNode has returned
}

// sharedDevNode returns a view of a `bulkhead dev` that many tests use at once, and a tenant name that
// is unique to this call. The test must not stop the node or depend on the state of other tenants.
func sharedDevNode(t testing.TB) (n *node, tenant string) {
	t.Helper()
	sharedNode.once.Do(func() { sharedNode.node, sharedNode.err = startSharedNode() })
	requireNoError(t, sharedNode.err)

	view := *sharedNode.node // Copy the node, so that each test can set its own environment variables for the CLI.
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("log of the shared node:\n%s", view.LogTail())
		}
	})
	return &node{Node: &view, t: t, leaks: &leakTracker{}}, fmt.Sprint("tenant-", sharedNode.tenants.Add(1))
}

func startSharedNode() (*testbed.Node, error) {
	dir, err := os.MkdirTemp("", "e2e-")
	if err != nil {
		return nil, err
	}
	n, err := testbed.NewNode(programPath("bulkhead"), dir)
	if err != nil {
		return nil, err
	}
	n.ConfigureDev()
	return n, n.Serve()
}

// stopSharedNode stops the shared node, if any test has used it, and removes its files.
func stopSharedNode() {
	if n := sharedNode.node; n != nil {
		n.Stop(syscall.SIGTERM, testbed.Timeout)
		os.RemoveAll(n.Dir)
	}
}

// startServer starts `bulkhead server` on free ports. config holds additional sections of the
// configuration file.
func startServer(t testing.TB, config string) *node {
	t.Helper()
	n := newNode(t)
	n.configure(config)
	n.start()
	return n
}

// newNode returns a node that is neither configured nor started. When the test ends, the node is
// stopped, checked for leaks and removed.
func newNode(t testing.TB) *node {
	t.Helper()
	// t.TempDir includes the test name, which would make Unix socket paths too long.
	dir, err := os.MkdirTemp("", "e2e-")
	requireNoError(t, err)
	base, err := testbed.NewNode(programPath("bulkhead"), dir)
	requireNoError(t, err)

	n := &node{Node: base, t: t, leaks: &leakTracker{}}
	t.Cleanup(n.close)
	return n
}

// newClientOnlyNode returns a node that only sends inference requests to url, such as a load balancer.
func newClientOnlyNode(t testing.TB, url string) *node {
	return &node{Node: &testbed.Node{URL: url}, t: t}
}

// forSubtest returns a view of the node that reports failures to t.
func (n *node) forSubtest(t testing.TB) *node {
	return &node{Node: n.Node, t: t, leaks: n.leaks}
}

// withoutCredentials returns a view of the node whose CLI uses adminURL and has no admin token.
func (n *node) withoutCredentials(adminURL string) *node {
	return &node{Node: &testbed.Node{Program: n.Program, Dir: n.Dir, DataDir: n.DataDir, AdminURL: adminURL}, t: n.t}
}

// configure writes the configuration of a single server with the additional sections in config.
func (n *node) configure(config string) {
	n.t.Helper()
	keyFile := filepath.Join(n.Dir, "cluster.key")
	writeFile(n.t, keyFile, "8f1c0b6d2e7a4953c1d8e6f0a2b4c7d95e3f1a7b9c0d2e4f6a8b1c3d5e7f9012\n")
	requireNoError(n.t, n.ConfigureServer(testbed.ServerConfig{ID: "node-1", KeyFile: keyFile, Extra: debugLogConfig + config}))
}

const debugLogConfig = "log: {level: debug}\n"

// start starts the node and waits until it is ready.
func (n *node) start() {
	n.t.Helper()
	requireNoError(n.t, n.Serve())
}

// stop shuts the node down gracefully and waits for it to exit.
func (n *node) stop() { n.stopWith(syscall.SIGTERM) }

// kill sends SIGKILL to the supervisor and waits for it to exit.
func (n *node) kill() {
	n.leaks.nodeWasKilled = true
	n.stopWith(syscall.SIGKILL)
}

func (n *node) stopWith(signal syscall.Signal) {
	n.t.Helper()
	if !n.Running() {
		return
	}
	n.trackProcesses(n.Process.Pid)
	if err := n.Stop(signal, testbed.Timeout); err != nil {
		n.t.Error(err)
	}
}

// trackProcesses records pid and its descendants for the leak check, and returns them.
func (n *node) trackProcesses(pid int) []testbed.ProcessInfo {
	tree := testbed.ProcessTree(pid)
	n.leaks.mu.Lock()
	defer n.leaks.mu.Unlock()
	n.leaks.processes = append(n.leaks.processes, tree...)
	return tree
}

func (n *node) close() {
	n.stop()
	n.checkNoLeakedResources()
	if n.t.Failed() {
		n.t.Logf("node log:\n%s", n.LogTail())
	}
	requireNoError(n.t, os.RemoveAll(n.Dir))
}

// checkNoLeakedResources fails the test if a process, mount or temporary file has outlived the node.
func (n *node) checkNoLeakedResources() {
	n.t.Helper()
	eventually(n.t, "every process of the node has exited", func() error {
		for _, p := range n.leaks.processes {
			if p.Alive() {
				return fmt.Errorf("process %d is alive: %q", p.PID, testbed.ProcessTitle(p.PID))
			}
		}
		return nil
	})

	mounts, err := os.ReadFile("/proc/self/mountinfo")
	requireNoError(n.t, err)
	if bytes.Contains(mounts, []byte(n.Dir)) {
		n.t.Errorf("leaked a mount below %s", n.Dir)
	}
	if leaked, _ := filepath.Glob(filepath.Join(n.TempDir, "*")); len(leaked) > 0 && !n.leaks.nodeWasKilled {
		n.t.Errorf("leaked temporary files: %v", leaked)
	}
}

// findProcesses returns the PIDs of the node's processes whose command line equals title.
func (n *node) findProcesses(title string) []int {
	var pids []int
	for _, p := range n.trackProcesses(n.Process.Pid) {
		if testbed.ProcessTitle(p.PID) == title {
			pids = append(pids, p.PID)
		}
	}
	return pids
}

// requireSingleProcess is like findProcesses, but fails the test unless there is exactly one match.
func (n *node) requireSingleProcess(title string) int {
	n.t.Helper()
	pids := n.findProcesses(title)
	if len(pids) != 1 {
		n.t.Fatalf("found %d processes %q, want 1", len(pids), title)
	}
	return pids[0]
}

// signalAll sends a signal to the supervisor and all its descendants.
func (n *node) signalAll(signal syscall.Signal) {
	tree := n.trackProcesses(n.Process.Pid)
	if signal == syscall.SIGCONT {
		slices.Reverse(tree) // Resume children first, so that no parent finds them stopped.
	}
	for _, p := range tree {
		syscall.Kill(p.PID, signal)
	}
}

// killProcess sends SIGKILL to pid and waits until its parent has reaped it. Until then, its
// listening sockets may still accept connections.
func killProcess(t testing.TB, pid int) {
	t.Helper()
	before, err := testbed.ReadProcess(pid)
	requireNoError(t, err)
	requireNoError(t, syscall.Kill(pid, syscall.SIGKILL))
	testbed.Eventually(t, "the killed process to be reaped", func() bool {
		now, err := testbed.ReadProcess(pid)
		return err != nil || now.StartTime != before.StartTime
	})
}

// CLI returns a client for the node. It always uses the build under test, even if the node runs
// another program.
func (n *node) CLI() testbed.CLI {
	cli := n.Node.CLI()
	cli.Program = programPath("bulkhead")
	return cli
}

// run runs the CLI against the node. A non-zero exit status does not fail the test.
func (n *node) run(stdin string, args ...string) testbed.CommandResult {
	n.t.Helper()
	result, err := n.CLI().Exec(stdin, args...)
	requireNoError(n.t, err)
	return result
}

// mustRun runs the CLI against the node, requires exit status 0 and returns the standard output.
func (n *node) mustRun(stdin string, args ...string) string {
	n.t.Helper()
	out, err := n.CLI().Run(stdin, args...)
	requireNoError(n.t, err)
	return out
}

// expectFailure runs the CLI against the node, and requires the exit status and an error message that
// contains wantError.
func (n *node) expectFailure(wantExitCode int, wantError string, args ...string) {
	n.t.Helper()
	result := n.run("", args...)
	if result.ExitCode != wantExitCode || !strings.Contains(result.Stderr, wantError) {
		n.t.Errorf("bulkhead %s: want exit status %d and %q, got %+v", strings.Join(args, " "), wantExitCode, wantError, result)
	}
}

// apply formats manifests like fmt.Sprintf and applies them.
func (n *node) apply(format string, args ...any) {
	n.t.Helper()
	requireNoError(n.t, n.CLI().Apply(fmt.Sprintf(format, args...)))
}

// createKey creates an API key for the service account "bot" of the project "app".
func (n *node) createKey(tenant, env string, flags ...string) testbed.APIKey {
	n.t.Helper()
	key, err := n.CLI().CreateKey(tenant, env, flags...)
	requireNoError(n.t, err)
	return key
}

// createTenant creates a tenant as described by testbed.Tenant and returns a key for its "prod"
// environment. limits is a YAML mapping such as "{concurrency: 1}". Unless upstream is nil, the
// tenant gets the provider "up" and the route "model".
func (n *node) createTenant(name, limits string, upstream *testbed.Upstream) testbed.APIKey {
	n.t.Helper()
	manifests := testbed.Tenant{Name: name, Limits: limits}.Manifests()
	if upstream != nil {
		manifests += "---\n" + providerManifests(name, "up", upstream, "")
	}
	n.apply("%s", manifests)
	return n.createKey(name, "prod")
}

// addProvider adds a provider with the openai adapter and a route of the same name. The route of
// the provider "up" is named "model". extraSpec is appended to the provider's spec and starts
// with a comma.
func (n *node) addProvider(tenant, name string, upstream *testbed.Upstream, extraSpec string) {
	n.t.Helper()
	n.apply("%s", providerManifests(tenant, name, upstream, extraSpec))
}

func providerManifests(tenant, name string, upstream *testbed.Upstream, extraSpec string) string {
	route := name
	if name == "up" {
		route = "model"
	}
	return testbed.Provider{
		Tenant: tenant, Name: name, URL: upstream.URL, ExtraSpec: extraSpec, Route: route, Model: "upstream-model",
	}.Manifests()
}

// usageReport returns the rows of `usage report --by groupBy`.
func (n *node) usageReport(groupBy string, flags ...string) []testbed.UsageRow {
	n.t.Helper()
	rows, err := n.CLI().UsageReport(groupBy, flags...)
	requireNoError(n.t, err)
	return rows
}

// waitForUsage waits until the ledger holds exactly the given number of requests for the tenant,
// and returns the tenant's totals.
func (n *node) waitForUsage(tenant string, requests int64) testbed.UsageRow {
	n.t.Helper()
	var row testbed.UsageRow
	eventually(n.t, fmt.Sprintf("the ledger has %d requests of %s", requests, tenant), func() error {
		row = testbed.UsageRow{Tenant: tenant}
		if rows := n.usageReport("tenant", "--tenant", tenant); len(rows) > 0 {
			row = rows[len(rows)-1]
		}
		if row.Requests != requests {
			return fmt.Errorf("the ledger has %+v", row)
		}
		return nil
	})
	return row
}

// requestLog returns the tenant's entire request log.
func (n *node) requestLog(tenant string) []testbed.LogRecord {
	n.t.Helper()
	records, err := n.CLI().RequestLog(tenant, "--limit", "100000")
	requireNoError(n.t, err)
	return records
}

// waitForLogRecord waits until the tenant's request log has the request, and returns its record.
func (n *node) waitForLogRecord(tenant, requestID string) testbed.LogRecord {
	n.t.Helper()
	var found testbed.LogRecord
	eventually(n.t, "request "+requestID+" is in the log", func() error {
		records, err := n.CLI().RequestLog(tenant, "--request", requestID)
		requireNoError(n.t, err)
		if len(records) == 0 {
			return errors.New("not found")
		}
		found = records[0]
		return nil
	})
	return found
}

// post sends a JSON body to an endpoint below /v1. header holds alternating names and values.
func (n *node) post(key, endpoint, body string, header ...string) testbed.Response {
	n.t.Helper()
	resp, err := n.Send(context.Background(), key, endpoint, body, header...)
	requireNoError(n.t, err)
	return resp
}

// chat sends a chat request and fails the test unless the response has wantStatus.
func (n *node) chat(wantStatus int, key, body string, header ...string) testbed.Response {
	n.t.Helper()
	resp := n.post(key, "chat/completions", body, header...)
	if resp.Status != wantStatus {
		n.t.Fatalf("status %d, want %d: %s", resp.Status, wantStatus, resp.Body)
	}
	return resp
}

// stream is a streaming response that is still being received.
type stream struct {
	t      testing.TB
	resp   *http.Response
	lines  *bufio.Scanner
	cancel context.CancelFunc
}

// openStream sends a streaming chat request and waits for the response headers with status 200.
func (n *node) openStream(key, body string) *stream {
	n.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	n.t.Cleanup(cancel)
	resp, err := n.Open(ctx, key, "chat/completions", body)
	requireNoError(n.t, err)
	n.t.Cleanup(func() { resp.Body.Close() })

	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(resp.Body)
		n.t.Fatalf("status %d: %s", resp.StatusCode, text)
	}
	return &stream{t: n.t, resp: resp, lines: bufio.NewScanner(resp.Body), cancel: cancel}
}

// nextEvent returns the data of the next event. ok is false at the end of the stream.
func (s *stream) nextEvent() (data string, ok bool) {
	for s.lines.Scan() {
		if data, ok := strings.CutPrefix(s.lines.Text(), "data: "); ok {
			return data, true
		}
	}
	return "", false
}

// readRemaining returns the data of all remaining events.
func (s *stream) readRemaining() []string {
	var events []string
	for data, ok := s.nextEvent(); ok; data, ok = s.nextEvent() {
		events = append(events, data)
	}
	return events
}

// requireComplete reads the remaining events and fails the test unless the last one is [DONE].
func (s *stream) requireComplete() {
	s.t.Helper()
	events := s.readRemaining()
	if s.lines.Err() != nil || len(events) == 0 || events[len(events)-1] != "[DONE]" {
		s.t.Errorf("stream ended with %q, %v", events[max(0, len(events)-1):], s.lines.Err())
	}
}

// requestID returns the request ID from the response headers.
func (s *stream) requestID() string { return s.resp.Header.Get("X-Request-Id") }
