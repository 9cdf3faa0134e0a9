package gateway

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/textproto"
	"strconv"
	"strings"
)

// workerResponse reads one HTTP response from a worker. The worker is not trusted: sizes are
// limited, bytes are validated, and hop-by-hop headers are not passed to the client.
type workerResponse struct {
	conn                    *workerConn
	pool                    *bufferPool
	buf                     []byte // read buffer from pool; close returns it
	readOffset, writeOffset int    // buf[readOffset:writeOffset] is received but not consumed

	status         int
	remainingBytes int64 // remaining bytes of the body; -1 = no length is known
	chunked        bool
	chunkParser    framingParser // parser state of a chunked body
	keepAlive      bool          // the connection may carry another request afterwards
	isEventStream  bool          // the body is a stream of server-sent events
}

// errNoResponse is returned when the connection fails before the first byte of a
// response.
var errNoResponse = errors.New("worker closed the connection before responding")

// errBadResponse is returned when the worker's response is malformed or uses an
// unsupported feature of HTTP.
var errBadResponse = errors.New("malformed response from the worker")

// fill reads more bytes from the worker into buf. The caller makes sure that buf has
// room.
func (resp *workerResponse) fill() error {
	if resp.readOffset == resp.writeOffset {
		resp.readOffset, resp.writeOffset = 0, 0
	}
	n, err := resp.conn.Read(resp.buf[resp.writeOffset:])
	resp.writeOffset += n
	if n > 0 {
		return nil
	}
	if err == nil {
		err = io.ErrNoProgress
	}
	return err
}

// grow replaces buf by a larger buffer. It returns false if buf has already been
// enlarged.
func (resp *workerResponse) grow() bool {
	if len(resp.buf) > smallBufferBytes {
		return false
	}
	big := resp.pool.get(copyBufferBytes)
	resp.writeOffset = copy(big, resp.buf[resp.readOffset:resp.writeOffset])
	resp.readOffset = 0
	resp.pool.put(resp.buf)
	resp.buf = big
	return true
}

// close returns buf to the pool.
func (resp *workerResponse) close() {
	resp.pool.put(resp.buf)
	resp.buf = nil
}

// readHeaders reads the response's status into resp.status and its headers into h, and skips 1xx responses.
// After an error, h may hold some of the headers.
func (resp *workerResponse) readHeaders(h http.Header) error {
	for {
		head, err := resp.nextHeaderBlock()
		if err != nil {
			return err
		}
		if err := resp.parseHeaderBlock(string(head), h); err != nil {
			return err
		}
		if resp.status >= 200 {
			return nil
		}
		if resp.status == http.StatusSwitchingProtocols {
			return fmt.Errorf("%w: it switches protocols", errBadResponse)
		}
	}
}

// nextHeaderBlock returns the status line and headers of the next response, without the empty
// line that ends them. The slice is valid until the next call of fill or grow.
func (resp *workerResponse) nextHeaderBlock() ([]byte, error) {
	seen := 0
	for {
		if i := bytes.Index(resp.buf[resp.readOffset+seen:resp.writeOffset], []byte("\r\n\r\n")); i >= 0 {
			head := resp.buf[resp.readOffset : resp.readOffset+seen+i]
			resp.readOffset += seen + i + 4
			return head, nil
		}
		seen = max(resp.writeOffset-resp.readOffset-3, 0)
		if resp.writeOffset == len(resp.buf) && !resp.grow() {
			return nil, fmt.Errorf("%w: headers exceed %d bytes", errBadResponse, len(resp.buf))
		}
		hasPartial := resp.writeOffset > resp.readOffset
		if err := resp.fill(); err != nil {
			if !hasPartial {
				return nil, fmt.Errorf("%w: %w", errNoResponse, err)
			}
			return nil, fmt.Errorf("read response headers: %w", err)
		}
	}
}

