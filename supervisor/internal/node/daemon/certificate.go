package daemon

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
)

// certCheckInterval is the minimum time between two checks of the certificate files for changes.
const certCheckInterval = 10 * time.Second

// certReloader holds the TLS certificate of the data port and the admin port, and reloads it when
// its files change. It is safe for concurrent use.
type certReloader struct {
	files configs.TLS
	log   *zap.Logger

	cert      atomic.Pointer[tls.Certificate]
	clientCAs atomic.Pointer[x509.CertPool] // nil if the data port requires no client certificate

	mu          sync.Mutex // held while the files are read
	lastCheck   time.Time
	fingerprint string // modification times and sizes of the files when they were last loaded
}

// newCertReloader loads the certificate. It returns nil if TLS is not configured.
func newCertReloader(files configs.TLS, log *zap.Logger) (*certReloader, error) {
	if !files.Enabled() {
		return nil, nil
	}
	r := &certReloader{files: files, log: log}
	return r, r.reload()
}

// serverConfig returns a TLS configuration without client certificates, or nil if r is nil.
func (r *certReloader) serverConfig() *tls.Config {
	if r == nil {
		return nil
	}
	return &tls.Config{
		MinVersion:     tls.VersionTLS12,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return r.current(), nil },
	}
}

// dataPortConfig is like serverConfig, but requires client certificates if a client CA is configured.
func (r *certReloader) dataPortConfig() *tls.Config {
	config := r.serverConfig()
	if r != nil && r.files.ClientCAFile != "" {
		config.ClientAuth = tls.RequireAnyClientCert
		config.VerifyConnection = r.verifyClient // unlike ClientCAs, this also covers resumed sessions
	}
	return config
}

// verifyClient returns an error unless one of the current client CAs issued the client's certificate.
func (r *certReloader) verifyClient(conn tls.ConnectionState) error {
	r.current() // checks for new files; a resumed session does not call GetCertificate

	intermediates := x509.NewCertPool()
	for _, issuer := range conn.PeerCertificates[1:] {
		intermediates.AddCert(issuer)
	}
	_, err := conn.PeerCertificates[0].Verify(x509.VerifyOptions{
		Roots:         r.clientCAs.Load(),
		Intermediates: intermediates,
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	return err
}

// current returns the newest certificate that could be loaded. It does not wait while another
// goroutine reads the files, so that a slow disk delays only one handshake.
func (r *certReloader) current() *tls.Certificate {
	if r.mu.TryLock() {
		defer r.mu.Unlock()
		if time.Since(r.lastCheck) >= certCheckInterval {
			if err := r.reload(); err != nil {
				r.log.Error("the new certificate is invalid; keeping the old one", zap.Error(err))
			}
		}
	}
	return r.cert.Load()
}

// reload reads the files if they have changed since they were last loaded.
func (r *certReloader) reload() error {
	r.lastCheck = time.Now()
	fingerprint, err := fingerprintFiles(r.files.CertFile, r.files.KeyFile, r.files.ClientCAFile)
	if err != nil {
		return fmt.Errorf("load the certificate: %w", err)
	}
	if fingerprint == r.fingerprint {
		return nil
	}

	cert, err := tls.LoadX509KeyPair(r.files.CertFile, r.files.KeyFile)
	if err != nil {
		return fmt.Errorf("load the certificate: %w", err)
	}
	var clientCAs *x509.CertPool
	if r.files.ClientCAFile != "" {
		pem, err := os.ReadFile(r.files.ClientCAFile)
		if err != nil {
			return fmt.Errorf("load the client CAs: %w", err)
		}
		clientCAs = x509.NewCertPool()
		if !clientCAs.AppendCertsFromPEM(pem) {
			return fmt.Errorf("load the client CAs: %s contains no certificate", r.files.ClientCAFile)
		}
	}

	if r.cert.Load() != nil {
		r.log.Info("loaded a new certificate", zap.Time("not_after", cert.Leaf.NotAfter))
	}
	r.cert.Store(&cert)
	r.clientCAs.Store(clientCAs)
	r.fingerprint = fingerprint
	return nil
}

// fingerprintFiles returns a string that changes when one of the files does. It skips empty paths.
func fingerprintFiles(paths ...string) (string, error) {
	var fingerprint string
	for _, path := range paths {
		if path == "" {
			continue
		}
		info, err := os.Stat(path)
		if err != nil {
			return "", err
		}
		fingerprint += fmt.Sprintln(info.ModTime().UnixNano(), info.Size())
	}
	return fingerprint, nil
}

// expiryMetric returns a gauge for the expiry time of the current certificate.
func (r *certReloader) expiryMetric() prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "bulkhead_tls_not_after_seconds",
		Help: "Expiry time of the certificate of the data port and the admin port, in Unix seconds.",
	}, func() float64 { return float64(r.current().Leaf.NotAfter.Unix()) })
}
