package relay

import (
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/transport"
)

// maxMessageBytes is the maximum size of a message's JSON in bytes.
const maxMessageBytes = 8 << 10

// connectRequest is the first message on a stream to a tenant's owner. Unknown fields, which newer
// nodes may send, are ignored.
type connectRequest struct {
	Tenant  bulkhead.TenantID  `json:"tenant"`
	Request bulkhead.RequestID `json:"request,omitempty"`
	Rev     uint64             `json:"rev"`             // the owner must have applied this Raft index before it responds
	Query   bool               `json:"query,omitempty"` // connect to the worker's query socket instead of its request socket
}

// Values of connectResponse.State.
const (
	stateStarting   = "starting"    // keepalive while the owner starts the worker; another response follows
	stateHandedOver = "handed_over" // raw bytes follow in both directions
	stateRejected   = "rejected"    // the request has failed, and Error is for the client
	stateMoving     = "moving"      // the request may be retried, possibly on another node
)

// connectResponse is the owner's response to a connectRequest.
type connectResponse struct {
	State string               `json:"state"`
	Epoch bulkhead.Epoch       `json:"epoch,omitempty"` // the worker's epoch; set with stateHandedOver
	Error *transport.WireError `json:"error,omitempty"` // set with stateRejected and stateMoving
}

// clientError converts an owner's error to an error for the client. Kinds that an owner should not
// return become 503, so that a failure between nodes never looks like an invalid key.
func clientError(w *transport.WireError, node string) *bulkhead.Error {
	if w == nil {
		return errUnavailable.WithCause(fmt.Errorf("node %s rejected the request without a reason", node))
	}
	e := w.Err(node)
	switch e.Kind {
	case bulkhead.Unavailable, bulkhead.PermissionDenied, bulkhead.RateLimited:
		return e
	}
	return errUnavailable.WithCause(e)
}
