package upstream

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/worker/control"
)

const (
	// reconnectInterval is how often idle connections are closed even under steady traffic, so that
	// requests follow a change of the provider's DNS records.
	reconnectInterval = 5 * time.Minute

	// idleConnTimeout is shorter than the five seconds after which vLLM, llama.cpp and Node.js close
	// an idle connection, even if a request is already on its way.
	idleConnTimeout = 4 * time.Second
)

// transport holds the connections and the OAuth tokens of one provider.
type transport struct {
	provider      control.Provider // the configuration from which the transport was built
	baseURL       *url.URL
	http          *http.Transport
	tokenSources  []*tokenSource // one per credential; used only for credentials with a TokenURL
	reconnectedAt time.Time      // when idle connections were last closed; guarded by Pool.mu
}

// transportFor returns the transport of p. It creates a new one if p's configuration has changed.
func (pool *Pool) transportFor(p *control.Provider) (*transport, error) {
	pool.mu.Lock()
	defer pool.mu.Unlock()

	old := pool.transports[p.Name]
	if old != nil && old.isValidForProvider(p) {
		if time.Since(old.reconnectedAt) > reconnectInterval {
			old.reconnectedAt = time.Now()
			old.http.CloseIdleConnections()
		}
		return old, nil
	}
	if old != nil {
		old.http.CloseIdleConnections()
	}

	t, err := pool.newTransportLocked(p)
	if err != nil {
		return nil, err
	}
	pool.transports[p.Name] = t
	return t, nil
}

// isValidForProvider reports whether the transport's connections and tokens are valid for p.
func (t *transport) isValidForProvider(p *control.Provider) bool {
	old := &t.provider
	return old.BaseURL == p.BaseURL && old.CA == p.CA && old.ServerName == p.ServerName && slices.Equal(old.Credentials, p.Credentials)
}

func (pool *Pool) newTransportLocked(p *control.Provider) (*transport, error) {
	baseURL, err := url.Parse(p.BaseURL)
	if err != nil {
		return nil, fmt.Errorf("parse base URL: %w", err)
	}
	t := &transport{provider: *p, baseURL: baseURL, http: pool.newHTTPTransportLocked(p.Name), reconnectedAt: time.Now()}
	// The supervisor stops a hosted model only when it has no open connections.
	t.http.DisableKeepAlives = p.Hosted
	if err := configureTLS(t.http.TLSClientConfig, p); err != nil {
		return nil, err
	}

	for i, credential := range p.Credentials {
		tokenTransport := pool.newHTTPTransportLocked(control.TokenHost(p.Name, i))
		tokenTransport.DisableKeepAlives = true
		t.tokenSources = append(t.tokenSources, &tokenSource{credential: credential, transport: tokenTransport})
	}
	return t, nil
}

// configureTLS applies the provider's server name, CA and client certificate to config.
func configureTLS(config *tls.Config, p *control.Provider) error {
	config.ServerName = p.ServerName
	if p.CA != "" {
		config.RootCAs = x509.NewCertPool()
		config.RootCAs.AppendCertsFromPEM([]byte(p.CA))
	}
	if len(p.Credentials) == 0 || p.Credentials[0].Certificate == "" {
		return nil
	}

	pem := []byte(p.Credentials[0].Certificate)
	certificate, err := tls.X509KeyPair(pem, pem)
	if err != nil {
		return errors.New("the client certificate does not match its key") // err could quote the secret
	}
	config.Certificates = []tls.Certificate{certificate}
	return nil
}

// newHTTPTransportLocked returns a transport that connects through the egress broker, which maps the given
// name to a configured host.
func (pool *Pool) newHTTPTransportLocked(name string) *http.Transport {
	return &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			conn, err := pool.dialer.Dial(ctx, name)
			if err != nil {
				return nil, &NotSentError{err}
			}
			return &leasedConn{Conn: conn, lease: pool.lease}, nil
		},
		TLSClientConfig:        &tls.Config{RootCAs: pool.rootCAs, MinVersion: tls.VersionTLS12},
		TLSHandshakeTimeout:    10 * time.Second,
		DisableCompression:     true,
		MaxIdleConnsPerHost:    256,
		IdleConnTimeout:        idleConnTimeout,
		MaxResponseHeaderBytes: 64 << 10,
		ReadBufferSize:         16 << 10,
		WriteBufferSize:        8 << 10,
	}
}
