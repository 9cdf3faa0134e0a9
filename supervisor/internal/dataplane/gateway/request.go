package gateway

import (
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

const (
	maxForwardedHeaderBytes = 16 << 10 // maximum size of the request line and headers sent to a worker
	maxTagChars             = 128      // maximum length of a tag header's value in characters
)

// forwardedHeaders lists the client's headers that are sent to the worker, in the form of
// http.CanonicalHeaderKey. Of the other headers only the tags (HeaderFeature,
// HeaderUser) are sent; the credential is not.
var forwardedHeaders = [...]string{
	"Content-Type", "Content-Encoding", "Accept", "Anthropic-Version", "Anthropic-Beta", "Openai-Beta", "Idempotency-Key",
	"X-Stainless-Retry-Count", "Traceparent", "Tracestate",
}

// appendHeaders appends the request line and headers for the worker to b, without the framing
// header and the final empty line.
func (x *exchange) appendHeaders(b []byte) ([]byte, *bulkhead.Error) {
	method := x.r.Method
	if method == http.MethodHead {
		method = http.MethodGet // the response is the same; net/http drops its body
	}
	b = append(b, method...)
	b = append(b, ' ')
	b = append(b, (&url.URL{Path: x.workerPath}).EscapedPath()...)
	if req := x.r.URL.RawQuery; req != "" {
		b = append(b, '?')
		b = append(b, req...)
	}
	b = append(b, " HTTP/1.1\r\nHost: worker\r\n"...)
	h := x.requestMeta()
	b = appendHeaderField(b, control.HeaderRequest, h.HeaderValue())
	if h.Client.IsValid() {
		b = appendHeaderField(b, control.HeaderClient, h.Client.String())
	}
	if x.traceparent != "" {
		b = appendHeaderField(b, control.HeaderTrace, x.traceparent)
	}
	for _, name := range forwardedHeaders {
		for _, v := range x.r.Header[name] {
			b = appendHeaderField(b, name, v)
		}
	}
	for _, name := range [...]string{control.HeaderFeature, control.HeaderUser} {
		lines := x.r.Header[name]
		if len(lines) == 0 {
			continue
		}
		tag, ok := decodeTag(lines[0])
		if len(lines) > 1 || !ok {
			return nil, bulkhead.CodeInvalidTag.Errorf("The header %s is not valid.", strings.ToLower(name))
		}
		b = appendHeaderField(b, name, tag)
	}
	if len(b) > maxForwardedHeaderBytes {
		return nil, errForwardedHeadersTooLarge
	}
	return b, nil
}

// decodeTag returns the value of a tag header, with which a client names the feature or end user of a request, in
// UTF-8. A value in another encoding is read as Latin-1, as browsers and Node.js send names; invisible characters
// beyond ASCII are left out. ok is false for control characters and for more than maxTagChars characters.
func decodeTag(v string) (tag string, ok bool) {
	if !utf8.ValidString(v) {
		latin := make([]rune, len(v))
		for i := range latin {
			latin[i] = rune(v[i])
		}
		v = string(latin)
	}
	v = strings.Map(func(r rune) rune {
		if r > unicode.MaxASCII && !unicode.IsPrint(r) {
			return -1
		}
		return r
	}, v)
	return v, utf8.RuneCountInString(v) <= maxTagChars && !strings.ContainsFunc(v, unicode.IsControl)
}

// requestMeta returns the metadata that the gateway sends to the worker with the request, such as the
// authenticated key. The worker trusts it.
func (x *exchange) requestMeta() control.RequestMeta {
	return control.RequestMeta{Request: x.id, Key: x.identity.Key, Rev: x.identity.Rev, User: x.identity.User, Client: x.clientAddr}
}

func appendHeaderField(b []byte, name, value string) []byte {
	b = append(b, name...)
	b = append(b, ": "...)
	b = append(b, value...)
	return append(b, "\r\n"...)
}

// appendBodyFramingHeader appends the Content-Length or Transfer-Encoding header and the empty line that ends the
// headers.
// length is the body's length in bytes; a negative length means a chunked body.
func appendBodyFramingHeader(b []byte, length int64) []byte {
	if length < 0 {
		return append(b, "Transfer-Encoding: chunked\r\n\r\n"...)
	}
	b = append(b, "Content-Length: "...)
	b = strconv.AppendInt(b, length, 10)
	return append(b, "\r\n\r\n"...)
}
