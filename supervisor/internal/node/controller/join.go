package controller

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/cluster/transport"
	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
	"go.uber.org/zap"
)

// JoinResponse is the payload of the response to a joining node; the payload of the request is the
// node's command.Node. Because it contains the cluster key, it is sent only to a machine that has
// proved possession of a join token, over a connection that the machine has authenticated.
type JoinResponse struct {
	ClusterKey []byte         `json:"cluster_key"`
	AdminToken string         `json:"admin_token"` // used by the CLI; the same on every node
	Node       command.Node   `json:"node"`        // the new member as recorded in the state
	Peers      []command.Node `json:"peers"`       // all members, including the new one
}

// HandleJoin adds a machine with a valid join token to the cluster. It is the transport's join
// handler and works on any node. The command that adds the node also consumes the token, so a token
// admits one node. If the connection breaks after that, the machine needs a new token.
func (c *Controller) HandleJoin(ctx context.Context, req transport.JoinRequest) (transport.JoinResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*proposeTimeout)
	defer cancel()
	if err := c.verifyToken(ctx, req); err != nil {
		return transport.JoinResponse{}, err
	}
	var node command.Node
	if err := json.Unmarshal(req.Payload, &node); err != nil || node.ID != req.Node {
		invalid := bulkhead.NewError(bulkhead.CodeInvalidJoin, "The join request does not describe the node.")
		return transport.JoinResponse{}, invalid.WithCause(err)
	}
	cluster, ok := c.raft.State().View().Cluster()
	if !ok {
		return transport.JoinResponse{}, bulkhead.NewError(bulkhead.CodeNoCluster, "This node is not in a cluster.")
	}

	// Steps that may fail come first, so that a failure does not consume the token.
	clusterKey, err := c.cfg.ClusterKey()
	if err != nil {
		return transport.JoinResponse{}, fmt.Errorf("cluster key: %w", err)
	}
	adminToken, err := c.cfg.AdminToken()
	if err != nil {
		return transport.JoinResponse{}, fmt.Errorf("admin token: %w", err)
	}
	chain, err := c.signer.sign(cluster, req.CSR, req.Node)
	if err != nil {
		return transport.JoinResponse{}, err
	}

	member, err := c.addMember(ctx, req.Token, node)
	if err != nil {
		return transport.JoinResponse{}, err
	}
	peers := c.raft.State().View().Nodes()
	payload, err := json.Marshal(JoinResponse{ClusterKey: clusterKey, AdminToken: adminToken, Node: member, Peers: peers})
	if err != nil {
		return transport.JoinResponse{}, fmt.Errorf("join of %s: encode the response: %w", node.ID, err)
	}
	return transport.JoinResponse{Chain: chain, Roots: cluster.CACert, Payload: payload}, nil
}

// addMember commits the JoinNode command, which consumes the token. It returns the node as recorded
// in the state.
func (c *Controller) addMember(ctx context.Context, tokenID string, node command.Node) (command.Node, error) {
	result, err := c.raft.Propose(ctx, &command.JoinNode{Token: tokenID, Node: node})
	if err != nil {
		return command.Node{}, err
	}
	member, ok := result.(command.Node)
	if !ok {
		return command.Node{}, fmt.Errorf("join of %s: unexpected result of type %T", node.ID, result)
	}
	c.cfg.Log.Info("node joined the cluster", zap.String("node", node.ID), zap.String("addr", node.Addr))
	return member, nil
}

// verifyToken checks the machine's proof of possession of the join token. Unknown tokens and wrong
// proofs produce the same error. A token may just have been created on another node, so if it is
// not found, verifyToken waits for the local state to catch up and looks again.
func (c *Controller) verifyToken(ctx context.Context, req transport.JoinRequest) error {
	token, ok := c.raft.State().View().JoinToken(req.Token)
	if !ok {
		ctx, cancel := context.WithTimeout(ctx, peerCallTimeout)
		defer cancel()
		if err := c.raft.WaitApplied(ctx, c.Status(ctx).Index); err == nil {
			token, ok = c.raft.State().View().JoinToken(req.Token)
		}
	}
	if !ok || !ca.VerifyProof(token.Key, req.Exporter, req.Proof) {
		return bulkhead.NewError(bulkhead.CodeTokenUnknown, "The join token is not valid.")
	}
	return nil
}

// certSigner issues node certificates. It caches the decrypted certificate authority until the
// authority's key in the state changes.
type certSigner struct {
	openCA func(state.Cluster) (*ca.CA, error)

	mu             sync.Mutex
	authority      *ca.CA
	encryptedCAKey string // the encrypted key from which authority was opened
}

func (s *certSigner) sign(cluster state.Cluster, csr []byte, node string) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.authority == nil || s.encryptedCAKey != string(cluster.CAKey) {
		authority, err := s.openCA(cluster)
		if err != nil {
			return nil, fmt.Errorf("open the cluster's certificate authority: %w", err)
		}
		s.authority = authority
		s.encryptedCAKey = string(cluster.CAKey)
	}

	chain, err := s.authority.Sign(csr, node, ca.NodeTTL)
	if err != nil {
		return nil, bulkhead.NewError(bulkhead.CodeInvalidCSR, "The certificate request cannot be signed.").WithCause(err)
	}
	return chain, nil
}
