// Package devices names the device nodes of NVIDIA's driver. A process can use the cards and
// MIG instances whose nodes it can open, and no others: the nodes in a sandbox are its rights.
package devices

import "fmt"

// The capabilities that do not belong to an instance. Who can open the node may do it.
const (
	Config  = 1 // create and destroy instances
	Monitor = 2 // see the processes and counters of all instances
)

// Limits of the driver's table of capabilities.
const (
	MaxInstances = 15 // GPU instances of a card
	MaxCompute   = 8  // compute instances of a GPU instance
)

// GPUFiles returns the nodes that a process needs to use a whole card; minor is the N of
// /dev/nvidiaN.
func GPUFiles(minor int) []string {
	return []string{"/dev/nvidiactl", "/dev/nvidia-uvm", "/dev/nvidia-uvm-tools", fmt.Sprintf("/dev/nvidia%d", minor)}
}

// InstanceFiles returns the nodes that a process needs to use compute instance ci in GPU instance
// gi of a card, by the driver's numbers.
func InstanceFiles(minor, gi, ci int) []string {
	return append(GPUFiles(minor), CapabilityFile(GPUInstance(minor, gi)), CapabilityFile(ComputeInstance(minor, gi, ci)))
}

// CapabilityFile returns the node of a capability.
func CapabilityFile(number int) string { return fmt.Sprintf("/dev/nvidia-caps/nvidia-cap%d", number) }

// GPUInstance returns the number of the capability to use a GPU instance. The driver gives
// every instance that could ever exist a fixed one.
func GPUInstance(minor, gi int) int {
	return Monitor + 1 + (minor*MaxInstances+gi)*(1+MaxCompute)
}

// ComputeInstance returns the number of the capability to use a compute instance.
func ComputeInstance(minor, gi, ci int) int { return GPUInstance(minor, gi) + 1 + ci }
