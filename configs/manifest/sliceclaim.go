package manifest

import (
	"cmp"
	"fmt"
	"strings"
)

const (
	maxReservedCPUCores    = 1024    // most CPU cores that a tenant may reserve for one model server
	maxReservedMemoryBytes = 1 << 44 // most host memory that a tenant may reserve for one model server
	minReservedMemoryBytes = 64 << 20
)

// SliceClaim is a tenant's request for a share of a node on which one model server runs.
type SliceClaim struct {
	Profile      string            `json:"profile,omitempty" doc:"MIG profile of the GPU slice, such as 1g.18gb. Without profile, vram and gpu the slice has no GPU."`
	VRAM         string            `json:"vram,omitempty" doc:"Instead of profile: selects the smallest profile with this much GPU memory, such as 16GiB."`
	GPU          string            `json:"gpu,omitempty" doc:"Set to whole to claim an entire GPU that is not partitioned."`
	CPU          int64             `json:"cpu,omitempty" doc:"Number of host CPU cores. Default: 2."`
	Memory       string            `json:"memory,omitempty" doc:"Amount of host memory. Default: 4GiB."`
	ExclusiveGPU bool              `json:"exclusive_gpu,omitempty" doc:"Prevents other tenants from having a slice of the same GPU (for the dedicated tier)."`
	Labels       map[string]string `json:"labels,omitempty" doc:"Labels that the node must have."`
}

// HasGPU reports whether the claim asks for a GPU or a part of one, in addition to CPU and memory.
func (s *SliceClaim) HasGPU() bool { return s.Profile != "" || s.VRAM != "" || s.GPU != "" }

// HostResources returns the requested CPU in thousandths of a core and its host memory in bytes.
func (s *SliceClaim) HostResources() (cpuMilli, memory int64) {
	memory, err := ParseSize(cmp.Or(s.Memory, "4GiB"))
	if err != nil {
		memory = 0 // unreachable: Check rejects invalid sizes
	}
	return cmp.Or(s.CPU, 2) * 1000, memory
}

// Summary describes the object in a few words for listings. It implements Spec.
func (s *SliceClaim) Summary() string {
	cpu, memory := s.HostResources()
	host := fmt.Sprintf("%d cores, %d MiB", cpu/1000, memory>>20)
	switch {
	case s.GPU != "":
		return "whole GPU, " + host
	case s.VRAM != "":
		return s.VRAM + " of GPU memory, " + host
	}
	return strings.TrimPrefix(s.Profile+", "+host, ", ")
}

func (s *SliceClaim) check(c *objectChecker) {
	selectors := 0
	for _, v := range []string{s.Profile, s.VRAM, s.GPU} {
		if v != "" {
			selectors++
		}
	}
	if selectors > 1 {
		c.addProblem("spec", "must have at most one of profile, vram and gpu")
	}
	if len(s.Profile) > maxCostCenterOrServiceNameLength || !containsOnly(s.Profile, "abcdefghijklmnopqrstuvwxyz0123456789.+-") {
		c.addProblem("spec.profile", "must be the name of a MIG profile, such as 1g.18gb; see bulkhead gpu list")
	}
	if s.VRAM != "" {
		c.checkSize("spec.vram", s.VRAM, 1, maxReservedMemoryBytes)
	}
	if s.GPU != "" && s.GPU != "whole" {
		c.addProblem("spec.gpu", fmt.Sprintf(`%.40q is not valid; use "whole", or set profile or vram instead`, s.GPU))
	}
	if s.CPU < 0 || s.CPU > maxReservedCPUCores {
		c.addProblem("spec.cpu", fmt.Sprintf("must be between 1 and %d cores", maxReservedCPUCores))
	}
	if s.Memory != "" {
		c.checkSize("spec.memory", s.Memory, minReservedMemoryBytes, maxReservedMemoryBytes)
	}
	if s.ExclusiveGPU && !s.HasGPU() {
		c.addProblem("spec.exclusive_gpu", "requires a GPU; set profile, vram or gpu")
	}
	if err := CheckLabels(s.Labels); err != nil {
		c.addProblem("spec.labels", err.Error())
	}
}
