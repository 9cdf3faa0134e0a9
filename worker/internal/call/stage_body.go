package call

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"io"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/worker/internal/scan"
	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

const (
	// The buffer for a body starts at its announced size, but at most at maxInitialBufferBytes, and
	// doubles as needed. A body that arrives slowly thus does not hold all its memory in advance.
	maxInitialBufferBytes = 1 << 20
	// defaultInitialBufferBytes is the first buffer size for a body of unknown length.
	defaultInitialBufferBytes = 4 << 10

	// maxFieldBytesInShrunkBody is the size in bytes of the largest top-level JSON value that is kept when a request
	// body is shrunk to free memory.
	maxFieldBytesInShrunkBody = 1 << 10
)

var errMemoryExhausted = bulkhead.CodeBodyMemoryExhausted.Err().WithRetryAfter(time.Second)

// requestBody is the body of a request in its current form.
type requestBody struct {
	data            []byte
	formContentType string // media type of a multipart form, with its boundary; empty for JSON
	// summary holds what a scan of data found, such as the model and the offsets of the fields. After replace it
	// is outdated until request.rescanBody is called.
	summary         scan.Summary
	summaryOutdated bool
	hash            uint64 // hash of data, by which the token estimator recognizes it; outdated with summary
}

// readBody reads and validates the request body and sets req.body. Requests for a stored response
// have no body.
func readBody(req *request) error {
	if req.in.Endpoint.HasID() {
		return nil
	}
	data, err := req.receiveBody()
	if err != nil {
		return err
	}
	return req.parseBody(data)
}

// receiveBody reads the whole body from the client.
func (req *request) receiveBody() ([]byte, error) {
	size, limit := int64(defaultInitialBufferBytes), req.caller.cfg.MaxBodyBytes
	length := req.in.ContentLength
	if length > limit {
		return nil, req.errBodyTooLarge()
	}
	if length >= 0 {
		size, limit = min(length, maxInitialBufferBytes), length
	}

	var data []byte
	for {
		if len(data) == cap(data) {
			size = min(max(size, 2*int64(cap(data))), limit)
			grown, err := req.growBuffer(data, int(size)+1) // one extra byte shows whether the body is too long
			if err != nil {
				return nil, err
			}
			data = grown
		}

		n, err := req.in.Body.Read(data[len(data):cap(data)])
		data = data[:len(data)+n]
		switch {
		case int64(len(data)) > limit:
			return nil, req.errBodyTooLarge()
		case err == io.EOF:
			return data, nil
		case err != nil && req.cancelCause() != nil:
			return nil, req.cancelCause()
		case err != nil:
			return nil, bulkhead.CodeBodyIncomplete.Err().WithCause(err)
		}
	}
}

func (req *request) errBodyTooLarge() error {
	return bulkhead.CodeRequestTooLarge.Errorf("The request body is larger than the limit of %d bytes.", req.caller.cfg.MaxBodyBytes)
}

// growBuffer returns a copy of data with a capacity of size bytes. It waits for at most
// Config.QueueTimeout while other requests hold the memory.
func (req *request) growBuffer(data []byte, size int) ([]byte, error) {
	ctx, cancel := context.WithTimeout(req.ctx, req.caller.cfg.QueueTimeout)
	defer cancel()
	grown, err := req.memory.grow(ctx, data, size)
	if err != nil {
		return nil, cmp.Or(req.cancelCause(), error(errMemoryExhausted))
	}
	return grown, nil
}

// parseBody validates data and makes it the request's body.
func (req *request) parseBody(data []byte) (err error) {
	sum := sha256.Sum256(data)
	req.receipt.RequestHash = receipt.BodyHash(req.receipt.Salt, sum[:])

	body := requestBody{data: data, hash: req.caller.tokenEstimator.HashBody(data)}
	if req.hasFormBody() {
		body.formContentType = req.in.ContentType
		body.summary, err = scan.Form(data, body.formContentType, req.in.Endpoint)
	} else {
		body.summary, err = scan.Body(data, req.in.Endpoint)
	}
	if err != nil {
		return err
	}
	body.summary.Model = cmp.Or(req.in.PathID, body.summary.Model) // Azure clients name the model in the path

	req.body = body
	req.receipt.Stream = body.summary.Stream
	return nil
}

// hasFormBody reports whether the body is a multipart form. Audio uploads always are, and image
// requests may be.
func (req *request) hasFormBody() bool {
	if req.endpointSpec.Unit == bulkhead.ClassImages {
		return strings.HasPrefix(req.in.ContentType, "multipart/")
	}
	return req.endpointSpec.Unit == bulkhead.ClassAudioSeconds
}

// replace sets the body that is sent to the provider. Scanning is deferred until a stage needs the
// new summary, so several stages in a row can rewrite a large body cheaply.
func (b *requestBody) replace(data []byte) {
	if bytes.Equal(data, b.data) {
		return
	}
	b.data = data
	// A multipart form needs no rescan, because masking does not change its summary.
	b.summaryOutdated = b.formContentType == ""
}

// rescanBody updates the summary if the body has been replaced. A stage must call it before it
// relies on field offsets or token counts.
func (req *request) rescanBody() error {
	body := &req.body
	if !body.summaryOutdated {
		return nil
	}
	summary, err := scan.Body(body.data, req.in.Endpoint)
	if err != nil {
		return err
	}

	// Keep the following fields, which a scan of the body cannot recover. Earlier stages set them from the
	// URL path, a stored response and the route's permissions.
	summary.Model = body.summary.Model
	summary.MediaTokens = body.summary.MediaTokens
	if req.route.Parameters["tools"] == "" {
		summary.HasHostedTools = body.summary.HasHostedTools
	}

	body.summary = summary
	body.hash = req.caller.tokenEstimator.HashBody(body.data)
	body.summaryOutdated = false
	return nil
}

// isUnshortenedJSON reports whether the body is JSON that dropLongFields has not shortened.
func (b *requestBody) isUnshortenedJSON() bool { return b.summary.Fields != nil }

// dropLongFields reduces the body to its short top-level fields. From these an adapter can still tell in
// which form the client wants the response, and for how long the provider caches the prompt.
func (b *requestBody) dropLongFields() {
	short := []byte("{")
	// A one-hour prompt cache lifetime affects the price, and may be set inside a long field that is about to be
	// dropped.
	if bytes.Contains(b.data, []byte(`"1h"`)) {
		short = append(short, `"cache_control":{"ttl":"1h"}`...)
	}
	for _, f := range b.summary.Fields {
		if f.End-f.Start > maxFieldBytesInShrunkBody || len(short) > unthrottledBytesPerRequest/2 {
			continue
		}
		if len(short) > 1 {
			short = append(short, ',')
		}
		short = append(short, rawjson.Quote(string(f.Key))...)
		short = append(short, ':')
		short = append(short, b.data[f.Start:f.End]...)
	}
	short = append(short, '}')

	b.data = short
	b.summary.Fields = nil
}
