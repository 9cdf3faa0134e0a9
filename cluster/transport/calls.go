package transport

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"go.uber.org/zap"
)

const (
	maxMessageBytes = 16 << 20         // maximum size of a call's JSON request or response in bytes
	idleConnTimeout = 90 * time.Second // the client closes a connection after this long without a call
	maxIdleConns    = 64               // maximum idle connections that the client keeps per node
	timeoutHeader   = "Bulkhead-Timeout"
)

// CallHandler handles one call from the node peer. A *bulkhead.Error is passed to the caller, and
// any other error is converted to one of kind Internal. ctx has the caller's deadline and ends
// when the caller cancels. Calls are not deduplicated: a repeated call runs the handler again.
type CallHandler = func(ctx context.Context, peer string, in json.RawMessage) (any, error)

// BodyHandler is like CallHandler, but its input is bytes of any length instead of
// JSON. in returns io.EOF only after the caller has sent everything.
type BodyHandler = func(ctx context.Context, peer string, in io.Reader) (any, error)

// HandleCall sets the handler of a method. The name is a path without a slash at either
// end. HandleCall panics if the method already has a handler.
func (t *Transport) HandleCall(method string, f CallHandler) {
	t.HandleBody(method, func(ctx context.Context, peer string, body io.Reader) (any, error) {
		in, err := readAll(body)
		if err != nil {
			return nil, fmt.Errorf("read a call: %w", err)
		}
		return f(ctx, peer, in)
	})
}

// HandleBody sets the handler of a method that takes bytes instead of JSON; see
// HandleCall.
func (t *Transport) HandleBody(method string, f BodyHandler) {
	t.callHandlers.HandleFunc("POST /call/"+method, func(w http.ResponseWriter, r *http.Request) {
		ctx := r.Context()
		if d, err := time.ParseDuration(r.Header.Get(timeoutHeader)); err == nil {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, d)
			defer cancel()
		}
		out, err := f(ctx, r.RemoteAddr, r.Body)
		var raw []byte
		if err == nil {
			raw, err = encode(out)
		}
		if err != nil {
			_, _ = io.Copy(io.Discard, r.Body) // A caller that is still sending would not read the response.
			writeError(w, err)
			return
		}
		_, _ = w.Write(raw) // An error means that the caller has disconnected.
	})
}

// writeError responds to a call with err as a WireError.
func writeError(w http.ResponseWriter, err error) {
	w.WriteHeader(http.StatusInternalServerError)
	_ = json.NewEncoder(w).Encode(ToWire(err))
}

// serveCalls serves the node API until Close.
func (t *Transport) serveCalls(p *Port) {
	server := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !t.startTask() {
				panic(http.ErrAbortHandler) // Returning would send an empty response, which means success.
			}
			defer t.running.Done()
			t.callHandlers.ServeHTTP(w, r)
		}),
		BaseContext:       func(net.Listener) context.Context { return t.ctx },
		ReadHeaderTimeout: 2 * idleConnTimeout, // This also covers a new connection before its first call.
		// Outlast the client's timeout, so that no call hits a connection that the server has just closed.
		IdleTimeout: 2 * idleConnTimeout,
		ErrorLog:    zap.NewStdLog(t.cfg.Log),
	}
	_ = server.Serve(p) // Serve returns when the port is closed.
}

// Call calls a method on a node and waits for the response. in and out are encoded as JSON of at
// most 16 MiB; out may be nil. If in is an io.Reader, its bytes are sent unchanged to a
// BodyHandler. If ctx has no deadline, Call waits for as long as the connection is alive. A call
// to this node runs its own handler. Call never sends a call twice.
//
// The error wraps one of the following:
//   - the handler's *bulkhead.Error, with its kind, code, message, param and RetryAfter;
//   - ErrUnreachable, if the call was not sent;
//   - ErrNoResponse, if the call may have been executed. It is wrapped in a *bulkhead.Error of
//     kind Unavailable with the code no_response.
func (t *Transport) Call(ctx context.Context, node, method string, in, out any) error {
	output, err := t.call(ctx, node, method, in)
	if err == nil && out != nil {
		err = json.Unmarshal(output, out)
	}
	if err != nil {
		return fmt.Errorf("call %s of %s: %w", method, node, err)
	}
	return nil
}

