package ca

import (
	"crypto/sha256"
	"crypto/subtle"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"
)

const nodeURIPath = "/node/"

// Verify returns the ID of the node to which chain (leaf first) belongs. The chain must end in one
// of the roots and be valid at the time now for usage. Its leaf must name a node of the cluster
// and nothing else.
func Verify(roots *x509.CertPool, clusterID string, chain []*x509.Certificate, now time.Time, usage x509.ExtKeyUsage) (string, error) {
	if len(chain) == 0 {
		return "", errors.New("no certificate")
	}
	if roots == nil {
		return "", errors.New("no trusted roots")
	}
	intermediates := x509.NewCertPool()
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	_, err := chain[0].Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: intermediates, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{usage},
	})
	if err != nil {
		return "", fmt.Errorf("verify certificate: %w", err)
	}
	cluster, node, err := nodeOf(chain[0])
	switch {
	case err != nil:
		return "", err
	case cluster != clusterID:
		return "", fmt.Errorf("certificate of a node of cluster %q", cluster)
	}
	return node, nil
}

// VerifyPinned is like Verify for a joining node, which has only pin, the hash of the root's
// public key. The root must be part of chain. It returns the cluster's ID and the root in PEM.
func VerifyPinned(pin [sha256.Size]byte, chain []*x509.Certificate, now time.Time) (clusterID string, rootPEM []byte, err error) {
	for _, c := range chain {
		got := spki(c)
		if subtle.ConstantTimeCompare(got[:], pin[:]) != 1 {
			continue
		}
		if clusterID, err = rootClusterID(c); err != nil {
			return "", nil, err
		}
		pool := x509.NewCertPool()
		pool.AddCert(c)
		if _, err = Verify(pool, clusterID, chain, now, x509.ExtKeyUsageServerAuth); err != nil {
			return "", nil, err
		}
		return clusterID, encodeCert(c.Raw), nil
	}
	return "", nil, errors.New("the server does not belong to the cluster that issued the token")
}

// ValidNode reports whether id is a valid node ID: 1 to 128 letters, digits, '.', '_' and '-', not
// starting with a dot.
func ValidNode(id string) bool {
	if id == "" || len(id) > 128 || id[0] == '.' {
		return false
	}
	for _, c := range []byte(id) {
		if !isAlphanumeric(c) && c != '.' && c != '_' && c != '-' {
			return false
		}
	}
	return true
}

func isAlphanumeric(c byte) bool {
	return ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9')
}

func validClusterID(id string) bool {
	if id == "" || len(id) > 63 {
		return false
	}
	for _, c := range []byte(id) {
		if c != '-' && (c < 'a' || c > 'z') && (c < '0' || c > '9') {
			return false
		}
	}
	return true
}

func nodeURI(cluster, node string) *url.URL {
	return &url.URL{Scheme: "spiffe", Host: cluster, Path: nodeURIPath + node}
}

// nodeOf returns the cluster ID and the node ID that a node's certificate names.
func nodeOf(cert *x509.Certificate) (cluster, node string, err error) {
	u, err := soleURI(cert)
	if err != nil {
		return "", "", err
	}
	node, ok := strings.CutPrefix(u.Path, nodeURIPath)
	if !ok || !ValidNode(node) || !validClusterID(u.Host) || *u != *nodeURI(u.Host, node) {
		return "", "", fmt.Errorf("certificate name %q is not a node", u)
	}
	if cert.IsCA {
		return "", "", errors.New("certificate of an authority, not of a node")
	}
	return u.Host, node, nil
}

// rootClusterID returns the cluster ID that a root certificate names.
func rootClusterID(cert *x509.Certificate) (string, error) {
	u, err := soleURI(cert)
	if err != nil {
		return "", err
	}
	if !cert.IsCA || !validClusterID(u.Host) || *u != (url.URL{Scheme: "spiffe", Host: u.Host}) {
		return "", fmt.Errorf("certificate name %q is not a cluster root", u)
	}
	return u.Host, nil
}

func soleURI(cert *x509.Certificate) (*url.URL, error) {
	if len(cert.URIs) != 1 || len(cert.DNSNames)+len(cert.IPAddresses)+len(cert.EmailAddresses) > 0 {
		return nil, errors.New("certificate must have one URI as its name and no other")
	}
	return cert.URIs[0], nil
}
