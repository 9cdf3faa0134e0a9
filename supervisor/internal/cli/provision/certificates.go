package provision

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/transport/ca"
)

const (
	authorityLifetime = 10 * 365 * 24 * time.Hour

	// certificateLifetime is below 825 days, the longest that Apple's platforms accept for a server certificate.
	certificateLifetime = 2 * 365 * 24 * time.Hour

	// notBeforeBackdate lets a machine with a slow clock accept a new certificate.
	notBeforeBackdate = 24 * time.Hour
)

// writeAuthority creates the certificate authority, unless its certificate exists. Its key is needed
// only to issue certificates, so it may be kept elsewhere in the meantime.
func (w *writer) writeAuthority() error {
	return w.create(caCertFile, publicMode, func() ([]byte, error) {
		key, err := w.loadOrCreateKey(CAKeyFile)
		if err != nil {
			return nil, err
		}
		template := &x509.Certificate{
			Subject:               pkix.Name{CommonName: "Bulkhead CA of cluster " + w.ClusterName},
			IsCA:                  true,
			BasicConstraintsValid: true,
			MaxPathLenZero:        true,
			KeyUsage:              x509.KeyUsageCertSign,
		}
		return sign(template, authorityLifetime, key, tls.Certificate{Leaf: template, PrivateKey: key})
	})
}

// writeCertificate creates the certificate of a node, unless it exists. An existing private key is
// reused, so that a renewal changes only one file.
func (w *writer) writeCertificate(node Node) error {
	return w.create(filepath.Join(node.ID, certFile), publicMode, func() ([]byte, error) {
		authority, err := tls.LoadX509KeyPair(w.path(caCertFile), w.path(CAKeyFile))
		if err != nil {
			return nil, fmt.Errorf("load the certificate authority: %w", err)
		}
		key, err := w.loadOrCreateKey(filepath.Join(node.ID, keyFile))
		if err != nil {
			return nil, err
		}

		template := &x509.Certificate{
			Subject:               pkix.Name{CommonName: node.ID},
			BasicConstraintsValid: true,
			KeyUsage:              x509.KeyUsageDigitalSignature,
			ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		}
		// The loopback names are for health checks and backups on the node itself.
		names := append(w.certificateNames(node), "localhost", "127.0.0.1")
		slices.Sort(names)
		for _, name := range slices.Compact(names) {
			if ip := net.ParseIP(name); ip != nil {
				template.IPAddresses = append(template.IPAddresses, ip)
			} else {
				template.DNSNames = append(template.DNSNames, name)
			}
		}
		return sign(template, certificateLifetime, key, authority)
	})
}

func (w *writer) loadOrCreateKey(name string) (*ecdsa.PrivateKey, error) {
	err := w.create(name, secretMode, func() ([]byte, error) {
		key, err := ca.NewKey()
		if err != nil {
			return nil, err
		}
		return ca.EncodeKey(key)
	})
	if err != nil {
		return nil, err
	}
	text, err := os.ReadFile(w.path(name))
	if err != nil {
		return nil, err
	}
	return ca.ParseKey(text)
}

// sign returns a certificate for key in PEM that is valid for lifetime from now.
func sign(template *x509.Certificate, lifetime time.Duration, key *ecdsa.PrivateKey, issuer tls.Certificate) ([]byte, error) {
	now := time.Now()
	template.NotBefore = now.Add(-notBeforeBackdate)
	template.NotAfter = now.Add(lifetime)

	der, err := x509.CreateCertificate(rand.Reader, template, issuer.Leaf, key.Public(), issuer.PrivateKey)
	if err != nil {
		return nil, fmt.Errorf("sign the certificate: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), nil
}
