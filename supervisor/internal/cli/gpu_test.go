package cli_test

import (
	"encoding/csv"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli"
)

const gpuSliceClaimsManifest = `kind: SliceClaim
metadata: {name: scoring, tenant: acme}
spec: {profile: 1g.18gb}
---
kind: SliceClaim
metadata: {name: large, tenant: acme}
spec: {profile: 3g.71gb, cpu: 1, memory: 1GiB}
---
kind: SliceClaim
metadata: {name: host, tenant: acme}
spec: {cpu: 1, memory: 2GiB}
`

// startNodeWithGPU starts a node with a MIG-enabled GPU. Its first half has a 1g slice for the claim
// "scoring", and its second half has an unclaimed instance.
func startNodeWithGPU(t *testing.T) (*shell, *admintest.Fixture) {
	s, f := startNode(t)
	s.mustRun("apply", "-f", s.tempFile("acme.yaml", acmeManifest+"---\n"+gpuSliceClaimsManifest))
	propose := func(cmd command.Command) {
		if _, err := f.Cluster.Propose(t.Context(), cmd); err != nil {
			t.Fatal(err)
		}
	}
	f.AssignTenants(t)
	propose(&command.OfferSlices{Node: "n1", Inventory: gpu.Inventory{
		Driver: "580.1", Host: gpu.Resources{CPUMilli: 8000, MemoryBytes: 16 << 30},
		GPUs: []gpu.Device{{
			UUID: "GPU-a", Model: "NVIDIA H200", MIG: true, Compute: 7, Memory: 8, Instances: []gpu.Instance{{ID: 2, Start: 4, Size: 4}},
			Profiles: []gpu.Profile{
				{ID: 0, Name: "1g.18gb", Compute: 1, Starts: []int{0, 1, 2, 3, 4, 5, 6}, Size: 1, Max: 7},
				{ID: 2, Name: "3g.71gb", Compute: 3, Starts: []int{0, 4}, Size: 4, Max: 2},
			},
		}, {UUID: "GPU-b", Model: "NVIDIA H200", Fault: "XID 79"}},
	}})
	share := gpu.Resources{CPUMilli: 2000, MemoryBytes: 4 << 30}
	propose(&command.BindSlice{Tenant: "acme", Claim: "scoring", ClaimGeneration: 1, Node: "n1", State: "ready",
		Placement: &gpu.SlicePlacement{Resources: share, GPU: "GPU-a", Profile: "1g.18gb", Start: 3, Size: 1}})
	propose(&command.BindSlice{Tenant: "acme", Claim: "large", ClaimGeneration: 1,
		Node: "n1", State: "pending", Reason: "no GPU has room for 3g.71gb"})
	return s, f
}

// csvRows runs a command with -o csv and returns the rows after the header, with cells joined by "|".
func (s *shell) csvRows(args ...string) (rows []string) {
	s.t.Helper()
	all, err := csv.NewReader(strings.NewReader(s.mustRun(append(args, "-o", "csv")...))).ReadAll()
	if err != nil {
		s.t.Fatal(err)
	}
	for _, row := range all[1:] {
		rows = append(rows, strings.Join(row, "|"))
	}
	return rows
}

