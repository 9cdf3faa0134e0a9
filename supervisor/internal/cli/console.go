package cli

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) consoleCommand() *cobra.Command {
	return &cobra.Command{
		Use: "console", Short: "Print a single-use link that signs you in to the web console", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			l, err := api.CreateConsoleLink(cmd.Context())
			if err != nil {
				return err
			}
			l.Link = api.LastAddr() + l.Link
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
		Use: "overview", Short: "Show today's spend, budgets and latency, compared with yesterday", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var o struct {
				wire.Overview
				Latency wire.Latency `json:"latency"`
			}
			api, err := a.newClient()
			if err != nil {
				return err
			}
			o.Overview, err = api.Overview(cmd.Context(), tenant)
			if err != nil {
				return err
			}
			o.Latency, err = api.Latency(cmd.Context(), tenant)
			if err != nil {
				return err
			}

			t := output.NewTable("tenant", "cost", "cost_yesterday", "budget", "currency", "requests", "served", "p50_ms", "p99_ms")
			for _, s := range append(o.Top, o.Totals...) {
				var budget, p50, p99 string
				if s.Budget != nil {
					budget = s.Budget.String()
				}
				if s.Tenant == "" && o.Latency.Requests > 0 {
					p50, p99 = fmt.Sprint(o.Latency.P50MS), fmt.Sprint(o.Latency.P99MS)
				}
				t.Add(cmp.Or(string(s.Tenant), "total"), s.Cost.String(), s.CostBefore.String(),
					budget, s.Currency, fmt.Sprint(s.Requests), fmt.Sprint(s.Served), p50, p99)
			}
			return a.print(t, o)
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "show only this tenant")
	return c
}

func (a *app) tenantWorkerCommand() *cobra.Command {
	return &cobra.Command{
		Use: "worker NAME", Short: "Show the state, memory, restarts and sandbox of a tenant's worker", Args: exactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			w, err := api.Worker(cmd.Context(), args[0])
			if err != nil {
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
