package gpu

import (
	"context"
	"errors"
)

// Driver manages the GPUs of a node. Its methods are safe for concurrent use, but only one program
// on a node may create and remove MIG instances.
//
// Errors wrap one of the Err values of this package. After [ErrTimeout] it is unknown whether the
// change was made; call Inventory to find out.
type Driver interface {
	// Inventory returns the current GPUs and instances, and leaves Inventory.Host zero. A GPU
	// that does not respond is listed with its Fault set.
	Inventory(ctx context.Context) (Inventory, error)

	// Ensure creates the MIG instance at p, with one compute instance that fills it, unless it
	// exists. It never changes another instance. fence is a fencing token that increases whenever the node's
	// GPU assignments change; a call with a lower fence than an earlier call fails with ErrStale.
	Ensure(ctx context.Context, p SlicePlacement, fence uint64) (Instance, error)

	// Remove destroys the MIG instance at p, if there is one. It fails with ErrStale if the
	// instance has another UUID. An empty uuid matches an instance without a compute instance.
	Remove(ctx context.Context, p SlicePlacement, uuid string, fence uint64) error

	// Sample returns the utilization of each MIG instance or GPU in uuids, in the same order.
	Sample(ctx context.Context, uuids []string) ([]Sample, error)

	// Watch calls report for each event until ctx ends or the driver fails.
	Watch(ctx context.Context, report func(Event)) error
}

// The errors that a Driver's errors wrap.
var (
	ErrAbsent      = errors.New("there is no NVIDIA driver, or it does not know the GPU")
	ErrUnsupported = errors.New("the GPU, its driver or its mode does not support this")
	ErrDenied      = errors.New("no permission to change MIG instances")
	ErrInUse       = errors.New("a process holds the instance")
	ErrNoCapacity  = errors.New("the placement is taken or the GPU is full")
	ErrLost        = errors.New("the GPU has failed")
	ErrTimeout     = errors.New("the driver did not respond in time")
	ErrStale       = errors.New("a newer binding is known")
)

// Sample is the utilization of a MIG instance or GPU. A value that the hardware does not report is
// negative.
type Sample struct {
	UUID        string  `json:"uuid"`
	MemoryBytes int64   `json:"memory_bytes"` // GPU memory in use
	Busy        float64 `json:"busy"`         // fraction of time in which a kernel ran, from 0 to 1
}

// Event is an error or a configuration change on a GPU.
type Event struct {
	GPU     string `json:"gpu"`               // UUID of the GPU
	XID     int    `json:"xid,omitempty"`     // NVIDIA's error number; 0 if the event is not an error
	Changed bool   `json:"changed,omitempty"` // some program changed the GPU's MIG mode or instances
	Fatal   bool   `json:"fatal,omitempty"`   // the GPU has become unusable for every model server on it
	Detail  string `json:"detail,omitempty"`
}
