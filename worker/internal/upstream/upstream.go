// Package upstream carries an attempt to its provider over connections that the
// supervisor's egress broker dialled and handed in.
//
// It guarantees: no redirect is followed, no proxy is used, no header is sent
// that the adapter or this package did not set, TLS is verified end to end
// against the roots the worker was given, nothing is written without the lease,
// and an error says whether the whole request can have reached the provider,
// in words of our own: nothing that the provider sent is in its text.
// It keeps idle connections per provider; it does not retry (the caller decides,
// with the books in mind).
package upstream

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Dialer connects to the host of a provider of the policy, by the provider's
// name. The worker's broker client implements it.
type Dialer interface {
	Dial(ctx context.Context, provider string) (net.Conn, error)
}

// Lease says whether this node may serve now. The error is what clients are told.
type Lease interface {
	Check() error
}

// NotSentError wraps an error that proves that the provider has not had the whole
// request: it cannot have charged.
type NotSentError struct{ Err error }

func (e *NotSentError) Error() string { return "connect: " + e.Err.Error() }

func (e *NotSentError) Unwrap() error { return e.Err }

// IsNotSent reports whether err proves that the provider has not had the whole request.
func IsNotSent(err error) bool {
	var e *NotSentError
	return errors.As(err, &e)
}

// Pool keeps one transport per provider. It is safe for concurrent use.
type Pool struct {
	dialer Dialer
	lease  Lease

	mu         sync.Mutex
	roots      *x509.CertPool
	transports map[string]*transport
	rests      sync.WaitGroup // of Release
}

type transport struct {
	provider control.Provider // as it was when the transport was made
	since    time.Time        // when its idle connections were last closed
	base     *url.URL
	rt       *http.Transport
	tokens   []*tokens // of each credential; used if it has a TokenURL
}

// New makes a pool. Without roots no provider that uses https is trusted.
func New(d Dialer, lease Lease, roots *x509.CertPool) *Pool {
	pl := &Pool{dialer: d, lease: lease, transports: map[string]*transport{}}
	pl.SetRoots(roots)
	return pl
}

// SetRoots replaces the roots, for new connections.
func (pl *Pool) SetRoots(roots *x509.CertPool) {
	if roots == nil {
		roots = x509.NewCertPool() // nil would mean the host's
	}
	pl.mu.Lock()
	pl.roots = roots
	pl.mu.Unlock()
	pl.Retain(nil)
}

// Send writes one request to p and returns the answer once its head is there;
// the caller closes the body, which is decoded. The context ends the whole exchange. id names the
// attempt to the provider, so that its outcome can be looked up there. connect bounds
// the wait for a connection, with name resolution and TLS. key is the index of the
// credential to use.
func (pl *Pool) Send(ctx context.Context, p *control.Provider, key int, info provider.Info, r *provider.Request, id string, connect time.Duration) (*http.Response, error) {
	if err := pl.lease.Check(); err != nil {
		return nil, &NotSentError{err}
	}
	t, err := pl.transport(p)
	if err != nil {
		return nil, &NotSentError{err}
	}
	u, err := address(t.base, r)
	if err != nil {
		return nil, &NotSentError{err}
	}
	req := &http.Request{
		Method: cmp.Or(r.Method, http.MethodPost), URL: u, Host: u.Host,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header:        header(r, id),
		ContentLength: int64(len(r.Body)),
	}
	if err := t.authorize(ctx, req, p, key, info, r.Body); err != nil {
		return nil, &NotSentError{bulkhead.NewError(bulkhead.CodeUpstreamAuthFailed, "The gateway has no valid credential for the provider.").WithCause(err)}
	}
	// A request is sent again, on another connection, only when nothing of it was
	// written, so what counts is the last try.
	var up atomic.Pointer[upload]
	req.GetBody = func() (io.ReadCloser, error) {
		b := &upload{left: r.Body}
		up.Store(b)
		if b.whole.Store(len(r.Body) == 0); len(r.Body) == 0 {
			return http.NoBody, nil
		}
		return b, nil
	}
	req.Body, _ = req.GetBody()
	var try atomic.Pointer[try]
	life, cut := context.WithCancelCause(context.WithoutCancel(ctx)) // Release outlives ctx
	b := &body{cut: cut, detach: context.AfterFunc(ctx, func() { cut(context.Cause(ctx)) })}
	timer := time.AfterFunc(connect, func() { cut(&control.BrokerError{Op: "connect", Code: control.CodeTimeout}) })
	resp, err := t.rt.RoundTrip(req.WithContext(httptrace.WithClientTrace(life, &httptrace.ClientTrace{
		GetConn: func(string) { try.Store(nil); timer.Reset(connect) },
		GotConn: func(i httptrace.GotConnInfo) { timer.Stop(); try.Store(begin(i.Conn)) },
	})))
	timer.Stop()
	if err == nil {
		b.raw = resp.Body
		if b.Reader, err = decode(resp.Header, resp.Body); err != nil {
			b.Close()
			return nil, err
		}
		resp.Body = b
		return resp, nil
	}
	b.detach()
	cut(nil)
	last, unsent := try.Load(), IsNotSent(err)
	if last != nil && !unsent {
		err = last.cause(err)
	}
	if err = plain(err); !unsent && (last == nil || last.refused() || !up.Load().whole.Load() || cutShort(err) || refusedHandshake(err)) {
		err = &NotSentError{err}
	}
	return nil, fmt.Errorf("call provider %s: %w", p.Name, err)
}

