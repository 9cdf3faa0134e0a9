package ca

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"time"
)

// NewKey generates an ECDSA P-256 key.
func NewKey() (*ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate key: %w", err)
	}
	return key, nil
}

// NewCSR returns a certificate signing request in DER for key. It has no subject, because the CA
// decides which name the certificate gets.
func NewCSR(key *ecdsa.PrivateKey) ([]byte, error) {
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		return nil, fmt.Errorf("create certificate request: %w", err)
	}
	return der, nil
}

// EncodeKey returns key as unencrypted PKCS #8 in PEM.
func EncodeKey(key *ecdsa.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("encode a key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}

// ParseKey parses the output of EncodeKey.
func ParseKey(data []byte) (*ecdsa.PrivateKey, error) {
	block, _ := pem.Decode(data)
	if block == nil || block.Type != "PRIVATE KEY" {
		return nil, errors.New("read a key: no PEM block of the type PRIVATE KEY")
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("read a key: %w", err)
	}
	key, ok := parsed.(*ecdsa.PrivateKey)
	if !ok || key.Curve != elliptic.P256() {
		return nil, errors.New("read a key: want ECDSA P-256")
	}
	return key, nil
}

// Identity combines a certificate chain from Sign with its private key into a TLS certificate.
func Identity(chainPEM []byte, key *ecdsa.PrivateKey) (*tls.Certificate, error) {
	chain, err := parseCerts(chainPEM)
	if err != nil {
		return nil, fmt.Errorf("read the node's certificate: %w", err)
	}
	if !key.PublicKey.Equal(chain[0].PublicKey) {
		return nil, errors.New("the node's certificate is for another key")
	}
	id := &tls.Certificate{PrivateKey: key, Leaf: chain[0]}
	for _, c := range chain {
		id.Certificate = append(id.Certificate, c.Raw)
	}
	return id, nil
}

// RenewAt returns the time at which a third of the certificate's lifetime remains.
func RenewAt(cert *x509.Certificate) time.Time {
	from := cert.NotBefore.Add(notBeforeBackdate)
	return from.Add(cert.NotAfter.Sub(from) * 2 / 3)
}

// Roots returns a pool of the trusted roots in the PEM bundles. During a rotation, the bundles
// contain both the old and the new root.
func Roots(bundles ...[]byte) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	for _, b := range bundles {
		certs, err := parseCerts(b)
		if err != nil {
			return nil, fmt.Errorf("read trusted roots: %w", err)
		}
		for _, c := range certs {
			if _, err := rootClusterID(c); err != nil {
				return nil, fmt.Errorf("read trusted roots: %w", err)
			}
			pool.AddCert(c)
		}
	}
	return pool, nil
}

// parseCerts parses a nonempty sequence of PEM certificates. Any other block is an error.
func parseCerts(data []byte) (certs []*x509.Certificate, err error) {
	for len(data) > 0 {
		block, rest := pem.Decode(data)
		if block == nil || block.Type != "CERTIFICATE" {
			return nil, errors.New("not a sequence of PEM certificates")
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("parse certificate %d: %w", len(certs)+1, err)
		}
		certs, data = append(certs, c), rest
	}
	if len(certs) == 0 {
		return nil, errors.New("no certificate")
	}
	return certs, nil
}
