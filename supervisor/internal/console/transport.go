package console

import (
	"context"
	"io"
	"net/http"
	"strconv"
	"sync"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"go.uber.org/zap"
)

// client returns an API client that acts as the signed-in user. Its writes use the form's idempotency key, so
// a form that is submitted twice takes effect once.
func (p *pageContext) client() *client.Client {
	return p.clientWithIdempotencyKey(p.Param("idempotency_key"))
}

// clientWithIdempotencyKey is like client with the given idempotency key. If that is empty, each write gets its own.
func (p *pageContext) clientWithIdempotencyKey(idempotencyKey string) *client.Client {
	cfg := &p.console.cfg
	api, _ := client.New(client.Config{ // It can fail only with a CAFile.
		Addrs:  []string{"http://" + cfg.Node},
		Token:  p.session.bearerToken(p.ctx()),
		Reason: p.Param("reason"),
		Transport: &handlerTransport{
			handler:          cfg.API,
			remoteAddr:       p.r.RemoteAddr,
			idempotencyKey:   idempotencyKey,
			auditStatusReads: !p.isBackgroundRequest(),
			log:              cfg.Log,
		},
	})
	return api
}

// handlerTransport is an http.RoundTripper that passes requests to a handler in the same process, as if the
// browser had sent them. Response bodies are streamed.
type handlerTransport struct {
	handler        http.Handler
	remoteAddr     string // the browser's address and port
	idempotencyKey string // if not empty, replaces the key that the client generated
	// auditStatusReads asks the API to audit reads of the node and cluster status too, through the header
	// wire.HeaderRecord.
	auditStatusReads bool
	log              *zap.Logger
}

// RoundTrip returns once the handler has written its headers. The handler keeps running until it finishes or
// the response body is closed.
func (t *handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancel(r.Context())
	r = r.Clone(ctx)
	r.RemoteAddr = t.remoteAddr
	r.Header.Set(wire.HeaderRecord, strconv.FormatBool(t.auditStatusReads))
	if t.idempotencyKey != "" {
		r.Header.Set(wire.HeaderIdempotencyKey, t.idempotencyKey)
	}
	if r.Body == nil {
		r.Body = http.NoBody
	}

	bodyReader, bodyWriter := io.Pipe()
	w := &pipeResponseWriter{header: http.Header{}, body: bodyWriter, response: make(chan *http.Response, 1)}
	var handlerDone sync.WaitGroup
	handlerDone.Go(func() { t.serve(w, r) })

	resp := <-w.response
	resp.Body = readCloser{Reader: bodyReader, close: func() {
		cancel()
		bodyReader.Close()
		handlerDone.Wait()
	}}
	return resp, nil
}

// serve runs the handler and ends the response. As in net/http, a panic breaks only this response.
func (t *handlerTransport) serve(w *pipeResponseWriter, r *http.Request) {
	defer func() {
		recovered := recover()
		if recovered == nil {
			return
		}
		if recovered != any(http.ErrAbortHandler) {
			t.log.Error("internal error: the admin API panicked", zap.Any("panic", recovered), zap.Stack("stack"))
		}
		w.WriteHeader(http.StatusInternalServerError)
		w.body.CloseWithError(userError(http.StatusBadGateway, "The response was interrupted. Try again."))
	}()

	t.handler.ServeHTTP(w, r)
	w.WriteHeader(http.StatusOK)
	w.body.Close()
}

// pipeResponseWriter is an http.ResponseWriter that sends the status and headers on a channel and writes the
// body to a pipe.
type pipeResponseWriter struct {
	header     http.Header
	body       *io.PipeWriter
	response   chan *http.Response
	headerOnce sync.Once
}

func (w *pipeResponseWriter) Header() http.Header { return w.header }
func (w *pipeResponseWriter) Flush()              { w.WriteHeader(http.StatusOK) }

func (w *pipeResponseWriter) WriteHeader(status int) {
	w.headerOnce.Do(func() {
		w.response <- &http.Response{StatusCode: status, Status: http.StatusText(status), Header: w.header.Clone()}
	})
}

func (w *pipeResponseWriter) Write(b []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	return w.body.Write(b)
}

// readCloser is a reader whose Close method calls a function.
type readCloser struct {
	io.Reader
	close func()
}

func (r readCloser) Close() error {
	r.close()
	return nil
}
