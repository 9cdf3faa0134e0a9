package e2e_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// adminGet sends a GET request to the admin port. token may be empty.
func (n *node) adminGet(path, token string) testbed.Response {
	n.t.Helper()
	r, err := http.NewRequest("GET", n.AdminURL+path, nil)
	requireNoError(n.t, err)
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := testbed.HTTPClient.Do(r)
	requireNoError(n.t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	requireNoError(n.t, err)
	return testbed.Response{Status: resp.StatusCode, Header: resp.Header, Body: string(b)}
}

// The health and metrics endpoints need no token, and client input cannot increase the number of
// metric series.
func TestMetricsEndpointNeedsNoTokenAndClientInputAddsNoTimeSeries(t *testing.T) {
	longParallelTest(t)
	n := startDevNode(t)
	for path, want := range map[string]string{"/healthz": "ok\n", "/readyz": "ready\n"} {
		if a := n.adminGet(path, ""); a.Status != 200 || a.Body != want {
			t.Errorf("%s: %s", path, a)
		}
	}
	if a := n.adminGet("/", ""); !strings.Contains(a.Body, "console") {
		t.Errorf("the admin address does not lead to the console: %s", a)
	}
	n.chat(200, n.DevEnv["ACME_PROD_KEY"], echoBody("x"))
	n.chat(200, n.DevEnv["GLOBEX_PROD_KEY"], echoBody("x"))
	before := ""
	eventually(t, "the workers have reported their targets", func() error {
		before = n.adminGet("/metrics", "").Body
		if reported := strings.Count(before, "\nbulkhead_provider_target_overruns_total{"); reported != 2 {
			return fmt.Errorf("%d workers have reported", reported)
		}
		for _, tenant := range []string{"acme", "globex"} {
			if !strings.Contains(before, `bulkhead_usage_cost_units_total{currency="USD",tenant="`+tenant+`"}`) {
				return fmt.Errorf("the usage of %s is missing: %s", tenant, before)
			}
		}
		before = n.adminGet("/metrics", "").Body // A scrape is not atomic, so the previous one may be incomplete.
		return nil
	})
	for _, want := range []string{
		`bulkhead_gateway_requests_total{result="completed",tenant="acme"} 1`,
		`bulkhead_worker_state{state="serving",tenant="globex"} 1`,
		`bulkhead_worker_starts_total{tenant="acme"} 1`,
	} {
		if !strings.Contains(before, want) {
			t.Errorf("%s is missing from the metrics", want)
		}
	}
	for i := range 50 {
		n.chat(404, n.DevEnv["ACME_PROD_KEY"], chatBodyFor(fmt.Sprintf("model-%d", i), "x"),
			"X-Bulkhead-User", fmt.Sprint("user", i), "X-Bulkhead-Feature", fmt.Sprint("f", i))
		n.post(fmt.Sprint("key", i), "chat/completions", echoBody("x"))
	}
	series := regexp.MustCompile(`(?m)^bulkhead_[^#].*$`)
	if a, b := len(series.FindAllString(before, -1)), len(series.FindAllString(n.adminGet("/metrics", "").Body, -1)); a != b {
		t.Errorf("%d series became %d", a, b)
	}
	killProcess(t, n.requireSingleProcess(testbed.WorkerTitle+"acme"))
	testbed.Eventually(t, "the crash to be counted", func() bool {
		return strings.Contains(n.adminGet("/metrics", "").Body, `bulkhead_worker_crashes_total{tenant="acme"} 1`)
	})
}

// Every operation in the admin API's OpenAPI document requires the admin token, no write operation
// accepts GET, and errors follow RFC 9457.
func TestEveryAdminOperationRequiresAuthentication(t *testing.T) {
	longParallelTest(t)
	n := startDevNode(t)
	a := n.adminGet("/openapi.json", "")
	var doc struct {
		OpenAPI string
		Info    struct{ Title, Version string }
		Paths   map[string]map[string]json.RawMessage
	}
	requireNoError(t, json.Unmarshal([]byte(a.Body), &doc))
	if !strings.HasPrefix(doc.OpenAPI, "3.") || len(doc.Paths) < 8 {
		t.Fatalf("openapi %q with %d paths", doc.OpenAPI, len(doc.Paths))
	}
	for path, methods := range doc.Paths {
		real := regexp.MustCompile(`\{[^}]*\}`).ReplaceAllString(path, "x")
		for method := range methods {
			// Clients call these two endpoints before they have a credential.
			if path == "/admin/v1/sign-in" || path == "/admin/v1/unwrap" {
				continue
			}
			for _, token := range []string{"", "wrong", n.DevEnv["ACME_PROD_KEY"]} {
				r, err := http.NewRequest(strings.ToUpper(method), n.AdminURL+real, strings.NewReader("{}"))
				requireNoError(t, err)
				r.Header.Set("Content-Type", "application/json")
				r.Header.Set("Authorization", "Bearer "+token)
				resp, err := testbed.HTTPClient.Do(r)
				requireNoError(t, err)
				resp.Body.Close()
				if resp.StatusCode != http.StatusUnauthorized {
					t.Errorf("%s %s with token %.5q: %s", method, path, token, resp.Status)
				}
			}
		}
		if _, reads := methods["get"]; !reads {
			if a := n.adminGet(real, n.Token); a.Status != 405 && a.Status != 404 {
				t.Errorf("GET %s is accepted: %s", path, a)
			}
		}
	}
	p := n.adminGet("/admin/v1/logs?tenant=nowhere", n.Token)
	var problem struct {
		Title, Detail string
		Status        int
	}
	err := json.Unmarshal([]byte(p.Body), &problem)
	isProblem := err == nil && strings.HasPrefix(p.Header.Get("Content-Type"), "application/problem+json")
	if !isProblem || problem.Status != p.Status || p.Status != 404 {
		t.Errorf("the error does not follow RFC 9457: %s %v", p, p.Header)
	}
}

// Client-supplied values cannot become spreadsheet formulas.
func TestCSVOutputEscapesFormulas(t *testing.T) {
	longParallelTest(t)
	n, tenant := sharedDevNode(t)
	key := n.createTenant(tenant, "{}", nil)
	resp := n.chat(200, key.Key, echoBody("x"), "X-Bulkhead-User", `=cmd|'/C calc'!A1`, "X-Bulkhead-Feature", "+1+1")
	n.waitForLogRecord(tenant, resp.RequestID())

	out := n.mustRun("", "logs", "--tenant", tenant, "-o", "csv")
	if !strings.Contains(out, `'=cmd|`) || !strings.Contains(out, `'+1+1`) || regexp.MustCompile(`(^|,|\n)"?[=+@]`).MatchString(out) {
		t.Errorf("csv:\n%s", out)
	}
}

// A cluster key (the master encryption key) that is missing, weak, readable by others, or different from the one
// that encrypted the data is a configuration error.
func TestNodeRefusesToStartWithInvalidClusterEncryptionKey(t *testing.T) {
	longParallelTest(t)
	n := startServer(t, "")
	n.chat(200, n.createTenant("bank", "{}", startUpstream(t)).Key, chatBody("x"))
	n.stop()
	file := filepath.Join(n.Dir, "cluster.key")
	old, err := os.ReadFile(file)
	requireNoError(t, err)
	for name, change := range map[string]func(){
		"empty":    func() { writeFile(t, file, "") },
		"zero":     func() { writeFile(t, file, strings.Repeat("00", 32)) },
		"short":    func() { writeFile(t, file, "abcd") },
		"readable": func() { writeFile(t, file, string(old)); requireNoError(t, os.Chmod(file, 0o644)) },
		"another":  func() { writeFile(t, file, strings.Repeat("0f1e", 16)) },
		"missing":  func() { requireNoError(t, os.Remove(file)) },
	} {
		change()
		result := n.run("", n.Args...)
		if result.ExitCode != 2 || !strings.Contains(result.Stderr, "cluster key") {
			t.Errorf("%s: exit %d, %s", name, result.ExitCode, result.Stderr)
		}
		os.Remove(file)
		writeFile(t, file, string(old))
	}
	n.start()
}
