package gateway

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/http"
	"net/url"
	"path"
	"reflect"
	"strings"
	"testing"
	"time"
)

// shortReadConn returns its text in reads of at most size bytes.
type shortReadConn struct {
	net.Conn
	text         []byte
	maxReadBytes int
}

func (c *shortReadConn) Read(p []byte) (int, error) {
	if len(c.text) == 0 {
		return 0, io.EOF
	}
	n := copy(p[:min(len(p), c.maxReadBytes)], c.text)
	c.text = c.text[n:]
	return n, nil
}

func (c *shortReadConn) SetReadDeadline(time.Time) error { return nil }

func strictConnOver(b []byte, size int) *strictConn {
	return &strictConn{Conn: &shortReadConn{text: b, maxReadBytes: size}, pool: new(bufferPool)}
}

// The output of strictConn must be a prefix of its input, must not depend on how the input is split
// into reads, and must be framed by net/http in the same way as by strictConn.
func FuzzStrictConnAgreesWithNetHTTP(f *testing.F) {
	for _, s := range []string{
		post("/v1/chat/completions", "body"),
		post("/v1/chat/completions", "body") + "GET /v1/models HTTP/1.0\r\nHost: h\r\n\r\n",
		"POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nabcd\r\n0\r\n\r\n" + post("/", ""),
		"POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: Chunked \r\n\r\n00004\r\nabcd\r\n000\r\n\r\n",
		"POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\nContent-Length: 3\r\n\r\n0\r\n\r\n",
		"GET /a?b=c%20 HTTP/1.1\r\nhost:[::1]:80\r\nX:\t \r\nExpect: 100-Continue\r\n\r\n",
		"GET / HTTP/1.1\r\nHost: h\r\nA: b\r\n c\r\n\r\n",
	} {
		f.Add([]byte(s), 7)
	}
	f.Fuzz(func(t *testing.T, in []byte, size int) {
		size = max(1, size%5000)
		c := strictConnOver(in, size)
		out, _ := io.ReadAll(c) // An error means that a body was rejected.
		if c.rejection != nil {
			out = bytes.TrimSuffix(out, []byte(rejectionPlaceholderRequest))
		}
		if !bytes.HasPrefix(in, out) {
			t.Fatalf("output %q is not a prefix of the input", out)
		}
		whole := strictConnOver(in, len(in)+1)
		if again, _ := io.ReadAll(whole); !bytes.Equal(bytes.TrimSuffix(again, []byte(rejectionPlaceholderRequest)), out) || whole.rejection != c.rejection {
			t.Fatalf("pieces of %d: %q %v; whole: %q %v", size, out, c.rejection, again, whole.rejection)
		}
		checkSameFraming(t, out)
	})
}

// checkSameFraming checks that net/http and framingParser split the accepted bytes into the same requests.
func checkSameFraming(t *testing.T, out []byte) {
	r := bufio.NewReader(bytes.NewReader(out))
	for len(out) > 0 {
		var f framingParser
		var h headerScanner
		end, rejection := h.scan(out)
		if rejection != nil {
			t.Fatalf("accepted headers %q are now rejected: %v", out, rejection)
		}
		if end < 0 {
			t.Fatalf("incomplete headers were passed on: %q", out)
		}
		n, rejection := f.advance(out)
		if rejection != nil {
			t.Fatalf("accepted bytes are refused now: %v", rejection)
		}
		req, err := http.ReadRequest(r)
		if err != nil {
			t.Fatalf("net/http refuses %q: %v", out[:end], err)
		}
		checkSameHeaders(t, req, &h, string(out[:end]))
		body, err := io.ReadAll(req.Body)
		if f.phase != inHeaders { // The body is incomplete, so net/http must not find its end.
			if err == nil {
				t.Fatalf("net/http sees an end in %q", out)
			}
			return
		}
		if err != nil {
			t.Fatalf("net/http refuses the body of %q: %v", out[:n], err)
		}
		if !h.chunked && !bytes.Equal(body, out[end:n]) {
			t.Fatalf("net/http reads %q, framing %q", body, out[end:n])
		}
		out = out[n:]
	}
	if rest, _ := io.ReadAll(r); len(rest) > 0 {
		t.Fatalf("net/http has %q left", rest)
	}
}

