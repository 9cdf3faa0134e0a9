package main

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/machine"
	"github.com/bulkhead-ai/bulkhead/scripts/systemtest/internal/record"
	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// chatPath is the endpoint that all load is sent to.
const chatPath = "/v1/chat/completions"

const loopbackIP = "127.0.0.1"

// harness owns the directory and the helper processes of one test run.
type harness struct {
	*options
	dir         string
	serverIP    string         // address on which the mock provider and the proxy listen
	layout      machine.Layout // CPU pinning of the processes; zero unless the run is a benchmark
	providerURL string         // base URL of the mock provider, without /v1
	servers     []*testbed.Child
}

// newHarness creates the directory of a run. It starts no process.
func newHarness(o *options, testName string) (*harness, error) {
	dir, err := os.MkdirTemp("", "bulkhead-"+testName+"-")
	if err != nil {
		return nil, err
	}
	return &harness{options: o, dir: dir, serverIP: loopbackIP}, nil
}

// close stops the helper processes and removes the directory.
func (h *harness) close() {
	h.stopServers()
	os.RemoveAll(h.dir)
}

// finish is like close, but keeps the directory for diagnosis if the test failed with testErr. It
// returns testErr with the seed and the directory added.
func (h *harness) finish(testErr error) error {
	if testErr == nil {
		h.close()
		return nil
	}
	h.stopServers()
	return fmt.Errorf("%w (seed %d; files kept in %s)", testErr, h.seed, h.dir)
}

func (h *harness) stopServers() {
	for _, server := range h.servers {
		server.Kill()
	}
	h.servers = nil
}

// callLogPath returns the file in which the mock provider logs its calls.
func (h *harness) callLogPath() string { return filepath.Join(h.dir, "provider.ndjson") }

// startProvider starts the mock provider. If logCalls is true, it writes to callLogPath.
func (h *harness) startProvider(logCalls bool) error {
	var args []string
	if logCalls {
		args = []string{h.callLogPath()}
	}
	var err error
	h.providerURL, _, err = h.startHelperServer(h.layout.Provider, "mockprovider", args...)
	return err
}

// startHelperServer starts a tool whose first argument is its listen address.
func (h *harness) startHelperServer(placement machine.Placement, tool string, args ...string) (url string, pid int, err error) {
	port, err := testbed.FreePort()
	if err != nil {
		return "", 0, err
	}
	addr := fmt.Sprintf("%s:%d", h.serverIP, port)
	pid, err = h.startServer(h.helperCommand(placement, tool, append([]string{addr}, args...)), addr)
	return "http://" + addr, pid, err
}

// startServer starts cmd and waits until it accepts connections on addr.
func (h *harness) startServer(cmd *exec.Cmd, addr string) (pid int, err error) {
	server, err := testbed.Start(cmd)
	if err != nil {
		return 0, err
	}
	h.servers = append(h.servers, server)
	return server.Process.Pid, server.WaitUntilReady(testbed.Timeout, func() error {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

func (h *harness) helperCommand(placement machine.Placement, tool string, args []string) *exec.Cmd {
	cmd := placement.Command(filepath.Join(h.toolsDir, tool), args...)
	cmd.Stderr = os.Stderr
	return cmd
}

// loadTarget is a chat endpoint together with the credentials for it.
type loadTarget struct {
	url          string
	apiKey       string
	measuredPIDs string // comma-separated processes whose CPU time is measured; empty for none
}

// loadFlags returns the loadgen flags that select the target, followed by flags.
func (t loadTarget) loadFlags(flags []string) []string {
	selection := []string{"-url", t.url, "-key", t.apiKey}
	if t.measuredPIDs != "" {
		selection = append(selection, "-pid", t.measuredPIDs)
	}
	return slices.Concat(selection, flags)
}

// withoutCPUMeasurement returns a copy of t for which the load generator measures no CPU time. The
// generator then skips the wait before its final CPU reading.
func (t loadTarget) withoutCPUMeasurement() loadTarget {
	t.measuredPIDs = ""
	return t
}

// runLoad runs loadgen with the given flags and returns its result.
func (h *harness) runLoad(to loadTarget, flags ...string) (record.LoadResult, error) {
	var result record.LoadResult
	out, err := h.helperCommand(h.layout.Client, "loadgen", to.loadFlags(flags)).Output()
	if err != nil {
		return result, fmt.Errorf("loadgen %v: %w", flags, err)
	}
	err = json.Unmarshal(out, &result)
	return result, err
}

// runErrorFreeLoad is like runLoad, but also returns an error if any request failed.
func (h *harness) runErrorFreeLoad(to loadTarget, flags ...string) (record.LoadResult, error) {
	result, err := h.runLoad(to, flags...)
	if err == nil && len(result.Errors) > 0 {
		err = fmt.Errorf("requests to %s failed: %v", to.url, result.Errors)
	}
	return result, err
}

// startLoad starts loadgen in the background. The caller stops it with stopLoad.
func (h *harness) startLoad(placement machine.Placement, to loadTarget, flags ...string) (*testbed.Child, error) {
	return testbed.Start(h.helperCommand(placement, "loadgen", to.loadFlags(flags)))
}

// stopLoad kills a background load generator. It may be called repeatedly.
func stopLoad(generator *testbed.Child) { generator.Stop(syscall.SIGKILL, testbed.Timeout) }
