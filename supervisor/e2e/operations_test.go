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

// get asks the admin port.
func (n *node) get(path, token string) testbed.Response {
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
	return testbed.Response{resp.StatusCode, resp.Header, string(b)}
}

// TestMonitoring: what a monitor asks needs no token and tells no secret; the
// number of series does not grow with what clients send (V55).
func TestMonitoring(t *testing.T) {
	t.Parallel()
	n := startDev(t)
	for path, want := range map[string]string{"/healthz": "ok\n", "/readyz": "ready\n"} {
		if a := n.get(path, ""); a.Status != 200 || a.Body != want {
			t.Errorf("%s: %s", path, a)
		}
	}
	if a := n.get("/", ""); !strings.Contains(a.Body, "console") {
		t.Errorf("the admin address does not lead to the console: %s", a)
	}
	n.chat(200, n.DevEnv["ACME_PROD_KEY"], echoBody("x"))
	n.chat(200, n.DevEnv["GLOBEX_PROD_KEY"], echoBody("x"))
	before := ""
	eventually(t, "the workers have told the states of their targets", func() error {
		before = n.get("/metrics", "").Body
		if told := strings.Count(before, "\nbulkhead_provider_target_overruns_total{"); told != 2 {
			return fmt.Errorf("%d have", told)
		}
		if !strings.Contains(before, `bulkhead_usage_cost_units_total{currency="USD",tenant="acme"}`) || !strings.Contains(before, `bulkhead_usage_cost_units_total{currency="USD",tenant="globex"}`) {
			return fmt.Errorf("the requests are not booked: %s", before)
		}
		before = n.get("/metrics", "").Body // one scrape does not read all metrics at the same moment
		return nil
	})
	for _, want := range []string{`bulkhead_gateway_requests_total{result="completed",tenant="acme"} 1`, `bulkhead_worker_state{state="serving",tenant="globex"} 1`, `bulkhead_worker_starts_total{tenant="acme"} 1`} {
		if !strings.Contains(before, want) {
			t.Errorf("metrics lack %s", want)
		}
	}
	for i := range 50 {
		n.chat(404, n.DevEnv["ACME_PROD_KEY"], chatBodyFor(fmt.Sprintf("model-%d", i), "x"), "X-Bulkhead-User", fmt.Sprint("user", i), "X-Bulkhead-Feature", fmt.Sprint("f", i))
		n.post(fmt.Sprint("key", i), "chat/completions", echoBody("x"))
	}
	series := regexp.MustCompile(`(?m)^bulkhead_[^#].*$`)
	if a, b := len(series.FindAllString(before, -1)), len(series.FindAllString(n.get("/metrics", "").Body, -1)); a != b {
		t.Errorf("%d series became %d", a, b)
	}
	killProcess(t, n.onlyProcess("bulkhead-worker tenant=acme"))
	eventually(t, "the crash is counted", func() error {
		if m := n.get("/metrics", "").Body; !strings.Contains(m, `bulkhead_worker_crashes_total{tenant="acme"} 1`) {
			return fmt.Errorf("it is not")
		}
		return nil
	})
}

// TestAdminPort (V4, V15, V29): everything but monitoring wants the token; errors
// are RFC 9457; a state is not changed by a GET; the API describes itself, and
// every path of the description wants the token.
func TestAdminPort(t *testing.T) {
	t.Parallel()
	n := startDev(t)
	a := n.get("/openapi.json", "")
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
			if path == "/admin/v1/sign-in" || path == "/admin/v1/unwrap" { // what comes before a credential, or is one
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
			if a := n.get(real, n.Token); a.Status != 405 && a.Status != 404 {
				t.Errorf("GET %s changes or answers something: %s", path, a)
			}
		}
	}
	p := n.get("/admin/v1/logs?tenant=nowhere", n.Token)
	var problem struct {
		Title, Detail string
		Status        int
	}
	if err := json.Unmarshal([]byte(p.Body), &problem); err != nil || problem.Status != p.Status || p.Status != 404 || !strings.HasPrefix(p.Header.Get("Content-Type"), "application/problem+json") {
		t.Errorf("no RFC 9457: %s %v", p, p.Header)
	}
}

// TestFormulas (V54): what a spreadsheet would run does not stand in a CSV.
func TestFormulas(t *testing.T) {
	t.Parallel()
	n := startDev(t)
	a := n.chat(200, n.DevEnv["ACME_PROD_KEY"], echoBody("x"), "X-Bulkhead-User", `=cmd|'/C calc'!A1`, "X-Bulkhead-Feature", "+1+1")
	n.waitForLogRecord("acme", a.RequestID())
	out := n.mustRun("", "logs", "--tenant", "acme", "-o", "csv")
	if !strings.Contains(out, `'=cmd|`) || !strings.Contains(out, `'+1+1`) || regexp.MustCompile(`(^|,|\n)"?[=+@]`).MatchString(out) {
		t.Errorf("csv:\n%s", out)
	}
}

// TestKeysOfTheNode (V27): a node does not start with an empty or open cluster
// key, nor with another one than its data were sealed with. That is a wrong configuration.
func TestKeysOfTheNode(t *testing.T) {
	t.Parallel()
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
		r := n.run("", n.Args...)
		if r.ExitCode != 2 || !strings.Contains(r.Stderr, "cluster key") {
			t.Errorf("%s: exit %d, %s", name, r.ExitCode, r.Stderr)
		}
		os.Remove(file)
		writeFile(t, file, string(old))
	}
	n.start()
}
