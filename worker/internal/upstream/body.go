package upstream

import (
	"context"
	"io"
	"net/http"
	"strings"
	"time"
)

// body is a provider's answer, decoded. Its errors have texts of ours.
type body struct {
	io.Reader
	raw      io.ReadCloser
	detach   func() bool // the end of the caller's context no longer ends the exchange
	cut      context.CancelCauseFunc
	released bool
}

// Read implements io.Reader.
func (b *body) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	if err != nil && err != io.EOF {
		err = plain(err)
	}
	return n, err
}

// Close implements io.Closer. It cuts the connection if the answer has not ended.
func (b *body) Close() error {
	if b.released {
		return nil
	}
	b.detach()
	b.cut(nil)
	return b.raw.Close()
}

// The most that Release reads, and the longest it waits for that.
const (
	restBytes = 64 << 10
	restTime  = time.Second
)

// Release closes the body of an answer of Send that is complete for the caller, though
// its transfer may not have ended. It returns at once. The connection serves other
// requests if the transfer ends soon, and is cut otherwise.
func (pl *Pool) Release(resp *http.Response) {
	b := resp.Body.(*body)
	if b.released = b.detach(); !b.released {
		return // the exchange is being cut: Close does the rest
	}
	pl.rests.Go(func() {
		t := time.AfterFunc(restTime, func() { b.cut(context.DeadlineExceeded) })
		defer t.Stop()
		// An error means that the connection is of no more use.
		_, _ = io.CopyN(io.Discard, b.raw, restBytes)
		b.raw.Close()
		b.cut(nil)
	})
}

// AdapterHeaders returns the headers of an answer that adapters get, by their names in lower case:
// the type of its content, ids of the request, and what Amazon says of errors and usage.
func AdapterHeaders(h http.Header) map[string]string {
	out := map[string]string{}
	for name, values := range h {
		if name == "Content-Type" || strings.HasSuffix(name, "Request-Id") || strings.HasPrefix(name, "X-Amzn-") {
			out[strings.ToLower(name)] = values[0]
		}
	}
	return out
}
