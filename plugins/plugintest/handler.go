package plugintest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/sse"
)

// Gateway is a minimal HTTP server around an adapter, without keys, limits or accounting. Tests
// point SDKs at it.
type Gateway struct {
	Adapter  provider.Adapter
	Upstream string            // the provider's base URL; unused by local adapters
	Options  map[string]string // the provider's options
}

// ServeHTTP implements http.Handler for paths /v1/ENDPOINT.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // the client is gone
	}
	model, _ := rawjson.String(rawjson.Find(body, "model"))
	c := &provider.Call{
		Endpoint: bulkhead.Endpoint(strings.TrimPrefix(r.URL.Path, "/v1/")), Model: model, Body: body, Options: g.Options,
		Stream:       string(rawjson.Find(body, "stream")) == "true",
		IncludeUsage: string(rawjson.Find(rawjson.Find(body, "stream_options"), "include_usage")) == "true",
	}
	if err := g.serveCall(r.Context(), w, c); err != nil {
		e := bulkhead.AsError(err)
		e.SetHeader(w.Header())
		w.WriteHeader(e.Status())
		w.Write(e.Body(bulkhead.OpenAI, ""))
	}
}

// serveCall handles one call. It returns an error only if nothing has been written to w.
func (g *Gateway) serveCall(ctx context.Context, w http.ResponseWriter, c *provider.Call) error {
	req, err := g.Adapter.Request(ctx, c)
	if err != nil {
		return err
	}
	t := &translation{gateway: g, call: c, w: w}
	defer t.close()
	if g.Adapter.Info().Local {
		err = g.Adapter.(provider.Responder).Respond(ctx, c, req, func(status int, data []byte) error { return t.write(ctx, status, data) })
	} else {
		err = g.forward(ctx, req, t)
	}
	if err != nil && t.stream != nil {
		panic(http.ErrAbortHandler) // the stream has started, so the client must see a broken connection
	}
	return err
}

// forward sends req to the upstream server and passes the response to t.
func (g *Gateway) forward(ctx context.Context, req *provider.Request, t *translation) error {
	h, err := http.NewRequestWithContext(ctx, http.MethodPost, g.Upstream+req.Path, bytes.NewReader(req.Body))
	if err != nil {
		return err
	}
	h.Header.Set("Content-Type", "application/json")
	for k, v := range req.Header {
		h.Header.Set(k, v)
	}
	resp, err := http.DefaultClient.Do(h)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if !t.call.Stream || resp.StatusCode != 200 {
		body, err := io.ReadAll(resp.Body)
		if err != nil {
			return err
		}
		return t.write(ctx, resp.StatusCode, body)
	}
	var events sse.Splitter
	buf := make([]byte, 4096)
	for {
		n, err := resp.Body.Read(buf)
		batch, tooLong := events.Feed(buf[:n])
		if len(batch) > 0 {
			if err := t.write(ctx, 200, batch); err != nil {
				return err
			}
		}
		if tooLong != nil {
			return tooLong
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// translation translates one upstream response and writes it to the client.
type translation struct {
	gateway *Gateway
	call    *provider.Call
	w       http.ResponseWriter
	stream  provider.Stream

	errorWriter sse.ErrorWriter
}

func (t *translation) close() {
	if t.stream != nil {
		t.stream.Close()
	}
}

// write translates a complete upstream body, or a batch of events, and writes the result.
func (t *translation) write(ctx context.Context, status int, data []byte) error {
	if t.call.Stream && status == 200 {
		return t.writeEvents(ctx, data)
	}
	a, err := t.gateway.Adapter.Response(ctx, t.call, &provider.UpstreamResponse{Status: status, Body: data})
	if err != nil {
		return err
	}
	if a.Err != nil {
		return a.Err.ClientError()
	}
	if a.Body != nil {
		data = a.Body
	}
	t.w.Header().Set("Content-Type", "application/json")
	_, err = t.w.Write(data)
	return err
}

// writeEvents translates a batch of events and flushes the result.
func (t *translation) writeEvents(ctx context.Context, events []byte) (err error) {
	if t.stream == nil {
		if t.stream, err = t.gateway.Adapter.Stream(ctx, t.call); err != nil {
			return err
		}
		t.errorWriter = sse.ErrorWriter{Format: bulkhead.FindEndpoint(string(t.call.Endpoint)).Format, Request: "req_test"}
		t.w.Header().Set("Content-Type", "text/event-stream; charset=utf-8")
	}
	d, err := t.stream.Translate(events)
	if err != nil {
		return err
	}
	for _, b := range [][]byte{d.Data, d.Terminal} {
		t.errorWriter.Observe(b)
		t.w.Write(b)
	}
	if d.Err != nil {
		t.w.Write(t.errorWriter.ErrorEvents(d.Err.ClientError()))
	}
	http.NewResponseController(t.w).Flush()
	return nil
}
