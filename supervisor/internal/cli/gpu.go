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
	return newCommandGroup("gpu", "Inspect GPUs, GPU slices and hosted models", a.gpuListCommand(),
		a.gpuSlicesCommand(), a.gpuPlanCommand(), a.gpuModelsCommand(), a.gpuPrepareCommand())
}

func (a *app) gpuListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List each node's GPUs and host resources, with their allocations and free capacity", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := a.newClient()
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
					health = "node down"
				}
				t.Add(n.Node, "", "host", "", "", health, formatGPUAllocations(n.Taken, ""), formatResources(n.Free))
				for _, c := range n.GPUs {
					t.Add(n.Node, c.UUID, c.Model, n.Driver, strconv.FormatBool(c.MIG), cmp.Or(c.Fault, health),
						formatGPUAllocations(n.Taken, c.UUID), formatFreeGPUSlices(c.Free))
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
			api, err := a.newClient()
			if err != nil {
				return err
			}
			list, err := api.ListSlices(cmd.Context(), tenant)
			if err != nil {
				return err
			}
			t := output.NewTable("tenant", "claim", "requested", "state", "node", "gpu", "placement", "reason")
			for _, s := range list.Slices {
				gpuID, placement := formatGPUSlicePlacement(s.Placement)
				t.Add(string(s.Tenant), s.Claim, s.Requested, s.State, s.Node, gpuID, placement, s.Reason)
			}
			return a.print(t, list)
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "show only this tenant")
	return c
}

func (a *app) gpuPlanCommand() *cobra.Command {
	var files []string
	c := &cobra.Command{
		Use: "plan -f FILE", Short: "Show where the claims in a file would be placed and which slices would move, without applying",
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := requireFlags(cmd, "file"); err != nil {
				return err
			}
			docs, err := a.readManifests(cmd.Context(), files)
			if err != nil {
				return err
			}
			var body wire.Objects
			for _, d := range docs {
				body.Objects = append(body.Objects, d.Object)
			}
			api, err := a.newClient()
			if err != nil {
				return err
			}
			plan, err := api.PlanSlices(cmd.Context(), body)
			if err != nil {
				return withSourceLocations(err, docs)
			}
			return a.print(gpuPlacementPreviewTable(plan), plan)
		},
	}
	c.Flags().StringArrayVarP(&files, "file", "f", nil, "YAML manifest, or - for standard input; may be repeated (required)")
	return c
}

func gpuPlacementPreviewTable(plan wire.SlicePlan) output.Table {
	t := output.NewTable("result", "tenant", "claim", "node", "gpu", "placement", "reason")
	for _, c := range plan.Claims {
		result := "fits"
		if c.Placement == nil {
			result = "waits"
		}
		gpuID, placement := formatGPUSlicePlacement(c.Placement)
		t.Add(result, c.Tenant, c.Claim, c.Node, gpuID, placement, c.Reason)
	}
	for _, m := range plan.Moves {
		gpuID, placement := formatGPUSlicePlacement(&m.To)
		t.Add("must move", m.Tenant, m.Claim, m.Node, gpuID, placement, "")
	}
	return t
}

// formatGPUAllocations lists the tenants' resource requests (claims) that hold a slice of the given GPU. If gpuID is
// "", it lists the claims that use only CPUs.
func formatGPUAllocations(allocations []gpu.Allocation, gpuID string) string {
	var list []string
	for _, t := range allocations {
		if t.GPU == gpuID {
			_, placement := formatGPUSlicePlacement(&t.SlicePlacement)
			list = append(list, t.Tenant+"/"+t.Claim+" "+placement)
		}
	}
	return strings.Join(list, ", ")
}

// formatGPUSlicePlacement returns the GPU on which a slice is placed, and the slice's size and start position on that GPU,
// such as "1g.18gb at 3".
func formatGPUSlicePlacement(p *gpu.SlicePlacement) (gpuID, placement string) {
	switch {
	case p == nil:
		return "", ""
	case p.GPU == "":
		return "", formatResources(p.Resources)
	case p.Profile == "":
		return p.GPU, "whole"
	}
	return p.GPU, fmt.Sprintf("%s at %d", p.Profile, p.Start)
}

func formatResources(s gpu.Resources) string {
	return fmt.Sprintf("%.4g cores, %.4g GiB", float64(s.CPUMilli)/1000, float64(s.MemoryBytes)/(1<<30))
}

func formatFreeGPUSlices(free []wire.FreeSlices) string {
	var list []string
	for _, f := range free {
		list = append(list, fmt.Sprintf("%d %s", f.Count, f.Profile))
	}
	return strings.Join(list, " or ")
}
