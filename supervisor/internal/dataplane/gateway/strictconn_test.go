package gateway

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
)

const authHeader = "Authorization: Bearer " + acmeKey + "\r\n"

// HTTP parsers disagree on these requests. Neither they nor any later request on the same
// connection may reach the worker.
func TestHeadersThatEnableRequestSmugglingAreRejected(t *testing.T) {
	r := newTestGateway(t, nil)
	var calls atomic.Int64
	r.workers.start("acme", func(w http.ResponseWriter, req *http.Request) { calls.Add(1); echo(w, req) })
	const start = "POST /v1/chat/completions HTTP/1.1\r\nHost: h\r\n" + authHeader
	rows := []struct{ name, send, code string }{
		{"length and coding", start + "Content-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", "ambiguous_request"},
		{"coding and length", start + "Transfer-Encoding: chunked\r\nContent-Length: 4\r\n\r\n0\r\n\r\n", "ambiguous_request"},
		{"two lengths", start + "Content-Length: 1\r\nContent-Length: 1\r\n\r\na", "ambiguous_request"},
		{"length list", start + "Content-Length: 1, 1\r\n\r\na", "ambiguous_request"},
		{"signed length", start + "Content-Length: +1\r\n\r\na", "ambiguous_request"},
		{"empty length", start + "Content-Length:\r\n\r\na", "ambiguous_request"},
		{"huge length", start + "Content-Length: 99999999999999999999\r\n\r\na", "ambiguous_request"},
		{"obs-fold", start + "X-A: b\r\n c\r\n\r\n", "ambiguous_request"},
		{"obs-fold with tab", start + "X-A: b\r\n\tc\r\n\r\n", "ambiguous_request"},
		{"bare LF request line", "POST /v1/chat/completions HTTP/1.1\nHost: h\n\n", "malformed_request"},
		{"bare LF header", start + "X-A: b\nX-B: c\r\n\r\n", "malformed_request"},
		{"bare LF end", start + "\n", "malformed_request"},
		{"bare CR", start + "X-A: b\rX-B: c\r\n\r\n", "malformed_request"},
		{"xchunked", start + "Transfer-Encoding: xchunked\r\n\r\n0\r\n\r\n", "ambiguous_request"},
		{"two codings", start + "Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n", "ambiguous_request"},
		{"coding twice", start + "Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", "ambiguous_request"},
		{"identity", start + "Transfer-Encoding: identity\r\n\r\n", "ambiguous_request"},
		{"coding on HTTP/1.0", "POST / HTTP/1.0\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", "ambiguous_request"},
		{"trailer announced", start + "Transfer-Encoding: chunked\r\nTrailer: X-A\r\n\r\n0\r\n\r\n", "ambiguous_request"},
		{"space before colon", start + "Content-Length : 1\r\n\r\na", "malformed_request"},
		{"NUL", start + "X-A: b\x00c\r\n\r\n", "malformed_request"},
		{"NUL in the credential", "POST / HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer a\x00b\r\n\r\n", "malformed_request"},
		{"fragment in Host", "GET /v1/models HTTP/1.1\r\nHost: x/#@e\r\n\r\n", "malformed_request"},
		{"user in Host", "GET /v1/models HTTP/1.1\r\nHost: localhost:4000/#@a\r\n\r\n", "malformed_request"},
		{"absolute form", "GET http://e/admin/x HTTP/1.1\r\nHost: h\r\n\r\n", "malformed_request"},
		{"two hosts", "GET /v1/models HTTP/1.1\r\nHost: a\r\nHost: a\r\n\r\n", "ambiguous_request"},
		{"no host", "GET /v1/models HTTP/1.1\r\n\r\n", "malformed_request"},
		{"empty host", "GET /v1/models HTTP/1.1\r\nHost:\r\n\r\n", "malformed_request"},
		{"asterisk", "OPTIONS * HTTP/1.1\r\nHost: h\r\n\r\n", "malformed_request"},
		{"CONNECT", "CONNECT e:443 HTTP/1.1\r\nHost: e:443\r\n\r\n", "malformed_request"},
		{"CONNECT with a path", "CONNECT /v1/models HTTP/1.1\r\nHost: e:443\r\n\r\n", "malformed_request"},
		{"HTTP/2 preface", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "malformed_request"},
		{"version", "GET / HTTP/1.2\r\nHost: h\r\n\r\n", "malformed_request"},
		{"two spaces", "GET  / HTTP/1.1\r\nHost: h\r\n\r\n", "malformed_request"},
		{"bad escape", "GET /%zz HTTP/1.1\r\nHost: h\r\n\r\n", "malformed_request"},
		{"our own marker", rejectionPlaceholderMethod + " / HTTP/1.1\r\nHost: h\r\n\r\n", "malformed_request"},
		{"unknown expectation", start + "Expect: tea\r\n\r\n", "malformed_request"},
		{"empty line first", "\r\nGET / HTTP/1.1\r\nHost: h\r\n\r\n", "malformed_request"},
		{"431 long value", start + "X-A: " + strings.Repeat("a", maxHeaderBytes) + "\r\n\r\n", "headers_too_large"},
		{"431 many fields", start + strings.Repeat("X-A: b\r\n", maxHeaderLines) + "\r\n", "headers_too_large"},
	}
	next := post("/v1/chat/completions", "next")
	for _, row := range rows {
		t.Run(row.name, func(t *testing.T) {
			for _, lead := range []int{0, 1} { // as the first request of a connection, and after a valid request
				before := calls.Load()
				w := r.dial(t)
				w.send(strings.Repeat(post("/v1/embeddings", "fine"), lead) + row.send + next)
				for range lead {
					if res, body := w.readResponse(); res.StatusCode != 200 {
						t.Fatalf("request before the refused one: %d %s", res.StatusCode, body)
					}
				}
				res, body := w.readResponse()
				want := 400
				if row.code == "headers_too_large" {
					want = 431
				}
				if res.StatusCode != want || !strings.Contains(body, `"code":"`+row.code+`"`) || !res.Close {
					t.Errorf("%d close=%v %s, want %d %s", res.StatusCode, res.Close, body, want, row.code)
				}
				checkResponseHasRequestID(t, res, body)
				w.expectClosed()
				if n := calls.Load() - before; n != int64(lead) {
					t.Errorf("worker was called %d times, want %d", n, lead)
				}
			}
		})
	}
}

