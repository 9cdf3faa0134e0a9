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
	Token   ca.Token          // join token that an operator of the cluster created
	Node    string            // ID that this node requests
	Key     *ecdsa.PrivateKey // private key of this node; never sent
	Payload any               // optional value that is passed to the JoinHandler as JSON

	Dial func(ctx context.Context, addr string) (net.Conn, error) // opens the connection; nil uses TCP
	Now  func() time.Time                                         // clock for checking certificates; nil uses time.Now
}

// JoinResult is the result of a successful Join.
type JoinResult struct {
	JoinResponse
	ClusterID string
}

// Join asks the node at cfg.Addr to add this node to its cluster, which must be the cluster that
// issued the token. The response must contain a certificate of that cluster for cfg.Node and
// cfg.Key. Join does not send the token's secret, only a proof that is bound to this connection.
//
// The error wraps the cluster's *bulkhead.Error, or ErrNoResponse if the request was sent but the
// outcome is unknown, in which case the token may be used up. Any other error occurred before the
// request was sent or means that the response is invalid.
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
	exp, err := exportKeyingMaterial(tc.ConnectionState())
	if err != nil {
		return j, err
	}
	req.Proof = cfg.Token.Prove(exp)
	reply, err := sendJoinRequest(ctx, tc, req)
	switch {
	case err != nil:
		return j, fmt.Errorf("%w: %w", ErrNoResponse, err)
	case reply.Error != nil:
		return j, reply.Error.Err(cfg.Addr)
	case reply.Response == nil:
		return j, fmt.Errorf("%w: empty response", ErrNoResponse)
	}
	j.JoinResponse = *reply.Response
	return j, cfg.verifyResponse(&j, pinned)
}

func (cfg *JoinConfig) request() (req JoinRequest, err error) {
	req.Token, req.Node = cfg.Token.ID, cfg.Node
	if !ca.ValidNode(cfg.Node) {
		return req, fmt.Errorf("invalid node id %q", cfg.Node)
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
	enableKeepAlive(conn)
	tc = tls.Client(conn, &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{protoJoin}, Time: cfg.Now,
		InsecureSkipVerify: true, // VerifyConnection checks the root against the token's pin.
		VerifyConnection: func(s tls.ConnectionState) (err error) {
			if s.NegotiatedProtocol != protoJoin {
				return errors.New("server does not support the join protocol")
			}
			j.ClusterID, root, err = ca.VerifyPinned(cfg.Token.CA, s.PeerCertificates, cfg.Now())
			return err
		},
	})
	if err := tc.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, j, nil, fmt.Errorf("handshake: %w", wrapTLSAlert(err))
	}
	return tc, j, root, nil
}

func sendJoinRequest(ctx context.Context, tc *tls.Conn, request JoinRequest) (reply joinReply, err error) {
	deadline := time.Now().Add(joinTimeout + 2*handshakeTimeout)
	if d, ok := ctx.Deadline(); ok && d.Before(deadline) {
		deadline = d
	}
	if err := tc.SetDeadline(deadline); err != nil {
		return reply, err
	}
	if err := WriteMessage(tc, maxJoinRequestBytes, request); err != nil {
		return reply, err
	}
	err = ReadMessage(tc, maxJoinResponseBytes, &reply)
	return reply, err
}

// verifyResponse checks that the issued certificate is for this node and chains both to the
// returned roots and to the pinned root.
func (cfg *JoinConfig) verifyResponse(j *JoinResult, pinned []byte) error {
	roots, err := ca.Roots(j.Roots)
	if err != nil {
		return err
	}
	pinnedPool, err := ca.Roots(pinned)
	if err != nil {
		return err
	}
	id, err := ca.Identity(j.Chain, cfg.Key)
	if err != nil {
		return err
	}
	for _, pool := range []*x509.CertPool{roots, pinnedPool} {
		node, err := ca.Verify(pool, j.ClusterID, []*x509.Certificate{id.Leaf}, cfg.Now(), x509.ExtKeyUsageClientAuth)
		if err != nil {
			return fmt.Errorf("invalid certificate in the join response: %w", err)
		}
		if node != cfg.Node {
			return fmt.Errorf("join response has a certificate for node %q", node)
		}
	}
	return nil
}
