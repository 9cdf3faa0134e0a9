package cli

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

// maxAlertsInStatus is the number of alerts that bulkhead status prints.
const maxAlertsInStatus = 3

// statusReport is the JSON and YAML output of bulkhead status. It covers only the objects that the caller may see.
type statusReport struct {
	Healthy  bool                `json:"healthy"`           // Problems is empty
	Problems []string            `json:"problems"`          // reasons why the cluster is not healthy
	Cluster  *wire.ClusterStatus `json:"cluster,omitempty"` // nil for a caller without a platform role
	BaseURL  string              `json:"base_url"`          // of the inference API, ending in /v1

	Tenants   []string        `json:"tenants"`
	Providers []string        `json:"providers"` // a tenant's own are TENANT/NAME
	Models    int             `json:"models"`    // number of model names that the platform, or the caller's first tenant, offers
	Today     []wire.Spending `json:"today"`     // one entry per currency
	Alerts    []wire.Alert    `json:"alerts"`    // today's unacknowledged alerts, newest first
}

func (a *app) statusCommand() *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the cluster's health, tenants, providers, today's usage and alerts", Args: noArgs,
		Long: "Show the cluster's health, tenants, providers, today's usage and alerts.\n\n" +
			"The exit status is 1 if there is no leader, if a node is down, out of disk space or inconsistent, or if no node serves\n" +
			"a tenant. Alerts and under-replicated data are shown but do not affect it.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if _, err := a.outputFormat(output.FormatTable, output.FormatJSON, output.FormatYAML); err != nil {
				return err
			}
			report, err := a.fetchStatus(cmd.Context())
			if err != nil {
				return err
			}
			if !report.Healthy {
				a.exitStatus = ExitFailure
			}
			if !a.isTableOutput() {
				return a.print(output.Table{}, report)
			}
			return a.printf("%s", report.String())
		},
	}
}

func (a *app) fetchStatus(ctx context.Context) (*statusReport, error) {
	api, err := a.newClient()
	if err != nil {
		return nil, err
	}
	report := &statusReport{Problems: []string{}, Tenants: []string{}, Providers: []string{}, Alerts: []wire.Alert{}}
	cluster, err := api.ClusterStatus(ctx)
	switch {
	case err == nil:
		report.Cluster = &cluster
		report.Problems = append(report.Problems, clusterProblems(&cluster)...)
	case !hasStatus(err, http.StatusForbidden):
		return nil, err
	}
	report.Healthy = len(report.Problems) == 0

	// The other calls are recorded in the audit log, which needs a leader.
	if report.hasNoLeader() {
		return report, nil
	}
	report.BaseURL = a.inferenceBaseURL(ctx, api)
	if err := report.addInventory(ctx, api); err != nil {
		return nil, err
	}
	return report, report.addActivity(ctx, api)
}

// clusterProblems returns the reasons why a cluster is not healthy.
func clusterProblems(cluster *wire.ClusterStatus) []string {
	if message := cluster.NoLeaderMessage(); message != "" {
		return []string{message}
	}
	var problems []string
	for _, node := range cluster.Nodes {
		if !node.Alive || node.DiskFull || len(node.StateDiffers) > 0 {
			problems = append(problems, fmt.Sprintf("node %s: %s", node.ID, nodeState(node, false)))
		}
	}
	for _, tenant := range cluster.Unassigned {
		problems = append(problems, fmt.Sprintf("tenant %s is not served: %s", tenant.Tenant, tenant.Reason))
	}
	return problems
}

func (r *statusReport) hasNoLeader() bool { return r.Cluster != nil && r.Cluster.Leader == "" }

