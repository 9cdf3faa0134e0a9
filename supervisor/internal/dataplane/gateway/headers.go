package gateway

import (
	"bytes"
	"net/http"

	"github.com/bulkhead-ai/bulkhead"
)

const (
	maxHeaderBytes = 32 << 10 // maximum size of the request line and headers, including the final empty line
	maxHeaderLines = 100      // maximum number of header lines
	maxHostBytes   = 255      // maximum length of the Host value in bytes
)

// headerScanner validates a request line and headers line by line as they arrive. It accepts only
// input that net/http parses in the same way: with the same method, target, header lines and
// framing. FuzzStrictConnAgreesWithNetHTTP tests this.
//
//	b:  ...... headers ..... \r\n\r\n | body ...
//	    0      lineStart searchOffset end
type headerScanner struct {
	lineStart, searchOffset int  // start of the current line; first byte not yet searched for a line end
	headerCount             int  // number of header lines so far
	hasRequestLine          bool // the request line has been read
	hasHost                 bool // a Host header has been read
	hasLength               bool
	contentLength           int64
	chunked                 bool
	http10                  bool
}

// scan validates b, which must start with the request line and include the bytes of earlier
// calls. It returns the length of the header block, or -1 if the block is still incomplete.
func (h *headerScanner) scan(b []byte) (int, *bulkhead.Error) {
	for {
		i := bytes.IndexByte(b[h.searchOffset:], '\n')
		if i < 0 {
			h.searchOffset = len(b)
			if h.searchOffset > maxHeaderBytes {
				return -1, errHeadersTooLarge
			}
			return -1, nil
		}
		end := h.searchOffset + i + 1
		if end > maxHeaderBytes {
			return -1, errHeadersTooLarge
		}
		line := b[h.lineStart:end]
		h.lineStart, h.searchOffset = end, end
		if len(line) < 2 || line[len(line)-2] != '\r' {
			return -1, errMalformed // bare LF
		}
		line = line[:len(line)-2]
		if len(line) == 0 {
			return end, h.finish()
		}
		if err := h.scanLine(line); err != nil {
			return -1, err
		}
	}
}

// scanLine validates the request line or one header line, without its CRLF.
func (h *headerScanner) scanLine(line []byte) *bulkhead.Error {
	if !h.hasRequestLine {
		h.hasRequestLine = true
		return h.scanRequestLine(line)
	}
	h.headerCount++
	if h.headerCount > maxHeaderLines {
		return errHeadersTooLarge
	}
	return h.scanHeaderLine(line)
}

func (h *headerScanner) finish() *bulkhead.Error {
	switch {
	case !h.hasRequestLine, !h.hasHost && !h.http10: // RFC 9112, section 3.2
		return errMalformed
	case h.chunked && (h.hasLength || h.http10):
		return errAmbiguousRequest
	}
	return nil
}

// validateHTTP2Request applies the rules of headerScanner to an HTTP/2 request.
func validateHTTP2Request(r *http.Request) (err *bulkhead.Error) {
	var h headerScanner
	size, line := 0, make([]byte, 0, 256)
	scanLine := func(parts ...string) {
		line = line[:0]
		for _, p := range parts {
			line = append(line, p...)
		}
		size += len(line) + len("\r\n")
		if size > maxHeaderBytes {
			err = errHeadersTooLarge
		}
		if err == nil {
			err = h.scanLine(line)
		}
	}
	scanLine(r.Method, " ", r.RequestURI, " HTTP/1.1")
	scanLine("Host:", r.Host)
	for name, values := range r.Header {
		if name == "Host" && values[0] == r.Host {
			values = values[1:] // HTTP/2 allows a Host header that repeats :authority.
		}
		for _, v := range values {
			scanLine(name, ":", v)
		}
	}
	if err == nil && r.Trailer != nil { // net/http moves the Trailer header to r.Trailer.
		err = errAmbiguousRequest
	}
	return err
}