func checkResponseHasRequestID(t *testing.T, res *http.Response, body string) {
	t.Helper()
	id := res.Header.Get("X-Request-Id")
	if !strings.HasPrefix(id, "req_") || res.Header.Get("Request-Id") != id {
		t.Errorf("request ids %q and %q", id, res.Header.Get("Request-Id"))
	}
	if res.StatusCode >= 400 && (res.Header.Get("Content-Type") != "application/json" || !strings.Contains(body, id)) {
		t.Errorf("error response of type %q lacks its request ID: %s", res.Header.Get("Content-Type"), body)
	}
}

// The request may already have reached the worker, which must then see an incomplete body.
func TestAmbiguousChunkFramingIsRejected(t *testing.T) {
	r := newTestGateway(t, nil)
	var whole atomic.Int64
	r.workers.start("acme", func(w http.ResponseWriter, req *http.Request) { echo(w, req); whole.Add(1) })
	for name, chunks := range map[string]string{
		"bare LF size line":   "4\nabcd\r\n0\r\n\r\n",
		"bare LF after data":  "4\r\nabcd\n0\r\n\r\n",
		"extension":           "4;a=b\r\nabcd\r\n0\r\n\r\n",
		"extension with LF":   "4;a=\nb\r\nabcd\r\n0\r\n\r\n",
		"size overflow":       "10000000000000004\r\nabcd\r\n0\r\n\r\n",
		"negative size":       "-4\r\nabcd\r\n0\r\n\r\n",
		"hex prefix":          "0x4\r\nabcd\r\n0\r\n\r\n",
		"space after size":    "4 \r\nabcd\r\n0\r\n\r\n",
		"no size":             "\r\nabcd\r\n0\r\n\r\n",
		"data too long":       "4\r\nabcde\r\n0\r\n\r\n",
		"trailer":             "4\r\nabcd\r\n0\r\nX-A: b\r\n\r\n",
		"trailer credential":  "0\r\nAuthorization: Bearer x\r\n\r\n",
		"big body then wrong": "20000\r\n" + strings.Repeat("a", 0x20000) + "\r\n4\nabcd\r\n0\r\n\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			w := r.dial(t)
			w.send("POST /v1/chat/completions HTTP/1.1\r\nHost: h\r\n" + authHeader + "Transfer-Encoding: chunked\r\n\r\n" + chunks +
				post("/v1/chat/completions", "next"))
			res, body := w.readResponse()
			if res.StatusCode != 400 || !strings.Contains(body, "ambiguous_request") || !res.Close {
				t.Errorf("%d close=%v %s", res.StatusCode, res.Close, body)
			}
			checkResponseHasRequestID(t, res, body)
			w.expectClosed()
		})
	}
	if whole.Load() != 0 {
		t.Errorf("worker saw %d whole requests", whole.Load())
	}
}

