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
	maxMessage    = 16 << 20         // largest JSON of a call, in bytes, each way
	idleTime      = 90 * time.Second // after this time without a call the client closes a connection
	idleConns     = 64               // idle connections that the client keeps with a node
	timeoutHeader = "Bulkhead-Timeout"
)

// CallHandler answers one call from the node peer. The caller gets its error as a
// *bulkhead.Error; any other error becomes one of kind Internal. ctx has the caller's
// deadline and ends when the caller gives up. If the caller repeats a call, the handler
// runs again.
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
	t.api.HandleFunc("POST /call/"+method, func(w http.ResponseWriter, r *http.Request) {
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
			_, _ = io.Copy(io.Discard, r.Body) // a caller that is still sending would not read the answer
			refuse(w, err)
			return
		}
		_, _ = w.Write(raw) // a caller that is gone does not want it
	})
}

// refuse answers a request with an error.
func refuse(w http.ResponseWriter, err error) {
	w.WriteHeader(http.StatusInternalServerError)
	_ = json.NewEncoder(w).Encode(ToWire(err))
}

// serveCalls serves the node API until Close.
func (t *Transport) serveCalls(p *Port) {
	server := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !t.begin() {
				panic(http.ErrAbortHandler) // returning would send an empty answer, which means success
			}
			defer t.running.Done()
			t.api.ServeHTTP(w, r)
		}),
		BaseContext:       func(net.Listener) context.Context { return t.life },
		ReadHeaderTimeout: 2 * idleTime, // also of a connection that had no call yet
		IdleTimeout:       2 * idleTime, // longer than the client's, so that no call meets a connection that the server has just closed
		ErrorLog:          zap.NewStdLog(t.cfg.Log),
	}
	_ = server.Serve(p) // ends with the port
}

// Call calls a method of a node and waits for the answer. in and out are JSON of at
// most 16 MiB; out may be nil. If in is an io.Reader, its bytes are sent unchanged to a
// BodyHandler. If ctx has no deadline, Call waits as long as the node's connection
// lives. A call to this node itself runs its own handler. Call never sends a call
// twice.
//
// The error wraps the handler's *bulkhead.Error, with kind, code, message, param and
// RetryAfter; or ErrUnreachable: the call was not carried out; or ErrNoResponse, in a
// *bulkhead.Error of kind Unavailable with the code no_response.
func (t *Transport) Call(ctx context.Context, node, method string, in, out any) error {
	answer, err := t.call(ctx, node, method, in)
	if err == nil && out != nil {
		err = json.Unmarshal(answer, out)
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
	answer, err := readAll(resp.Body)
	if err != nil {
		return nil, noAnswer(node, err)
	}
	return answer, nil
}

// request sends an HTTP request to a node and returns the response. If the node answers
// with an error, request returns that error. part is the Range header, "" for the whole
// file.
func (t *Transport) request(ctx context.Context, method, node, path, part string, body io.Reader) (*http.Response, error) {
	if node != t.cfg.NodeID {
		if err := t.cfg.Member(node); err != nil {
			return nil, unreachable(node, err)
		}
	}
	var sent atomic.Bool // the request may have been sent
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { sent.Store(true) }})
	u := url.URL{Scheme: "http", Host: node, Path: path} // TLS is below
	req, err := http.NewRequestWithContext(traced, method, u.String(), body)
	if err != nil {
		return nil, fmt.Errorf("make a request: %w", err)
	}
	if d, ok := ctx.Deadline(); ok {
		req.Header.Set(timeoutHeader, time.Until(d).String())
	}
	if part != "" {
		req.Header.Set("Range", part)
	}
	resp, err := t.client.RoundTrip(req)
	switch {
	case err != nil && !sent.Load():
		return nil, unreachable(node, err)
	case err != nil:
		return nil, noAnswer(node, errors.Join(err, ctx.Err()))
	case resp.StatusCode < http.StatusMultipleChoices:
		return resp, nil
	}
	defer resp.Body.Close()
	var refusal WireError
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxMessage)).Decode(&refusal); err != nil {
		return nil, noAnswer(node, fmt.Errorf("%s: %w", resp.Status, err))
	}
	return nil, refusal.Err(node)
}

// newClient returns the HTTP client for calls to other nodes. It opens as many
// connections as there are concurrent calls, so that no call waits for another.
func (t *Transport) newClient() *http.Transport {
	dials := dialling{}
	return &http.Transport{
		DialContext: func(_ context.Context, _, addr string) (net.Conn, error) {
			// Not the caller's context: the next call may use what this one began.
			ctx, cancel := context.WithTimeout(t.life, handshakeTimeout)
			defer cancel()
			node, _, err := net.SplitHostPort(addr)
			switch {
			case err != nil:
				return nil, err
			case node == t.cfg.NodeID:
				return t.dialSelf(protoCalls)
			}
			defer dials.enter(node)()
			return t.dial(ctx, node, protoCalls)
		},
		MaxIdleConnsPerHost: idleConns, IdleConnTimeout: idleTime, DisableCompression: true,
	}
}

// dialling limits the concurrent handshakes with each node, because a node closes
// connections if too many from one address are pending; see pending.
type dialling struct{ byNode sync.Map }

// enter waits until a handshake with the node may begin; leave ends it.
func (d *dialling) enter(node string) (leave func()) {
	places, _ := d.byNode.LoadOrStore(node, make(chan struct{}, maxPendingSource/2))
	places.(chan struct{}) <- struct{}{}
	return func() { <-places.(chan struct{}) }
}

func encode(v any) ([]byte, error) {
	raw, err := json.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("encode: %w", err)
	}
	if len(raw) > maxMessage {
		return nil, tooLarge()
	}
	return raw, nil
}

func readAll(r io.Reader) ([]byte, error) {
	raw, err := io.ReadAll(io.LimitReader(r, maxMessage+1))
	if err == nil && len(raw) > maxMessage {
		err = tooLarge()
	}
	return raw, err
}

func tooLarge() error {
	return bulkhead.NewError(bulkhead.CodeMessageTooLarge, "The message is too large for one call.")
}

func noAnswer(node string, cause error) error {
	return bulkhead.NewError(bulkhead.CodeNoResponse, "A node of the cluster did not respond.").
		WithCause(fmt.Errorf("%w: node %s: %w", ErrNoResponse, node, cause))
}