func (t *Transport) call(ctx context.Context, node, method string, in any) ([]byte, error) {
	body, ok := in.(io.Reader)
	if !ok {
		raw, err := encode(in)
		if err != nil {
			return nil, err
		}
		body = bytes.NewReader(raw)
	}
	resp, err := t.request(ctx, http.MethodPost, node, "/call/"+method, "", body)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	output, err := readAll(resp.Body)
	if err != nil {
		return nil, noResponseError(node, err)
	}
	return output, nil
}

// request sends an HTTP request to a node and returns the response, or the error with which the
// node responded. byteRange is the value of the Range header, or empty.
func (t *Transport) request(ctx context.Context, method, node, path, byteRange string, body io.Reader) (*http.Response, error) {
	if node != t.cfg.NodeID {
		if err := t.cfg.Member(node); err != nil {
			return nil, unreachableError(node, err)
		}
	}
	var sent atomic.Bool // the request may have been sent
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { sent.Store(true) }})
	u := url.URL{Scheme: "http", Host: node, Path: path} // The connection provides TLS already.
	req, err := http.NewRequestWithContext(traced, method, u.String(), body)
	if err != nil {
		return nil, fmt.Errorf("create request: %w", err)
	}
	if d, ok := ctx.Deadline(); ok {
		req.Header.Set(timeoutHeader, time.Until(d).String())
	}
	if byteRange != "" {
		req.Header.Set("Range", byteRange)
	}
	resp, err := t.client.RoundTrip(req)
	switch {
	case err != nil && !sent.Load():
		return nil, unreachableError(node, err)
	case err != nil:
		return nil, noResponseError(node, errors.Join(err, ctx.Err()))
	case resp.StatusCode < http.StatusMultipleChoices:
		return resp, nil
	}
	defer resp.Body.Close()
	var wireErr WireError
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxMessageBytes)).Decode(&wireErr); err != nil {
		return nil, noResponseError(node, fmt.Errorf("%s: %w", resp.Status, err))
	}
	return nil, wireErr.Err(node)
}

// newClient returns the HTTP client for calls to other nodes. It opens as many
// connections as there are concurrent calls, so that no call waits for another.
func (t *Transport) newClient() *http.Transport {
	dials := dialLimiter{}
	return &http.Transport{
		DialContext: func(_ context.Context, _, addr string) (net.Conn, error) {
			// The connection is pooled and can outlive the call, so the caller's context does not apply.
			ctx, cancel := context.WithTimeout(t.ctx, handshakeTimeout)
			defer cancel()
			node, _, err := net.SplitHostPort(addr)
			switch {
			case err != nil:
				return nil, err
			case node == t.cfg.NodeID:
				return t.dialSelf(protoCalls)
			}
			defer dials.acquire(node)()
			return t.dial(ctx, node, protoCalls)
		},
		MaxIdleConnsPerHost: maxIdleConns, IdleConnTimeout: idleConnTimeout, DisableCompression: true,
	}
}

// dialLimiter limits the concurrent handshakes with each node, because a node closes connections
// if too many from one address are pending; see unauthenticatedConns.
type dialLimiter struct{ byNode sync.Map }

// acquire waits until a handshake with node may begin. The caller must call release afterwards.
func (d *dialLimiter) acquire(node string) (release func()) {
	slots, _ := d.byNode.LoadOrStore(node, make(chan struct{}, maxUnauthenticatedConnsPerHost/2))
	slots.(chan struct{}) <- struct{}{}
	return func() { <-slots.(chan struct{}) }
}

func encode(v any) ([]byte, error) {
	raw, err := json.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("encode: %w", err)
	}
	if len(raw) > maxMessageBytes {
		return nil, tooLargeError()
	}
	return raw, nil
}

func readAll(r io.Reader) ([]byte, error) {
	raw, err := io.ReadAll(io.LimitReader(r, maxMessageBytes+1))
	if err == nil && len(raw) > maxMessageBytes {
		err = tooLargeError()
	}
	return raw, err
}

func tooLargeError() error {
	return bulkhead.NewError(bulkhead.CodeMessageTooLarge, "The message is too large for one call.")
}

func noResponseError(node string, cause error) error {
	return bulkhead.NewError(bulkhead.CodeNoResponse, "A node of the cluster did not respond.").
		WithCause(fmt.Errorf("%w: node %s: %w", ErrNoResponse, node, cause))
}
