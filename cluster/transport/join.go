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
	maxJoins       = 4 // joining nodes that are served at a time
	maxJoinRequest = 64 << 10
	maxJoinAnswer  = 1 << 20
	joinTime       = 30 * time.Second // time limit of a JoinHandler
)

// JoinRequest is the request of a node that wants to join. Its contents are not to be
// trusted: the handler must first check Proof against Exporter and the token's key
// (ca.VerifyProof).
type JoinRequest struct {
	Token   string          `json:"token"` // id of the token
	Node    string          `json:"node"`  // the id that the joining node wants
	CSR     []byte          `json:"csr"`   // DER
	Proof   []byte          `json:"proof"`
	Payload json.RawMessage `json:"payload,omitempty"` // any JSON that the joining node and the JoinHandler agree on

	Exporter []byte `json:"-"` // keying material of this connection, computed on this side
	Remote   string `json:"-"` // address of the joining node
}

// JoinResponse is the answer to a node that may join. It is encrypted, and only the
// holder of the token receives it.
type JoinResponse struct {
	Chain   []byte          `json:"chain"`             // PEM: the node's certificate, then its root
	Roots   []byte          `json:"roots"`             // PEM: all trusted roots
	Payload json.RawMessage `json:"payload,omitempty"` // any JSON that the joining node and the JoinHandler agree on
}

type joinReply struct {
	Answer *JoinResponse `json:"response,omitempty"`
	Error  *WireError    `json:"error,omitempty"`
}

// JoinHandler decides whether a node may join. The joining node gets its error as a
// *bulkhead.Error without details.
type JoinHandler = func(context.Context, JoinRequest) (JoinResponse, error)

// HandleJoin sets the handler of join requests. Without one, all nodes that want to
// join are refused.
func (t *Transport) HandleJoin(f JoinHandler) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.join = f
}

// serveJoin reads a join request and answers it. Until the request is read, the
// connection counts as pending and may be closed for a newer one, so a silent client
// blocks nobody.
func (t *Transport) serveJoin(tc *tls.Conn, settled func()) {
	defer func() { _ = tc.Close() }()
	req, err := readJoin(tc)
	if err != nil {
		t.cfg.Log.Debug("join", zap.Stringer("from", tc.RemoteAddr()), zap.Error(err))
		return
	}
	var reply joinReply
	select {
	case t.joins <- struct{}{}:
		defer func() { <-t.joins }()
		settled()
		_ = tc.SetDeadline(time.Now().Add(joinTime + handshakeTimeout))
		reply = t.decideJoin(req)
	default:
		busy := bulkhead.NewError(bulkhead.CodeNodeBusy, "Other nodes are joining; try again.")
		reply.Error = ToWire(busy)
	}
	if err := WriteMessage(tc, maxJoinAnswer, reply); err != nil { // the joiner sees when it is cut off
		t.cfg.Log.Warn("answer a join", zap.Error(err))
	}
}

func readJoin(tc *tls.Conn) (req JoinRequest, err error) {
	if err := ReadMessage(tc, maxJoinRequest, &req); err != nil {
		return req, err
	}
	req.Remote = tc.RemoteAddr().String()
	req.Exporter, err = exporter(tc.ConnectionState())
	return req, err
}

func exporter(s tls.ConnectionState) ([]byte, error) {
	out, err := s.ExportKeyingMaterial(ca.ExporterLabel, nil, ca.ExporterBytes)
	if err != nil {
		return nil, fmt.Errorf("export keying material: %w", err)
	}
	return out, nil
}

func (t *Transport) decideJoin(req JoinRequest) (reply joinReply) {
	ctx, cancel := context.WithTimeout(t.life, joinTime)
	defer cancel()
	answer, err := t.handleJoin(ctx, req)
	if err != nil {
		t.cfg.Log.Warn("join refused", zap.String("node", req.Node), zap.String("from", req.Remote), zap.Error(err))
		reply.Error = ToWire(err)
		reply.Error.Detail = "" // it may be anybody
		return reply
	}
	reply.Answer = &answer
	return reply
}

func (t *Transport) handleJoin(ctx context.Context, req JoinRequest) (JoinResponse, error) {
	t.mu.Lock()
	f := t.join
	t.mu.Unlock()
	if f == nil {
		return JoinResponse{}, bulkhead.NewError(bulkhead.CodeJoinUnavailable, "This node does not accept new members now.")
	}
	return f(ctx, req)
}
