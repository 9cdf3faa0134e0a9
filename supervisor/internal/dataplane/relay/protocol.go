package relay

import (
	"fmt"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/transport"
)

// maxHandshakeMessageBytes is the maximum size in bytes of a JSON-encoded connectRequest or connectResponse.
const maxHandshakeMessageBytes = 8 << 10

// connectRequest is the first message on a stream to the node that runs a tenant's worker (the owner). Unknown
// fields, which newer nodes may send, are ignored.
type connectRequest struct {
	Tenant  bulkhead.TenantID  `json:"tenant"`
	Request bulkhead.RequestID `json:"request,omitempty"`
	// The receiving node must have applied this Raft index before it responds.
	Rev uint64 `json:"rev"`
	// Connect to the worker's socket for admin queries instead of inference requests.
	Query bool `json:"query,omitempty"`
}

// The values of connectResponse.State, with which the tenant's node answers a request to connect to its worker.
const (
	stateWorkerStarting    = "starting"    // keepalive while the node starts the worker; another response follows
	stateConnectedToWorker = "handed_over" // the stream is connected to the worker; raw bytes follow in both directions
	stateRejected          = "rejected"    // the request has failed, and Error is for the client
	stateTenantMoving      = "moving"      // the request may be retried, possibly on another node
)

// connectResponse is the reply of the tenant's node to a connectRequest.
type connectResponse struct {
	State string               `json:"state"`
	Epoch bulkhead.Epoch       `json:"epoch,omitempty"` // the worker's generation number; set with stateConnectedToWorker
	Error *transport.WireError `json:"error,omitempty"` // set with stateRejected and stateTenantMoving
}

// clientError converts an error from the node that runs the tenant's worker to an error for the client. Kinds
// that such a node should not return become 503, so that a failure between nodes never looks like an invalid
// key.
func clientError(w *transport.WireError, node string) *bulkhead.Error {
	if w == nil {
		return errTenantUnavailable.WithCause(fmt.Errorf("node %s rejected the request without a reason", node))
	}
	e := w.Err(node)
	switch e.Kind {
	case bulkhead.Unavailable, bulkhead.PermissionDenied, bulkhead.RateLimited:
		return e
	}
	return errTenantUnavailable.WithCause(e)
}
