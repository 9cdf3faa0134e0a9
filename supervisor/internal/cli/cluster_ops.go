package cli

import (
	"context"
	"io"

	"github.com/bulkhead-ai/bulkhead/configs"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// ClusterOps holds the operations on the data directory of a stopped node. The CLI prints their errors
// unchanged. A method fails without changing anything if a node is running on the directory, or if the
// directory is not in a suitable state.
type ClusterOps interface {
	// Init turns a standalone node into a cluster that other nodes can join. The node keeps its data.
	Init(ctx context.Context, cfg configs.Server) (InitResult, error)
	// Join registers the node with an existing cluster and stores the data that it needs to start. peers
	// lists cluster addresses to try in addition to those in the token.
	Join(ctx context.Context, cfg configs.Server, token string, peers []string) error
	// Recover replaces the cluster's membership with voters, which must include this node. It is meant for
	// a permanently lost quorum. A voter is ID or ID=HOST:PORT.
	Recover(ctx context.Context, cfg configs.Server, voters []string) error
	// NextKey returns the content of a key file with a new cluster key, followed by the current key.
	NextKey(cfg configs.Server) ([]byte, error)
	// InspectSnapshot verifies a snapshot's checksum and returns a summary of its content.
	InspectSnapshot(r io.Reader) (wire.SnapshotInfo, error)
}

// InitResult is a new cluster with its first node.
type InitResult struct {
	ID   string `json:"id"`
	Node string `json:"node"`
	Addr string `json:"addr"` // address at which the other nodes reach this node
}
