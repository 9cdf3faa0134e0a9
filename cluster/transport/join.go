package transport

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
	"go.uber.org/zap"
)

const (
	maxConcurrentJoins   = 4 // maximum number of join requests that are served at a time
	maxJoinRequestBytes  = 64 << 10
	maxJoinResponseBytes = 1 << 20
	joinTimeout          = 30 * time.Second // time limit of a JoinHandler
)

// JoinRequest is the request of a node that wants to join. Its contents are not to be
// trusted: the handler must first check Proof against Exporter and the token's key
// (ca.VerifyProof).
type JoinRequest struct {
	Token   string          `json:"token"`             // ID of the join token
	Node    string          `json:"node"`              // ID that the joining node requests
	CSR     []byte          `json:"csr"`               // certificate signing request in DER
	Proof   []byte          `json:"proof"`             // proof that the node holds the token; see ca.Token.Prove
	Payload json.RawMessage `json:"payload,omitempty"` // any JSON that the joining node and the JoinHandler agree on

	// TLS keying material that this side exported from the connection; Proof is bound to it
	Exporter []byte `json:"-"`
	Remote   string `json:"-"` // address of the joining node
}

// JoinResponse is the response to an accepted join request. It is sent over TLS, so only the
// holder of the token receives it.
type JoinResponse struct {
	Chain   []byte          `json:"chain"`             // PEM: the node's certificate, then its root
	Roots   []byte          `json:"roots"`             // PEM: all trusted roots
	Payload json.RawMessage `json:"payload,omitempty"` // any JSON that the joining node and the JoinHandler agree on
}

// joinReply is the message that carries either a JoinResponse or an error.
type joinReply struct {
	Response *JoinResponse `json:"response,omitempty"`
	Error    *WireError    `json:"error,omitempty"`
}

// JoinHandler decides whether a node may join. The joining node gets its error as a
// *bulkhead.Error without details.
type JoinHandler = func(context.Context, JoinRequest) (JoinResponse, error)

// HandleJoin sets the handler of join requests. Without a handler, all join requests are rejected.
func (t *Transport) HandleJoin(f JoinHandler) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.joinHandler = f
}

// serveJoin reads a join request and responds to it. Until the request has been read, the
// connection counts as pending and can be evicted, so an idle client cannot block other joins.
func (t *Transport) serveJoin(tc *tls.Conn, clearPending func()) {
	defer func() { _ = tc.Close() }()
	req, err := readJoin(tc)
	if err != nil {
		t.cfg.Log.Debug("failed to read a join request", zap.Stringer("from", tc.RemoteAddr()), zap.Error(err))
		return
	}
	var reply joinReply
	select {
	case t.joinSlots <- struct{}{}:
		defer func() { <-t.joinSlots }()
		clearPending()
		_ = tc.SetDeadline(time.Now().Add(joinTimeout + handshakeTimeout))
		reply = t.buildJoinReply(req)
	default:
		busy := bulkhead.NewError(bulkhead.CodeNodeBusy, "Other nodes are joining; try again.")
		reply.Error = ToWire(busy)
	}
	if err := WriteMessage(tc, maxJoinResponseBytes, reply); err != nil { // The joining node notices a truncated message.
		t.cfg.Log.Warn("failed to send a join response", zap.Error(err))
	}
}

func readJoin(tc *tls.Conn) (req JoinRequest, err error) {
	if err := ReadMessage(tc, maxJoinRequestBytes, &req); err != nil {
		return req, err
	}
	req.Remote = tc.RemoteAddr().String()
	req.Exporter, err = exportKeyingMaterial(tc.ConnectionState())
	return req, err
}

func exportKeyingMaterial(s tls.ConnectionState) ([]byte, error) {
	out, err := s.ExportKeyingMaterial(ca.ExporterLabel, nil, ca.ExporterBytes)
	if err != nil {
		return nil, fmt.Errorf("export keying material: %w", err)
	}
	return out, nil
}

func (t *Transport) buildJoinReply(req JoinRequest) (reply joinReply) {
	ctx, cancel := context.WithTimeout(t.ctx, joinTimeout)
	defer cancel()
	response, err := t.handleJoin(ctx, req)
	if err != nil {
		t.cfg.Log.Warn("join refused", zap.String("node", req.Node), zap.String("from", req.Remote), zap.Error(err))
		reply.Error = ToWire(err)
		reply.Error.Detail = "" // The client is not authenticated, so it gets no internal details.
		return reply
	}
	reply.Response = &response
	return reply
}

func (t *Transport) handleJoin(ctx context.Context, req JoinRequest) (JoinResponse, error) {
	t.mu.Lock()
	f := t.joinHandler
	t.mu.Unlock()
	if f == nil {
		return JoinResponse{}, bulkhead.NewError(bulkhead.CodeJoinUnavailable, "This node does not accept new members now.")
	}
	return f(ctx, req)
}
