// Package devices names and creates the device files of NVIDIA's driver.
//
// A process can use exactly the GPUs and MIG instances whose device files it can open, so the files
// that are mounted into a sandbox determine its GPU access. Creating them needs root, which the
// supervisor does not have; Host.Prepare therefore creates all possible files once at boot.
package devices

import "fmt"

// The numbers of the node-wide MIG capabilities. Opening a capability's device file grants it.
const (
	Config  = 1 // permits creating and destroying MIG instances
	Monitor = 2 // permits seeing the processes and counters of all MIG instances
)

// The numbers of MIG instances for which the NVIDIA driver reserves device files in /dev/nvidia-caps.
const (
	MaxInstances = 15 // GPU instances per GPU
	MaxCompute   = 8  // compute instances per GPU instance
)

// GPUFiles returns the device files that a process needs to use a whole GPU. minor is the N in
// /dev/nvidiaN.
func GPUFiles(minor int) []string {
	return []string{"/dev/nvidiactl", "/dev/nvidia-uvm", "/dev/nvidia-uvm-tools", fmt.Sprintf("/dev/nvidia%d", minor)}
}

// InstanceFiles returns the device files that a process needs to use compute instance ci of GPU
// instance gi. Both are the driver's IDs.
func InstanceFiles(minor, gi, ci int) []string {
	return append(GPUFiles(minor), CapabilityFile(GPUInstance(minor, gi)), CapabilityFile(ComputeInstance(minor, gi, ci)))
}

// CapabilityFile returns the device file of the capability with the given number.
func CapabilityFile(number int) string { return fmt.Sprintf("/dev/nvidia-caps/nvidia-cap%d", number) }

// GPUInstance returns the number of the capability that grants access to a GPU instance. The driver
// reserves a fixed number for every possible instance.
func GPUInstance(minor, gi int) int {
	return Monitor + 1 + (minor*MaxInstances+gi)*(1+MaxCompute)
}

// ComputeInstance returns the number of the capability that grants access to a compute instance.
func ComputeInstance(minor, gi, ci int) int { return GPUInstance(minor, gi) + 1 + ci }