// address returns where r goes at the provider with a base URL.
func address(base *url.URL, r *provider.Request) (*url.URL, error) {
	u, err := *base, error(nil)
	prefix := strings.TrimSuffix(u.EscapedPath(), "/")
	if strings.HasPrefix(r.Path, "/v1/") {
		prefix = strings.TrimSuffix(prefix, "/v1") // makers of servers and of clients do not agree on where it belongs
	}
	u.RawPath, u.RawQuery = prefix+r.Path, r.Query
	u.Path, err = url.PathUnescape(u.RawPath)
	return &u, err
}

// header is the whole outgoing header but for the credential: an allow-list by construction.
func header(r *provider.Request, id string) http.Header {
	h := make(http.Header, len(r.Header)+5)
	if len(r.Body) > 0 {
		h["Content-Type"] = []string{cmp.Or(r.ContentType, "application/json")}
	}
	h["Accept-Encoding"] = []string{"identity"}
	h["User-Agent"] = []string{"bulkhead"}
	h["X-Client-Request-Id"] = []string{id}
	for k, v := range r.Header {
		h.Set(k, v)
	}
	return h
}

func (pl *Pool) transport(p *control.Provider) (*transport, error) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	t := pl.transports[p.Name]
	if t != nil && t.serves(p) {
		if time.Since(t.since) > maxAge {
			t.since = time.Now()
			t.rt.CloseIdleConnections()
		}
		return t, nil
	} else if t != nil {
		t.rt.CloseIdleConnections()
	}
	base, err := url.Parse(p.BaseURL)
	if err != nil {
		return nil, fmt.Errorf("parse base url: %w", err)
	}
	t = &transport{provider: *p, since: time.Now(), base: base, rt: pl.newTransport(p.Name, p.Hosted)} // the supervisor puts a server without connections to sleep
	t.rt.TLSClientConfig.ServerName = p.ServerName
	if p.CA != "" {
		t.rt.TLSClientConfig.RootCAs = x509.NewCertPool()
		t.rt.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(p.CA))
	}
	if len(p.Credentials) > 0 && p.Credentials[0].Certificate != "" {
		pem := []byte(p.Credentials[0].Certificate)
		pair, err := tls.X509KeyPair(pem, pem)
		if err != nil {
			return nil, errors.New("the client certificate does not fit its key")
		}
		t.rt.TLSClientConfig.Certificates = []tls.Certificate{pair}
	}
	for i, c := range p.Credentials {
		t.tokens = append(t.tokens, &tokens{key: c, rt: pl.newTransport(control.TokenHost(p.Name, i), true)})
	}
	pl.transports[p.Name] = t
	return t, nil
}

// maxAge is how long a connection in use may keep a request from the provider's present address.
const maxAge = 5 * time.Minute

// serves reports whether the transport's connections are what p asks for.
func (t *transport) serves(p *control.Provider) bool {
	old := &t.provider
	return old.BaseURL == p.BaseURL && old.CA == p.CA && old.ServerName == p.ServerName && slices.Equal(old.Credentials, p.Credentials)
}

// newTransport returns a transport to the host that the broker knows by name. once means that
// its connections serve one request.
func (pl *Pool) newTransport(name string, once bool) *http.Transport {
	return &http.Transport{
		DisableKeepAlives: once,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			c, err := pl.dialer.Dial(ctx, name)
			if err != nil {
				return nil, &NotSentError{err}
			}
			return &leased{Conn: c, lease: pl.lease}, nil
		},
		TLSClientConfig:        &tls.Config{RootCAs: pl.roots, MinVersion: tls.VersionTLS12},
		TLSHandshakeTimeout:    10 * time.Second,
		DisableCompression:     true,
		MaxIdleConnsPerHost:    256,
		IdleConnTimeout:        4 * time.Second, // vLLM, llama.cpp and all of Node close theirs after 5, also under a request that is on its way
		MaxResponseHeaderBytes: 64 << 10,
		ReadBufferSize:         16 << 10,
		WriteBufferSize:        8 << 10,
	}
}

// Retain closes the connections of every provider that is not named.
func (pl *Pool) Retain(names map[string]bool) {
	pl.mu.Lock()
	defer pl.mu.Unlock()
	for name, t := range pl.transports {
		if !names[name] {
			t.rt.CloseIdleConnections()
			delete(pl.transports, name)
		}
	}
}

// Close closes all idle connections. It waits for those that Release gives back.
func (pl *Pool) Close() {
	pl.rests.Wait()
	pl.Retain(nil)
}
