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

// piecesConn gives its text in pieces of one size.
type piecesConn struct {
	net.Conn
	text []byte
	size int
}

func (c *piecesConn) Read(p []byte) (int, error) {
	if len(c.text) == 0 {
		return 0, io.EOF
	}
	n := copy(p[:min(len(p), c.size)], c.text)
	c.text = c.text[n:]
	return n, nil
}

func (c *piecesConn) SetReadDeadline(time.Time) error { return nil }

func inspectBytes(b []byte, size int) *strictConn {
	return &strictConn{Conn: &piecesConn{text: b, size: size}, pool: new(bufferPool)}
}

// FuzzHead holds the inspector to its word: what it hands on is a prefix of what
// came in, the same in any pieces, and net/http reads every request in it with
// the framing that the inspector saw.
func FuzzHead(f *testing.F) {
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
		c := inspectBytes(in, size)
		out, _ := io.ReadAll(c) // an error is a body that is refused
		if c.rejection != nil {
			out = bytes.TrimSuffix(out, []byte(rejectedRequest))
		}
		if !bytes.HasPrefix(in, out) {
			t.Fatalf("handed on %q, which is not what came", out)
		}
		whole := inspectBytes(in, len(in)+1)
		if again, _ := io.ReadAll(whole); !bytes.Equal(bytes.TrimSuffix(again, []byte(rejectedRequest)), out) || whole.rejection != c.rejection {
			t.Fatalf("pieces of %d: %q %v; whole: %q %v", size, out, c.rejection, again, whole.rejection)
		}
		sameReading(t, out)
	})
}

// sameReading parses accepted bytes with net/http and a framing of our own.
func sameReading(t *testing.T, out []byte) {
	r := bufio.NewReader(bytes.NewReader(out))
	for len(out) > 0 {
		var f framing
		var h headerScanner
		end, rejection := h.scan(out)
		if rejection != nil {
			t.Fatalf("accepted head %q is refused now: %v", out, rejection)
		}
		if end < 0 {
			t.Fatalf("part of a head was handed on: %q", out)
		}
		n, rejection := f.advance(out)
		if rejection != nil {
			t.Fatalf("accepted bytes are refused now: %v", rejection)
		}
		q, err := http.ReadRequest(r)
		if err != nil {
			t.Fatalf("net/http refuses %q: %v", out[:end], err)
		}
		sameHead(t, q, &h, string(out[:end]))
		body, err := io.ReadAll(q.Body)
		if f.phase != inHeaders { // the body breaks off: net/http must not find its end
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

func sameHead(t *testing.T, q *http.Request, h *headerScanner, head string) {
	line, fields, _ := strings.Cut(head, "\r\n")
	if line != q.Method+" "+q.RequestURI+" "+q.Proto || q.Host == "" && !h.http10 || q.URL.Host != "" {
		t.Fatalf("net/http reads %s %s %s of host %q from %q", q.Method, q.RequestURI, q.Proto, q.Host, line)
	}
	chunked := len(q.TransferEncoding) == 1 && q.TransferEncoding[0] == "chunked"
	if chunked != h.chunked || !chunked && q.ContentLength != h.length {
		t.Fatalf("net/http frames %v %d, the inspector %v %d", q.TransferEncoding, q.ContentLength, h.chunked, h.length)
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
	delete(want, "Transfer-Encoding") // q.TransferEncoding has it
	if _, ok := want["Cache-Control"]; !ok {
		q.Header.Del("Cache-Control") // net/http makes it of Pragma
	}
	if !reflect.DeepEqual(q.Header, want) {
		t.Fatalf("net/http reads %q of %q", q.Header, head)
	}
}

// FuzzCredential: the credentials are the values that were sent, each once, and nothing
// else; a value that can be none becomes an empty one.
func FuzzCredential(f *testing.F) {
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
		sent[a], sent[b], sent[c] = true, true, true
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
			if len(v) <= maxToken && allInClass(v, classTag) {
				t.Fatalf("%q is missing", v)
			}
		}
	})
}

// FuzzPath: the worker's net/http reads the path that the gateway means, and no other
// server can take an accepted path for one above or beside it.
func FuzzPath(f *testing.F) {
	for _, s := range []string{"/", "//v1//models/", "/v1/models/org%2Fm2", "/v1/models/%2e%2e", "/a%252e/b;c", "/a%5c", "/a/..;/b", "/%E9%80%9A%20x", "/%2F"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		if raw == "" || raw[0] != '/' || strings.Contains(raw, "?") || !validTarget([]byte(raw)) {
			return // refused before
		}
		p, plain, err := cleanPath(raw)
		if err != nil {
			return
		}
		if path.Clean(p) != strings.TrimSuffix(p, "/") && p != "/" || strings.ContainsAny(p, "\\\x00\r\n") {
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
