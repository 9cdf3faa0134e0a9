package transport

import (
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
)

// JoinConfig holds the arguments of Join.
type JoinConfig struct {
	Addr    string            // host:port of a node of the cluster
	Token   ca.Token          // from an operator of the cluster
	Node    string            // the id that this node wants
	Key     *ecdsa.PrivateKey // private key of this node; never sent
	Payload any               // any JSON that the JoinHandler understands; nil: none

	Dial func(ctx context.Context, addr string) (net.Conn, error) // nil: TCP
	Now  func() time.Time                                         // nil: time.Now
}

// JoinResult is the result of a successful Join.
type JoinResult struct {
	JoinResponse
	ClusterID string
}

// Join asks the node at cfg.Addr to add this node to its cluster. That node must belong
// to the cluster of the token. The answer must be a certificate for cfg.Node, cfg.Key
// and that cluster; otherwise Join returns an error. Join does not send the token's
// secret, only a proof that is valid for this connection alone.
//
// The error wraps the cluster's *bulkhead.Error, or ErrNoResponse if the request was sent
// but the result is unknown (the token may be used up). Other errors occur before the
// request is sent, or mean that the answer is invalid.
func Join(ctx context.Context, cfg JoinConfig) (JoinResult, error) {
	if cfg.Dial == nil {
		cfg.Dial = dialTCP
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	j, err := join(ctx, &cfg)
	if err != nil {
		return JoinResult{}, fmt.Errorf("join the cluster through %s: %w", cfg.Addr, err)
	}
	return j, nil
}

func join(ctx context.Context, cfg *JoinConfig) (JoinResult, error) {
	req, err := cfg.request()
	if err != nil {
		return JoinResult{}, err
	}
	tc, j, pinned, err := cfg.connect(ctx)
	if err != nil {
		return j, err
	}
	defer func() { _ = tc.NetConn().Close() }()
	stop := context.AfterFunc(ctx, func() { _ = tc.NetConn().Close() })
	defer stop()
	exp, err := exporter(tc.ConnectionState())
	if err != nil {
		return j, err
	}
	req.Proof = cfg.Token.Prove(exp)
	reply, err := askJoin(ctx, tc, req)
	switch {
	case err != nil:
		return j, fmt.Errorf("%w: %w", ErrNoResponse, err)
	case reply.Error != nil:
		return j, reply.Error.Err(cfg.Addr)
	case reply.Answer == nil:
		return j, fmt.Errorf("%w: it was empty", ErrNoResponse)
	}
	j.JoinResponse = *reply.Answer
	return j, cfg.check(&j, pinned)
}

func (cfg *JoinConfig) request() (req JoinRequest, err error) {
	req.Token, req.Node = cfg.Token.ID, cfg.Node
	if !ca.ValidNode(cfg.Node) {
		return req, fmt.Errorf("node id %q is none", cfg.Node)
	}
	if req.CSR, err = ca.NewCSR(cfg.Key); err != nil {
		return req, err
	}
	if cfg.Payload != nil {
		if req.Payload, err = json.Marshal(cfg.Payload); err != nil {
			return req, fmt.Errorf("encode: %w", err)
		}
	}
	return req, nil
}

// connect opens a connection and returns it with the pinned root in PEM.
func (cfg *JoinConfig) connect(ctx context.Context) (tc *tls.Conn, j JoinResult, root []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	conn, err := cfg.Dial(ctx, cfg.Addr)
	if err != nil {
		return nil, j, nil, fmt.Errorf("connect: %w", err)
	}
	tune(conn)
	tc = tls.Client(conn, &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{protoJoin}, Time: cfg.Now,
		InsecureSkipVerify: true, // VerifyConnection checks by the token's pin
		VerifyConnection: func(s tls.ConnectionState) (err error) {
			if s.NegotiatedProtocol != protoJoin {
				return errors.New("server does not let nodes join")
			}
			j.ClusterID, root, err = ca.VerifyPinned(cfg.Token.CA, s.PeerCertificates, cfg.Now())
			return err
		},
	})
	if err := tc.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, j, nil, fmt.Errorf("handshake: %w", refusal(err))
	}
	return tc, j, root, nil
}

func askJoin(ctx context.Context, tc *tls.Conn, request JoinRequest) (reply joinReply, err error) {
	deadline := time.Now().Add(joinTime + 2*handshakeTimeout)
	if d, ok := ctx.Deadline(); ok && d.Before(deadline) {
		deadline = d
	}
	if err := tc.SetDeadline(deadline); err != nil {
		return reply, err
	}
	if err := WriteMessage(tc, maxJoinRequest, request); err != nil {
		return reply, err
	}
	err = ReadMessage(tc, maxJoinAnswer, &reply)
	return reply, err
}

// check verifies the certificates in the answer.
func (cfg *JoinConfig) check(j *JoinResult, pinned []byte) error {
	roots, err := ca.Roots(j.Roots)
	if err != nil {
		return err
	}
	known, err := ca.Roots(pinned)
	if err != nil {
		return err
	}
	id, err := ca.Identity(j.Chain, cfg.Key)
	if err != nil {
		return err
	}
	for _, pool := range []*x509.CertPool{roots, known} {
		node, err := ca.Verify(pool, j.ClusterID, []*x509.Certificate{id.Leaf}, cfg.Now(), x509.ExtKeyUsageClientAuth)
		if err != nil {
			return fmt.Errorf("the cluster's answer: %w", err)
		}
		if node != cfg.Node {
			return fmt.Errorf("the cluster's answer is a certificate for node %q", node)
		}
	}
	return nil
}
