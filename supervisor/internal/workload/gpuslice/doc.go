// Package gpuslice binds the SliceClaims of a node's tenants to slices of its GPUs and CPUs. It
// chooses a placement for each claim, creates and destroys MIG instances, lends slices to model
// servers, and meters the time for which each slice is held.
//
//	  cluster state                            GPUs
//	claims |    ^ BindSlice          inventory |    ^ create or remove one
//	       v    |                              v    | instance per GPU
//	    +-----------+     reservations     +---------------+
//	    | publisher | -------------------> | reconcileGPUs |
//	    +-----------+ <------------------- +---------------+
//	                  ready, lost, removed
//	                           |
//	                           v
//	     Acquire, Revoked, Release (model servers) --> usageMeteringLoop --> Config.Charge
//
// The publisher (publishSliceAllocationsLoop) and reconcileGPUs are both reconcilers: they start
// from the observed state, take idempotent steps, and observe again after each step. The node
// can therefore be killed at any moment.
//
// The package guarantees the following:
//
//   - A placement belongs to at most one claim, and a slice is used by at most one server. A
//     placement is reused only after its server has exited and its instance has been destroyed.
//   - The intent to create a MIG instance is saved to disk first. Instances that other programs
//     created are never modified; their placements count as occupied.
//   - After a reboot, each claim gets the same placement again or a reason why it cannot.
//   - Slice time is charged once, under an ID that survives a crash, and never beyond the last
//     moment at which the slice was seen to be healthy.
//
// If the node is killed while it creates an instance, and another program then creates an instance
// with the same placement, the node mistakes that instance for its own.
package gpuslice
