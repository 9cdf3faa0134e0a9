package terraform_test

import (
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

const acmeTenantConfig = `{"name": "acme", "owner": "owner@acme.example", "cost_center": "CC-1"}`

func TestProviderConfigurationComesFromAttributesOrEnvironment(t *testing.T) {
	f := admintest.New(t, nil)
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte(admintest.Token+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	tests := []struct {
		name, config string
		env          map[string]string
		want         string // part of the error, "" for none
	}{
		{"environment", `{}`, map[string]string{"BULKHEAD_ADDR": "127.0.0.1:1, " + f.URL, "BULKHEAD_TOKEN": admintest.Token}, ""},
		{"attributes before the environment", fmt.Sprintf(`{"addrs": [%q], "token": %q}`, f.URL, admintest.Token),
			map[string]string{"BULKHEAD_ADDR": "nowhere.invalid", "BULKHEAD_TOKEN": "x"}, ""},
		{"file", fmt.Sprintf(`{"addrs": [%q], "token_file": %q}`, f.URL, file), nil, ""},
		{"no token", `{}`, map[string]string{"BULKHEAD_ADDR": f.URL}, "set BULKHEAD_TOKEN"},
		{"two tokens", fmt.Sprintf(`{"token": "x", "token_file": %q}`, file), nil, "token_file"},
		{"no file", `{"token_file": "/nowhere"}`, nil, "open token file"},
		{"no address", `{"addrs": ["ftp://here"], "token": "x"}`, nil, "must have the form http://HOST:PORT"},
		{"no certificates", fmt.Sprintf(`{"token": "x", "ca_file": %q}`, file), nil, "contains no PEM certificate"},
		{"wrong token", fmt.Sprintf(`{"addrs": [%q], "token": "bha_wrong"}`, f.URL), nil, "refused the admin token"},
		{"nobody there", `{"addrs": ["127.0.0.1:1"], "token": "x"}`, nil, "nothing is listening at http://127.0.0.1:1"},
	}
	for i, tt := range tests {
		c := newUnconfiguredCore(t, func(name string) string { return tt.env[name] })
		err := c.configure(tt.config)
		if err == nil {
			config := strings.Replace(acmeTenantConfig, `"acme"`, fmt.Sprintf(`"acme-%d"`, i), 1)
			_, err = c.apply("bulkhead_tenant", c.parseConfig("bulkhead_tenant", config), c.nullValue("bulkhead_tenant"))
		}
		isExpected := (err == nil) == (tt.want == "") && strings.Contains(fmt.Sprint(err), tt.want)
		if !isExpected {
			t.Errorf("%s: %v, want %q", tt.name, err, tt.want)
		}
	}
}

func TestCAFileDeterminesTrustedServers(t *testing.T) {
	f := admintest.New(t, nil)
	server := httptest.NewUnstartedServer(f.API)
	server.Config.ErrorLog = log.New(io.Discard, "", 0) // The server would log the second client's failed handshake.
	server.StartTLS()
	defer server.Close()
	file := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	c := newUnconfiguredCore(t, func(string) string { return "" })
	if err := c.configure(fmt.Sprintf(`{"addrs": [%q], "token": %q, "ca_file": %q}`, server.URL, admintest.Token, file)); err != nil {
		t.Fatal(err)
	}
	c.create("bulkhead_tenant", acmeTenantConfig)
	if err := c.configure(fmt.Sprintf(`{"addrs": [%q], "token": %q}`, server.URL, admintest.Token)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.apply("bulkhead_tenant", c.parseConfig("bulkhead_tenant", acmeTenantConfig), c.nullValue("bulkhead_tenant")); err == nil ||
		!strings.Contains(err.Error(), "certificate") {
		t.Errorf("an untrusted certificate is accepted: %v", err)
	}
}

// Three nodes apply the write but fail to confirm it. All attempts must have the same idempotency key.
func TestRetriedWriteIsAppliedOnce(t *testing.T) {
	f := admintest.New(t, nil)
	var mu sync.Mutex
	var ops, reasons []string
	node := func(spoil func(http.ResponseWriter)) string {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				f.API.ServeHTTP(w, r)
				return
			}
			mu.Lock()
			ops, reasons = append(ops, r.Header.Get(wire.HeaderIdempotencyKey)), append(reasons, r.Header.Get(wire.HeaderReason))
			mu.Unlock()
			if spoil == nil {
				f.API.ServeHTTP(w, r)
				return
			}
			f.API.ServeHTTP(httptest.NewRecorder(), r)
			spoil(w)
		}))
		t.Cleanup(server.Close)
		return server.URL
	}
	away := node(func(w http.ResponseWriter) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusServiceUnavailable)
		io.WriteString(w, `{"status": 503, "detail": "no leader"}`)
	})
	unsure := node(func(w http.ResponseWriter) {
		w.WriteHeader(http.StatusGatewayTimeout)
		io.WriteString(w, `{"status": 504, "detail": "it is not known"}`)
	})
	gone := node(func(http.ResponseWriter) { panic(http.ErrAbortHandler) })
	c := newUnconfiguredCore(t, func(string) string { return "" })
	if err := c.configure(fmt.Sprintf(`{"addrs": [%q, %q, %q, %q], "token": %q, "reason": "CHG-7"}`,
		away, unsure, gone, node(nil), admintest.Token)); err != nil {
		t.Fatal(err)
	}
	c.create("bulkhead_tenant", acmeTenantConfig)
	if len(ops) != 4 || ops[0] == "" || ops[1] != ops[0] || ops[2] != ops[0] || ops[3] != ops[0] {
		t.Errorf("idempotency keys are %q, want the same key four times", ops)
	}
	if reasons[0] != "CHG-7" {
		t.Errorf("reason %q", reasons[0])
	}
	if o := f.Cluster.State().View().AllObjects(); len(o) != 1 {
		t.Errorf("made: %v", o)
	}
}

