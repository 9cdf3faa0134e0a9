package upstream

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/zstd"
)

func TestCompressedStreamIsDecodedAsItArrives(t *testing.T) {
	type writer interface {
		io.WriteCloser
		Flush() error
	}
	must := func(w writer, err error) writer {
		if err != nil {
			t.Fatal(err)
		}
		return w
	}
	newGzip := func(w io.Writer) writer { return must(gzip.NewWriter(w), nil) }
	for name, encode := range map[string]func(io.Writer) writer{
		"gzip": newGzip, "X-Gzip": newGzip,
		"deflate":       func(w io.Writer) writer { return must(zlib.NewWriter(w), nil) },
		"identity":      nil,
		"br":            func(w io.Writer) writer { return must(brotli.NewWriter(w), nil) },
		"zstd":          func(w io.Writer) writer { return must(zstd.NewWriter(w)) },
		" deflate":      func(w io.Writer) writer { return must(flate.NewWriter(w, 5)) }, // raw DEFLATE, as some servers send it
		"identity, br ": func(w io.Writer) writer { return must(brotli.NewWriter(w), nil) },
	} {
		t.Run(name, func(t *testing.T) {
			resume := make(chan struct{})
			d := startProvider(t, func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Encoding", name)
				if encode == nil {
					io.WriteString(w, "one two")
					return
				}
				z := encode(w)
				io.WriteString(z, "one")
				z.Flush()
				w.(http.Flusher).Flush()
				<-resume
				io.WriteString(z, " two")
				z.Close()
			})
			pool := New(d, validLease{}, nil)
			defer pool.Close()
			resp, err := pool.Send(t.Context(), requestTo(testProvider(), testRequest()))
			if err != nil {
				t.Fatal(err)
			}
			var first [3]byte
			if _, err := io.ReadFull(resp.Body, first[:]); err != nil || string(first[:]) != "one" {
				t.Errorf("first event: %q, %v", first, err)
			}
			close(resume)
			if rest := readBody(t, resp); rest != " two" {
				t.Errorf("the rest is %q", rest)
			}
		})
	}
}

func TestDoublyCompressedResponseIsDecodedUnlessZstdWindowIsTooLarge(t *testing.T) {
	for window, ok := range map[int]bool{maxZstdWindow: true, 2 * maxZstdWindow: false} {
		var packed bytes.Buffer
		outer := gzip.NewWriter(&packed)
		inner, err := zstd.NewWriter(outer, zstd.WithWindowSize(window))
		if err != nil {
			t.Fatal(err)
		}
		io.WriteString(inner, "one")
		inner.Flush()
		inner.Close()
		outer.Close()
		r, err := decodeBody(http.Header{"Content-Encoding": {"zstd, gzip"}}, &packed)
		if err != nil {
			t.Fatal(err)
		}
		if b, err := io.ReadAll(r); (err == nil) != ok || (ok && string(b) != "one") {
			t.Errorf("window of %d bytes: %q, %v", window, b, err)
		}
	}
}

// A malformed response may echo the credential that the provider has just received.
func TestHTTPProtocolErrorsDoNotContainTextSentByProvider(t *testing.T) {
	for _, response := range []string{
		"HTTP/1.1 200 OK\r\nsk-1\r\n\r\n",
		"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n0\r\nsk-1\r\n\r\n",
	} {
		d := startProvider(t, func(w http.ResponseWriter, _ *http.Request) {
			c, _, err := http.NewResponseController(w).Hijack()
			if err != nil {
				t.Error(err)
				return
			}
			io.WriteString(c, response)
			c.Close()
		})
		pool := New(d, validLease{}, nil)
		resp, err := pool.Send(t.Context(), requestTo(testProvider(), testRequest()))
		if err == nil {
			_, err = io.ReadAll(resp.Body)
			resp.Body.Close()
		}
		if err == nil || strings.Contains(err.Error(), "sk-1") {
			t.Errorf("%q: %v", response, err)
		}
		pool.Close()
	}
}

func TestUnsupportedEncodingIsAnError(t *testing.T) {
	for encoding, body := range map[string]string{"exi": "x", "gzip": "no gzip", "gzip" + strings.Repeat(",gzip", 3): "x"} {
		d := startProvider(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Encoding", encoding)
			io.WriteString(w, body)
		})
		pool := New(d, validLease{}, nil)
		resp, err := pool.Send(t.Context(), requestTo(testProvider(), testRequest()))
		if err == nil {
			_, err = io.ReadAll(resp.Body)
			resp.Body.Close()
		}
		var e *bulkhead.Error
		if err == nil || IsNotSent(err) || errors.As(err, &e) != (encoding != "gzip") {
			t.Errorf("%s: %v", encoding, err)
		}
		pool.Close()
	}
}

func TestConnectionIsReusedOnlyIfRestOfResponseCanBeDrained(t *testing.T) {
	t.Parallel()
	for _, ends := range []bool{true, false} {
		released, closed := make(chan struct{}), make(chan struct{})
		var addresses []string
		d := startProvider(t, func(w http.ResponseWriter, r *http.Request) {
			addresses = append(addresses, r.RemoteAddr)
			io.WriteString(w, "result")
			w.(http.Flusher).Flush()
			if len(addresses) > 1 {
				return
			}
			<-released
			if !ends {
				<-r.Context().Done()
				close(closed)
			}
		})
		pool := New(d, validLease{}, nil)
		resp, err := pool.Send(t.Context(), requestTo(testProvider(), testRequest()))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(resp.Body, make([]byte, 6)); err != nil {
			t.Fatal(err)
		}
		pool.Release(resp)
		resp.Body.Close()
		close(released)
		if !ends {
			select {
			case <-closed:
			case <-time.After(time.Minute):
				t.Error("the connection stays open forever")
			}
		}
		pool.drainTasks.Wait()
		if resp, err = pool.Send(t.Context(), requestTo(testProvider(), testRequest())); err != nil {
			t.Fatal(err)
		}
		readBody(t, resp)
		if (addresses[0] == addresses[1]) != ends {
			t.Errorf("ends %v: connections from %v", ends, addresses)
		}
		pool.Close()
	}
}

func TestCompressionBombIsDecodedLazily(t *testing.T) {
	var bomb bytes.Buffer
	z, _ := gzip.NewWriterLevel(&bomb, gzip.BestSpeed)
	io.WriteString(z, strings.Repeat("a", 8<<20))
	z.Close()
	h := http.Header{"Content-Encoding": {"gzip"}}
	raw := bytes.NewReader(bomb.Bytes())
	r, err := decodeBody(h, raw)
	if err != nil {
		t.Fatal(err)
	}
	if n, err := io.CopyN(io.Discard, r, 1<<10); n != 1<<10 || err != nil || raw.Len() < bomb.Len()/2 {
		t.Errorf("%d bytes, %v; %d of %d are left", n, err, raw.Len(), bomb.Len())
	}
}
