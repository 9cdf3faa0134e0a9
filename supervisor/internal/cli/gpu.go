package cli

import (
	"cmp"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) gpuCommand() *cobra.Command {
	return group("gpu", "Show and plan the slices that model servers run on; prepare the cards", a.gpuListCommand(), a.gpuSlicesCommand(), a.gpuPlanCommand(), a.gpuModelsCommand(), a.gpuPrepareCommand())
}

func (a *app) gpuListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the cards of all nodes, and what the hosts have for model servers: who has it, and what is free", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var all wire.Hardware
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/gpus"}, &all); err != nil {
				return err
			}
			t := output.NewTable("node", "card", "model", "driver", "mig", "health", "taken", "free")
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
		Use: "slices", Short: "List claims: pending, with the reason and what would cure it, bound, ready or lost", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var list wire.Slices
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/slices", Query: query("tenant", tenant)}, &list); err != nil {
				return err
			}
			t := output.NewTable("tenant", "claim", "asks", "state", "node", "card", "place", "reason")
			for _, s := range list.Slices {
				card, place := placeText(s.Placement)
				t.Add(string(s.Tenant), s.Claim, s.Requested, s.State, s.Node, card, place, s.Reason)
			}
			return a.print(t, list)
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "only this tenant's")
	return c
}

func (a *app) gpuPlanCommand() *cobra.Command {
	var files []string
	c := &cobra.Command{
		Use: "plan -f FILE", Short: "Say where the claims of a file would fit and what would have to move; changes nothing", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if len(files) == 0 {
				return usagef("%s: -f is missing", cmd.CommandPath())
			}
			docs, err := a.readManifests(cmd.Context(), files)
			if err != nil {
				return err
			}
			var body wire.Objects
			for _, d := range docs {
				body.Objects = append(body.Objects, d.Object)
			}
			var plan wire.SlicePlan
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodPost, Path: "/slices/plan", Body: body}, &plan); err != nil {
				return locate(err, docs)
			}
			return a.print(planTable(plan), plan)
		},
	}
	c.Flags().StringArrayVarP(&files, "file", "f", nil, "file of YAML documents, - for standard input; may be repeated")
	return c
}

func planTable(plan wire.SlicePlan) output.Table {
	t := output.NewTable("what", "tenant", "claim", "node", "card", "place", "reason")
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

// takers names the claims that have slices of a card, or, without one, of the host alone.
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

// placeText returns the card of a place, and its slice: such as 1g.18gb at 3.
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
