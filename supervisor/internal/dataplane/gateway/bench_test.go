package gateway

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// BenchmarkHop compares the gateway with the standard library's reverse proxy, using the same
// worker and client: 64 connections, 1 KiB requests, and either 1 KiB responses or streams of 100
// chunks. cpu-us/op is the CPU time of the whole process. Subtract the "direct" case, which
// measures the client and the worker alone.
func BenchmarkHop(b *testing.B) {
	response := strings.Repeat("a", 1024)
	event := "data: " + strings.Repeat("b", 120) + "\n\n"
	for _, kind := range []struct {
		name string
		h    http.HandlerFunc
	}{
		{"plain", func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			w.Header().Set("Content-Type", "application/json")
			io.WriteString(w, response)
		}},
		{"stream", func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			w.Header().Set("Content-Type", "text/event-stream")
			for range 100 {
				io.WriteString(w, event)
				w.(http.Flusher).Flush()
			}
		}},
	} {
		gw := newTestGateway(b, nil)
		worker := gw.workers.start("acme", kind.h)
		direct := startBenchServer(b, kind.h)
		proxy := startBenchServer(b, unixProxy(worker.path))
		b.Run(kind.name+"/direct", func(b *testing.B) { generateLoad(b, direct) })
		b.Run(kind.name+"/proxy", func(b *testing.B) { generateLoad(b, proxy) })
		b.Run(kind.name+"/gateway", func(b *testing.B) { generateLoad(b, gw.addr) })
	}
}

func startBenchServer(b *testing.B, h http.Handler) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	s := &http.Server{Handler: h}
	var wg sync.WaitGroup
	wg.Go(func() { s.Serve(l) })
	b.Cleanup(func() { s.Close(); wg.Wait() })
	return l.Addr().String()
}

func unixProxy(path string) http.Handler {
	p := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "worker"})
	p.Transport = &http.Transport{MaxIdleConnsPerHost: 256, DisableCompression: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", path)
		}}
	return p
}

func generateLoad(b *testing.B, addr string) {
	const conns = 64
	request := post("/v1/chat/completions", strings.Repeat("q", 1024), "Content-Type: application/json", "User-Agent: OpenAI/Go 3.52.0",
		"Accept: application/json", "X-Stainless-Lang: go", "X-Stainless-Package-Version: 3.52.0", "X-Stainless-Os: Linux",
		"X-Stainless-Arch: x64", "X-Stainless-Runtime: go", "X-Stainless-Runtime-Version: go1.26", "X-Stainless-Retry-Count: 0")
	jobs := make(chan struct{})
	var wg sync.WaitGroup
	for range conns {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			b.Fatal(err)
		}
		defer c.Close()
		wg.Go(func() {
			r := bufio.NewReader(c)
			for range jobs {
				io.WriteString(c, request)
				res, err := http.ReadResponse(r, nil)
				if err != nil || res.StatusCode != 200 {
					b.Errorf("response: %v %v", res, err)
					return
				}
				if _, err := io.Copy(io.Discard, res.Body); err != nil {
					b.Errorf("body: %v", err)
					return
				}
			}
		})
	}
	b.ReportAllocs()
	b.ResetTimer()
	before := cpuMicros(b)
	for range b.N {
		jobs <- struct{}{}
	}
	close(jobs)
	wg.Wait()
	b.ReportMetric((cpuMicros(b)-before)/float64(b.N), "cpu-us/op")
}

// cpuMicros returns the process's user and system time in microseconds.
func cpuMicros(b *testing.B) float64 {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return float64(u.Utime.Nano()+u.Stime.Nano()) / 1e3
}

// BenchmarkStrictConn measures the validation of 500 bytes of request headers.
func BenchmarkStrictConn(b *testing.B) {
	head := []byte("POST /v1/chat/completions HTTP/1.1\r\nHost: 127.0.0.1:8080\r\nUser-Agent: OpenAI/Go 3.52.0\r\n" +
		"Accept: application/json\r\n" + authHeader + "Content-Type: application/json\r\nX-Stainless-Arch: x64\r\nX-Stainless-Lang: go\r\n" +
		"X-Stainless-Os: Linux\r\nX-Stainless-Package-Version: 3.52.0\r\nX-Stainless-Retry-Count: 0\r\nX-Stainless-Runtime: go\r\n" +
		"X-Stainless-Runtime-Version: go1.26.8\r\nAccept-Encoding: gzip\r\nContent-Length: 0\r\n\r\n")
	src := &repeatConn{text: head}
	c := &strictConn{Conn: src, pool: new(bufferPool)}
	p := make([]byte, 4096)
	b.SetBytes(int64(len(head)))
	b.ReportAllocs()
	for b.Loop() {
		if n, err := c.Read(p); n != len(head) || err != nil {
			b.Fatal(n, err)
		}
	}
}

// repeatConn returns the same bytes from every Read.
type repeatConn struct {
	net.Conn
	text []byte
}

func (c *repeatConn) Read(p []byte) (int, error) { return copy(p, c.text), nil }
