package gateway

import (
	"bytes"
	"net"
	"net/http"
	"strings"
	"testing"
)

// TestRefusalReachesABusyClient: a client that is still sending its body when it
// is refused gets the refusal, though its connection ends with it.
func TestRefusalReachesABusyClient(t *testing.T) {
	r := newRig(t, func(c *Config) { c.TenantLimits.MaxBody = 1 << 20 })
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	body := bytes.Repeat([]byte("x"), 8<<20)
	for i := range 20 {
		req, err := http.NewRequest(http.MethodPost, "http://"+r.addr+"/v1/chat/completions", bytes.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Authorization", "Bearer "+acmeKey)
		resp, err := client.Do(req)
		if err != nil {
			t.Fatalf("request %d lost its refusal: %v", i, err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusRequestEntityTooLarge {
			t.Fatalf("request %d: %s", i, resp.Status)
		}
	}
}

// TestRefusalAfterTheBody: a client that reads nothing before it has sent its whole body
// gets the refusal, too.
func TestRefusalAfterTheBody(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(c *Config) { c.TenantLimits.MaxBody = 1 << 20 })
	w := r.dial(t)
	w.Conn.(*net.TCPConn).SetWriteBuffer(64 << 10)
	w.send(post("/v1/responses", strings.Repeat("x", 32<<20)))
	if res, body := w.answer(); res.StatusCode != http.StatusRequestEntityTooLarge {
		t.Errorf("%s %s", res.Status, body)
	}
}
