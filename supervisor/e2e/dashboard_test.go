package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

const monitoringDir = "../../configs/monitoring/"

// metricsAbsentOnHealthyNode maps the metrics that a healthy test node does not export to the source file
// that defines each.
var metricsAbsentOnHealthyNode = map[string]string{
	// Appears only if a worker is compromised.
	"usage_cardinality_limit_reached": "../internal/node/daemon/metrics.go",
	// Appears only with a TLS certificate.
	"tls_not_after_seconds": "../internal/node/daemon/certificate.go",
	// Appears only if an alert is undelivered.
	"alert_delivery_failing_seconds": "../internal/billing/alerting/monitor.go",
	"invoice_off_percent":            "../internal/cli/reconcile.go", // written to a file for the node exporter
	"invoice_compared_seconds":       "../internal/cli/reconcile.go",
}

// Prefixes of the metrics in two sections of the metrics reference, as regular expressions.
const (
	tenantMetrics = "bulkhead_(?:egress|limit|provider|usage|worker)_"
	nodeMetrics   = "bulkhead_(?:admin|audit|build|cluster|sso|telemetry)_"
)

func fileText(t testing.TB, file string) string {
	t.Helper()
	b, err := os.ReadFile(file)
	requireNoError(t, err)
	return string(b)
}

// firstSubmatches returns the first submatch of every match of pattern in text.
func firstSubmatches(pattern, text string) (found []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, m[1])
	}
	return found
}

// checkPromQLUsesExportedNames returns an error if a PromQL query uses a metric or a label that is not in scrape.
func checkPromQLUsesExportedNames(t testing.TB, scrape, query string) error {
	labels := firstSubmatches(`(\w+)(?:=~?|!=)"`, query)
	labels = append(labels, firstSubmatches(`(\w+)`, strings.Join(firstSubmatches(`(?:by \(|label_values\(\w+)(.*?)\)`, query), " "))...)
	bare := regexp.MustCompile(`by \(.*?\)|\{.*?\}|\[.*?\]|\w+\(`).ReplaceAllString(query, " ")
	for _, metric := range firstSubmatches(`(\w+_\w+)`, bare) {
		name := strings.TrimPrefix(metric, "bulkhead_")
		if source := metricsAbsentOnHealthyNode[name]; source != "" && strings.Contains(fileText(t, source), name) {
			continue
		}
		series := firstSubmatches(`\n`+metric+`([{ ].*)`, scrape)
		if len(series) == 0 {
			return fmt.Errorf("%s: there is no %s", query, metric)
		}
		for _, label := range labels {
			if label != "job" && label != "instance" && firstSubmatches(`[{,](`+label+`)=`, series[0]) == nil {
				return fmt.Errorf("%s: %s has no label %s", query, metric, label)
			}
		}
	}
	return nil
}

