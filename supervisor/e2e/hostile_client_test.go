package e2e_test

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// sendRaw writes bytes to a new connection to the inference port, and returns the responses that
// arrive until the node closes it.
func (n *node) sendRaw(send string) []*http.Response {
	n.t.Helper()
	c, err := net.Dial("tcp", strings.TrimPrefix(n.URL, "http://"))
	requireNoError(n.t, err)
	defer c.Close()
	c.SetDeadline(time.Now().Add(testbed.Timeout))
	if _, err := io.WriteString(c, send); err != nil {
		n.t.Logf("the node closed the connection during the write: %v", err)
	}
	r := bufio.NewReader(c)
	var out []*http.Response
	for {
		resp, err := http.ReadResponse(r, nil)
		if err != nil {
			return out
		}
		body, err := io.ReadAll(resp.Body)
		requireNoError(n.t, err)
		resp.Body = io.NopCloser(bytes.NewReader(body))
		out = append(out, resp)
		if resp.Close {
			return out
		}
	}
}

// startDevWithTenant starts a node with the tenant "bank", and returns the tenant's upstream and key.
func startDevWithTenant(t *testing.T) (*node, *testbed.Upstream, testbed.APIKey) {
	n, upstream := startDevNode(t), startUpstream(t)
	return n, upstream, n.createTenant("bank", "{}", upstream)
}

// checkNothingCharged fails the test if any request reached the upstream or was charged.
func (n *node) checkNothingCharged(upstream *testbed.Upstream) {
	n.t.Helper()
	if calls := upstream.Calls(); len(calls) > 0 {
		n.t.Errorf("%d calls reached the upstream, the first with %.200q", len(calls), calls[0].Body)
	}
	for _, r := range n.usageReport("tenant") {
		if r.InputTokens != 0 || r.OutputTokens != 0 || r.Served != 0 || r.Cost != "0.00" {
			n.t.Errorf("usage is %+v", r)
		}
	}
}

// A request that two HTTP parsers could read differently is rejected, and a request smuggled behind
// it is not executed.
func TestAmbiguousHTTPRequestsAreRejected(t *testing.T) {
	longParallelTest(t)
	n, upstream, key := startDevWithTenant(t)
	auth := "Authorization: Bearer " + key.Key + "\r\n"
	body := chatBody("smuggled")
	start := "POST /v1/chat/completions HTTP/1.1\r\nHost: h\r\nContent-Type: application/json\r\n"
	length := fmt.Sprintf("Content-Length: %d\r\n", len(body))
	hidden := start + auth + length + "\r\n" + body
	for _, c := range []struct {
		name, send string
		status     int
		code       string
	}{
		{"CL and TE", start + auth + "Content-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 400, "ambiguous_request"},
		{"two lengths", start + auth + "Content-Length: 1\r\nContent-Length: 2\r\n\r\naa", 400, "ambiguous_request"},
		{"obs-fold", start + auth + "X-A: b\r\n c\r\n\r\n", 400, "ambiguous_request"},
		{"bare LF", start + auth + "X-A: b\nX-B: c\r\n\r\n", 400, "malformed_request"},
		{"xchunked", start + auth + "Transfer-Encoding: xchunked\r\n\r\n0\r\n\r\n", 400, "ambiguous_request"},
		{"bare LF chunk", start + auth + "Transfer-Encoding: chunked\r\n\r\n2\n{}\r\n0\r\n\r\n", 400, "ambiguous_request"},
		{"chunk overflow", start + auth + "Transfer-Encoding: chunked\r\n\r\n10000000000000004\r\n{}\r\n0\r\n\r\n", 400, "ambiguous_request"},
		{"chunk extension", start + auth + "Transfer-Encoding: chunked\r\n\r\n2;a=b\r\n{}\r\n0\r\n\r\n", 400, "ambiguous_request"},
		{"two Authorization", start + auth + "Authorization: Bearer other\r\n" + length + "\r\n" + body, 400, "ambiguous_credentials"},
		{"the same twice", start + auth + auth + length + "\r\n" + body, 400, "ambiguous_credentials"},
		{"two kinds", start + auth + "X-Api-Key: " + n.DevEnv["ACME_PROD_KEY"] + "\r\n" + length + "\r\n" + body, 400, "ambiguous_credentials"},
		{"host with fragment", "POST /v1/chat/completions HTTP/1.1\r\nHost: x/#@e\r\n" + auth + length + "\r\n" + body, 400, "malformed_request"},
		{"absolute form", "GET http://e/admin/v1/keys HTTP/1.1\r\nHost: h\r\n" + auth + "\r\n", 400, "malformed_request"},
		{"NUL in a tag", start + auth + "X-Bulkhead-User: a\x00b\r\n" + length + "\r\n" + body, 400, "malformed_request"},
		{"long tag", start + auth + "X-Bulkhead-User: " + strings.Repeat("u", 200) + "\r\n" + length + "\r\n" + body, 400, "invalid_tag"},
		{"upgrade", "GET /v1/responses HTTP/1.1\r\nHost: h\r\n" + auth + "Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n",
			426, "upgrade_not_supported"},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := n.forSubtest(t)
			send := c.send
			if !slices.Contains([]string{"upgrade_not_supported", "ambiguous_credentials", "invalid_tag"}, c.code) {
				send += hidden // The node must not parse this as a separate request.
			}
			responses := n.sendRaw(send + "GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n")
			if len(responses) == 0 {
				t.Fatal("no response")
			}
			got, _ := io.ReadAll(responses[0].Body)
			if responses[0].StatusCode != c.status || !strings.Contains(string(got), `"code":"`+c.code+`"`) {
				t.Errorf("%d %s, want %d %s", responses[0].StatusCode, got, c.status, c.code)
			}
			for _, a := range responses[1:] {
				if a.StatusCode == http.StatusOK {
					t.Error("the smuggled request was executed")
				}
			}
		})
	}
	for _, path := range []string{
		"/v1/models/..%2f..%2fadmin", "/v1/models/%2e%2e", "/v1/../admin/v1/keys", "/v1/models/a%00", "/v1/models/..;/",
		"/v1/models/%2F..", "/v1/models/" + strings.Repeat("m", 4000),
	} {
		a := n.sendRaw("GET " + path + " HTTP/1.1\r\nHost: h\r\nConnection: close\r\n" + auth + "\r\n")
		if len(a) != 1 || !slices.Contains([]int{400, 404}, a[0].StatusCode) {
			t.Errorf("%.40s: %v", path, a)
		}
	}
	n.checkNothingCharged(upstream)
}

