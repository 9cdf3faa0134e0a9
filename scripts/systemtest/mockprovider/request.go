package main

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// responseDirective controls one response. It is written at the start of the prompt, and every setting
// is optional:
//
//	[[mock l=50 c=100 d=10 a=1024 s=32 h=1 e=503 k=A u=0 i=256 o=256]]
type responseDirective struct {
	latency      time.Duration // l: milliseconds before the response
	chunkCount   int           // c: number of content events in a stream
	chunkDelay   time.Duration // d: milliseconds between events
	contentBytes int           // a: content size of a non-streaming response
	chunkBytes   int           // s: content size of each event
	hang         bool          // h: never respond
	status       int           // e: HTTP status
	label        string        // k: name under which the request is counted and logged
	omitUsage    bool          // u=0: leave out the usage object
	inputTokens  int           // i: reported input tokens
	outputTokens int           // o: reported output tokens
}

func parseDirective(body []byte) responseDirective {
	d := responseDirective{
		chunkCount:   10,
		contentBytes: 1024,
		chunkBytes:   32,
		status:       http.StatusOK,
		label:        "-",
		inputTokens:  256,
		outputTokens: 256,
	}
	_, rest, _ := bytes.Cut(body, []byte("[[mock "))
	settings, _, found := bytes.Cut(rest, []byte("]]"))
	if !found {
		return d
	}

	for setting := range strings.FieldsSeq(string(settings)) {
		name, value, _ := strings.Cut(setting, "=")
		number, _ := strconv.Atoi(value)
		switch name {
		case "l":
			d.latency = time.Duration(number) * time.Millisecond
		case "c":
			d.chunkCount = number
		case "d":
			d.chunkDelay = time.Duration(number) * time.Millisecond
		case "a":
			d.contentBytes = number
		case "s":
			d.chunkBytes = number
		case "h":
			d.hang = number != 0
		case "e":
			d.status = number
		case "k":
			d.label = value
		case "u":
			d.omitUsage = number == 0
		case "i":
			d.inputTokens = number
		case "o":
			d.outputTokens = number
		}
	}
	return d
}

// maxTokens returns the max_tokens field of a request body, or math.MaxInt if there is none.
func maxTokens(body []byte) int {
	_, rest, _ := bytes.Cut(body, []byte(`"max_tokens":`))
	rest = bytes.TrimLeft(rest, " ")
	digits := rest[:len(rest)-len(bytes.TrimLeft(rest, "0123456789"))]
	if n, err := strconv.Atoi(string(digits)); err == nil {
		return n
	}
	return math.MaxInt
}

// Only this many bytes at the start and the end of a large body are read. The directive is at the
// start, and the "stream" field is at the end.
const (
	bodyPrefixLen = 16 << 10
	bodySuffixLen = 2 << 10
)

// request holds the parts of an HTTP request that the provider uses.
type request struct {
	method, path    string
	clientRequestID string
	body            []byte // valid until the next request is read; a large body lacks its middle
}

// requestReader reads successive HTTP/1.1 requests from a TCP connection.
type requestReader struct {
	conn    net.Conn
	reader  *bufio.Reader
	bodyBuf []byte
}

func (r *requestReader) next() (request, error) {
	line, err := r.reader.ReadSlice('\n')
	if err != nil {
		return request{}, err
	}
	fields := bytes.Fields(line)
	if len(fields) != 3 {
		return request{}, errors.New("malformed request line")
	}
	req := request{method: string(fields[0]), path: string(fields[1])}

	contentLength := 0
	for {
		line, err := r.reader.ReadSlice('\n')
		if err != nil {
			return request{}, err
		}
		line = bytes.TrimRight(line, "\r\n")
		if len(line) == 0 {
			break
		}

		name, value, _ := bytes.Cut(line, []byte(":"))
		value = bytes.TrimSpace(value)
		switch {
		case bytes.EqualFold(name, []byte("content-length")):
			contentLength, _ = strconv.Atoi(string(value))
		case bytes.EqualFold(name, []byte("transfer-encoding")):
			return request{}, errors.New("chunked request bodies are not supported")
		case bytes.EqualFold(name, []byte("x-client-request-id")):
			req.clientRequestID = string(value)
		}
	}

	req.body, err = r.readBody(contentLength)
	return req, err
}

// readBody consumes a body of the given length and returns its prefix and suffix.
func (r *requestReader) readBody(length int) ([]byte, error) {
	kept := min(length, bodyPrefixLen+bodySuffixLen)
	if cap(r.bodyBuf) < kept {
		r.bodyBuf = make([]byte, bodyPrefixLen+bodySuffixLen)
	}
	body := r.bodyBuf[:kept]
	if length == kept {
		_, err := io.ReadFull(r.reader, body)
		return body, err
	}

	if _, err := io.ReadFull(r.reader, body[:bodyPrefixLen]); err != nil {
		return nil, err
	}
	if err := r.discard(length - kept); err != nil {
		return nil, err
	}
	_, err := io.ReadFull(r.reader, body[bodyPrefixLen:])
	return body, err
}

// discard skips n bytes. Bytes that are still in the socket are dropped by the kernel without
// being copied, so that large bodies cost the provider almost no CPU time.
func (r *requestReader) discard(n int) error {
	skipped, err := r.reader.Discard(min(r.reader.Buffered(), n))
	if err != nil {
		return err
	}
	raw, err := r.conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		return err
	}

	var unused [1]byte // With MSG_TRUNC, the kernel never writes to the buffer.
	for n -= skipped; n > 0; {
		var dropped uintptr
		var errno syscall.Errno
		err := raw.Read(func(fd uintptr) bool {
			dropped, _, errno = syscall.Syscall6(syscall.SYS_RECVFROM,
				fd, uintptr(unsafe.Pointer(&unused[0])), uintptr(n), unix.MSG_TRUNC, 0, 0)
			return errno != syscall.EAGAIN
		})
		switch {
		case err != nil:
			return err
		case errno == syscall.EINTR:
			continue
		case errno != 0:
			return errno
		case dropped == 0:
			return io.ErrUnexpectedEOF
		}
		n -= int(dropped)
	}
	return nil
}
