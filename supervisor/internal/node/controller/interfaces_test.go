package controller

import (
	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/lease"
	"github.com/bulkhead-ai/bulkhead/cluster/transport"
)

// The production types must implement the interfaces that the tests of this package fake.
var (
	_ Raft                  = (*cluster.Node)(nil)
	_ Peers                 = (*transport.Transport)(nil)
	_ lease.Deadline        = (*lease.Page)(nil)
	_ transport.JoinHandler = (*Controller)(nil).HandleJoin
)
