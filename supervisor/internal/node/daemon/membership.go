package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/bulkhead-ai/bulkhead/cluster"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/cluster/streams"
	"github.com/bulkhead-ai/bulkhead/cluster/transport"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/dataplane/keytable"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/node/member"

	"go.uber.org/zap"
)

// Names of the calls between nodes that this package handles.
const (
	callForwardCommand  = "raft/forward"     // forwards a command to the leader
	callTransferLeader  = "raft/transfer"    // asks the leader to transfer the leadership
	callRestoreSnapshot = "snapshot/restore" // sends a snapshot to the leader, which restores it
	callReloadKey       = "key/read"         // makes a node reload the cluster key; returns the public key
	callFlushUsage      = "usage/flush"      // makes a node's workers send their pending receipts
	callChargeSlice     = "slices/charge"    // charges slice usage to a tenant of the called node
	callModelStatus     = "models/status"    // returns the status of a tenant's hosted models
	callWorkerStatus    = "worker/status"    // returns the status of a tenant's worker
)

// replicationStreamName is the name of the streams that carry journal replication between nodes.
const replicationStreamName = "replica"

// peerDirectory tells the transport which nodes are members and where they are. The transport
// starts before the Raft log is open, so the directory also works without a state.
type peerDirectory struct {
	identity *member.Identity
	state    atomic.Pointer[state.State] // nil until the Raft log is open
	// True while this node holds a lease, which guarantees that the field state lists all members.
	hasCurrentMemberList atomic.Bool
}

// checkMember returns an error if node is not a member of the cluster. Without a lease, this
// node's state may lack recent members, including the leader, so only nodes that are known to be
// removed are refused then. Every caller has already presented a certificate of the cluster.
func (d *peerDirectory) checkMember(node string) error {
	st := d.state.Load()
	if st == nil {
		return nil
	}
	view := st.View()
	if _, known := view.Node(node); known {
		return nil
	}
	if view.Removed(node) || d.hasCurrentMemberList.Load() {
		return fmt.Errorf("node %s is not a member of the cluster", node)
	}
	return nil
}

// resolve returns the address of a node from the state, or else from the list of peers that this
// node received when it joined.
func (d *peerDirectory) resolve(node string) (addr string, ok bool) {
	if st := d.state.Load(); st != nil {
		if peer, ok := st.View().Node(node); ok {
			return peer.Addr, true
		}
	}
	addr, ok = d.identity.Peers[node]
	return addr, ok
}

// loadIdentity reads the node's membership. A node without one becomes a cluster of one.
func (n *Node) loadIdentity(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, raftOpenTimeout)
	defer cancel()

	identity, err := member.Open(n.cfg.DataDir)
	if errors.Is(err, member.ErrNotMember) {
		setup := member.Setup{Config: n.cfg, Version: n.version}
		if _, err := setup.Bootstrap(ctx, n.secretBox); err != nil {
			return err
		}
		identity, err = member.Open(n.cfg.DataDir)
	}
	if err != nil {
		return err
	}
	n.peers.identity = identity
	return nil
}

// openTransport sets up the connections to other nodes. It opens the cluster port only if the
// node has an address to advertise; calls from a node to itself do not use the network.
func (n *Node) openTransport() error {
	identity := n.peers.identity
	cfg := transport.Config{
		ClusterID: identity.ClusterID,
		NodeID:    identity.NodeID,
		Identity:  identity.Certificate,
		Roots:     identity.Roots,
		Member:    n.peers.checkMember,
		Resolve:   n.peers.resolve,
		Log:       n.log.Named("transport"),
	}
	var err error
	if n.cfg.Cluster.Advertise != "" {
		cfg.Listener, err = listen("cluster.listen", n.cfg.Cluster.Listen)
		if err != nil {
			return err
		}
	}
	n.transport, err = transport.New(cfg)
	if err != nil {
		if cfg.Listener != nil {
			cfg.Listener.Close()
		}
		return fmt.Errorf("set up the cluster port: %w", err)
	}
	n.streams = streams.New(n.transport.Streams(), n.log.Named("streams"))

	var running sync.WaitGroup
	running.Go(func() {
		if err := n.transport.Run(context.Background()); err != nil {
			n.fail(err)
		}
	})
	running.Go(n.streams.Run)
	n.onClose(func() {
		n.transport.Close()
		running.Wait()
	})
	return nil
}

