package gputest

import (
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/gpu"
)

// profileLayout holds the properties of a MIG profile that are the same on all boards with as many slices.
type profileLayout struct {
	id, compute int
	name        string // start of the profile's name, before the memory size
	suffix      string
	memory      int // index into the board's sizes
	starts      []int
	size, max   int
}

// sevenSlices lists the profiles of GPUs with seven compute slices, and fourSlices those of the A30.
var sevenSlices = []profileLayout{
	{id: 0, name: "1g.", memory: 0, compute: 1, starts: []int{0, 1, 2, 3, 4, 5, 6}, size: 1, max: 7},
	{id: 1, name: "2g.", memory: 1, compute: 2, starts: []int{0, 2, 4}, size: 2, max: 3},
	{id: 2, name: "3g.", memory: 2, compute: 3, starts: []int{0, 4}, size: 4, max: 2},
	{id: 3, name: "4g.", memory: 2, compute: 4, starts: []int{0}, size: 4, max: 1},
	{id: 4, name: "7g.", memory: 3, compute: 7, starts: []int{0}, size: 8, max: 1},
	{id: 7, name: "1g.", suffix: "+me", memory: 0, compute: 1, starts: []int{0, 1, 2, 3, 4, 5, 6}, size: 1, max: 1},
	{id: 9, name: "1g.", memory: 1, compute: 1, starts: []int{0, 2, 4, 6}, size: 2, max: 4},
}

var fourSlices = []profileLayout{
	{id: 0, name: "1g.", memory: 0, compute: 1, starts: []int{0, 1, 2, 3}, size: 1, max: 4},
	{id: 1, name: "2g.", memory: 1, compute: 2, starts: []int{0, 2}, size: 2, max: 2},
	{id: 3, name: "4g.", memory: 2, compute: 4, starts: []int{0}, size: 4, max: 1},
	{id: 7, name: "1g.", suffix: "+me", memory: 0, compute: 1, starts: []int{0, 1, 2, 3}, size: 1, max: 1},
	{id: 8, name: "2g.", suffix: "+me", memory: 1, compute: 2, starts: []int{0, 2}, size: 2, max: 1},
}

// boards lists the GPU models that a Sim supports. Memory sizes are in GiB as the driver reports them;
// sizes that are not published are extrapolated from the smaller profiles.
var boards = []struct {
	name, model string
	sizes       []string
	gib         []float64
	shapes      []profileLayout
}{
	{"A30", "NVIDIA A30", []string{"6gb", "12gb", "24gb"}, []float64{5.81, 11.69, 23.44}, fourSlices},
	{"A100-40", "NVIDIA A100-SXM4-40GB", []string{"5gb", "10gb", "20gb", "40gb"}, []float64{4.75, 9.62, 19.5, 39.25}, sevenSlices},
	{"A100-80", "NVIDIA A100-SXM4-80GB", []string{"10gb", "20gb", "40gb", "80gb"}, []float64{9.62, 19.5, 39.25, 78.5}, sevenSlices},
	{"H100", "NVIDIA H100 80GB HBM3", []string{"10gb", "20gb", "40gb", "80gb"}, []float64{9.62, 19.5, 39.25, 78.5}, sevenSlices},
	{"H100-NVL", "NVIDIA H100 NVL", []string{"12gb", "24gb", "47gb", "94gb"}, []float64{10.75, 21.62, 46.4, 93}, sevenSlices},
	{"H200", "NVIDIA H200", []string{"18gb", "35gb", "71gb", "141gb"}, []float64{16, 32.25, 69.5, 140}, sevenSlices},
	{"B200", "NVIDIA B200", []string{"23gb", "45gb", "90gb", "180gb"}, []float64{22, 44.25, 89, 178}, sevenSlices},
}

// Models returns the model names that [Devices] and [New] accept.
func Models() (names []string) {
	for _, b := range boards {
		names = append(names, b.name)
	}
	return names
}

// Devices returns one empty GPU in MIG mode for each model, sorted by UUID. The UUIDs depend on node,
// so they differ between nodes. It panics for an unknown model.
func Devices(node string, models ...string) (gpus []gpu.Device) {
	for minor, name := range models {
		i := slices.Index(Models(), name)
		if i < 0 {
			panic(fmt.Sprintf("gputest: unknown GPU model %q; want one of %s", name, strings.Join(Models(), ", ")))
		}
		b := boards[i]
		h := fnv.New64a()
		fmt.Fprintf(h, "%s/%d", node, minor)
		c := gpu.Device{
			UUID: fmt.Sprintf("GPU-%08x-0000-4000-8000-%012x", h.Sum64()>>32, h.Sum64()&0xffffffff), Model: b.model,
			Bus: fmt.Sprintf("0000:%02x:00.0", minor+1), Minor: minor, MIG: true,
		}
		for _, s := range b.shapes {
			p := gpu.Profile{
				ID: s.id, Name: s.name + b.sizes[s.memory] + s.suffix, Compute: s.compute,
				MemoryBytes: int64(b.gib[s.memory] * (1 << 30)), Starts: s.starts, Size: s.size, Max: s.max,
			}
			c.Profiles = append(c.Profiles, p)
			c.Compute, c.Memory = max(c.Compute, p.Compute), max(c.Memory, p.Size)
			c.MemoryBytes = max(c.MemoryBytes, p.MemoryBytes)
		}
		gpus = append(gpus, c)
	}
	slices.SortFunc(gpus, func(a, b gpu.Device) int { return strings.Compare(a.UUID, b.UUID) })
	return gpus
}
