// Package client is a Go client of the admin API, used by the command line, the console and the
// Terraform provider. It tries the nodes' addresses in turn. Each write has an
// idempotency key, so that it takes effect once, whichever nodes receive it.
package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

const (
	connectIn = 5 * time.Second
	answerIn  = 2 * time.Minute
	maxAnswer = 256 << 20 // bytes of an answer that is not streamed
)

// DefaultAddr is the default address of the admin API on the local machine.
const DefaultAddr = "http://127.0.0.1:8081"

// Config configures a Client.
type Config struct {
	Addrs  []string // required; base URLs as returned by ParseAddr
	Token  string   // bearer token; "" = only open operations can be called
	Reason string   // recorded in the audit trail
	CAFile string   // PEM file with trusted CA certificates; "" = those of the system
	Hints  Hints
	// Transport sends the requests. nil = over the network.
	Transport http.RoundTripper
}

// Hints contains phrases for error messages that tell people how to configure the
// program.
type Hints struct {
	Addr   string // as in "Set BULKHEAD_ADDR or --addr"
	Token  string // as in "see BULKHEAD_TOKEN and --token-file"
	Reason string // as in "say why with --reason TEXT"
	CA     string // as in "see BULKHEAD_CA_FILE or --ca-file"
}

// Client calls the admin API. Its methods may be called concurrently.
type Client struct {
	cfg    Config
	http   *http.Client
	served atomic.Pointer[string] // address that served the last call
}

// New returns a client. It does not connect yet.
func New(cfg Config) (*Client, error) {
	transport := &http.Transport{
		DialContext:           (&net.Dialer{Timeout: connectIn}).DialContext,
		TLSHandshakeTimeout:   connectIn,
		ResponseHeaderTimeout: answerIn,
		ExpectContinueTimeout: 2 * connectIn,
		DisableKeepAlives:     true, // nothing would close idle connections
	}
	if cfg.CAFile != "" {
		var err error
		if transport.TLSClientConfig, err = LoadTLSConfig(cfg.CAFile); err != nil {
			return nil, err
		}
	}
	// A redirect would send the token to an address that nobody configured.
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &Client{cfg: cfg, http: &http.Client{Transport: cmp.Or[http.RoundTripper](cfg.Transport, transport), CheckRedirect: stay}}, nil
}

// LastAddr returns the address that served the last call, or "" if none has succeeded.
func (c *Client) LastAddr() string { return *cmp.Or(c.served.Load(), new(string)) }

// LoadTLSConfig returns a TLS configuration that trusts only the PEM certificates in the file.
func LoadTLSConfig(file string) (*tls.Config, error) {
	pem, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read certificates: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("read certificates: %s holds none", file)
	}
	return &tls.Config{RootCAs: pool}, nil
}

// ParseAddr returns addr as a base URL for Config.Addrs. It adds http:// if the scheme
// is missing.
func ParseAddr(addr string) (string, error) {
	full := strings.TrimSpace(addr)
	if !strings.Contains(full, "://") {
		full = "http://" + full
	}
	u, err := url.Parse(full)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || u.User != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" {
		return "", fmt.Errorf("address %q: want http://HOST:PORT or https://HOST:PORT", addr)
	}
	return u.Scheme + "://" + u.Host, nil
}

// Call is one request to the API.
type Call struct {
	Method string
	Path   string // below /admin/v1
	Query  url.Values
	Body   any                           // sent as JSON, unless Upload is set
	Upload func() (io.ReadCloser, error) // opens the raw request body; called once per attempt
	Size   int64                         // size of the upload in bytes
	Stream func(r io.Reader) error       // reads the response body; nil = Do decodes it as JSON
	Seen   func(h http.Header)           // called with the response header before Stream
	Once   bool                          // do not repeat the write if its outcome is unknown
}

func (c *Client) send(ctx context.Context, addr, op string, r Call, body []byte) (*http.Response, error) {
	target := addr + "/admin/v1" + r.Path
	if len(r.Query) > 0 {
		target += "?" + r.Query.Encode()
	}
	var payload io.Reader
	contentType := "application/json"
	switch {
	case r.Upload != nil:
		file, err := r.Upload()
		if err != nil {
			return nil, err
		}
		payload, contentType = file, "application/octet-stream"
	case body != nil:
		payload = bytes.NewReader(body)
	}
	req, err := http.NewRequestWithContext(ctx, r.Method, target, payload)
	if err != nil {
		return nil, err
	}
	if r.Upload != nil {
		req.ContentLength = r.Size
		// A refusal comes before the body: sent at once, the body would meet a
		// closed connection, and that would be what the operator reads.
		req.Header.Set("Expect", "100-continue")
	}
	if c.cfg.Token != "" {
		req.Header.Set("Authorization", "Bearer "+c.cfg.Token)
	}
	if c.cfg.Reason != "" {
		req.Header.Set(wire.HeaderReason, c.cfg.Reason)
	}
	if payload != nil {
		req.Header.Set("Content-Type", contentType)
	}
	if r.Method != http.MethodGet {
		req.Header.Set(wire.HeaderIdempotencyKey, op)
	}
	return c.http.Do(req)
}

func (c *Client) take(resp *http.Response, addr string, r Call, out any) error {
	defer resp.Body.Close()
	if resp.StatusCode < 200 || resp.StatusCode > 299 {
		return c.problem(resp, addr)
	}
	if r.Stream != nil {
		if r.Seen != nil {
			r.Seen(resp.Header)
		}
		return r.Stream(resp.Body)
	}
	if out == nil {
		return nil
	}
	raw, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err != nil {
		err = fmt.Errorf("read answer of %s: %w", addr, err)
		if r.Once {
			return err
		}
		return &turnError{err, true} // repeating the write with the same idempotency key is safe
	}
	if err := json.Unmarshal(raw, out); err != nil {
		return fmt.Errorf("read answer of %s: %w", addr, err)
	}
	return nil
}
