package e2e_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

const monitoringDir = "../../configs/monitoring/"

// notScraped are the metrics of rules that this story's node does not have, with the file that makes each.
var notScraped = map[string]string{
	"usage_cardinality_limit_reached": "../internal/node/daemon/metrics.go",      // of a hostile worker
	"tls_not_after_seconds":           "../internal/node/daemon/certificate.go",  // of a node with a certificate
	"watch_failing_seconds":           "../internal/billing/alerting/watcher.go", // of an alert that is not delivered
	"invoice_off_percent":             "../internal/cli/reconcile.go",            // in a file for the node exporter
	"invoice_compared_seconds":        "../internal/cli/reconcile.go",
}

func fileText(t testing.TB, file string) string {
	t.Helper()
	b, err := os.ReadFile(file)
	requireNoError(t, err)
	return string(b)
}

// captures returns the first group of every match.
func captures(pattern, text string) (found []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, m[1])
	}
	return found
}

// lacks returns an error if a query names a metric that the scrape has not, or a label that a metric has not.
func lacks(t testing.TB, scrape, query string) error {
	labels := captures(`(\w+)(?:=~?|!=)"`, query)
	labels = append(labels, captures(`(\w+)`, strings.Join(captures(`(?:by \(|label_values\(\w+)(.*?)\)`, query), " "))...)
	bare := regexp.MustCompile(`by \(.*?\)|\{.*?\}|\[.*?\]|\w+\(`).ReplaceAllString(query, " ")
	for _, metric := range captures(`(\w+_\w+)`, bare) {
		if name := strings.TrimPrefix(metric, "bulkhead_"); notScraped[name] != "" && strings.Contains(fileText(t, notScraped[name]), name) {
			continue
		}
		series := captures(`\n`+metric+`([{ ].*)`, scrape)
		if len(series) == 0 {
			return fmt.Errorf("%s: there is no %s", query, metric)
		}
		for _, label := range labels {
			if label != "job" && label != "instance" && captures(`[{,](`+label+`)=`, series[0]) == nil {
				return fmt.Errorf("%s: %s has no label %s", query, metric, label)
			}
		}
	}
	return nil
}

// TestBoardAndAlertsFitANode: a running member has the metrics and labels that board and rules ask for. Where
// Prometheus is installed, promtool accepts the names, and every panel shows something.
func TestBoardAndAlertsFitANode(t *testing.T) {
	t.Parallel()
	nobody := accessOf("http://127.0.0.1:1", rulesByEmail)
	n := startCluster(t, 1, startCollector(t).config(1)+"\n"+nobody).runningNode()
	k := n.createTenant("bank", "{}", startUpstream(t))
	n.apply(`kind: PriceBook
metadata: {name: default}
spec: {currency: USD, prices: [{provider: up, model: upstream-model, per: 1000000, input: "1", output: "2"}]}`)
	n.chat(200, k.Key, chatBody("x", streamed(true)))
	n.chat(502, k.Key, chatBody("[[up status=500]]"))

	board := fileText(t, monitoringDir+"board.json")
	panels, rules := captures(`"expr": (".*")`, board), captures(`expr: (.*)`, fileText(t, monitoringDir+"alerts.yml"))
	for i, quoted := range panels {
		panels[i] = decode[string](t, quoted)
	}
	if len(panels) < 10 || len(rules) < 10 {
		t.Fatalf("only %d panels and %d rules were found", len(panels), len(rules))
	}
	for _, query := range append(append(rules, captures(`"(label_values.*)"`, board)...), panels...) {
		eventually(t, "the node has what is asked for", func() error { return lacks(t, n.get("/metrics", "").Body, query) })
	}
	scrape := n.get("/metrics", "").Body
	for _, wrong := range []string{"rate(bulkhead_gateway_request_total[5m])", "sum by (key) (bulkhead_worker_state)", `bulkhead_worker_state{status="x"}`} {
		if lacks(t, scrape, wrong) == nil {
			t.Errorf("%s passes, so the check proves nothing", wrong)
		}
	}
	t.Run("prometheus", func(t *testing.T) {
		ask := startPrometheus(t, n)
		lint := exec.Command("promtool", "check", "metrics")
		lint.Stdin = strings.NewReader(scrape)
		if out, err := lint.CombinedOutput(); err != nil {
			t.Errorf("promtool check metrics: %v\n%s", err, out)
		}
		for _, query := range panels {
			ask("query", strings.NewReplacer("$tenant", ".+", "$__rate_interval", "5m").Replace(query), `"value"`)
		}
		ask("query_exemplars", "bulkhead_gateway_request_duration_seconds_bucket", `"trace_id"`)
	})
}

// startPrometheus scrapes n with the sample configuration. ask waits until the answer to a query has a text.
func startPrometheus(t *testing.T, n *node) (ask func(api, query, want string)) {
	for _, name := range []string{"prometheus", "promtool"} {
		if _, err := exec.LookPath(name); err != nil {
			t.Skipf("%s is not installed: apt-get install prometheus", name)
		}
	}
	dir, addr := t.TempDir(), freeAddr(t)
	writeFile(t, filepath.Join(dir, "alerts.yml"), fileText(t, monitoringDir+"alerts.yml"))
	writeFile(t, filepath.Join(dir, "prometheus.yml"), strings.NewReplacer("15s", "1s", "127.0.0.1:8081", strings.TrimPrefix(n.AdminURL, "http://")).
		Replace(fileText(t, monitoringDir+"prometheus.yml")))
	cmd := exec.Command("prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data", "--enable-feature=exemplar-storage", "--web.listen-address="+addr)
	cmd.Dir = dir
	server, err := testbed.Start(cmd)
	requireNoError(t, err)
	t.Cleanup(func() { server.Kill() })
	return func(api, query, want string) {
		eventually(t, query, func() error {
			resp, err := http.PostForm("http://"+addr+"/api/v1/"+api, url.Values{"query": {query}})
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if body, _ := io.ReadAll(resp.Body); !json.Valid(body) || !strings.Contains(string(body), want) {
				return fmt.Errorf("the answer is %s", body)
			}
			return nil
		})
	}
}

// TestMetricsWantTheirToken, where one is configured, and it opens nothing else.
func TestMetricsWantTheirToken(t *testing.T) {
	t.Parallel()
	file, token := filepath.Join(t.TempDir(), "token"), strings.Repeat("t", 32)
	writeFile(t, file, token)
	n := startServer(t, "telemetry: {token_file: "+file+"}")
	for _, c := range []struct {
		path, token string
		status      int
	}{{"/metrics", token, 200}, {"/metrics", "", 401}, {"/metrics", token + "x", 401}, {"/admin/v1/keys", token, 401}} {
		if a := n.get(c.path, c.token); a.Status != c.status {
			t.Errorf("%+v: %d", c, a.Status)
		}
	}
}