func TestChunkedBodiesAreForwarded(t *testing.T) {
	r := newTestGateway(t, nil)
	r.workers.start("acme", echo)
	w := r.dial(t)
	for _, size := range []int{0, 1, 5000, maxBufferedBody, maxBufferedBody + 1, 300_000} {
		want := strings.Repeat("x", size)
		var b strings.Builder
		for rest := want; rest != ""; {
			n := min(len(rest), 777)
			fmt.Fprintf(&b, "%x\r\n%s\r\n", n, rest[:n])
			rest = rest[n:]
		}
		w.send("POST /v1/responses HTTP/1.1\r\nHost: h\r\n" + authHeader + "Transfer-Encoding: chunked\r\n\r\n" + b.String() + "0\r\n\r\n")
		res, body := w.readResponse()
		if res.StatusCode != 200 || !strings.HasSuffix(body, want) {
			t.Fatalf("size %d: %d, %d bytes came back", size, res.StatusCode, len(body))
		}
	}
}

func TestHeadersCanArriveByteByByte(t *testing.T) {
	r := newTestGateway(t, nil)
	r.workers.start("acme", echo)
	w := r.dial(t)
	size := 6000 // more than net/http's read buffer
	if testing.Short() {
		size = 600
	}
	for range 2 {
		for _, c := range []byte(post("/v1/completions", "slow", "X-Big: "+strings.Repeat("b", size))) {
			w.send(string(c))
		}
		if res, body := w.readResponse(); res.StatusCode != 200 || !strings.HasSuffix(body, "\nslow") {
			t.Fatalf("%d %s", res.StatusCode, body)
		}
	}
}