// A running node exports every metric and label that the dashboard and the alert rules use, and the metrics
// reference lists them. If Prometheus is installed, promtool must accept the metrics and every panel must have data.
func TestDashboardAndAlertsUseExportedMetrics(t *testing.T) {
	longParallelTest(t)
	unreachableIssuer := singleSignOnConfig("http://127.0.0.1:1", roleRulesByEmail)
	n := startCluster(t, 1, startCollector(t).nodeConfig(1)+"\n"+unreachableIssuer).runningNode()
	key := n.createTenant("bank", "{}", startUpstream(t))
	n.apply(`kind: PriceBook
metadata: {name: default}
spec: {currency: USD, prices: [{provider: up, model: upstream-model, per: 1000000, input: "1", output: "2"}]}`)
	n.chat(200, key.Key, chatBody("x", streamJSONField(true)))
	n.chat(502, key.Key, chatBody("[[up status=500]]"))

	dashboard := fileText(t, monitoringDir+"dashboard.json")
	panels, rules := firstSubmatches(`"expr": (".*")`, dashboard), firstSubmatches(`expr: (.*)`, fileText(t, monitoringDir+"alerts.yml"))
	for i, quoted := range panels {
		panels[i] = decode[string](t, quoted)
	}
	if len(panels) < 10 || len(rules) < 10 {
		t.Fatalf("only %d panels and %d rules were found", len(panels), len(rules))
	}
	queries := slices.Concat(rules, firstSubmatches(`"(label_values.*)"`, dashboard), panels)
	var scrape string
	eventually(t, "the node exports every queried metric", func() error {
		scrape = n.adminGet("/metrics", "").Body
		var errs []error
		for _, query := range queries {
			errs = append(errs, checkPromQLUsesExportedNames(t, scrape, query))
		}
		return errors.Join(errs...)
	})
	for _, wrong := range []string{
		"rate(bulkhead_gateway_request_total[5m])", "sum by (key) (bulkhead_worker_state)", `bulkhead_worker_state{status="x"}`,
	} {
		if checkPromQLUsesExportedNames(t, scrape, wrong) == nil {
			t.Errorf("%s passes, so the check proves nothing", wrong)
		}
	}
	t.Run("reference", func(t *testing.T) {
		const page = "../../docs/reference/metrics.md"
		eventually(t, "the page lists the node's metrics", func() error {
			scrape := n.adminGet("/metrics", "").Body
			return errors.Join(
				testbed.CheckMetricsReference(page, "## Requests", scrape, "bulkhead_(?:gateway|relay)_", *updateDocs),
				testbed.CheckMetricsReference(page, "## Model calls", scrape, "gen_ai_", *updateDocs),
				testbed.CheckMetricsReference(page, "## Tenants and providers", scrape, tenantMetrics, *updateDocs),
				testbed.CheckMetricsReference(page, "## Node and cluster", scrape, nodeMetrics, *updateDocs),
			)
		})
		text := fileText(t, page)
		for _, name := range firstSubmatches(`# TYPE (bulkhead_\w+)`, scrape) {
			if !strings.Contains(text, "`"+name+"`") {
				t.Errorf("%s belongs to no section of %s", name, page)
			}
		}
	})
	t.Run("prometheus", func(t *testing.T) {
		skipIfShort(t)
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

// startPrometheus starts a Prometheus that scrapes n with the sample configuration. The returned
// function waits until the result of a query contains want.
func startPrometheus(t *testing.T, n *node) (ask func(api, query, want string)) {
	for _, name := range []string{"prometheus", "promtool"} {
		if _, err := exec.LookPath(name); err != nil {
			t.Skipf("%s is not installed: apt-get install prometheus", name)
		}
	}
	dir, addr := t.TempDir(), freeAddr(t)
	writeFile(t, filepath.Join(dir, "alerts.yml"), fileText(t, monitoringDir+"alerts.yml"))
	overrides := strings.NewReplacer("15s", "1s", "127.0.0.1:8081", strings.TrimPrefix(n.AdminURL, "http://"))
	writeFile(t, filepath.Join(dir, "prometheus.yml"), overrides.Replace(fileText(t, monitoringDir+"prometheus.yml")))
	cmd := exec.Command("prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data",
		"--enable-feature=exemplar-storage", "--web.listen-address="+addr)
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
				return fmt.Errorf("the result is %s", body)
			}
			return nil
		})
	}
}

func TestMetricsTokenIsRequiredAndGrantsNothingElse(t *testing.T) {
	longParallelTest(t)
	file, token := filepath.Join(t.TempDir(), "token"), strings.Repeat("t", 32)
	writeFile(t, file, token)
	n := startServer(t, "telemetry: {token_file: "+file+"}")
	for _, c := range []struct {
		path, token string
		status      int
	}{{"/metrics", token, 200}, {"/metrics", "", 401}, {"/metrics", token + "x", 401}, {"/admin/v1/keys", token, 401}} {
		if resp := n.adminGet(c.path, c.token); resp.Status != c.status {
			t.Errorf("%+v: %d", c, resp.Status)
		}
	}
}