func expectRows(t *testing.T, got []string, want ...string) {
	t.Helper()
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestGPUListShowsAllocationsAndFreeSlices(t *testing.T) {
	t.Parallel()
	s, _ := startNode(t)
	expectRows(t, s.csvRows("gpu", "list"))
	s, _ = startNodeWithGPU(t)
	expectRows(t, s.csvRows("gpu", "list"),
		"n1||host|||ok||6 cores, 12 GiB",
		"n1|GPU-a|NVIDIA H200|580.1|true|ok|acme/scoring 1g.18gb at 3|3 1g.18gb",
		"n1|GPU-b|NVIDIA H200|580.1|false|XID 79||")
	if out := s.mustRun("gpu", "list", "-o", "yaml"); !strings.Contains(out, "uuid: GPU-a") || !strings.Contains(out, "claim: scoring") {
		t.Errorf("yaml:\n%s", out)
	}
}

func TestGPUSlicesCommandShowsStatusOfEachGPUAllocationRequest(t *testing.T) {
	t.Parallel()
	s, _ := startNodeWithGPU(t)
	expectRows(t, s.csvRows("gpu", "slices"),
		`acme|host|1 cores, 2048 MiB|pending||||no node has tried to place it yet`,
		`acme|large|3g.71gb, 1 cores, 1024 MiB|pending|n1|||no GPU has room for 3g.71gb`,
		`acme|scoring|1g.18gb, 2 cores, 4096 MiB|ready|n1|GPU-a|1g.18gb at 3|`)
	s.mustRun("apply", "-f", s.tempFile("b.yaml", "kind: Tenant\nmetadata: {name: globex}\nspec: {owner: a@b.example, cost_center: C}\n"))
	expectRows(t, s.csvRows("gpu", "slices", "--tenant", "globex"))
	s.mustFail(cli.ExitFailure, "was not found", "gpu", "slices", "--tenant", "nobody")
}

func TestGPUPlanCommandPreviewsPlacementWithoutChangingCluster(t *testing.T) {
	t.Parallel()
	s, f := startNodeWithGPU(t)
	before := f.Cluster.State().Index()
	plan := func(spec string) []string {
		return s.csvRows("gpu", "plan", "-f",
			s.tempFile("plan.yaml", "kind: SliceClaim\nmetadata: {name: more, tenant: globex}\nspec: "+spec+"\n"))
	}
	expectRows(t, plan("{profile: 1g.18gb}"), "fits|globex|more|n1|GPU-a|1g.18gb at 0|")
	expectRows(t, plan("{cpu: 6, memory: 1GiB}"), "fits|globex|more|n1||6 cores, 1 GiB|")
	if rows := plan("{cpu: 7}"); len(rows) != 1 || !strings.HasPrefix(rows[0], "waits|globex|more||||n1: ") {
		t.Errorf("%q", rows)
	}
	mine := func(spec string) []string {
		return s.csvRows("gpu", "plan", "-f", s.tempFile("mine.yaml", "kind: SliceClaim\nmetadata: {name: "+spec+"}\n"))
	}
	// An unchanged request keeps its GPU slice.
	expectRows(t, mine("scoring, tenant: acme}\nspec: {profile: 1g.18gb"), "fits|acme|scoring|n1|GPU-a|1g.18gb at 3|")
	// A request for a larger GPU slice replaces the slice that it currently has.
	expectRows(t, mine("scoring, tenant: acme}\nspec: {profile: 3g.71gb"), "fits|acme|scoring|n1|GPU-a|3g.71gb at 0|")
	expectRows(t, mine("other, tenant: acme}\nspec: {profile: 3g.71gb"),
		"waits|acme|other||||n1: no GPU has room for 3g.71gb: would fit after scoring of tenant acme ended")
	both := "kind: SliceClaim\nmetadata: {name: a, tenant: acme}\nspec: {profile: 9g}\n---\n" +
		"kind: SliceClaim\nmetadata: {name: b, tenant: acme}\nspec: {cpu: 1, memory: 1GiB}\n"
	expectRows(t, s.csvRows("gpu", "plan", "-f", s.tempFile("both.yaml", both)),
		"waits|acme|a||||n1: no GPU of the node offers 9g: there are 1g.18gb, 3g.71gb, GPU-b, which takes no slices (XID 79)",
		"fits|acme|b|n1||1 cores, 1 GiB|")
	if f.Cluster.State().Index() != before {
		t.Error("the plan changed the state")
	}
	s.mustFail(cli.ExitUsage, "--file is required", "gpu", "plan")
	s.mustFail(cli.ExitFailure, "must include a SliceClaim", "gpu", "plan", "-f", s.tempFile("none.yaml", acmeManifest))
	s.mustFail(cli.ExitFailure, "must be between 1 and 1024 cores", "gpu", "plan", "-f",
		s.tempFile("wrong.yaml", "kind: SliceClaim\nmetadata: {name: x, tenant: acme}\nspec: {cpu: 9999}\n"))
}
