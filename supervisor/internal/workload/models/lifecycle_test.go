package models

import (
	"context"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/gpuslice"
)

// fixedMemoryUsageGPUDriver is a gpu.Driver that reports the same memory use for every slice.
type fixedMemoryUsageGPUDriver struct {
	gpu.Driver
	usedBytes int64
}

func (u fixedMemoryUsageGPUDriver) Sample(context.Context, []string) ([]gpu.Sample, error) {
	return []gpu.Sample{{MemoryBytes: u.usedBytes}}, nil
}

func TestModelServerStartFailsIfItDoesNotUseItsGPU(t *testing.T) {
	p := desiredServerConfig{weights: &manifest.Weights{Files: []manifest.WeightFile{{Size: 1000}}}}
	// The keys are bytes of GPU memory in use; -1 means that the driver does not report the value.
	for used, good := range map[int64]bool{0: false, 999: false, 1000: true, -1: true} {
		s := &server{manager: New(Config{Driver: fixedMemoryUsageGPUDriver{usedBytes: used}}), slice: &gpuslice.Slice{UUID: "MIG-1"}}
		if err := s.checkGPUMemory(t.Context(), p); (err == nil) != good {
			t.Errorf("the GPU holds %d of 1000 bytes: %v", used, err)
		}
	}
}
