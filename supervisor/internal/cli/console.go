package cli

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"strings"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) consoleCommand() *cobra.Command {
	return &cobra.Command{
		Use: "console", Short: "Print a link that signs one browser in to the web console, as you", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cl, err := a.client()
			if err != nil {
				return err
			}
			var l wire.ConsoleLink
			if err := cl.Do(cmd.Context(), client.Call{Method: http.MethodPost, Path: "/console/links"}, &l); err != nil {
				return err
			}
			l.Link = cl.LastAddr() + l.Link
			if a.isTableOutput() {
				return output.Write(a.streams.Out, []byte(output.Printable(l.Link)+"\n"))
			}
			return a.print(output.Table{Columns: []string{"link"}, Rows: [][]string{{l.Link}}}, l)
		},
	}
}

func (a *app) overviewCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "overview", Short: "Print today's spending against yesterday's and the budgets, and the latency", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var o struct {
				wire.Overview
				Latency wire.Latency `json:"latency"`
			}
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/overview", Query: query("tenant", tenant)}, &o.Overview); err != nil {
				return err
			}
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/latency", Query: query("tenant", tenant)}, &o.Latency); err != nil {
				return err
			}
			t := output.NewTable("tenant", "cost", "cost_before", "budget", "currency", "requests", "served", "p50_ms", "p99_ms")
			for _, s := range append(o.Top, o.Totals...) {
				var budget, p50, p99 string
				if s.Budget != nil {
					budget = s.Budget.String()
				}
				if s.Tenant == "" && o.Latency.Requests > 0 {
					p50, p99 = fmt.Sprint(o.Latency.P50MS), fmt.Sprint(o.Latency.P99MS)
				}
				t.Add(firstOf(string(s.Tenant), "total"), s.Cost.String(), s.CostBefore.String(), budget, s.Currency, fmt.Sprint(s.Requests), fmt.Sprint(s.Served), p50, p99)
			}
			return a.print(t, o)
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "only this tenant")
	return c
}

func (a *app) tenantWorkerCommand() *cobra.Command {
	return &cobra.Command{
		Use: "worker NAME", Short: "Print state, memory, restarts and sandbox of a tenant's worker", Args: exactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			var w wire.Worker
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: tenantPath(args[0], "worker")}, &w); err != nil {
				return err
			}
			var layers []string
			for _, l := range w.Layers {
				if l.On {
					layers = append(layers, l.Name)
				}
			}
			t := output.NewTable("node", "state", "memory_bytes", "starts", "crashes", "sandbox")
			t.Add(w.Node, w.State, fmt.Sprint(w.MemoryBytes), fmt.Sprint(w.Starts), fmt.Sprint(w.Crashes), strings.Join(layers, " "))
			return a.print(t, w)
		},
	}
}

// Launch runs the check of doctor --launch for one team, named TENANT/PROJECT, and returns the
// findings that -o json prints. data sends the check's requests to the data plane at url. model is as --model.
func Launch(ctx context.Context, api *client.Client, data *http.Client, url, name, model string) (any, error) {
	teams, err := parseTeams([]string{name})
	if err != nil {
		return nil, err
	}
	l := &launcher{admin: api, data: &dataPlane{url: url, http: data}, model: model, run: strings.ToLower(rand.Text()[:8]), teams: teams}
	if err := l.load(ctx); err != nil {
		return nil, err
	}
	l.team(ctx, teams[0])
	l.owners()
	l.record(ctx)
	return l.found, nil
}
