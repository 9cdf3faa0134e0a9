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

// JoinResponse is the payload of the response to a joining node. The request's payload is
// the node's command.Node. JoinResponse contains the cluster key: it is sent only to a
// machine that has proved to know a join token, over a connection that it has verified.
type JoinResponse struct {
	ClusterKey []byte         `json:"cluster_key"`
	AdminToken string         `json:"admin_token"` // the command line's, the same on every node
	Node       command.Node   `json:"node"`        // as the cluster knows it
	Peers      []command.Node `json:"peers"`       // all members
}

// HandleJoin adds a machine with a valid join token to the cluster. It is the transport's
// join handler and works on every node. The command that adds the node also uses up the
// token, so a token admits one node. If the connection breaks after that, the machine
// needs a new token.
func (s *Controller) HandleJoin(ctx context.Context, req transport.JoinRequest) (transport.JoinResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*proposeFor)
	defer cancel()
	if err := s.verifyToken(ctx, req); err != nil {
		return transport.JoinResponse{}, err
	}
	var node command.Node
	if err := json.Unmarshal(req.Payload, &node); err != nil || node.ID != req.Node {
		e := bulkhead.NewError(bulkhead.CodeInvalidJoin, "The join request does not describe the node.")
		return transport.JoinResponse{}, e.WithCause(err)
	}
	c, ok := s.raft.State().View().Cluster()
	if !ok {
		return transport.JoinResponse{}, bulkhead.NewError(bulkhead.CodeNoCluster, "This node is not in a cluster.")
	}
	// Steps that may fail come first, so that a failure does not use up the token.
	key, err := s.cfg.ClusterKey()
	if err != nil {
		return transport.JoinResponse{}, fmt.Errorf("cluster key: %w", err)
	}
	token, err := s.cfg.AdminToken()
	if err != nil {
		return transport.JoinResponse{}, fmt.Errorf("admin token: %w", err)
	}
	chain, err := s.signing.sign(c, req.CSR, req.Node)
	if err != nil {
		return transport.JoinResponse{}, err
	}
	return s.takeIn(ctx, req.Token, node, JoinResponse{ClusterKey: key, AdminToken: token}, transport.JoinResponse{Chain: chain, Roots: c.CACert})
}

func (s *Controller) takeIn(ctx context.Context, token string, n command.Node, a JoinResponse, t transport.JoinResponse) (transport.JoinResponse, error) {
	result, err := s.raft.Propose(ctx, &command.JoinNode{Token: token, Node: n})
	if err != nil {
		return transport.JoinResponse{}, err
	}
	var ok bool
	if a.Node, ok = result.(command.Node); !ok {
		return transport.JoinResponse{}, fmt.Errorf("join of %s: result of type %T", n.ID, result)
	}
	a.Peers = s.raft.State().View().Nodes()
	if t.Payload, err = json.Marshal(a); err != nil {
		return transport.JoinResponse{}, fmt.Errorf("join of %s: encode the answer: %w", n.ID, err)
	}
	s.cfg.Log.Info("node joined the cluster", zap.String("node", n.ID), zap.String("addr", n.Addr))
	return t, nil
}

// verifyToken checks the proof that the machine knows the token. Unknown tokens and
// wrong proofs get the same error. If the token is unknown, verifyToken waits until
// this node's state is up to date: it may just have been created on another node.
func (s *Controller) verifyToken(ctx context.Context, req transport.JoinRequest) error {
	token, ok := s.raft.State().View().JoinToken(req.Token)
	if !ok {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		if s.raft.WaitApplied(ctx, s.Status(ctx).Index) == nil {
			token, ok = s.raft.State().View().JoinToken(req.Token)
		}
	}
	if !ok || !ca.VerifyProof(token.Key, req.Exporter, req.Proof) {
		return bulkhead.NewError(bulkhead.CodeTokenUnknown, "The join token is not valid.")
	}
	return nil
}

// signer signs certificates. It keeps the certificate authority open until the state
// has a new one.
type signer struct {
	open func(state.Cluster) (*ca.CA, error)

	mu   sync.Mutex
	of   string // sealed key
	root *ca.CA
}

func (g *signer) sign(c state.Cluster, csr []byte, node string) ([]byte, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.root == nil || g.of != string(c.CAKey) {
		root, err := g.open(c)
		if err != nil {
			return nil, fmt.Errorf("open the cluster's authority: %w", err)
		}
		g.root, g.of = root, string(c.CAKey)
	}
	chain, err := g.root.Sign(csr, node, ca.NodeTTL)
	if err != nil {
		return nil, bulkhead.NewError(bulkhead.CodeInvalidCSR, "The certificate request cannot be signed.").WithCause(err)
	}
	return chain, nil
}
