package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
)

// serverConfig chooses the TLS configuration by the protocols that the client offers.
// It never offers the join protocol together with the members' protocols. So a
// connection without a client certificate cannot use a member's protocol.
func (t *Transport) serverConfig(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	cfg, err := t.baseConfig()
	if err != nil {
		return nil, err
	}
	offers := func(p string) bool { return slices.Contains(hello.SupportedProtos, p) }
	switch {
	case offers(protoRaft) || offers(protoCalls) || offers(protoStreams):
		cfg.NextProtos = []string{protoRaft, protoCalls, protoStreams}
		cfg.ClientAuth = tls.RequireAnyClientCert // VerifyConnection checks it
		cfg.VerifyConnection = func(s tls.ConnectionState) error {
			_, err := t.verifyPeer(s, x509.ExtKeyUsageClientAuth)
			return err
		}
	case offers(protoJoin):
		cfg.NextProtos = []string{protoJoin}
	default:
		return nil, errors.New("client offers no protocol of this port")
	}
	return cfg, nil
}

func (t *Transport) clientConfig(node, proto string) (*tls.Config, error) {
	cfg, err := t.baseConfig()
	if err != nil {
		return nil, err
	}
	cfg.NextProtos = []string{proto}
	cfg.InsecureSkipVerify = true // Nodes have no host names; VerifyConnection checks the certificate.
	cfg.VerifyConnection = func(s tls.ConnectionState) error {
		got, err := t.verifyPeer(s, x509.ExtKeyUsageServerAuth)
		switch {
		case err != nil:
			return err
		case got != node:
			return fmt.Errorf("reached node %q instead of %q", got, node)
		case s.NegotiatedProtocol != proto:
			return fmt.Errorf("peer does not support protocol %s", proto)
		}
		return nil
	}
	return cfg, nil
}

func (t *Transport) baseConfig() (*tls.Config, error) {
	id := t.cfg.Identity()
	if id == nil {
		return nil, errors.New("this node has no certificate")
	}
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{*id},
		GetClientCertificate:   func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return id, nil },
		SessionTicketsDisabled: true, // so that every connection presents its certificate
		Time:                   t.cfg.Now,
	}, nil
}

// verifyPeer returns the peer's node id, or an error if the peer is not another member.
func (t *Transport) verifyPeer(s tls.ConnectionState, usage x509.ExtKeyUsage) (string, error) {
	node, err := t.identifyPeer(s, usage)
	if err != nil {
		return "", err
	}
	if node == t.cfg.NodeID {
		return "", errors.New("peer presented this node's own certificate")
	}
	if err := t.cfg.Member(node); err != nil {
		return "", fmt.Errorf("node %s: %w", node, err)
	}
	return node, nil
}

// dialTLS connects to a node and completes the TLS handshake. The peer may still refuse
// this node's certificate afterwards.
func (t *Transport) dialTLS(ctx context.Context, node, proto string) (*tls.Conn, error) {
	if node == t.cfg.NodeID {
		return nil, errors.New("cannot dial this node itself")
	}
	if err := t.cfg.Member(node); err != nil {
		return nil, err
	}
	addr, ok := t.cfg.Resolve(node)
	if !ok {
		return nil, errors.New("no address is known")
	}
	cfg, err := t.clientConfig(node, proto)
	if err != nil {
		return nil, err
	}
	conn, err := t.connect(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", addr, err)
	}
	tc := tls.Client(conn, cfg)
	if err := tc.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("handshake with %s: %w", addr, wrapTLSAlert(err))
	}
	return tc, nil
}

func (t *Transport) connect(ctx context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	conn, err := t.cfg.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	enableKeepAlive(conn)
	return conn, nil
}

// wrapTLSAlert wraps err in ErrRefused if the peer sent it as a TLS alert.
func wrapTLSAlert(err error) error {
	var op *net.OpError
	if errors.As(err, &op) && op.Op == "remote error" {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return err
}
