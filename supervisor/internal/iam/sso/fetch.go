package sso

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
)

const (
	maxResponseBytes     = 1 << 20
	maxErrorMessageBytes = 300
)

// newHTTPClient returns the client for one issuer. transport is nil except in tests. The client follows no
// redirects, because they could lead to another host or to plain HTTP.
func newHTTPClient(caFile string, transport http.RoundTripper) (*http.Client, error) {
	if transport == nil {
		roots, err := loadRootCAs(caFile)
		if err != nil {
			return nil, err
		}
		transport = &http.Transport{
			Proxy:               http.ProxyFromEnvironment,
			TLSClientConfig:     &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
			TLSHandshakeTimeout: keyFetchTimeout,
			ForceAttemptHTTP2:   true,
			MaxIdleConns:        2,
			IdleConnTimeout:     time.Minute,
		}
	}
	return &http.Client{
		Transport:     sizeLimitedTransport{transport},
		CheckRedirect: func(*http.Request, []*http.Request) error { return errors.New("the identity provider sent a redirect") },
	}, nil
}

// loadRootCAs reads a PEM file. If path is empty it returns nil, which selects the system's certificates.
func loadRootCAs(path string) (*x509.CertPool, error) {
	if path == "" {
		return nil, nil
	}
	pem, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read ca_file: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("read ca_file: %s contains no PEM certificate", path)
	}
	return roots, nil
}

// sizeLimitedTransport makes reading a response body fail after maxResponseBytes.
type sizeLimitedTransport struct{ next http.RoundTripper }

func (t sizeLimitedTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.next.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	resp.Body = http.MaxBytesReader(nil, resp.Body, maxResponseBytes)
	return resp, nil
}

// fetchKeys downloads the issuer's key set. It repeats the discovery each time, because the set's URL can change.
func (iss *issuer) fetchKeys(ctx context.Context) ([]signingKey, error) {
	keySetURL, err := iss.discoverKeySetURL(ctx)
	if err != nil {
		return nil, sanitizeError("discover", err)
	}
	if !isSafeKeySetURL(keySetURL, iss.cfg.Issuer) {
		return nil, errors.New("jwks_uri must be an HTTPS URL, or an HTTP URL on the host of an HTTP issuer")
	}
	document, err := iss.download(ctx, keySetURL)
	if err != nil {
		return nil, sanitizeError("fetch keys", err)
	}
	return parseKeySet(document)
}

func (iss *issuer) discoverKeySetURL(ctx context.Context) (string, error) {
	provider, err := oidc.NewProvider(oidc.ClientContext(ctx, iss.client), iss.cfg.Issuer)
	if err != nil {
		return "", err
	}
	var discovery struct {
		KeySetURL string `json:"jwks_uri"`
	}
	err = provider.Claims(&discovery)
	return discovery.KeySetURL, err
}

// isSafeKeySetURL reports whether the connection to a key set is at least as secure as that to its issuer.
func isSafeKeySetURL(keySetURL, issuerURL string) bool {
	keySet, err := url.Parse(keySetURL)
	if err != nil || keySet.Host == "" {
		return false
	}
	if keySet.Scheme == "https" {
		return true
	}
	base, err := url.Parse(issuerURL)
	return err == nil && keySet.Scheme == "http" && base.Scheme == "http" && keySet.Hostname() == base.Hostname()
}

func (iss *issuer) download(ctx context.Context, target string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", "application/json")
	resp, err := iss.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusOK {
		return nil, errors.New(resp.Status)
	}
	return io.ReadAll(resp.Body)
}

// sanitizeError returns a short error in valid UTF-8 for an error that may quote a server's response.
func sanitizeError(action string, err error) error {
	text := err.Error()
	if len(text) > maxErrorMessageBytes {
		text = text[:maxErrorMessageBytes] + "..."
	}
	return fmt.Errorf("%s: %s", action, strings.ToValidUTF8(text, "?"))
}