// openCluster opens the Raft log and applies it.
func (n *Node) openCluster(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, raftOpenTimeout)
	defer cancel()

	n.apiKeyTable = keytable.NewTable()
	onApply := func(st *state.State) {
		n.peers.state.Store(st)
		n.apiKeyTable.Sync(st)
	}

	var err error
	n.cluster, err = cluster.Open(ctx, cluster.Config{
		NodeID:         n.cfg.NodeID,
		Version:        n.version,
		Dir:            member.RaftDir(n.cfg.DataDir),
		Log:            n.log.Named("cluster"),
		Stream:         n.transport.Raft(),
		Join:           true, // the cluster exists already: only member.Setup creates one
		RaftMultiplier: n.cfg.Cluster.RaftMultiplier,
		Forward:        n.forwardCommand,
		OnApply:        onApply,
		FailStop:       func(err error) { n.fail(&exitError{err, exitDiskStalled}) },
	})
	if err != nil {
		return fmt.Errorf("open cluster state: %w", err)
	}
	n.onClose(func() {
		if err := n.cluster.Close(); err != nil {
			n.log.Error("closing the cluster state failed", zap.Error(err))
		}
	})
	onApply(n.cluster.State())
	n.transport.HandleCall(callForwardCommand, jsonHandler(n.cluster.HandleForward))
	n.transport.HandleCall(callTransferLeader, jsonHandler(n.handleLeadershipTransfer))

	if n.isSoleMember() {
		// This node's state is already up to date, so the key can be checked before the node has a lease.
		return n.checkClusterKey()
	}
	if err := n.cfg.Cluster.CheckAdvertise(); err != nil {
		return fmt.Errorf("this node has other members in its cluster, or its Raft log is missing: %w", err)
	}
	return nil
}

// isSoleMember reports whether this node is the only member, both in the state and in Raft.
func (n *Node) isSoleMember() bool {
	return n.cluster.IsSoleMember() && len(n.view().Nodes()) == 1
}

// memberIDs returns the IDs of the cluster's nodes.
func (n *Node) memberIDs() []string {
	var ids []string
	for _, node := range n.view().Nodes() {
		ids = append(ids, node.ID)
	}
	return ids
}

// forwardCommand sends an encoded command to the leader.
func (n *Node) forwardCommand(ctx context.Context, leader string, raw []byte) (cluster.ForwardResult, error) {
	var result cluster.ForwardResult
	err := n.transport.Call(ctx, leader, callForwardCommand, raw, &result)
	return result, err
}

// handleLeadershipTransfer handles callTransferLeader. An empty target lets Raft choose the next leader.
func (n *Node) handleLeadershipTransfer(ctx context.Context, target string) (struct{}, error) {
	if target == "" {
		return struct{}{}, n.cluster.TransferLeadership(ctx)
	}
	return struct{}{}, n.cluster.TransferLeadershipTo(ctx, target)
}

// registerPeerHandlers registers the handlers for calls and streams from other nodes. It must be
// called after all components are open.
func (n *Node) registerPeerHandlers() {
	n.router.Register(n.streams, n.transport)
	n.blobs.registerHandlers()
	n.keyShares.exchange.Register(n.transport)
	n.transport.HandleBody(callRestoreSnapshot, n.handleSnapshotRestore)
	n.transport.HandleCall(callReloadKey, jsonHandler(n.handleReloadKey))
	n.transport.HandleCall(callFlushUsage, jsonHandler(n.handleUsageFlush))
	n.transport.HandleCall(callChargeSlice, jsonHandler(n.handleSliceUsageCharge))
	n.transport.HandleCall(callModelStatus, jsonHandler(n.localModelStatus))
	n.transport.HandleCall(callWorkerStatus, jsonHandler(n.localWorkerStatus))
	n.streams.HandleStream(replicationStreamName, n.replicas.HandleStream)
}

// jsonHandler returns a handler for calls from other nodes that decodes the input and calls handle.
func jsonHandler[In, Out any](handle func(context.Context, In) (Out, error)) transport.CallHandler {
	return func(ctx context.Context, _ string, raw json.RawMessage) (any, error) {
		var in In
		if err := json.Unmarshal(raw, &in); err != nil {
			return nil, fmt.Errorf("decode the call's input: %w", err)
		}
		return handle(ctx, in)
	}
}
