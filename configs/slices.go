package configs

import (
	"fmt"
	"slices"
	"strings"
)

// Slices limits the resources of a node that the model servers of all tenants can use in total.
type Slices struct {
	CPU    Cores    `yaml:"cpu"`    // number of cores; 0 means all
	Memory Size     `yaml:"memory"` // host memory; 0 means half of the machine's memory
	MIG    []string `yaml:"mig"`    // UUIDs of the GPUs to partition with MIG, or all; other GPUs are allocated whole
}

// UsesMIG reports whether the GPU with this UUID should be partitioned into MIG instances.
func (s Slices) UsesMIG(uuid string) bool {
	return slices.Contains(s.MIG, uuid) || slices.Contains(s.MIG, "all")
}

func (v *validator) checkModelServerResources(s Slices) {
	for n, uuid := range s.MIG {
		if uuid != "all" && !strings.HasPrefix(uuid, "GPU-") {
			v.add(fmt.Sprintf("slices.mig[%d]", n), fmt.Sprintf("%.80q is not a GPU: use its UUID (GPU-...) or all", uuid))
		}
	}
}
