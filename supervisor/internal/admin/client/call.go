package client

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"
)

// Call is one request to the API.
type Call struct {
	Method string
	Path   string
	Query  url.Values
	Body   any
	Upload func() (io.ReadCloser, error)
	Size   int64
	Stream func(r io.Reader) error
	Seen   func(h http.Header)
	Once   bool
}

// Do sends the call and decodes the JSON response into out.
func (c *Client) Do(ctx context.Context, r Call, out any) error {
	req := &request{method: r.Method, query: r.Query, body: r.Body, read: r.Stream, onHeader: r.Seen, noRetry: r.Once}
	for segment := range strings.SplitSeq(r.Path[1:], "/") {
		segment, _ = url.PathUnescape(segment)
		req.segments = append(req.segments, segment)
	}
	if r.Upload != nil {
		req.upload = &Upload{Open: r.Upload, Size: r.Size}
	}
	return c.do(ctx, req, out)
}
