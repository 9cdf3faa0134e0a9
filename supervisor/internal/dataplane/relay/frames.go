package relay

import (
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/transport"
)

// maxFrame is the maximum size of a message's JSON in bytes.
const maxFrame = 8 << 10

// ask is the first message on a tenant's stream. Unknown fields, from newer nodes, are
// ignored.
type ask struct {
	Tenant  bulkhead.TenantID  `json:"tenant"`
	Request bulkhead.RequestID `json:"request,omitempty"`
	Rev     uint64             `json:"rev"` // answer only with a state of at least this index
	Query   bool               `json:"query,omitempty"`
}

// Values of answer.State.
const (
	stateWorking = "working"     // the owner is starting the worker; another answer follows
	stateHanded  = "handed_over" // raw bytes follow both ways
	stateRefused = "refused"     // final, for the client; nothing was handed over
	stateMoving  = "moving"      // try again, perhaps elsewhere; nothing was handed over
)

// answer is the owner's response to an ask.
type answer struct {
	State string               `json:"state"`
	Epoch bulkhead.Epoch       `json:"epoch,omitempty"` // handed over
	Error *transport.WireError `json:"error,omitempty"` // refused, moving
}

// refusal returns an owner's refusal as an error for the client. Kinds of errors that
// an owner should not return become 503, so that a failure between nodes does not look
// like an invalid key.
func refusal(w *transport.WireError, node string) *bulkhead.Error {
	if w == nil {
		return errUnavailable.WithCause(fmt.Errorf("node %s refused without a reason", node))
	}
	e := w.Err(node)
	switch e.Kind {
	case bulkhead.Unavailable, bulkhead.PermissionDenied, bulkhead.RateLimited:
		return e
	}
	return errUnavailable.WithCause(e)
}