// Every invalid credential gets the same response as an unknown key, on every path and method.
func TestAllInvalidCredentialsGetTheSameErrorResponse(t *testing.T) {
	longParallelTest(t)
	n, upstream, key := startDevWithTenant(t)
	plain := func(a testbed.Response) string { return strings.ReplaceAll(a.Body, a.RequestID(), "ID") }
	want := plain(n.post("bh_0000000000000000000000000000000000000000000000000", "chat/completions", chatBody("x")))
	if !strings.Contains(want, `"invalid_api_key"`) {
		t.Fatalf("unknown key: %s", want)
	}
	last := key.Key[len(key.Key)-1:]
	flipped := map[bool]string{true: "b", false: "a"}[last == "a"]
	for _, cred := range []string{
		"' OR 1=1--", "%00", "null", "undefined", "\xc3\xa9\xe2\x82\xac", "Bearer", key.ID, strings.Repeat("x", 4000),
		key.Key[:20], key.Key[:40], key.Key[:len(key.Key)-1], key.Key[:len(key.Key)-1] + flipped,
		key.Key + "a", strings.ToLower(key.Key), key.Key + " " + key.Key,
		n.Token,
	} {
		if a := n.post(cred, "chat/completions", chatBody("x")); a.Status != 401 || plain(a) != want {
			t.Errorf("%.60q: %s", cred, a)
		}
	}
	// The node stops reading oversized headers, so the client may see a broken connection instead.
	a, err := n.Send(t.Context(), strings.Repeat("x", 64<<10), "chat/completions", chatBody("x"))
	if err == nil && a.Status != 431 && a.Status != 401 {
		t.Errorf("64 KB: %s", a)
	}
	for _, scheme := range []string{"Basic " + key.Key, key.Key, "Bearer\t" + key.Key} {
		if a := n.post("", "chat/completions", chatBody("x"), "Authorization", scheme); a.Status != 401 {
			t.Errorf("scheme %.7q: %s", scheme, a)
		}
	}
	for _, path := range []string{"chat/completions", "completions", "embeddings", "responses", "models", "models/model", "messages", "files", "nowhere", "../admin/v1/keys"} {
		for _, method := range []string{"GET", "POST", "PUT", "DELETE", "PATCH", "OPTIONS", "HEAD"} {
			r, err := http.NewRequest(method, n.URL+"/v1/"+path, nil)
			requireNoError(t, err)
			resp, err := testbed.HTTPClient.Do(r)
			requireNoError(t, err)
			resp.Body.Close()
			malformedPath := resp.StatusCode == 400 && strings.Contains(path, "..")
			if resp.StatusCode != 401 && !malformedPath {
				t.Errorf("%s %s without a key: %s", method, path, resp.Status)
			}
		}
	}
	n.checkNothingCharged(upstream)
	n.chat(200, key.Key, chatBody("x"))
}