// parseHeaderBlock parses a status line and headers. For a final (non-1xx) response, it adds
// the headers that the client may see to h.
func (resp *workerResponse) parseHeaderBlock(head string, h http.Header) error {
	line, rest, _ := strings.Cut(head, "\r\n")
	if len(line) < 12 || line[:9] != "HTTP/1.1 " {
		return fmt.Errorf("%w: status line", errBadResponse)
	}
	if len(line) > 12 && line[12] != ' ' {
		return fmt.Errorf("%w: status line", errBadResponse)
	}
	status, err := strconv.ParseUint(line[9:12], 10, 16)
	if err != nil || status < 100 {
		return fmt.Errorf("%w: status line", errBadResponse)
	}
	resp.status = int(status)
	resp.remainingBytes = -1
	resp.chunked, resp.isEventStream = false, false
	resp.keepAlive = true

	// All header values share one backing array, to save allocations.
	values := make([]string, 0, strings.Count(rest, "\r\n")+1)
	for rest != "" {
		line, rest, _ = strings.Cut(rest, "\r\n")
		name, value, ok := strings.Cut(line, ":")
		value = strings.Trim(value, " \t")
		if !ok || name == "" || !allInClass(name, charClassHTTPToken) || !allInClass(value, charClassHeaderValue) {
			return fmt.Errorf("%w: header line", errBadResponse)
		}
		keep, err := resp.applyHeader(textproto.CanonicalMIMEHeaderKey(name), value)
		if err != nil {
			return err
		}
		if keep && resp.status >= 200 {
			key := textproto.CanonicalMIMEHeaderKey(name)
			values = append(values, value)
			if old, ok := h[key]; ok {
				h[key] = append(old, value)
			} else {
				h[key] = values[len(values)-1 : len(values) : len(values)]
			}
		}
	}
	return resp.selectFraming()
}

// applyHeader applies a header that concerns the connection or the length of the body. It
// reports whether the client gets the header too.
func (resp *workerResponse) applyHeader(key, value string) (keep bool, err error) {
	switch key {
	case "Content-Length":
		n, err := strconv.ParseUint(value, 10, 62)
		if err != nil || resp.remainingBytes >= 0 {
			return false, fmt.Errorf("%w: content length", errBadResponse)
		}
		resp.remainingBytes = int64(n)
		return true, nil
	case "Transfer-Encoding":
		if resp.chunked || !strings.EqualFold(value, "chunked") {
			return false, fmt.Errorf("%w: transfer encoding", errBadResponse)
		}
		resp.chunked = true
		return false, nil
	case "Connection":
		resp.keepAlive = resp.keepAlive && !strings.EqualFold(value, "close")
		return false, nil
	case "Content-Type":
		resp.isEventStream = strings.HasPrefix(value, "text/event-stream")
	case "Keep-Alive", "Proxy-Connection", "Te", "Trailer", "Upgrade", "Set-Cookie", "Alt-Svc", "Server",
		"X-Request-Id", "Request-Id", "Access-Control-Allow-Origin", "Access-Control-Allow-Credentials":
		return false, nil
	}
	return true, nil
}

// selectFraming determines from the parsed headers how the end of the body is marked.
func (resp *workerResponse) selectFraming() error {
	switch {
	case resp.status < 200:
		return nil // The final response follows.
	case resp.chunked && resp.remainingBytes >= 0:
		return fmt.Errorf("%w: both Content-Length and Transfer-Encoding", errBadResponse)
	case resp.status == http.StatusNoContent || resp.status == http.StatusNotModified:
		resp.remainingBytes, resp.chunked = 0, false
	case resp.chunked:
		resp.chunkParser = framingParser{phase: inChunkSize}
	case resp.remainingBytes < 0:
		return fmt.Errorf("%w: neither Content-Length nor Transfer-Encoding", errBadResponse)
	}
	return nil
}

// bodyEnded reports whether nextBodyPiece has returned the whole body.
func (resp *workerResponse) bodyEnded() bool {
	if resp.chunked {
		return resp.chunkParser.phase == inHeaders
	}
	return resp.remainingBytes == 0
}

// nextBodyPiece returns the next piece of the body from buf, without chunk framing. The piece is
// empty if fill must be called first or the body has ended. It is valid until the next
// call of fill or grow.
func (resp *workerResponse) nextBodyPiece() ([]byte, error) {
	if !resp.chunked {
		n := int(min(int64(resp.writeOffset-resp.readOffset), resp.remainingBytes))
		resp.remainingBytes -= int64(n)
		resp.readOffset += n
		return resp.buf[resp.readOffset-n : resp.readOffset], nil
	}
	for resp.readOffset < resp.writeOffset && resp.chunkParser.phase != inHeaders {
		if resp.chunkParser.phase == inChunkData {
			n := resp.chunkParser.skip(resp.writeOffset - resp.readOffset)
			resp.readOffset += n
			return resp.buf[resp.readOffset-n : resp.readOffset], nil
		}
		if err := resp.chunkParser.scanChunkByte(resp.buf[resp.readOffset]); err != nil {
			return nil, fmt.Errorf("%w: chunk framing", errBadResponse)
		}
		resp.readOffset++
	}
	return nil, nil
}

// reusable reports whether the connection can carry another request: the worker keeps
// it open, the body has ended, and no bytes follow the body.
func (resp *workerResponse) reusable() bool {
	return resp.keepAlive && resp.bodyEnded() && resp.readOffset == resp.writeOffset
}