func checkSameHeaders(t *testing.T, req *http.Request, h *headerScanner, head string) {
	line, fields, _ := strings.Cut(head, "\r\n")
	missingHost := req.Host == "" && !h.http10
	if line != req.Method+" "+req.RequestURI+" "+req.Proto || missingHost || req.URL.Host != "" {
		t.Fatalf("net/http reads %s %s %s of host %q from %q", req.Method, req.RequestURI, req.Proto, req.Host, line)
	}
	chunked := len(req.TransferEncoding) == 1 && req.TransferEncoding[0] == "chunked"
	wrongLength := !chunked && req.ContentLength != h.contentLength
	if chunked != h.chunked || wrongLength {
		t.Fatalf("net/http frames %v %d, strictConn %v %d", req.TransferEncoding, req.ContentLength, h.chunked, h.contentLength)
	}
	want := http.Header{}
	for line := range strings.SplitSeq(fields, "\r\n") {
		name, value, ok := strings.Cut(line, ":")
		if !ok {
			continue // the empty line at the end
		}
		want.Add(name, strings.Trim(value, " \t"))
	}
	delete(want, "Host")
	delete(want, "Transfer-Encoding") // net/http moves it to req.TransferEncoding.
	if _, ok := want["Cache-Control"]; !ok {
		req.Header.Del("Cache-Control") // net/http derives it from Pragma.
	}
	if !reflect.DeepEqual(req.Header, want) {
		t.Fatalf("net/http reads %q of %q", req.Header, head)
	}
}

// findCredentials must return each value that was sent exactly once, and "" for a malformed value.
func FuzzFindCredentials(f *testing.F) {
	f.Add("Bearer "+acmeKey, "", "", "")
	f.Add("bearer a", "a", "a", "a")
	f.Add("Bearer a", "b", "", "")
	f.Add("Bearer", "a", "", "")
	f.Add("Basic a", "", "a", "")
	f.Add("Bearer ' OR 1=1--", "", "", "%00")
	f.Fuzz(func(t *testing.T, authorization, a, b, c string) {
		sent := map[string]bool{}
		if scheme, token, _ := strings.Cut(authorization, " "); strings.EqualFold(scheme, "bearer") {
			sent[strings.TrimLeft(token, " ")] = true
		}
		for _, v := range []string{a, b, c} {
			sent[v] = true
		}
		delete(sent, "")
		creds, err := findCredentials(nil, http.Header{"Authorization": {authorization}, "X-Api-Key": {a}, "Api-Key": {b}, "X-Goog-Api-Key": {c}})
		if err != nil || len(creds) == 0 {
			t.Fatal(creds, err)
		}
		for _, cred := range creds {
			if cred != "" && !sent[cred] {
				t.Fatalf("%q was not sent, or comes twice", cred)
			}
			delete(sent, cred)
		}
		for v := range sent {
			if len(v) <= maxTokenBytes && allInClass(v, charClassPrintableASCII) {
				t.Fatalf("%q is missing", v)
			}
		}
	})
}

// An accepted path must contain no dot segments or backslashes, and the worker's net/http must
// decode it to the same path.
func FuzzCleanPath(f *testing.F) {
	for _, s := range []string{"/", "//v1//models/", "/v1/models/org%2Fm2", "/v1/models/%2e%2e", "/a%252e/b;c", "/a%5c", "/a/..;/b", "/%E9%80%9A%20x", "/%2F"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		if raw == "" || raw[0] != '/' || strings.Contains(raw, "?") || !validTarget([]byte(raw)) {
			return // Such paths never reach cleanPath, because headerScanner rejects them.
		}
		p, plain, err := cleanPath(raw)
		if err != nil {
			return
		}
		unclean := p != "/" && path.Clean(p) != strings.TrimSuffix(p, "/")
		if unclean || strings.ContainsAny(p, "\\\x00\r\n") {
			t.Fatalf("%q means %q", raw, p)
		}
		if plain > len(p) || strings.Contains(p[:plain], "%") {
			t.Fatalf("%d bytes of %q are said to have no escape", plain, raw)
		}
		u, bad := url.ParseRequestURI((&url.URL{Path: p}).EscapedPath())
		if bad != nil || u.Path != p {
			t.Fatalf("the worker reads %v of %q, %v", u, p, bad)
		}
	})
}
