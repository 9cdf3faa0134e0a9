// Package gputest provides a simulated [gpu.Driver] for tests on machines without a GPU. The tests of
// package agent run the same conformance suite against it and against the NVML driver.
//
// [Sim] rejects the same requests as real GPUs: an instance without MIG mode or permission, at a
// placement that is invalid or overlaps another, or beyond the GPU's compute slices or the profile's
// instance limit. Instances disappear at a reboot and never get the same UUID again. It does not
// simulate timing, memory bandwidth or NVML's API.
package gputest
