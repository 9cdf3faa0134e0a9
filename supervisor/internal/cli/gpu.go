package cli

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) gpuCommand() *cobra.Command {
	return group("gpu", "Manage GPUs and the slices that model servers run on", a.gpuListCommand(), a.gpuSlicesCommand(), a.gpuPlanCommand(), a.gpuModelsCommand(), a.gpuPrepareCommand())
}

func (a *app) gpuListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List each node's GPUs and host resources, with their allocations and free capacity", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := a.client()
			if err != nil {
				return err
			}
			all, err := api.ListGPUs(cmd.Context())
			if err != nil {
				return err
			}
			t := output.NewTable("node", "gpu", "model", "driver", "mig", "health", "allocated", "free")
			for _, n := range all.Nodes {
				health := "ok"
				if !n.Alive {
					health = "the node is down"
				}
				t.Add(n.Node, "", "host", "", "", health, takers(n.Taken, ""), shareText(n.Free))
				for _, c := range n.GPUs {
					t.Add(n.Node, c.UUID, c.Model, n.Driver, strconv.FormatBool(c.MIG), cmp.Or(c.Fault, health), takers(n.Taken, c.UUID), freeText(c.Free))
				}
			}
			return a.print(t, all)
		},
	}
}

func (a *app) gpuSlicesCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "slices", Short: "List slice claims with their state (pending, bound, ready or lost) and the reason", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := a.client()
			if err != nil {
				return err
			}
			list, err := api.ListSlices(cmd.Context(), tenant)
			if err != nil {
				return err
			}
			t := output.NewTable("tenant", "claim", "requested", "state", "node", "gpu", "placement", "reason")
			for _, s := range list.Slices {
				card, place := placeText(s.Placement)
				t.Add(string(s.Tenant), s.Claim, s.Requested, s.State, s.Node, card, place, s.Reason)
			}
			return a.print(t, list)
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "limit to this tenant")
	return c
}

func (a *app) gpuPlanCommand() *cobra.Command {
	var files []string
	c := &cobra.Command{
		Use: "plan -f FILE", Short: "Show where the claims in a file would be placed and which slices would move, without applying", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if len(files) == 0 {
				return usagef("%s: -f is required", cmd.CommandPath())
			}
			docs, err := a.readManifests(cmd.Context(), files)
			if err != nil {
				return err
			}
			var body wire.Objects
			for _, d := range docs {
				body.Objects = append(body.Objects, d.Object)
			}
			api, err := a.client()
			if err != nil {
				return err
			}
			plan, err := api.PlanSlices(cmd.Context(), body)
			if err != nil {
				return locate(err, docs)
			}
			return a.print(planTable(plan), plan)
		},
	}
	c.Flags().StringArrayVarP(&files, "file", "f", nil, "YAML manifest, or - for standard input; may be repeated")
	return c
}

func planTable(plan wire.SlicePlan) output.Table {
	t := output.NewTable("result", "tenant", "claim", "node", "gpu", "placement", "reason")
	for _, c := range plan.Claims {
		what := "fits"
		if c.Placement == nil {
			what = "waits"
		}
		card, place := placeText(c.Placement)
		t.Add(what, c.Tenant, c.Claim, c.Node, card, place, c.Reason)
	}
	for _, m := range plan.Moves {
		card, place := placeText(&m.To)
		t.Add("must move", m.Tenant, m.Claim, m.Node, card, place, "")
	}
	return t
}

// formatAllocations lists the claims that have a slice of the given GPU, or CPU-only claims if gpuID is "".
func takers(taken []gpu.Allocation, card string) string {
	var list []string
	for _, t := range taken {
		if t.GPU == card {
			_, place := placeText(&t.SlicePlacement)
			list = append(list, t.Tenant+"/"+t.Claim+" "+place)
		}
	}
	return strings.Join(list, ", ")
}

// formatPlacement returns the GPU of a placement and a description of its slice, such as "1g.18gb at 3".
func placeText(p *gpu.SlicePlacement) (card, place string) {
	switch {
	case p == nil:
		return "", ""
	case p.GPU == "":
		return "", shareText(p.Resources)
	case p.Profile == "":
		return p.GPU, "whole"
	}
	return p.GPU, fmt.Sprintf("%s at %d", p.Profile, p.Start)
}

func shareText(s gpu.Resources) string {
	return fmt.Sprintf("%.4g cores, %.4g GiB", float64(s.CPUMilli)/1000, float64(s.MemoryBytes)/(1<<30))
}

func freeText(free []wire.FreeSlices) string {
	var list []string
	for _, f := range free {
		list = append(list, fmt.Sprintf("%d %s", f.Count, f.Profile))
	}
	return strings.Join(list, " or ")
}
