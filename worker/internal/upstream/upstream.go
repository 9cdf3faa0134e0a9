// Package upstream sends requests to providers. The worker has no network access, so it uses
// connections that the supervisor's egress broker dials and passes in. TLS ends in the worker.
//
// The package guarantees:
//
//   - It follows no redirect and uses no proxy, and sends only headers that it or the adapter set.
//   - TLS is verified against the configured roots, never against the host's.
//   - Nothing is written to a provider unless the node holds its lease.
//   - An error tells whether the provider can have received the whole request (see IsNotSent), and
//     its text contains nothing that the provider sent.
//
// A Pool keeps idle connections per provider. It does not retry, because only the caller can account
// for a second charge.
package upstream

import (
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Dialer connects to the host of a configured provider, given the provider's name. *control.Broker
// implements it.
type Dialer interface {
	Dial(ctx context.Context, provider string) (net.Conn, error)
}

// Lease tells whether this node may currently serve requests.
type Lease interface {
	// Check returns nil if the lease is valid, and otherwise the error for the client.
	Check() error
}

// Pool keeps one HTTP transport per provider. It is safe for concurrent use.
type Pool struct {
	dialer     Dialer
	lease      Lease
	drainTasks sync.WaitGroup // goroutines that Release has started

	mu         sync.Mutex
	rootCAs    *x509.CertPool
	transports map[string]*transport // by provider name
}

// New returns an empty Pool. If roots is nil, only providers with their own CA can use HTTPS.
func New(dialer Dialer, lease Lease, roots *x509.CertPool) *Pool {
	pool := &Pool{dialer: dialer, lease: lease, transports: map[string]*transport{}}
	pool.SetRoots(roots)
	return pool
}

// SetRoots replaces the trusted root certificates and closes all idle connections.
func (pool *Pool) SetRoots(roots *x509.CertPool) {
	if roots == nil {
		roots = x509.NewCertPool() // crypto/tls would use the host's roots for nil
	}
	pool.mu.Lock()
	pool.rootCAs = roots
	pool.mu.Unlock()
	pool.Retain(nil)
}

// Retain drops the transports of all providers that are not in names, and closes their idle
// connections.
func (pool *Pool) Retain(names map[string]bool) {
	pool.mu.Lock()
	defer pool.mu.Unlock()
	for name, t := range pool.transports {
		if !names[name] {
			t.http.CloseIdleConnections()
			delete(pool.transports, name)
		}
	}
}

// Close waits for the connections that Release is draining, and then closes all idle connections.
func (pool *Pool) Close() {
	pool.drainTasks.Wait()
	pool.Retain(nil)
}

// Request is a request to a provider.
type Request struct {
	Provider   *control.Provider
	Credential int               // index into Provider.Credentials
	Info       provider.Info     // tells in which header the adapter's API expects the credential
	HTTP       *provider.Request // the request as the adapter built it
	// ID is sent as X-Client-Request-Id, so that the attempt can be looked up at the provider.
	ID string
	// ConnectTimeout limits name resolution, connecting and the TLS handshake together.
	ConnectTimeout time.Duration
}

// Send sends r and returns the response as soon as its headers have arrived. The body is
// decompressed, and the caller must close it. Ending ctx aborts the request and the response.
func (pool *Pool) Send(ctx context.Context, r Request) (*http.Response, error) {
	if err := pool.lease.Check(); err != nil {
		return nil, &NotSentError{err}
	}
	t, err := pool.transportFor(r.Provider)
	if err != nil {
		return nil, &NotSentError{err}
	}
	req, err := newHTTPRequest(t.baseURL, r)
	if err != nil {
		return nil, &NotSentError{err}
	}
	if err := t.authorize(ctx, req, r); err != nil {
		clientErr := bulkhead.CodeUpstreamAuthFailed.Errorf("The gateway could not authenticate to provider %q.", r.Provider.Name)
		return nil, &NotSentError{clientErr.WithCause(err)}
	}
	return t.roundTrip(ctx, req, r)
}

// roundTrip sends req, which was built from r, and tracks how much of it the provider can have received.
func (t *transport) roundTrip(ctx context.Context, req *http.Request, r Request) (*http.Response, error) {
	var progress sendProgress
	progress.setBody(req, r.HTTP)

	// The transfer has a context of its own, so that Release can let it outlive ctx.
	transferCtx, abort := context.WithCancelCause(context.WithoutCancel(ctx))
	body := &responseBody{abort: abort, detachFromCallerContext: context.AfterFunc(ctx, func() { abort(context.Cause(ctx)) })}

	timeout := r.ConnectTimeout
	connectTimer := time.AfterFunc(timeout, func() { abort(&control.BrokerError{Op: "connect", Code: control.CodeTimeout}) })
	trace := &httptrace.ClientTrace{
		GetConn: func(string) {
			progress.conn.Store(nil)
			connectTimer.Reset(timeout)
		},
		GotConn: func(info httptrace.GotConnInfo) {
			connectTimer.Stop()
			progress.conn.Store(newRequestConn(info.Conn))
		},
	}
	resp, err := t.http.RoundTrip(req.WithContext(httptrace.WithClientTrace(transferCtx, trace)))
	connectTimer.Stop()
	if err != nil {
		body.detachFromCallerContext()
		abort(nil)
		return nil, fmt.Errorf("call provider %s: %w", r.Provider.Name, progress.classifyError(err))
	}

	body.raw = resp.Body
	body.decoded, err = decodeBody(resp.Header, resp.Body)
	if err != nil {
		body.Close()
		return nil, err
	}
	resp.Body = body
	return resp, nil
}

// newHTTPRequest returns the HTTP request for r, without its body and its credential.
func newHTTPRequest(baseURL *url.URL, r Request) (*http.Request, error) {
	target, err := resolveURL(baseURL, r.HTTP)
	if err != nil {
		return nil, err
	}

	// The header starts empty, so nothing from the client can reach the provider by accident.
	header := make(http.Header, len(r.HTTP.Header)+5)
	if len(r.HTTP.Body) > 0 {
		header["Content-Type"] = []string{cmp.Or(r.HTTP.ContentType, "application/json")}
	}
	header["Accept-Encoding"] = []string{"identity"}
	header["User-Agent"] = []string{"bulkhead"}
	header["X-Client-Request-Id"] = []string{r.ID}
	for name, value := range r.HTTP.Header {
		header.Set(name, value)
	}

	return &http.Request{
		Method:        cmp.Or(r.HTTP.Method, http.MethodPost),
		URL:           target,
		Host:          target.Host,
		Proto:         "HTTP/1.1",
		ProtoMajor:    1,
		ProtoMinor:    1,
		Header:        header,
		ContentLength: int64(len(r.HTTP.Body)),
	}, nil
}

// resolveURL appends the path and query of r to a provider's base URL.
func resolveURL(baseURL *url.URL, r *provider.Request) (*url.URL, error) {
	prefix := strings.TrimSuffix(baseURL.EscapedPath(), "/")
	if strings.HasPrefix(r.Path, "/v1/") {
		prefix = strings.TrimSuffix(prefix, "/v1") // vendors disagree on whether a base URL includes it
	}
	path, err := url.PathUnescape(prefix + r.Path)
	if err != nil {
		return nil, err
	}

	target := *baseURL
	target.Path = path
	target.RawPath = prefix + r.Path
	target.RawQuery = r.Query
	return &target, nil
}
