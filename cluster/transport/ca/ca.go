package ca

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net/url"
	"time"
)

// NodeTTL is the lifetime of a node's certificate. RenewAt returns when to renew it.
const NodeTTL = 7 * 24 * time.Hour

const (
	rootTTL = 20 * 365 * 24 * time.Hour
	// notBeforeBackdate is subtracted from a certificate's NotBefore, so that a node with a slow clock
	// does not reject a new certificate.
	notBeforeBackdate = 24 * time.Hour
)

// CA signs the certificates of a cluster's nodes. It is immutable and safe for concurrent use.
type CA struct {
	clusterID string
	cert      *x509.Certificate
	key       *ecdsa.PrivateKey
}

// New creates the certificate authority of a new cluster. clusterID consists of 1 to 63 lowercase
// letters, digits and hyphens.
func New(clusterID string) (*CA, error) {
	if !validClusterID(clusterID) {
		return nil, fmt.Errorf("cluster id %q: want 1 to 63 lower-case letters, digits and hyphens", clusterID)
	}
	key, err := NewKey()
	if err != nil {
		return nil, err
	}
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	now := time.Now()
	template := &x509.Certificate{
		SerialNumber: serial,
		Subject:      pkix.Name{CommonName: "bulkhead cluster " + clusterID},
		URIs:         []*url.URL{{Scheme: "spiffe", Host: clusterID}},
		NotBefore:    now.Add(-notBeforeBackdate), NotAfter: now.Add(rootTTL),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("sign the cluster's root: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("read back the cluster's root: %w", err)
	}
	return &CA{clusterID, cert, key}, nil
}

// Load restores a CA from the output of CertPEM and KeyPEM.
func Load(certPEM, keyPEM []byte) (*CA, error) {
	certs, err := parseCerts(certPEM)
	if err != nil {
		return nil, fmt.Errorf("read the cluster's root: %w", err)
	}
	if len(certs) != 1 {
		return nil, fmt.Errorf("read the cluster's root: %d certificates, want 1", len(certs))
	}
	cluster, err := rootClusterID(certs[0])
	if err != nil {
		return nil, err
	}
	key, err := ParseKey(keyPEM)
	if err != nil {
		return nil, err
	}
	if !key.PublicKey.Equal(certs[0].PublicKey) {
		return nil, errors.New("the key does not match the cluster's root certificate")
	}
	return &CA{cluster, certs[0], key}, nil
}

// ClusterID returns the ID of the CA's cluster.
func (c *CA) ClusterID() string { return c.clusterID }

// CertPEM returns the root certificate, which every node trusts.
func (c *CA) CertPEM() []byte { return encodeCert(c.cert.Raw) }

// KeyPEM returns the unencrypted private key (PKCS #8). The caller must seal it before storing it.
func (c *CA) KeyPEM() ([]byte, error) { return EncodeKey(c.key) }

// SPKI returns the SHA-256 of the root's public key, which join tokens pin.
func (c *CA) SPKI() [sha256.Size]byte { return spki(c.cert) }

// Sign issues a certificate for nodeID and returns it, followed by the root, in PEM. Only the
// public key is taken from csr, which must be a self-signed DER request with an ECDSA P-256 key.
// The certificate is valid for ttl from now, which must be at least one second.
func (c *CA) Sign(csr []byte, nodeID string, ttl time.Duration) ([]byte, error) {
	if !ValidNode(nodeID) {
		return nil, fmt.Errorf("node id %q: want 1 to 128 letters, digits, '.', '_' and '-', not starting with a dot", nodeID)
	}
	if ttl < time.Second {
		return nil, fmt.Errorf("certificate lifetime %v: want at least one second", ttl)
	}
	req, err := x509.ParseCertificateRequest(csr)
	if err != nil {
		return nil, fmt.Errorf("read the certificate request: %w", err)
	}
	if err := req.CheckSignature(); err != nil {
		return nil, fmt.Errorf("check the certificate request: %w", err)
	}
	key, ok := req.PublicKey.(*ecdsa.PublicKey)
	if !ok || key.Curve != elliptic.P256() {
		return nil, errors.New("the certificate request has no ECDSA P-256 key")
	}
	return c.issue(key, nodeURI(c.clusterID, nodeID), ttl)
}

func (c *CA) issue(key crypto.PublicKey, id *url.URL, ttl time.Duration) ([]byte, error) {
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	now := time.Now()
	template := &x509.Certificate{
		SerialNumber: serial,
		URIs:         []*url.URL{id},
		NotBefore:    now.Add(-notBeforeBackdate), NotAfter: now.Add(ttl),
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, c.cert, key, c.key)
	if err != nil {
		return nil, fmt.Errorf("sign a certificate for %s: %w", id, err)
	}
	return append(encodeCert(der), c.CertPEM()...), nil
}

func newSerial() (*big.Int, error) {
	n, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, fmt.Errorf("generate serial number: %w", err)
	}
	return n.Add(n, big.NewInt(1)), nil
}

func spki(cert *x509.Certificate) [sha256.Size]byte {
	return sha256.Sum256(cert.RawSubjectPublicKeyInfo)
}

func encodeCert(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}
