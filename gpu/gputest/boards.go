package gputest

import (
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/gpu"
)

// profileLayout holds the properties of a MIG profile that are the same on all GPU models with the same
// number of compute slices.
type profileLayout struct {
	id, computeSlices          int
	name                       string // start of the profile's name, before the memory size
	nameSuffix                 string
	memorySizeIndex            int // index into the GPU model's list of profile memory sizes
	validStarts                []int
	memorySlices, maxInstances int
}

// sevenSliceProfiles lists the profiles of GPUs with seven compute slices, and fourSliceProfiles those of the A30.
var sevenSliceProfiles = []profileLayout{
	{id: 0, name: "1g.", memorySizeIndex: 0, computeSlices: 1, validStarts: []int{0, 1, 2, 3, 4, 5, 6}, memorySlices: 1, maxInstances: 7},
	{id: 1, name: "2g.", memorySizeIndex: 1, computeSlices: 2, validStarts: []int{0, 2, 4}, memorySlices: 2, maxInstances: 3},
	{id: 2, name: "3g.", memorySizeIndex: 2, computeSlices: 3, validStarts: []int{0, 4}, memorySlices: 4, maxInstances: 2},
	{id: 3, name: "4g.", memorySizeIndex: 2, computeSlices: 4, validStarts: []int{0}, memorySlices: 4, maxInstances: 1},
	{id: 4, name: "7g.", memorySizeIndex: 3, computeSlices: 7, validStarts: []int{0}, memorySlices: 8, maxInstances: 1},
	{id: 7, name: "1g.", nameSuffix: "+me", memorySizeIndex: 0, computeSlices: 1,
		validStarts: []int{0, 1, 2, 3, 4, 5, 6}, memorySlices: 1, maxInstances: 1},
	{id: 9, name: "1g.", memorySizeIndex: 1, computeSlices: 1, validStarts: []int{0, 2, 4, 6}, memorySlices: 2, maxInstances: 4},
}

var fourSliceProfiles = []profileLayout{
	{id: 0, name: "1g.", memorySizeIndex: 0, computeSlices: 1, validStarts: []int{0, 1, 2, 3}, memorySlices: 1, maxInstances: 4},
	{id: 1, name: "2g.", memorySizeIndex: 1, computeSlices: 2, validStarts: []int{0, 2}, memorySlices: 2, maxInstances: 2},
	{id: 3, name: "4g.", memorySizeIndex: 2, computeSlices: 4, validStarts: []int{0}, memorySlices: 4, maxInstances: 1},
	{
		id:              7,
		name:            "1g.",
		nameSuffix:      "+me",
		memorySizeIndex: 0,
		computeSlices:   1,
		validStarts:     []int{0, 1, 2, 3},
		memorySlices:    1,
		maxInstances:    1,
	},
	{
		id:              8,
		name:            "2g.",
		nameSuffix:      "+me",
		memorySizeIndex: 1,
		computeSlices:   2,
		validStarts:     []int{0, 2},
		memorySlices:    2,
		maxInstances:    1,
	},
}

// gpuModels lists the GPU models that a Sim supports. Memory sizes are in GiB as the driver reports them;
// sizes that are not published are extrapolated from the smaller profiles.
var gpuModels = []struct {
	name, model string
	sizes       []string
	gib         []float64
	shapes      []profileLayout
}{
	{"A30", "NVIDIA A30", []string{"6gb", "12gb", "24gb"}, []float64{5.81, 11.69, 23.44}, fourSliceProfiles},
	{"A100-40", "NVIDIA A100-SXM4-40GB", []string{"5gb", "10gb", "20gb", "40gb"}, []float64{4.75, 9.62, 19.5, 39.25}, sevenSliceProfiles},
	{"A100-80", "NVIDIA A100-SXM4-80GB", []string{"10gb", "20gb", "40gb", "80gb"}, []float64{9.62, 19.5, 39.25, 78.5}, sevenSliceProfiles},
	{"H100", "NVIDIA H100 80GB HBM3", []string{"10gb", "20gb", "40gb", "80gb"}, []float64{9.62, 19.5, 39.25, 78.5}, sevenSliceProfiles},
	{"H100-NVL", "NVIDIA H100 NVL", []string{"12gb", "24gb", "47gb", "94gb"}, []float64{10.75, 21.62, 46.4, 93}, sevenSliceProfiles},
	{"H200", "NVIDIA H200", []string{"18gb", "35gb", "71gb", "141gb"}, []float64{16, 32.25, 69.5, 140}, sevenSliceProfiles},
	{"B200", "NVIDIA B200", []string{"23gb", "45gb", "90gb", "180gb"}, []float64{22, 44.25, 89, 178}, sevenSliceProfiles},
}

// Models returns the model names that [Devices] and [New] accept.
func Models() (names []string) {
	for _, b := range gpuModels {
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
		b := gpuModels[i]
		h := fnv.New64a()
		fmt.Fprintf(h, "%s/%d", node, minor)
		c := gpu.Device{
			UUID: fmt.Sprintf("GPU-%08x-0000-4000-8000-%012x", h.Sum64()>>32, h.Sum64()&0xffffffff), Model: b.model,
			Bus: fmt.Sprintf("0000:%02x:00.0", minor+1), Minor: minor, MIG: true,
		}
		for _, s := range b.shapes {
			p := gpu.Profile{
				ID: s.id, Name: s.name + b.sizes[s.memorySizeIndex] + s.nameSuffix, Compute: s.computeSlices,
				MemoryBytes: int64(b.gib[s.memorySizeIndex] * (1 << 30)), Starts: s.validStarts, Size: s.memorySlices, Max: s.maxInstances,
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
