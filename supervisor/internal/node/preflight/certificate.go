package preflight

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
)

// checkCertificate checks the settings of the tls section that concern the node's own certificate.
func (c *checker) checkCertificate(now time.Time) {
	files := c.cfg.TLS
	roots := c.loadCAs("tls.ca_file", files.CAFile)
	if files.CertFile == "" || files.KeyFile == "" {
		return
	}

	keyPEM := c.readSecret("tls.key_file", files.KeyFile)
	certPEM, err := os.ReadFile(files.CertFile)
	if err != nil {
		c.report("tls.cert_file", err)
		return
	}
	chain, err := parseChain(certPEM)
	if err != nil {
		c.report("tls.cert_file", fmt.Errorf("%s: %w", files.CertFile, err))
		return
	}

	if _, err := tls.X509KeyPair(certPEM, keyPEM); keyPEM != nil && err != nil {
		c.report("tls.key_file", fmt.Errorf("%s is not the private key of %s: %w", files.KeyFile, files.CertFile, err))
	}
	c.checkNames(chain[0])

	err = checkValidityPeriod(chain[0], now)
	if err == nil && roots != nil {
		err = verifyChain(chain, roots, now)
	}
	c.report("tls.cert_file", err)
}

// parseChain returns the certificates in a PEM file, which may also contain a key.
func parseChain(text []byte) ([]*x509.Certificate, error) {
	var chain []*x509.Certificate
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("parse certificate %d: %w", len(chain)+1, err)
		}
		chain = append(chain, cert)
	}
	if len(chain) == 0 {
		return nil, errors.New("the file contains no PEM certificate")
	}
	return chain, nil
}

func checkValidityPeriod(cert *x509.Certificate, now time.Time) error {
	switch {
	case now.After(cert.NotAfter):
		return fmt.Errorf("the certificate expired at %s; renew it (see docs/deploy/tls.md)", cert.NotAfter.Format(time.RFC3339))
	case now.Before(cert.NotBefore):
		return fmt.Errorf("the certificate is not valid until %s; check this machine's clock", cert.NotBefore.Format(time.RFC3339))
	}
	return nil
}

// verifyChain verifies the node's certificate as a client that trusts roots would.
func verifyChain(chain []*x509.Certificate, roots *x509.CertPool, now time.Time) error {
	intermediates := x509.NewCertPool()
	for _, issuer := range chain[1:] {
		intermediates.AddCert(issuer)
	}
	_, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, CurrentTime: now})
	if err != nil {
		return fmt.Errorf("cannot be verified with tls.ca_file: %w; append any intermediate certificates to this file", err)
	}
	return nil
}

// checkNames checks that cert is valid for tls.names, or else for the host that the node advertises.
func (c *checker) checkNames(cert *x509.Certificate) {
	covered := slices.Clone(cert.DNSNames)
	for _, ip := range cert.IPAddresses {
		covered = append(covered, ip.String())
	}
	summary := "it has no subject alternative names"
	if len(covered) > 0 {
		summary = "it covers " + strings.Join(covered, ", ")
	}

	for i, name := range c.cfg.TLS.Names {
		if cert.VerifyHostname(name) != nil {
			c.report(fmt.Sprintf("tls.names[%d]", i), fmt.Errorf("the certificate is not valid for %s; %s", name, summary))
		}
	}

	host, _, err := net.SplitHostPort(c.cfg.Cluster.Advertise)
	if len(c.cfg.TLS.Names) == 0 && err == nil && cert.VerifyHostname(host) != nil {
		c.report("tls.cert_file", fmt.Errorf("the certificate is not valid for %s, the host of cluster.advertise; %s. "+
			"If clients and the CLI reach this node by other names, list those in tls.names", host, summary))
	}
}

// loadCAs returns the certificates in a PEM file. It returns nil if path is empty or the file is invalid.
func (c *checker) loadCAs(field, path string) *x509.CertPool {
	if path == "" {
		return nil
	}
	config, err := client.LoadTLSConfig(path)
	if err != nil {
		c.report(field, err)
		return nil
	}
	return config.RootCAs
}
