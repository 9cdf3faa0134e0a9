// Package client is the Go client of the admin API. The CLI, the console and the Terraform provider
// use it. It has one method for each operation, and returns error responses as [*Problem].
//
// Any node of a cluster can serve any operation, so the client tries its addresses in turn, starting
// with the nodes that report to be ready. It moves on if a node is unreachable, responds with 503, or
// leaves the outcome of a write unknown. In the last case it tries all addresses a second time. All
// attempts carry the same idempotency key, so a write takes effect once, whichever nodes receive it.
package client

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"
)

const (
	connectTimeout        = 5 * time.Second
	responseHeaderTimeout = 2 * time.Minute
)

// DefaultAddr is the default address of the admin API on the local machine.
const DefaultAddr = "http://127.0.0.1:8081"

// ErrInvalidName is returned for a name or ID that cannot be part of a URL path, such as "" or "..".
var ErrInvalidName = errors.New("invalid name or ID")

// Config configures a Client.
type Config struct {
	// Addrs lists the base URLs of the nodes, as returned by ParseAddr. It is required.
	Addrs []string
	// Token is the bearer token. Without one, only public operations can be called.
	Token string
	// Reason is the user's justification, which is recorded in the audit log with every call.
	Reason string
	// CAFile is a PEM file with the trusted CA certificates. If empty, the system's are used.
	CAFile string
	Hints  Hints
	// Transport sends the requests. If nil, they are sent over the network.
	Transport http.RoundTripper
	// OnWait, if not nil, is called at the start of every call that neither streams nor uploads, and the
	// function that it returns at the end. The CLI uses it to show a wait indicator.
	OnWait func() (done func())
}

// Hints names the settings of the calling program, so that error messages can tell the user which
// flag or variable to change.
type Hints struct {
	Addr   string // such as "BULKHEAD_ADDR or --addr"
	Token  string // such as "BULKHEAD_TOKEN and --token-file"
	Reason string // such as "--reason TEXT"
	CA     string // such as "BULKHEAD_CA_FILE or --ca-file"
}

// Client calls the admin API. It is safe for concurrent use.
type Client struct {
	cfg             Config
	httpClient      *http.Client
	lastServingAddr atomic.Pointer[string] // address of the node that served the last call
}

// New returns a client without connecting. It fails if cfg.CAFile cannot be loaded.
func New(cfg Config) (*Client, error) {
	network := &http.Transport{
		DialContext:           (&net.Dialer{Timeout: connectTimeout}).DialContext,
		TLSHandshakeTimeout:   connectTimeout,
		ResponseHeaderTimeout: responseHeaderTimeout,
		ExpectContinueTimeout: 2 * connectTimeout,
		DisableKeepAlives:     true, // Client has no Close method that could close idle connections.
	}
	if cfg.CAFile != "" {
		tlsConfig, err := LoadTLSConfig(cfg.CAFile)
		if err != nil {
			return nil, err
		}
		network.TLSClientConfig = tlsConfig
	}

	httpClient := &http.Client{
		Transport: network,
		// Following a redirect would send the token to an address that the user did not configure.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	if cfg.Transport != nil {
		httpClient.Transport = cfg.Transport
	}
	return &Client{cfg: cfg, httpClient: httpClient}, nil
}

// LastAddr returns the address that served the last successful call, or "" if there was none.
func (c *Client) LastAddr() string {
	if addr := c.lastServingAddr.Load(); addr != nil {
		return *addr
	}
	return ""
}

// LoadTLSConfig returns a TLS configuration that trusts only the PEM certificates in file.
func LoadTLSConfig(file string) (*tls.Config, error) {
	pem, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read certificates: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%s contains no PEM certificate", file)
	}
	return &tls.Config{RootCAs: pool}, nil
}

// ParseAddr returns addr as a base URL for Config.Addrs. It adds http:// if the scheme is missing.
func ParseAddr(addr string) (string, error) {
	full := strings.TrimSpace(addr)
	if !strings.Contains(full, "://") {
		full = "http://" + full
	}
	u, err := url.Parse(full)
	if err != nil || !isBaseURL(u) {
		return "", fmt.Errorf("address %q must have the form http://HOST:PORT or https://HOST:PORT", addr)
	}
	return u.Scheme + "://" + u.Host, nil
}

// isBaseURL reports whether u is an HTTP or HTTPS URL without user, path and query.
func isBaseURL(u *url.URL) bool {
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	return isHTTP && u.Host != "" && u.User == nil && strings.Trim(u.Path, "/") == "" && u.RawQuery == ""
}
