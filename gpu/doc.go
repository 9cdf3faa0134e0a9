// Package gpu describes the resources that a node has for model servers, and decides where a slice
// of them fits.
//
// A slice is the share of a node that one model server gets: CPU and host memory and, if its claim
// asks for it, a MIG instance or a whole GPU. A slice is identified by its [SlicePlacement], because the
// driver's own identifiers of an instance (index, IDs and UUID) change or are reused.
//
// The package does no I/O and is deterministic, so the leader can plan for any node. A [Driver]
// applies the changes; bulkhead-gpu implements it with NVML, and package gputest without hardware.
package gpu
