package manifest

import (
	"cmp"
	"fmt"
	"strings"
)

const (
	maxCPU        = 1024    // cores of a slice
	maxSliceBytes = 1 << 44 // main memory of a slice
	minSliceBytes = 64 << 20
)

// SliceClaim is a tenant's claim to a share of a node for one model server.
type SliceClaim struct {
	Profile      string            `json:"profile,omitempty" doc:"MIG profile of the GPU slice, such as 1g.18gb. Without profile, vram and gpu the slice has no GPU."`
	VRAM         string            `json:"vram,omitempty" doc:"Instead of a profile: the smallest one with this much GPU memory, such as 16GiB."`
	GPU          string            `json:"gpu,omitempty" doc:"whole: a card that is not cut into slices."`
	CPU          int64             `json:"cpu,omitempty" doc:"Cores of the host; default 2."`
	Memory       string            `json:"memory,omitempty" doc:"Main memory of the host; default 4GiB."`
	ExclusiveGPU bool              `json:"exclusive_gpu,omitempty" doc:"No other tenant has a slice of the same card (tier dedicated)."`
	Labels       map[string]string `json:"labels,omitempty" doc:"The node must have all of them."`
}

// HasGPU reports whether the slice has a share of a GPU.
func (s *SliceClaim) HasGPU() bool { return s.Profile != "" || s.VRAM != "" || s.GPU != "" }

// HostResources returns the slice's share of the host: thousandths of a core, and bytes.
func (s *SliceClaim) HostResources() (cpuMilli, memory int64) {
	memory, err := ParseSize(cmp.Or(s.Memory, "4GiB"))
	if err != nil {
		memory = 0 // Check has refused it
	}
	return cmp.Or(s.CPU, 2) * 1000, memory
}

// Summary implements Spec.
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

func (s *SliceClaim) check(c *object) {
	asked := 0
	for _, v := range []string{s.Profile, s.VRAM, s.GPU} {
		if v != "" {
			asked++
		}
	}
	if asked > 1 {
		c.add("spec", "want at most one of profile, vram and gpu")
	}
	if len(s.Profile) > maxTag || !allIn(s.Profile, "abcdefghijklmnopqrstuvwxyz0123456789.+-") {
		c.add("spec.profile", "want the name of a MIG profile, such as 1g.18gb; see bulkhead gpu list")
	}
	if s.VRAM != "" {
		c.size("spec.vram", s.VRAM, 1, maxSliceBytes)
	}
	if s.GPU != "" && s.GPU != "whole" {
		c.add("spec.gpu", fmt.Sprintf("%.40q is no share of a GPU; want whole, or profile or vram instead", s.GPU))
	}
	if s.CPU < 0 || s.CPU > maxCPU {
		c.add("spec.cpu", fmt.Sprintf("want 1 to %d cores", maxCPU))
	}
	if s.Memory != "" {
		c.size("spec.memory", s.Memory, minSliceBytes, maxSliceBytes)
	}
	if s.ExclusiveGPU && !s.HasGPU() {
		c.add("spec.exclusive_gpu", "the slice has no GPU")
	}
	if err := CheckLabels(s.Labels); err != nil {
		c.add("spec.labels", err.Error())
	}
}
