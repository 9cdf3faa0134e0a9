package gateway

import (
	"bytes"
	"net"
	"net/http"
	"strings"
	"testing"
)

func TestRejectionReachesClientThatIsStillSending(t *testing.T) {
	r := newTestGateway(t, func(c *Config) { c.TenantLimits.MaxBody = 1 << 20 })
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	body := bytes.Repeat([]byte("x"), 8<<20)
	rounds := 20
	if testing.Short() {
		rounds = 3
	}
	for i := range rounds {
		req, err := http.NewRequest(http.MethodPost, "http://"+r.addr+"/v1/chat/completions", bytes.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Authorization", "Bearer "+acmeKey)
		resp, err := client.Do(req)
		if err != nil {
			t.Fatalf("request %d got no response: %v", i, err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusRequestEntityTooLarge {
			t.Fatalf("request %d: %s", i, resp.Status)
		}
	}
}

func TestRejectionReachesClientThatSendsWholeBodyFirst(t *testing.T) {
	t.Parallel()
	r := newTestGateway(t, func(c *Config) { c.TenantLimits.MaxBody = 1 << 20 })
	w := r.dial(t)
	w.Conn.(*net.TCPConn).SetWriteBuffer(64 << 10)
	w.send(post("/v1/responses", strings.Repeat("x", 32<<20)))
	if res, body := w.readResponse(); res.StatusCode != http.StatusRequestEntityTooLarge {
		t.Errorf("%s %s", res.Status, body)
	}
}
