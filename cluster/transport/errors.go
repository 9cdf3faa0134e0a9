package transport

import (
	"errors"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

var (
	// ErrUnreachable means that there is no connection to the node, so nothing was
	// sent. It is wrapped in a *bulkhead.Error of kind Unavailable with the code
	// node_unreachable.
	ErrUnreachable = errors.New("node cannot be reached")

	// ErrNoResponse means that a call was sent but no response arrived. The call may have been
	// executed, or may still be running.
	ErrNoResponse = errors.New("request was sent but no response arrived")

	// ErrRefused means that the peer refused this node's connection. This node's
	// certificate has expired or is from another cluster, or this node is not a member.
	ErrRefused = errors.New("peer refused this node")
)

const unreachableRetryAfter = time.Second

func unreachableError(node string, cause error) error {
	e := bulkhead.NewError(bulkhead.CodeNodeUnreachable, "A node of the cluster cannot be reached now.")
	e.RetryAfter = unreachableRetryAfter
	return e.WithCause(fmt.Errorf("%w: %s: %w", ErrUnreachable, node, cause))
}

var errClosed = errors.New("transport is closed")
