package gateway

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"
)

// sampleRequest is a request that can be sent over both HTTP/1.1 and HTTP/2.
type sampleRequest struct {
	method, path string
	header       []string // alternating lowercase names and values
	body         string
}

// sendHTTP1 sends the request over HTTP/1.1 and returns the response.
func (req *sampleRequest) sendHTTP1(t *testing.T, r *testGateway, client *tls.Config) (status int, body string) {
	t.Helper()
	client.NextProtos = []string{"http/1.1"}
	c, err := tls.Dial("tcp", r.addr, client)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(20 * time.Second)) // Fail instead of hanging.
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s HTTP/1.1\r\n", req.method, req.path)
	for i := 0; i < len(req.header); i += 2 {
		fmt.Fprintf(&b, "%s: %s\r\n", req.header[i], req.header[i+1])
	}
	io.WriteString(c, b.String()+"\r\n"+req.body)
	res, err := http.ReadResponse(bufio.NewReader(c), &http.Request{Method: req.method})
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return res.StatusCode, string(text)
}

// sendHTTP2 sends the request over HTTP/2 and returns the response.
func (req *sampleRequest) sendHTTP2(t *testing.T, r *testGateway, client *tls.Config) (status int, body string) {
	t.Helper()
	c, fr := h2Conn(t, r, client)
	c.SetDeadline(time.Now().Add(20 * time.Second)) // Fail instead of hanging.
	fields := []string{":method", req.method, ":scheme", "https", ":path", req.path}
	for i := 0; i < len(req.header); i += 2 {
		if name := req.header[i]; name == "host" {
			fields = append(fields[:6:6], append([]string{":authority", req.header[i+1]}, fields[6:]...)...)
		} else {
			fields = append(fields, name, req.header[i+1])
		}
	}
	head := h2HeaderBlock(fields...)
	first := min(len(head), 16<<10)
	fr.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, EndStream: req.body == "", EndHeaders: first == len(head), BlockFragment: head[:first]})
	for rest := head[first:]; len(rest) > 0; {
		n := min(len(rest), 16<<10)
		fr.WriteContinuation(1, n == len(rest), rest[:n])
		rest = rest[n:]
	}
	if req.body != "" {
		fr.WriteData(1, true, []byte(req.body))
	}
	for {
		f, err := fr.ReadFrame()
		if err != nil {
			t.Fatal(err)
		}
		switch f := f.(type) {
		case *http2.MetaHeadersFrame:
			fmt.Sscan(f.PseudoValue("status"), &status)
		case *http2.DataFrame:
			body += string(f.Data())
		case *http2.RSTStreamFrame:
			t.Fatalf("reset with %s after status %d", f.ErrCode, status)
		}
		if s, ok := f.(interface{ StreamEnded() bool }); ok && s.StreamEnded() {
			return status, body
		}
	}
}

