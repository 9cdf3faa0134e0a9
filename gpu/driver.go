package gpu

import (
	"context"
	"errors"
)

// Driver changes and watches the cards of a node. Its methods may be called concurrently,
// but only one program of a node may create and remove instances.
//
// Errors wrap one of the values below. After [ErrTimeout] nobody knows whether a change was
// made: ask for the inventory.
type Driver interface {
	// Inventory returns what there is now, without Inventory.Host. A card that does not
	// answer stays in the list, with its Fault.
	Inventory(ctx context.Context) (Inventory, error)
	// Ensure creates the MIG instance of a place, with one compute instance that fills it.
	// If it exists, nothing changes. It never touches another instance. fence grows with
	// each binding of the node: a call with an older one than the newest is refused
	// (ErrStale).
	Ensure(ctx context.Context, p SlicePlacement, fence uint64) (Instance, error)
	// Remove destroys the instance of a place if it has this UUID; an empty UUID stands for
	// one without a compute instance. Another one is left alone (ErrStale). If there is none,
	// nothing changes.
	Remove(ctx context.Context, p SlicePlacement, uuid string, fence uint64) error
	// Sample returns the load of the instances or whole cards with these UUIDs, one for each.
	Sample(ctx context.Context, uuids []string) ([]Sample, error)
	// Watch calls report for each event until ctx ends or the driver does.
	Watch(ctx context.Context, report func(Event)) error
}

// The kinds of error.
var (
	ErrAbsent      = errors.New("there is no NVIDIA driver, or it does not know the card")
	ErrUnsupported = errors.New("the card, its driver or its mode does not support this")
	ErrDenied      = errors.New("no right to change MIG instances")
	ErrInUse       = errors.New("a process holds the instance")
	ErrNoCapacity  = errors.New("the place is taken or the card is exhausted")
	ErrLost        = errors.New("the card has failed")
	ErrTimeout     = errors.New("the driver did not answer in time")
	ErrStale       = errors.New("a newer binding is known")
)

// Sample is the load of an instance or card. A value that the hardware does not give is
// negative.
type Sample struct {
	UUID        string  `json:"uuid"`
	MemoryBytes int64   `json:"memory_bytes"` // in use
	Busy        float64 `json:"busy"`         // share of time in which a kernel ran, 0 to 1
}

// Event is something that happened to a card.
type Event struct {
	GPU     string `json:"gpu"`
	XID     int    `json:"xid,omitempty"`     // NVIDIA's number of the error; 0 = none
	Changed bool   `json:"changed,omitempty"` // its MIG instances or mode were changed, by anybody
	Fatal   bool   `json:"fatal,omitempty"`   // all slices of the card are lost
	Detail  string `json:"detail,omitempty"`
}
