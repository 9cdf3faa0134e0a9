//go:build sdk

package monitoring

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/common"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
	"github.com/grafana/grafana-foundation-sdk/go/timeseries"
)

var updateGolden = flag.Bool("update", false, "regenerate dashboard.json")

// tenantLabelSelector is the label selector for the tenants that are selected in the dashboard.
const tenantLabelSelector = `{tenant=~"$tenant"}`

func rateQuery(series, by string) string {
	return fmt.Sprintf("sum by (%s) (rate(%s[$__rate_interval]))", by, series)
}

func quantileQuery(q float64, buckets, by string) string {
	return fmt.Sprintf("histogram_quantile(%v, %s)", q, rateQuery(buckets, "le, "+by))
}

func topTenQuery(expr string) string { return "topk(10, " + expr + ")" }

// panels lists the dashboard's panels, three per line. An entry without a query starts a new row.
var panels = []struct{ title, unit, legend, query string }{
	{title: "Requests"},
	{"Requests by outcome", "reqps", "{{outcome}}", rateQuery("bulkhead_usage_requests_total"+tenantLabelSelector, "outcome")},
	{"Requests by tenant", "reqps", "{{tenant}}", topTenQuery(rateQuery("bulkhead_gateway_requests_total"+tenantLabelSelector, "tenant"))},
	{"Error rate", "percentunit", "{{tenant}}", topTenQuery(rateQuery("bulkhead_gateway_errors_total"+tenantLabelSelector, "tenant") + " / " + rateQuery("bulkhead_gateway_requests_total"+tenantLabelSelector, "tenant"))},
	{"Request duration (p50)", "s", "{{tenant}}", topTenQuery(quantileQuery(0.5, "bulkhead_gateway_request_duration_seconds_bucket"+tenantLabelSelector, "tenant"))},
	{exemplarPanelTitle, "s", "{{tenant}}", topTenQuery(quantileQuery(0.99, "bulkhead_gateway_request_duration_seconds_bucket"+tenantLabelSelector, "tenant"))},
	{"Requests in flight", "short", "{{tenant}}", topTenQuery("sum by (tenant) (bulkhead_gateway_in_flight" + tenantLabelSelector + ")")},
	{title: "Cost"},
	{"Estimated cost per hour", "short", "{{tenant}}, {{currency}}", topTenQuery("3600 * " + rateQuery("bulkhead_usage_cost_units_total"+tenantLabelSelector, "tenant, currency"))},
	{"Tokens per second", "short", "{{meter}}", rateQuery("bulkhead_usage_tokens_total"+tenantLabelSelector, "meter")},
	{"Highest limit utilization", "percentunit", "{{tenant}}", topTenQuery("max by (tenant) (bulkhead_limit_used_ratio" + tenantLabelSelector + ")")},
	{title: "Providers (all tenants)"},
	{"Time to first token (p95)", "s", "{{provider}}/{{gen_ai_request_model}}", quantileQuery(0.95, "gen_ai_server_time_to_first_token_seconds_bucket", "provider, gen_ai_request_model")},
	{"Attempt duration (p95)", "s", "{{provider}}/{{gen_ai_request_model}}", quantileQuery(0.95, "gen_ai_client_operation_duration_seconds_bucket", "provider, gen_ai_request_model")},
	{"Failed attempts", "reqps", "{{provider}}: {{error_type}}", rateQuery(`gen_ai_client_operation_duration_seconds_count{error_type!=""}`, "provider, error_type")},
	{title: "Nodes"},
	{"Workers by state", "short", "{{state}}", "sum by (state) (bulkhead_worker_state" + tenantLabelSelector + ")"},
	{"Supervisor CPU", "percentunit", "{{instance}}", rateQuery(`process_cpu_seconds_total{job="bulkhead"}`, "instance")},
	{"Supervisor memory", "bytes", "{{instance}}", `process_resident_memory_bytes{job="bulkhead"}`},
	{title: "Cluster"},
	{"Node failure tolerance", "short", "{{instance}}", "bulkhead_cluster_failure_tolerance"},
	{"Raft fsync latency (p99)", "s", "{{instance}}", "bulkhead_cluster_fsync_p99_seconds"},
	{"Free disk space", "percentunit", "{{instance}}", "bulkhead_cluster_disk_free_ratio"},
}

const exemplarPanelTitle = "Request duration (p99)"

func buildDashboard() (dashboard.Dashboard, error) {
	source := common.DataSourceRef{Type: cog.ToPtr("prometheus"), Uid: cog.ToPtr("${source}")}
	b := dashboard.NewDashboardBuilder("Bulkhead").Uid("bulkhead").Refresh("30s").Time("now-6h", "now").Tooltip(dashboard.DashboardCursorSyncCrosshair).
		WithVariable(dashboard.NewDatasourceVariableBuilder("source").Label("Data source").Type("prometheus")).
		WithVariable(dashboard.NewQueryVariableBuilder("tenant").Label("Tenant").Datasource(source).Multi(true).IncludeAll(true).AllValue(".+").
			Refresh(dashboard.VariableRefreshOnTimeRangeChanged).Query(dashboard.StringOrMap{String: cog.ToPtr("label_values(bulkhead_gateway_in_flight, tenant)")}))
	for i, p := range panels {
		if p.query == "" {
			b.WithRow(dashboard.NewRowBuilder(p.title).Id(uint32(i + 1)))
			continue
		}
		b.WithPanel(timeseries.NewPanelBuilder().Id(uint32(i + 1)).Title(p.title).Datasource(source).Unit(p.unit).Min(0).Span(8).Height(8).
			Legend(common.NewVizLegendOptionsBuilder().ShowLegend(true).DisplayMode(common.LegendDisplayModeList).Placement(common.LegendPlacementBottom)).
			Tooltip(common.NewVizTooltipOptionsBuilder().Mode(common.TooltipDisplayModeMulti).Sort(common.SortOrderDescending)).
			WithTarget(prometheus.NewDataqueryBuilder().RefId("A").Expr(p.query).LegendFormat(p.legend).Exemplar(p.title == exemplarPanelTitle)))
	}
	return b.Build()
}

// dashboard.json must match the generated dashboard and conform to the schema of Grafana's SDK.
func TestGrafanaDashboardFileMatchesGeneratorAndSchema(t *testing.T) {
	made, err := buildDashboard()
	mustSucceed(t, err)
	want, err := json.MarshalIndent(made, "", "  ")
	mustSucceed(t, err)
	want = append(want, '\n')
	if *updateGolden {
		mustSucceed(t, os.WriteFile("dashboard.json", want, 0o644))
	}
	have := readFile(t, "dashboard.json")
	if have != string(want) {
		t.Error("dashboard.json is out of date; run this test with -update")
	}
	cog.NewRuntime().RegisterPanelcfgVariant(timeseries.VariantConfig())
	faults := func(text string) cog.BuildErrors { // the SDK returns an empty list instead of nil
		var list cog.BuildErrors
		if err := new(dashboard.Dashboard).UnmarshalJSONStrict([]byte(text)); err != nil && !errors.As(err, &list) {
			t.Fatal(err)
		}
		return list
	}
	if list := faults(have); len(list) > 0 {
		t.Error(list)
	}
	for _, field := range []string{"gridPos", "showLegend", "includeAll"} {
		if len(faults(strings.Replace(have, field, "misspelled", 1))) == 0 {
			t.Errorf("a misspelled %s passes, so the check proves nothing", field)
		}
	}
	var loaded dashboard.Dashboard
	mustSucceed(t, json.Unmarshal([]byte(have), &loaded))
	mustSucceed(t, loaded.Validate())
}
