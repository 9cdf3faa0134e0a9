package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"text/tabwriter"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
	"golang.org/x/sys/unix"
)

// failingProvider is a provider on loopback that fails every request in the same way. It runs
// until the process exits.
type failingProvider struct {
	name      string
	url       string // base URL without /v1
	callCount atomic.Int64
}

func startFailingProvider(name string, respond http.HandlerFunc) *failingProvider {
	p := &failingProvider{name: name}
	p.url = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.callCount.Add(1)
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Content-Type", "application/json")
		respond(w, r)
	})).URL
	return p
}

// startUnreachableProvider returns a provider to which connection attempts time out. Its socket
// never accepts, and its backlog is full.
func startUnreachableProvider() (*failingProvider, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}), unix.Listen(fd, 0)); err != nil {
		return nil, err
	}
	bound, err := unix.Getsockname(fd)
	if err != nil {
		return nil, err
	}

	addr := net.JoinHostPort(loopbackIP, strconv.Itoa(bound.(*unix.SockaddrInet4).Port))
	for range 4 {
		_, _ = net.DialTimeout("tcp", addr, 100*time.Millisecond) // Fails once the backlog is full.
	}
	return &failingProvider{name: "unreachable", url: "http://" + addr}, nil
}

func startFailingProviders() ([]*failingProvider, error) {
	unreachable, err := startUnreachableProvider()
	if err != nil {
		return nil, err
	}
	return []*failingProvider{
		startFailingProvider("rate-limited", func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusTooManyRequests)
			io.WriteString(w, `{"error":{"message":"slow down"}}`)
		}),
		startFailingProvider("hanging", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }),
		startFailingProvider("malformed", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `<html>`) }),
		unreachable,
	}, nil
}

// sdkCall is the result of one chat call of an SDK, including its retries.
type sdkCall struct {
	Seconds float64 `json:"seconds"`
	Outcome string  `json:"outcome"` // "ok", "timeout", "invalid" or "error <status>"
}

// sdk is a program that makes chat calls with a client library's default retry policy.
type sdk struct {
	name    string
	dir     string // working directory, relative to scripts/compat/clients
	command []string
}

var sdks = []sdk{
	{"openai-node", ".", []string{"node", "calls.mjs"}},
	{"openai-go", "goclients", []string{"go", "run", "./calls"}},
}

// call makes count sequential chat calls.
func (s sdk) call(baseURL, key, model string, count int) ([]sdkCall, error) {
	root, err := testbed.ModuleRoot(".")
	if err != nil {
		return nil, err
	}

	cmd := exec.Command(s.command[0], s.command[1:]...)
	cmd.Dir = filepath.Join(root, "scripts", "compat", "clients", s.dir)
	cmd.Env = append(os.Environ(), "BASE_URL="+baseURL, "KEY="+key, "MODEL="+model, fmt.Sprint("CALLS=", count))
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("call with %s (`make clients` installs the SDKs): %w", s.name, err)
	}

	var calls []sdkCall
	err = json.Unmarshal(out, &calls)
	return calls, err
}

// failoverRoute defines a provider and a route, both named %[1]s, that fail over to the mock provider.
const failoverRoute = `kind: Provider
metadata: {name: %[1]s, tenant: failover}
spec: {adapter: openai, base_url: "%[2]s/v1", allow_private: true, timeout: 2s}
---
kind: Route
metadata: {name: %[1]s, tenant: failover}
spec: {targets: [{provider: %[1]s, model: m}, {provider: mock, model: m}]}
`

// runFailingProviders prints how OpenAI's SDKs experience each failing provider: directly, and
// through a route that has a second target.
func runFailingProviders(o *options) error {
	h, err := newHarness(o, "failing")
	if err != nil {
		return err
	}
	defer h.close()
	providers, err := startFailingProviders()
	if err != nil {
		return err
	}
	if err := h.startProvider(false); err != nil {
		return err
	}
	n, err := h.startDevNode("node")
	if err != nil {
		return err
	}
	defer n.shutDown()
	key, err := h.createTenant(n.CLI(), testbed.Tenant{Name: "failover"})
	if err != nil {
		return err
	}

	laterRequests := max(1, cmp.Or(o.requestCount, 14)-1)
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "CLIENT\tPROVIDER\tDIRECT: CALLS\tSECONDS\tOUTCOME\tFIRST REQUEST: CALLS\tSECONDS\tOUTCOME\t"+
		"NEXT %d: CALLS\tSLOWEST\tSUCCEEDED\n", laterRequests)
	for _, client := range sdks {
		for _, provider := range providers {
			route := provider.name + "-" + client.name // A new provider starts with a closed circuit breaker.
			if err := n.CLI().Apply(fmt.Sprintf(failoverRoute, route, provider.url)); err != nil {
				return err
			}

			fmt.Fprintf(table, "%s\t%s", client.name, provider.name)
			for _, phase := range []struct {
				url      string
				requests int
			}{{provider.url, 1}, {n.URL, 1}, {n.URL, laterRequests}} {
				callsBefore := provider.callCount.Load()
				calls, err := client.call(phase.url+"/v1", key, route, phase.requests)
				if err != nil {
					return err
				}
				fmt.Fprintf(table, "\t%d\t%s", provider.callCount.Load()-callsBefore, formatSDKCalls(calls))
			}
			fmt.Fprintln(table)
		}
	}
	return table.Flush()
}

// formatSDKCalls returns two table cells: the duration of the slowest call, and either the outcome
// of the only call or the number of successful calls.
func formatSDKCalls(calls []sdkCall) string {
	if len(calls) == 1 {
		return fmt.Sprintf("%.2f\t%s", calls[0].Seconds, calls[0].Outcome)
	}
	var slowest float64
	succeeded := 0
	for _, call := range calls {
		slowest = max(slowest, call.Seconds)
		if call.Outcome == "ok" {
			succeeded++
		}
	}
	return fmt.Sprintf("%.2f\t%d", slowest, succeeded)
}
