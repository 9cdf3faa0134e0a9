package models

import (
	"context"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/gpu"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/gpuslice"
)

// usage is a driver that says how much memory each slice uses.
type usage struct {
	gpu.Driver
	bytes int64
}

func (u usage) Sample(context.Context, []string) ([]gpu.Sample, error) {
	return []gpu.Sample{{MemoryBytes: u.bytes}}, nil
}

// TestCPUFallbackIsAFailure: a server whose weights are not on its GPU is not ready.
func TestCPUFallbackIsAFailure(t *testing.T) {
	p := desiredServer{weights: &manifest.Weights{Files: []manifest.WeightFile{{Size: 1000}}}}
	for used, good := range map[int64]bool{0: false, 999: false, 1000: true, -1: true} { // -1: the card does not say
		s := &server{manager: New(Config{Driver: usage{bytes: used}}), slice: &gpuslice.Slice{UUID: "MIG-1"}}
		if err := s.checkGPUMemory(t.Context(), p); (err == nil) != good {
			t.Errorf("the GPU holds %d of 1000 bytes: %v", used, err)
		}
	}
}