func TestPathsAreNormalizedAndRouted(t *testing.T) {
	r := newTestGateway(t, nil)
	r.workers.start("acme", echo)
	for _, row := range []struct {
		method, path string
		status       int
		worker       string // path that the worker sees, or the error code
	}{
		{"POST", "/v1/chat/completions", 200, "/v1/chat/completions"},
		{"POST", "/chat/completions", 200, "/v1/chat/completions"},
		{"POST", "/openai/v1/chat/completions", 200, "/v1/chat/completions"},
		{"POST", "/anthropic/v1/messages", 200, "/v1/messages"},
		{"POST", "/messages", 200, "/v1/messages"},
		{"GET", "/v1/models?limit=2&a[]=b", 200, "/v1/models?limit=2&a[]=b"},
		{"GET", "/openai/models", 200, "/v1/models"},
		{"GET", "/v1/models/meta-llama/Llama-3.1-8B:free", 200, "/v1/models/meta-llama/Llama-3.1-8B:free"},
		{"GET", "/v1/models/ft%3Agpt", 200, "/v1/models/ft:gpt"},
		{"GET", "/v1/models/a%2Fb", 200, "/v1/models/a/b"},
		{"GET", "/v1/models/Local%20LLM%3f", 200, "/v1/models/Local%20LLM%3F"},
		{"GET", "/v1/models/%E9%80%9A", 200, "/v1/models/%E9%80%9A"},
		{"GET", "/v1/models/a%252e%252e", 200, "/v1/models/a%252e%252e"}, // decoded only once
		{"GET", "/v1/models/org/m@v1+x", 200, "/v1/models/org/m@v1+x"},
		{"GET", "/v1/models/a%5Cb", 400, "invalid_id"},
		{"GET", "/v1/models/a%FF", 400, "invalid_id"},
		{"GET", "/v1/models/a%2F%2Fb", 400, "invalid_id"},
		{"GET", "/v1%2Fmodels", 404, "unknown_url"},
		{"GET", "/v1/models%2Fa", 404, "unknown_url"},
		{"GET", "/v1/%6Dodels/a", 404, "unknown_url"},
		{"GET", "/v1/models/..%2f..%2fadmin", 400, "invalid_id"},
		{"GET", "/v1/models/%2e%2e/admin", 400, "invalid_id"},
		{"GET", "/v1/models/../admin", 400, "invalid_id"},
		{"GET", "/v1/./models", 400, "invalid_id"},
		{"GET", "/v1/models/a%00", 400, "invalid_id"},
		{"GET", "/v1/models/..;/admin", 400, "invalid_id"},
		{"GET", "//v1/models", 200, "/v1/models"},
		{"GET", "/v1/models/a//b", 200, "/v1/models/a/b"},
		{"POST", "/v1//chat/completions", 200, "/v1/chat/completions"},
		{"POST", "/openai//v1/chat/completions/", 200, "/v1/chat/completions"},
		{"GET", "/v1/models/" + strings.Repeat("a", 600), 404, "unknown_url"},
		{"GET", "/v1/models/", 200, "/v1/models"},
		{"GET", "/", 404, "unknown_url"},
		{"GET", "/v1", 404, "unknown_url"},
		{"GET", "/v1/", 404, "unknown_url"},
		{"GET", "/openai", 404, "unknown_url"},
		{"POST", "/v1/v1/completions", 404, "unknown_url"},
		{"POST", "/openai/v1/messages", 404, "unknown_url"},
		{"POST", "/anthropic/v1/embeddings", 404, "unknown_url"},
		{"GET", "/v1/conversations", 404, "unknown_url"},
		{"POST", "/openai/deployments/gpt/chat/completions?api-version=1", 200, "/v1/deployments/gpt/chat/completions?api-version=1"},
		{"POST", "/openai/deployments/my%20gpt/images/edits", 200, "/v1/deployments/my%20gpt/images/edits"},
		{"POST", "/openai/deployments/gpt/messages", 404, "unknown_url"},
		{"POST", "/openai/deployments/gpt/files", 404, "unknown_url"},
		{"POST", "/openai/responses?api-version=1", 200, "/v1/responses?api-version=1"},
		{"POST", "/v2/rerank", 200, "/v1/rerank"},
		{"POST", "/rerank", 200, "/v1/rerank"},
		{"POST", "/v2/chat/completions", 404, "unknown_url"},
		{"GET", "/v1/responses/resp_1?include[]=x", 200, "/v1/responses/resp_1?include[]=x"},
		{"DELETE", "/v1/responses/resp_1", 200, "/v1/responses/resp_1"},
		{"POST", "/v1/responses/resp_1/cancel", 200, "/v1/responses/resp_1/cancel"},
		{"GET", "/v1/responses/resp_1/input_items", 200, "/v1/responses/resp_1/input_items"},
		{"POST", "/v1/responses/resp_1", 405, "method_not_allowed"},
		{"DELETE", "/v1/models/gpt", 405, "method_not_allowed"},
		{"POST", "/v1/r%65sponses/resp_1/cancel", 404, "unknown_url"},
		{"GET", "/admin/v1/tenants", 404, "unknown_url"},
		{"GET", "/v1/chat/completions", 405, "method_not_allowed"},
		{"HEAD", "/v1/models", 200, ""},
		{"HEAD", "/v1/responses", 405, ""},
		{"OPTIONS", "/v1/models", 405, "method_not_allowed"},
		{"FOO", "/v1/models", 405, "method_not_allowed"},
	} {
		t.Run(row.method+" "+row.path, func(t *testing.T) {
			w := r.dial(t)
			w.send(row.method + " " + row.path + " HTTP/1.1\r\nHost: h\r\n" + authHeader + "Connection: close\r\n\r\n")
			res, err := http.ReadResponse(w.r, &http.Request{Method: row.method})
			if err != nil {
				t.Fatal(err)
			}
			body, err := io.ReadAll(res.Body)
			if err != nil {
				t.Fatal(err)
			}
			got := string(body)
			wrongCode := row.status != 200 && !strings.Contains(got, row.worker)
			if res.StatusCode != row.status || wrongCode {
				t.Errorf("%d %s", res.StatusCode, got)
			}
			if row.method == "HEAD" {
				if got != "" {
					t.Errorf("HEAD has a body: %s", got)
				}
			} else if row.status == 200 && !strings.HasPrefix(got, row.method+" "+row.worker+"\n") {
				t.Errorf("worker saw %q", strings.SplitN(got, "\n", 2)[0])
			}
			if row.status == 405 && res.Header.Get("Allow") == "" {
				t.Error("405 without Allow")
			}
			if row.method != "HEAD" {
				checkResponseHasRequestID(t, res, got)
			}
		})
	}
}