// scanRequestLine accepts only METHOD SP /path SP HTTP/1.1 or HTTP/1.0. It rejects CONNECT
// and targets in absolute or asterisk form: the absolute form names a second host, the
// others are for proxies.
func (h *headerScanner) scanRequestLine(line []byte) *bulkhead.Error {
	sp := bytes.IndexByte(line, ' ')
	if sp <= 0 || sp > 16 || !allInClass(line[:sp], charClassHTTPToken) {
		return errMalformed
	}
	switch string(line[:sp]) {
	case "CONNECT", rejectionPlaceholderMethod:
		return errMalformed
	}
	rest := line[sp+1:]
	sp = bytes.IndexByte(rest, ' ')
	if sp <= 0 || rest[0] != '/' || !validTarget(rest[:sp]) {
		return errMalformed
	}
	switch string(rest[sp+1:]) {
	case "HTTP/1.1":
	case "HTTP/1.0":
		h.http10 = true
	default:
		return errMalformed
	}
	return nil
}

func validTarget(t []byte) bool {
	for i := 0; i < len(t); i++ {
		if t[i] == '%' {
			if i+2 >= len(t) || !inClass(t[i+1], charClassHex) || !inClass(t[i+2], charClassHex) {
				return false
			}
			i += 2
		} else if !inClass(t[i], charClassRequestTarget) {
			return false
		}
	}
	return true
}

func (h *headerScanner) scanHeaderLine(line []byte) *bulkhead.Error {
	if line[0] == ' ' || line[0] == '\t' {
		return errAmbiguousRequest // obsolete line folding (RFC 9112, section 5.2)
	}
	colon := bytes.IndexByte(line, ':')
	if colon <= 0 || !allInClass(line[:colon], charClassHTTPToken) {
		return errMalformed // This includes a space before the colon.
	}
	value := line[colon+1:]
	if !allInClass(value, charClassHeaderValue) {
		return errMalformed
	}
	// Only headers whose names have these lengths need a check.
	switch name := line[:colon]; len(name) {
	case 4:
		if equalFold(name, "host") {
			return h.scanHost(trimSpace(value))
		}
	case 6:
		if equalFold(name, "expect") && !equalFold(trimSpace(value), "100-continue") {
			return errMalformed
		}
	case 7:
		if equalFold(name, "trailer") {
			return errAmbiguousRequest
		}
	case 14:
		if equalFold(name, "content-length") {
			return h.scanContentLength(trimSpace(value))
		}
	case 17:
		if equalFold(name, "transfer-encoding") {
			if h.chunked || !equalFold(trimSpace(value), "chunked") {
				return errAmbiguousRequest
			}
			h.chunked = true
		}
	}
	return nil
}

func (h *headerScanner) scanHost(v []byte) *bulkhead.Error {
	if h.hasHost {
		return errAmbiguousRequest
	}
	if len(v) == 0 || len(v) > maxHostBytes || !allInClass(v, charClassHost) {
		return errMalformed
	}
	h.hasHost = true
	return nil
}

// scanContentLength stores the Content-Length, which must have 1 to 18 digits to fit an int64.
func (h *headerScanner) scanContentLength(v []byte) *bulkhead.Error {
	if h.hasLength || len(v) == 0 || len(v) > 18 {
		return errAmbiguousRequest
	}
	for _, c := range v {
		if c < '0' || c > '9' {
			return errAmbiguousRequest
		}
		h.contentLength = h.contentLength*10 + int64(c-'0')
	}
	h.hasLength = true
	return nil
}

func trimSpace(v []byte) []byte {
	for len(v) > 0 && (v[0] == ' ' || v[0] == '\t') {
		v = v[1:]
	}
	for len(v) > 0 && (v[len(v)-1] == ' ' || v[len(v)-1] == '\t') {
		v = v[:len(v)-1]
	}
	return v
}

// equalFold reports whether b equals lower, ignoring the case of ASCII letters in b.
func equalFold(b []byte, lower string) bool {
	if len(b) != len(lower) {
		return false
	}
	for i, c := range b {
		if c >= 'A' && c <= 'Z' {
			c += 'a' - 'A'
		}
		if c != lower[i] {
			return false
		}
	}
	return true
}