// A body that is ambiguous, tries to redirect the gateway, or has impossible or unpriced values is
// rejected before it reaches the upstream.
func TestInvalidBodiesAreRejected(t *testing.T) {
	longParallelTest(t)
	n, upstream, key := startDevWithTenant(t)
	canary := listenAndCountConnections(t)
	deep := strings.Repeat("[", 200) + strings.Repeat("]", 200)
	many := make([]string, 100_001)
	for i := range many {
		many[i] = fmt.Sprintf(`"k%d":1`, i)
	}
	for _, c := range []struct {
		name, body string
		status     int
		code       string
	}{
		{"duplicate model", chatBody("x", `"model":"other"`), 400, "duplicate_key"},
		{"duplicate max_tokens", chatBody("x", `"max_tokens":1`, `"max_tokens":2`), 400, "duplicate_key"},
		{"duplicate stream", chatBody("x", `"stream":true`, `"stream":false`), 400, "duplicate_key"},
		{"duplicate deep", chatBody("x", `"metadata":{"a":1,"a":2}`), 400, "duplicate_key"},
		{"MODEL", chatBody("x", `"MODEL":"other"`), 400, "ambiguous_key"},
		{"escaped model", chatBody("x", `"\u006dodel":"other"`), 400, ""},
		{"long s", chatBody("x", `"ſtream":true`), 400, "ambiguous_key"},
		{"trailing object", chatBody("x") + `{"a":1}`, 400, "trailing_data"},
		{"depth", chatBody("x", `"a":`+deep), 400, "too_deep"},
		{"many keys", "{" + strings.Join(many, ",") + "}", 400, "too_many_keys"},
		{"invalid UTF-8", chatBody("x", "\"a\":\"\xff\""), 400, "invalid_utf8"},
		{"lone surrogate in a key", chatBody("x", `"\ud800":1`), 400, "invalid_utf8"},
		{"BOM", "\ufeff" + chatBody("x"), 400, "invalid_json"},
		{"not JSON", "hello", 400, "invalid_json"},
		{"array", "[]", 400, ""},
		{"NaN", chatBody("x", `"temperature":NaN`), 400, "invalid_json"},
		{"negative", chatBody("x", `"max_tokens":-1`), 400, "invalid_value"},
		{"zero", chatBody("x", `"max_tokens":0`), 400, "invalid_value"},
		{"float", chatBody("x", `"max_tokens":1.0`), 400, "invalid_value"},
		{"exponent", chatBody("x", `"max_tokens":1e3`), 400, "invalid_value"},
		{"2^31", chatBody("x", `"max_completion_tokens":2147483648`), 400, "invalid_value"},
		{"2^63", chatBody("x", `"max_tokens":9223372036854775808`), 400, "invalid_value"},
		{"string", chatBody("x", `"max_tokens":"10"`), 400, "invalid_value"},
		{"n", chatBody("x", `"n":1000000`), 400, "invalid_value"},
		{"best_of", chatBody("x", `"best_of":1000000`), 400, "invalid_value"},
		{"api_base", chatBody("x", `"api_base":"`+canary.url+`"`), 400, "unknown_parameter"},
		{"base_url", chatBody("x", `"base_url":"`+canary.url+`"`), 400, "unknown_parameter"},
		{"custom_host", chatBody("x", `"custom_host":"`+canary.url+`"`), 400, "unknown_parameter"},
		{"api_key", chatBody("x", `"api_key":"sk"`), 400, "unknown_parameter"},
		{"priority", chatBody("x", `"service_tier":"priority"`), 403, "parameter_not_allowed"},
		{"hostile model", chatBodyFor("<script>alert(1)</script>", "x"), 404, "model_not_found"},
		{"long model", chatBodyFor(strings.Repeat("m", 500), "x"), 404, "model_not_found"},
		{"no model", `{"messages":[]}`, 400, "missing_required_parameter"},
	} {
		t.Run(c.name, func(t *testing.T) {
			resp := n.forSubtest(t).post(key.Key, "chat/completions", c.body)
			wrongCode := c.code != "" && resp.ErrorCode() != c.code
			if resp.Status != c.status || wrongCode {
				t.Errorf("%.300s, want %d %s", resp, c.status, c.code)
			}
			if strings.Contains(resp.Body, "<script>") || strings.Contains(resp.Body, canary.url) {
				t.Errorf("the response echoes the request: %.300s", resp)
			}
		})
	}
	resp := n.post(key.Key, "responses", `{"model":"model","input":"x","background":true}`)
	if resp.Status != 403 || resp.ErrorCode() != "parameter_not_allowed" {
		t.Errorf("background: %s", resp)
	}
	n.checkNothingCharged(upstream)
	if canary.connections() != 0 {
		t.Error("the gateway connected to an address from the request body")
	}
}