func TestResponsesFromServersThatAreNotTheAdminAPIAreRejected(t *testing.T) {
	hits := 0
	thief := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { hits++ }))
	defer thief.Close()
	for name, tt := range map[string]struct {
		handler http.HandlerFunc
		want    string
	}{
		"another server": {func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "<html>\x1b[2J", http.StatusNotFound) },
			"is this the admin port?"},
		"a redirect": {func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, thief.URL, http.StatusTemporaryRedirect)
		}, "unexpected response 307"},
		"half an answer": {func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `{"objects": [`) }, "read response from"},
	} {
		server := httptest.NewServer(tt.handler)
		c := newUnconfiguredCore(t, func(string) string { return "" })
		if err := c.configure(fmt.Sprintf(`{"addrs": [%q], "token": "bha_secret"}`, server.URL)); err != nil {
			t.Fatal(err)
		}
		_, err := c.apply("bulkhead_policy", c.parseConfig("bulkhead_policy", `{"name": "p"}`), c.nullValue("bulkhead_policy"))
		if err == nil || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "\x1b") {
			t.Errorf("%s: %v, want %q", name, err, tt.want)
		}
		server.Close()
	}
	if hits > 0 {
		t.Error("the token was sent to the redirect target")
	}
}

func TestImportRejectsMalformedIDs(t *testing.T) {
	c := newFakeTofuCore(t, admintest.New(t, nil))
	for name, wrong := range map[string][]string{
		"bulkhead_tenant":          {"", "a/b"},
		"bulkhead_project":         {"", "web", "/web", "acme/"},
		"bulkhead_service_account": {"bot", "acme/bot", "acme//bot", "a/b/c/d", "/web/bot"},
		"bulkhead_provider":        {"", "acme/"},
		"bulkhead_route":           {"", "/"},
	} {
		for _, id := range wrong {
			if _, err := c.importResource(name, id); err == nil || !strings.Contains(err.Error(), "is not a valid ID") {
				t.Errorf("%s %q: %v", name, id, err)
			}
		}
	}
}