func TestHTTP1AndHTTP2AcceptTheSameRequests(t *testing.T) {
	t.Parallel()
	r, client := newTLSGateway(t, func(c *Config) { c.TenantLimits.MaxBody = 1000; c.ListenerLimits.FailuresPerMin = 1 << 30 })
	r.workers.start("acme", echo)
	r.workers.start("globex", echo)
	head := func(more ...string) []string { return append([]string{"host", "h", "x-api-key", acmeKey}, more...) }
	get := func(path string, more ...string) sampleRequest { return sampleRequest{"GET", path, head(more...), ""} }
	post := func(path, body string, more ...string) sampleRequest {
		return sampleRequest{"POST", path, head(append(more, "content-length", fmt.Sprint(len(body)))...), body}
	}
	const chat = "/v1/chat/completions"
	for name, row := range map[string]struct {
		sampleRequest
		status int
		want   string // part of the request that the worker sees, or the error code
	}{
		"list":                   {get("/v1/models"), 200, "GET /v1/models\n"},
		"list, doubled slash":    {get("//v1//models/"), 200, "GET /v1/models\n"},
		"escaped id":             {get("/v1/models/org%2Fm2"), 200, "GET /v1/models/org/m2\n"},
		"id with a blank":        {get("/v1/models/Local%20LLM"), 200, "GET /v1/models/Local%20LLM\n"},
		"HEAD":                   {sampleRequest{"HEAD", "/v1/models", head(), ""}, 200, ""},
		"HEAD of an error":       {sampleRequest{"HEAD", "/v1/none", head(), ""}, 404, ""},
		"chat, slash at the end": {post(chat+"/", "{}"), 200, "POST " + chat + "\n"},
		"gzip":                   {post(chat, "{}", "content-encoding", "gzip"), 200, "Content-Encoding: gzip\r\n"},
		"identity":               {post(chat, "{}", "content-encoding", "identity"), 200, "POST " + chat + "\nContent-Length: 2\r\n"},
		"user in UTF-8":          {post(chat, "{}", "x-bulkhead-user", "jörg@bank.example"), 200, "X-Bulkhead-User: jörg@bank.example\r\n"},
		"user in Latin-1":        {post(chat, "{}", "x-bulkhead-user", "j\xf6rg"), 200, "X-Bulkhead-User: jörg\r\n"},
		"feature, 128 letters":   {post(chat, "{}", "x-bulkhead-feature", strings.Repeat("智", 128)), 200, strings.Repeat("智", 128)},
		"invisible in a tag":     {post(chat, "{}", "x-bulkhead-user", "a\u202eb"), 200, "X-Bulkhead-User: ab\r\n"},
		"idempotency key":        {post(chat, "{}", "idempotency-key", "jörg-1"), 200, "Idempotency-Key: jörg-1\r\n"},
		"empty bearer":           {get("/v1/models", "authorization", "Bearer"), 200, ""},
		"placeholder":            {get("/v1/models", "authorization", "Bearer dummy"), 200, ""},

		"two keys":         {get("/v1/models", "authorization", "Bearer "+globexKey), 400, "ambiguous_credentials"},
		"key twice":        {get("/v1/models", "x-api-key", acmeKey), 400, "ambiguous_credentials"},
		"tag with a tab":   {post(chat, "{}", "x-bulkhead-user", "a\tb"), 400, "invalid_tag"},
		"tag too long":     {post(chat, "{}", "x-bulkhead-user", strings.Repeat("ä", 129)), 400, "invalid_tag"},
		"dots":             {get("/v1/models/%2e%2e/x"), 400, "invalid_id"},
		"NUL":              {get("/v1/models/a%00"), 400, "invalid_id"},
		"escaped endpoint": {get("/v1%2fmodels"), 404, "unknown_url"},
		"host":             {sampleRequest{"GET", "/v1/models", []string{"host", "h,h", "x-api-key", acmeKey}, ""}, 400, "malformed_request"},
		"no host":          {sampleRequest{"GET", "/v1/models", []string{"x-api-key", acmeKey}, ""}, 400, "malformed_request"},
		"quote in a query": {get(`/v1/models?a="b`), 400, "malformed_request"},
		"brace in a path":  {get("/v1/models/{a}"), 400, "malformed_request"},
		"asterisk":         {sampleRequest{"OPTIONS", "*", head(), ""}, 400, "malformed_request"},
		"long method":      {sampleRequest{"ABCDEFGHIJKLMNOPQ", "/v1/models", head(), ""}, 400, "malformed_request"},
		"our own marker":   {sampleRequest{rejectionPlaceholderMethod, "/v1/models", head(), ""}, 400, "malformed_request"},
		"expectation":      {get("/v1/models", "expect", "tea"), 400, "malformed_request"},
		"trailer":          {get("/v1/models", "trailer", "x-a"), 400, "ambiguous_request"},
		"two lengths":      {post(chat, "{}", "content-length", "2"), 400, "ambiguous_request"},
		"length with sign": {sampleRequest{"GET", "/v1/models", head("content-length", "+0"), ""}, 400, "ambiguous_request"},
		"many fields":      {get("/v1/models", strings.Split(strings.Repeat("x-a b ", maxHeaderLines), " ")[:2*maxHeaderLines]...), 431, "headers_too_large"},
		"long headers":     {get("/v1/models", "x-a", strings.Repeat("a", maxHeaderBytes)), 431, "headers_too_large"},
		"long key":         {get("/v1/models", "authorization", strings.Repeat("a", 64<<10)), 431, "headers_too_large"},
		"compressed oddly": {post(chat, "{}", "content-encoding", "br"), 415, "unsupported_content_encoding"},
		"long body":        {post(chat, strings.Repeat("a", 1001)), 413, "request_too_large"},
		"method":           {sampleRequest{"DELETE", "/v1/models", head(), ""}, 405, "method_not_allowed"},
		"preflight":        {sampleRequest{"OPTIONS", "/v1/models", []string{"host", "h", "origin", "https://a.example", "access-control-request-method", "GET"}, ""}, 401, "invalid_api_key"},
		"nothing":          {sampleRequest{"GET", "/v1/models", []string{"host", "h"}, ""}, 401, "invalid_api_key"},
	} {
		t.Run(name, func(t *testing.T) {
			for version, send := range []func(*testing.T, *testGateway, *tls.Config) (int, string){row.sendHTTP1, row.sendHTTP2} {
				status, got := send(t, r, client.Clone())
				unexpectedBody := row.method == "HEAD" && got != ""
				if status != row.status || !strings.Contains(got, row.want) || unexpectedBody {
					t.Errorf("HTTP/%d: %d %.300s, want %d %.100s", version+1, status, got, row.status, row.want)
				}
			}
		})
	}
}