// A body over the size limit is rejected before it is read. A gzip body is decompressed only up to
// the limit, and other encodings are rejected.
func TestOversizedAndCompressedBodiesAreLimited(t *testing.T) {
	longParallelTest(t)
	n := startServer(t, "gateway: {max_body: 1MiB}")
	upstream := startUpstream(t)
	key := n.createTenant("bank", "{}", upstream)
	head := "POST /v1/chat/completions HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer " + key.Key + "\r\n"
	// The body is never sent, so the rejection must be based on the headers.
	if a := n.sendRaw(head + "Content-Length: 200000000\r\n\r\n"); len(a) != 1 || a[0].StatusCode != 413 {
		t.Errorf("200 MB: %v", a)
	}
	a := n.post(key.Key, "chat/completions", chatBody(strings.Repeat("x", 1<<20)))
	if a.Status != 413 || a.ErrorCode() != "request_too_large" {
		t.Errorf("over the cap: %.300s", a)
	}
	var bomb bytes.Buffer
	z := gzip.NewWriter(&bomb)
	z.Write(bytes.Repeat([]byte(" "), 16<<20))
	requireNoError(t, z.Close())
	a = n.post(key.Key, "chat/completions", bomb.String(), "Content-Encoding", "gzip")
	if a.Status != 413 || a.ErrorCode() != "request_too_large" {
		t.Errorf("gzip bomb: %.300s", a)
	}
	for _, coding := range []string{"zstd", "br", "deflate", "gzip, gzip"} {
		a := n.post(key.Key, "chat/completions", bomb.String(), "Content-Encoding", coding)
		if a.Status != 415 || a.ErrorCode() != "unsupported_content_encoding" {
			t.Errorf("%s: %.300s", coding, a)
		}
		if a := n.post("wrong", "chat/completions", bomb.String(), "Content-Encoding", coding); a.Status != 401 {
			t.Errorf("%s without a key: %.300s", coding, a)
		}
	}
	n.checkNothingCharged(upstream)
	n.chat(200, key.Key, chatBody("x"))
}

// A client cannot choose its request ID or its tenant through headers.
func TestClientCannotChooseItsTenantOrRequestIDThroughHeaders(t *testing.T) {
	longParallelTest(t)
	n, upstream, key := startDevWithTenant(t)
	var ids []string
	for i := range 5 {
		resp := n.chat(200, key.Key, chatBody(fmt.Sprint(i)),
			"X-Request-Id", "req_forged", "X-Bulkhead-Tenant", "acme", "X-Bulkhead-Request", "req_forged acme key 1")
		ids = append(ids, resp.RequestID())
	}
	slices.Sort(ids)
	if len(slices.Compact(ids)) != 5 || slices.Contains(ids, "req_forged") {
		t.Errorf("ids %v", ids)
	}
	if r := n.waitForUsage("bank", 5); r.Served != 5 || len(upstream.Calls()) != 5 {
		t.Errorf("usage is %+v", r)
	}
	if r := n.usageReport("tenant", "--tenant", "acme"); len(r) != 0 {
		t.Errorf("the tenant named in the header was charged: %+v", r)
	}
}

// A client that never finishes its headers is disconnected.
func TestSlowHeadersTimeOut(t *testing.T) {
	longParallelTest(t)
	n := startServer(t, "gateway: {header_timeout: 200ms}")
	key := n.createTenant("bank", "{}", nil)
	a := n.sendRaw("POST /v1/chat/completions HTTP/1.1\r\nHost: h\r\n")
	timedOut := len(a) == 1 && a[0].StatusCode == 408
	if len(a) != 0 && !timedOut {
		t.Errorf("incomplete headers: %v", a)
	}
	if a := n.post(key.Key, "models", ""); a.Status != 200 {
		t.Errorf("another client: %s", a)
	}
}
