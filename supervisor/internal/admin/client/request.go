package client

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"reflect"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// maxResponseBytes limits the size of a response that is not streamed.
const maxResponseBytes = 256 << 20

// StreamFunc reads the body of a successful response. The client closes the body afterwards.
type StreamFunc func(body io.Reader) error

// Upload is a request body that is streamed instead of being held in memory.
type Upload struct {
	// Open returns a reader at the start of the content. It is called once for each attempt.
	Open func() (io.ReadCloser, error)
	// Size is the length of the content in bytes.
	Size int64
}

// request describes one call of the API, independently of the node that receives it.
type request struct {
	method       string
	pathSegments []string // unescaped path segments below /admin/v1
	query        url.Values
	body         any // sent as JSON
	upload       *Upload
	readStream   StreamFunc        // if nil, the response is decoded as JSON
	onHeader     func(http.Header) // onHeader receives the response headers before readStream is called.
	noRetry      bool              // forbids another attempt if the outcome of the first is unknown
}

func newRequest(method string, segments []string) *request {
	return &request{method: method, pathSegments: segments, query: url.Values{}}
}

func get(segments ...string) *request  { return newRequest(http.MethodGet, segments) }
func post(segments ...string) *request { return newRequest(http.MethodPost, segments) }
func put(segments ...string) *request  { return newRequest(http.MethodPut, segments) }
func del(segments ...string) *request  { return newRequest(http.MethodDelete, segments) }

func (r *request) withBody(body any) *request {
	r.body = body
	return r
}

func (r *request) withUpload(upload Upload) *request {
	r.upload = &upload
	return r
}

func (r *request) withoutRetry() *request {
	r.noRetry = true
	return r
}

// withParam adds a query parameter unless value is empty.
func (r *request) withParam(name, value string) *request {
	if value != "" {
		r.query.Set(name, value)
	}
	return r
}

// withQuery adds the fields of a query struct of package wire as parameters. It omits zero fields,
// except those tagged keepZero, for which the server's default is not zero.
func (r *request) withQuery(query any) *request {
	for field, value := range reflect.ValueOf(query).Fields() {
		if field.Anonymous {
			r.withQuery(value.Interface())
			continue
		}
		if value.IsZero() && field.Tag.Get("keepZero") == "" {
			continue
		}

		text := fmt.Sprint(value.Interface())
		if t, ok := value.Interface().(time.Time); ok {
			text = t.Format(time.RFC3339Nano)
		}
		r.query.Set(field.Tag.Get("query"), text)
	}
	return r
}

// pathAndQuery returns the escaped path and query. It rejects segments that a server would clean away,
// because the request would then reach another operation.
func (r *request) pathAndQuery() (string, error) {
	var target strings.Builder
	target.WriteString("/admin/v1")
	for _, segment := range r.pathSegments {
		if segment == "" || segment == "." || segment == ".." {
			return "", fmt.Errorf("%w: %q", ErrInvalidName, segment)
		}
		target.WriteString("/" + url.PathEscape(segment))
	}

	if len(r.query) > 0 {
		target.WriteString("?" + r.query.Encode())
	}
	return target.String(), nil
}

// encodedRequest holds the parts of a request that are the same in every attempt.
type encodedRequest struct {
	*request
	path           string // includes the query
	jsonBody       []byte // nil if the request has no JSON body
	idempotencyKey string
}

// sendAndDecode sends req and returns its JSON response.
func sendAndDecode[T any](ctx context.Context, c *Client, req *request) (T, error) {
	var out T
	err := c.do(ctx, req, &out)
	return out, err
}

// stream sends req and passes the response body to read.
func (c *Client) stream(ctx context.Context, req *request, read StreamFunc) error {
	req.readStream = read
	return c.do(ctx, req, nil)
}

// send makes one HTTP request to the node at addr.
func (c *Client) send(ctx context.Context, addr string, req *encodedRequest) (*http.Response, error) {
	var body io.Reader
	header := http.Header{}
	switch {
	case req.upload != nil:
		file, err := req.upload.Open()
		if err != nil {
			return nil, err
		}
		body = file
		header.Set("Content-Type", "application/octet-stream")
		// Wait for the server's approval. If it rejected an upload that is already being sent,
		// the user would see a broken connection instead of the reason.
		header.Set("Expect", "100-continue")
	case req.jsonBody != nil:
		body = bytes.NewReader(req.jsonBody)
		header.Set("Content-Type", "application/json")
	}

	if c.cfg.Token != "" {
		header.Set("Authorization", "Bearer "+c.cfg.Token)
	}
	if c.cfg.Reason != "" {
		header.Set(wire.HeaderReason, c.cfg.Reason)
	}
	if req.method != http.MethodGet {
		header.Set(wire.HeaderIdempotencyKey, req.idempotencyKey)
	}

	httpReq, err := http.NewRequestWithContext(ctx, req.method, addr+req.path, body)
	if err != nil {
		return nil, err
	}
	httpReq.Header = header
	if req.upload != nil {
		httpReq.ContentLength = req.upload.Size
	}
	return c.httpClient.Do(httpReq)
}

// readResponse consumes and closes resp. It decodes a successful response into out unless the
// request streams it or out is nil.
func (c *Client) readResponse(resp *http.Response, addr string, req *request, out any) error {
	defer resp.Body.Close()
	if resp.StatusCode < 200 || resp.StatusCode > 299 {
		return c.readProblem(resp, addr)
	}

	if req.onHeader != nil {
		req.onHeader(resp.Header)
	}
	if req.readStream != nil {
		return req.readStream(resp.Body)
	}
	if out == nil {
		return nil
	}

	raw, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err != nil {
		err = fmt.Errorf("read response from %s: %w", addr, err)
		if req.noRetry {
			return err
		}
		return &retryableError{err: err, outcomeUnknown: true} // The idempotency key makes a retry safe.
	}
	if err := json.Unmarshal(raw, out); err != nil {
		return fmt.Errorf("read response from %s: %w", addr, err)
	}
	return nil
}