func TestUpgradeHeaderIsIgnored(t *testing.T) {
	t.Parallel()
	r := newTestGateway(t, nil)
	r.workers.start("acme", echo)
	w := r.dial(t)
	for _, offer := range []string{"h2c", "h2c, websocket", "TLS/1.0", "websocket"} {
		w.send(post("/v1/responses", "{}", "Connection: Upgrade, HTTP2-Settings", "Upgrade: "+offer, "HTTP2-Settings: AAMAAABkAAQAAP__"))
		if res, body := w.readResponse(); res.StatusCode != 200 || !strings.HasSuffix(body, "\n{}") || strings.Contains(body, "Upgrade") {
			t.Errorf("POST offering %s: %d %s", offer, res.StatusCode, body)
		}
		w.send(get("/v1/models", "x-api-key: "+acmeKey, "Connection: Upgrade", "Upgrade: "+offer))
		if res, body := w.readResponse(); res.StatusCode != 200 {
			t.Errorf("GET offering %s: %d %s", offer, res.StatusCode, body)
		}
	}
}

func TestCORSAllowsOnlyConfiguredOrigins(t *testing.T) {
	t.Parallel()
	const page = "https://chat.bank.example"
	r := newTestGateway(t, func(c *Config) { c.Origins = []string{page} })
	r.workers.start("acme", func(w http.ResponseWriter, req *http.Request) {
		w.Header()["Access-Control-Allow-Origin"] = []string{"*"}
		echo(w, req)
	})
	ask := []string{"Access-Control-Request-Method: POST", "Access-Control-Request-Headers: authorization,x-stainless-os"}
	for _, row := range []struct {
		name, send string
		status     int
		allowed    string
	}{
		{"preflight", "OPTIONS" + get("/v1/chat/completions", append(ask, "Origin: "+page)...)[3:], 204, page},
		{"preflight of another page", "OPTIONS" + get("/v1/chat/completions", append(ask, "Origin: https://evil.example")...)[3:], 401, ""},
		{"preflight of a longer name", "OPTIONS" + get("/v1/models", append(ask, "Origin: "+page+".evil.example")...)[3:], 401, ""},
		{"preflight of a file", "OPTIONS" + get("/v1/models", append(ask, "Origin: null")...)[3:], 401, ""},
		{"OPTIONS that is no preflight", "OPTIONS" + get("/v1/models", "Origin: "+page)[3:], 401, page},
		{"served", post("/v1/responses", "{}", "Origin: "+page), 200, page},
		{"refused", get("/v1/models", "Origin: "+page), 401, page},
		{"from another page", post("/v1/responses", "{}", "Origin: http://chat.bank.example"), 200, ""},
		{"from no page", post("/v1/responses", "{}"), 200, ""},
	} {
		res, body := r.roundTrip(t, row.send)
		h := res.Header
		if res.StatusCode != row.status || strings.Join(h["Access-Control-Allow-Origin"], "|") != row.allowed || h.Get("Vary") != "Origin" {
			t.Errorf("%s: %d %v %s", row.name, res.StatusCode, h, body)
		}
		if h.Get("Access-Control-Allow-Credentials") != "" {
			t.Errorf("%s: cookies are allowed", row.name)
		}
		headersAllowed := h.Get("Access-Control-Allow-Headers") == "authorization,x-stainless-os"
		postAllowed := strings.Contains(h.Get("Access-Control-Allow-Methods"), "POST")
		if row.status == 204 && (!headersAllowed || !postAllowed) {
			t.Errorf("%s: %v", row.name, h)
		}
	}
}

// The client keeps sending its body, and must still get the whole error before the stream is reset.
func TestHTTP2RejectionArrivesBeforeStreamReset(t *testing.T) {
	t.Parallel()
	r, client := newTLSGateway(t, nil)
	c, fr := h2Conn(t, r, client)
	c.SetDeadline(time.Now().Add(20 * time.Second)) // Fail instead of hanging.
	fr.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, EndHeaders: true, BlockFragment: h2HeaderBlock(
		":method", "POST", ":scheme", "https", ":authority", "h", ":path", "/v1/responses", "x-api-key", acmeKey, "content-length", "99999999")})
	var length, got int
	for sent := 0; ; {
		f, err := fr.ReadFrame()
		if err != nil {
			t.Fatal(err)
		}
		switch f := f.(type) {
		case *http2.MetaHeadersFrame:
			for _, field := range f.Fields {
				if field.Name == "content-length" {
					fmt.Sscan(field.Value, &length)
				}
			}
			if f.PseudoValue("status") != "413" {
				t.Fatalf("status %s", f.PseudoValue("status"))
			}
			for ; sent < 10; sent++ {
				fr.WriteData(1, false, bytes.Repeat([]byte("a"), 16<<10))
			}
		case *http2.DataFrame:
			got += len(f.Data())
			if f.StreamEnded() && len(f.Data()) > 0 {
				t.Error("the stream ended together with the error body")
			}
		case *http2.RSTStreamFrame:
			if f.ErrCode != http2.ErrCodeNo || got != length || length == 0 {
				t.Errorf("reset with %s after %d of %d bytes", f.ErrCode, got, length)
			}
			return
		}
	}
}