// addInventory adds the tenants, the providers and the number of models.
func (r *statusReport) addInventory(ctx context.Context, api *client.Client) error {
	for kind, names := range map[manifest.Kind]*[]string{manifest.KindTenant: &r.Tenants, manifest.KindProvider: &r.Providers} {
		list, err := api.ListObjects(ctx, wire.ObjectsQuery{Kind: string(kind)})
		if err != nil {
			return err
		}
		for _, o := range list.Objects {
			*names = append(*names, strings.TrimPrefix(string(o.Tenant)+"/"+o.Name, "/"))
		}
	}

	tenant := ""
	if r.Cluster == nil && len(r.Tenants) > 0 {
		tenant = r.Tenants[0]
	}
	available, err := api.ListAvailableModels(ctx, tenant)
	if err != nil {
		return err
	}
	r.Models = len(slices.CompactFunc(available.Models, func(a, b wire.AvailableModel) bool { return a.Model == b.Model }))
	return nil
}

// addActivity adds today's usage and alerts.
func (r *statusReport) addActivity(ctx context.Context, api *client.Client) error {
	overview, err := api.Overview(ctx, "")
	if err != nil {
		return err
	}
	r.Today = overview.Totals

	alerts, err := api.ListAlerts(ctx, "")
	if err != nil {
		return err
	}
	for _, alert := range alerts {
		if alert.SeenBy == "" && alert.EndsAt.After(time.Now()) {
			r.Alerts = append(r.Alerts, alert)
		}
	}
	return nil
}

// String formats the report for a terminal.
func (r *statusReport) String() string {
	var text strings.Builder
	line := func(label, value string) { fmt.Fprintf(&text, "%-11s%s\n", label, output.Printable(value)) }
	if r.Cluster != nil {
		line("Cluster", r.describeCluster())
	}
	for _, problem := range r.Problems {
		line("Problem", problem)
	}
	if r.hasNoLeader() {
		return text.String()
	}

	line("Base URL", r.BaseURL)
	line("Tenants", describeNames(r.Tenants))
	line("Providers", describeNames(r.Providers))
	line("Models", fmt.Sprintf("%d (see bulkhead models)", r.Models))
	for _, total := range r.Today {
		line("Today", describeSpending(&total))
	}
	if len(r.Alerts) == 0 {
		line("Alerts", "none")
	} else {
		line("Alerts", fmt.Sprintf("%d not acknowledged (see bulkhead alerts)", len(r.Alerts)))
	}
	for _, alert := range r.Alerts[:min(len(r.Alerts), maxAlertsInStatus)] {
		line("", string(alert.Tenant)+": "+alert.Text)
	}

	if steps := r.nextSteps(); len(steps) > 0 {
		fmt.Fprintf(&text, "\nNext steps:\n  %s\n", strings.Join(steps, "\n  "))
	}
	return text.String()
}

func (r *statusReport) describeCluster() string {
	health := "healthy"
	if !r.Healthy {
		health = "not healthy"
	}
	summary := fmt.Sprintf("%s: %s, leader %s, failure tolerance %d",
		health, countOf(len(r.Cluster.Nodes), "node"), cmp.Or(r.Cluster.Leader, "none"), r.Cluster.FailureTolerance)
	if r.Cluster.UnderReplicated > 0 {
		summary += fmt.Sprintf(", %d journals or files under-replicated", r.Cluster.UnderReplicated)
	}
	return summary
}

// nextSteps returns the commands that diagnose a problem or complete a new installation.
func (r *statusReport) nextSteps() []string {
	var steps []string
	if !r.Healthy {
		steps = append(steps, "bulkhead cluster status")
	}
	if r.Cluster != nil && len(r.Providers) == 0 {
		steps = append(steps, addProviderHint)
	}
	if r.Cluster != nil && len(r.Tenants) == 0 {
		steps = append(steps, createTenantHint)
	}
	return steps
}

func describeNames(names []string) string {
	if len(names) == 0 {
		return "none"
	}
	return fmt.Sprintf("%d: %s", len(names), abbreviateList(names))
}

func describeSpending(total *wire.Spending) string {
	if total.Requests == 0 {
		return "no requests"
	}
	cost := parseNumber(total.Cost.String())
	return strings.TrimSpace(fmt.Sprintf("%s, %d served, cost %s %s",
		countOf(int(total.Requests), "request"), total.Served, cost.FloatString(decimalPlaces(cost)), total.Currency))
}
