package upstream

import (
	"context"
	"io"
	"net/http"
	"strings"
	"time"
)

// Release reads at most maxDrainBytes and waits at most drainTimeout for the end of a response.
const (
	maxDrainBytes = 64 << 10
	drainTimeout  = time.Second
)

// responseBody is the decoded body of a provider's response. Its errors are redacted.
type responseBody struct {
	raw     io.ReadCloser
	decoded io.Reader
	abort   context.CancelCauseFunc // aborts the transfer and closes its connection
	// detachFromCallerContext keeps the caller's context from aborting the transfer. It returns false if that is too
	// late.
	detachFromCallerContext func() bool
	drainingInBackground    bool // Pool.Release is draining and will close the raw body
}

// Read implements io.Reader.
func (b *responseBody) Read(p []byte) (int, error) {
	n, err := b.decoded.Read(p)
	if err != nil && err != io.EOF { //nolint:errorlint // Only io.EOF itself ends a stream; errors that wrap it need redaction.
		err = redact(err)
	}
	return n, err
}

// Close implements io.Closer. It closes the connection if the response has not ended.
func (b *responseBody) Close() error {
	if b.drainingInBackground {
		return nil
	}
	b.detachFromCallerContext()
	b.abort(nil)
	return b.raw.Close()
}

// Release tells the pool that the caller has read all it needs from a response of Send, even though
// the transfer may not have ended. The rest is drained in the background, so that the connection can
// be reused; if that takes too long, the connection is closed. The caller must still close the body.
func (pool *Pool) Release(resp *http.Response) {
	body := resp.Body.(*responseBody)
	body.drainingInBackground = body.detachFromCallerContext()
	if !body.drainingInBackground {
		return // the transfer is already being aborted
	}

	pool.drainTasks.Go(func() {
		timer := time.AfterFunc(drainTimeout, func() { body.abort(context.DeadlineExceeded) })
		defer timer.Stop()
		_, _ = io.CopyN(io.Discard, body.raw, maxDrainBytes) // after an error, the connection is not reused
		body.raw.Close()
		body.abort(nil)
	})
}

// AdapterHeaders returns the response headers that adapters receive, with lowercase names: the
// content type, request IDs, and Amazon's headers for errors and usage.
func AdapterHeaders(header http.Header) map[string]string {
	selected := map[string]string{}
	for name, values := range header {
		if name == "Content-Type" || strings.HasSuffix(name, "Request-Id") || strings.HasPrefix(name, "X-Amzn-") {
			selected[strings.ToLower(name)] = values[0]
		}
	}
	return selected
}
