package e2e_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// The worker exchanges the provider's OAuth client secrets for access tokens, over connections that the
// supervisor opens for it. The second secret is rejected once, which does not affect clients.
func TestWorkerExchangesClientSecretForAccessToken(t *testing.T) {
	longParallelTest(t)
	n := startDevNode(t)
	var refused atomic.Int64
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch auth := r.Header.Get("Authorization"); {
		case r.URL.Path == "/token" && r.FormValue("client_secret") == "s-1":
			io.WriteString(w, `{"access_token":"good","token_type":"Bearer","expires_in":3600}`)
		case r.URL.Path == "/token":
			refused.Add(1)
			w.WriteHeader(http.StatusUnauthorized)
		case auth != "Bearer good":
			t.Errorf("%s with %q", r.URL, auth)
		default:
			io.WriteString(w, testbed.ResponseBody(r.URL.Path, "", testbed.Directive{InputTokens: 1, OutputTokens: 1}))
		}
	}))
	defer provider.Close()
	key := fmt.Sprintf(`{"tenant_id": "t", "client_id": "c", "client_secret": "s-1", "token_uri": "%s/token"}`, provider.URL)
	n.CLIEnv = []string{"ENTRA=" + key + "\n" + strings.Replace(key, "s-1", "s-2", 1)}
	n.apply(`kind: Provider
metadata: {name: azure, tenant: globex}
spec: {adapter: openai, base_url: "%s/v1", allow_private: true, auth: entra, credential: {env: ENTRA}}
---
kind: Route
metadata: {name: azure, tenant: globex}
spec: {targets: [{provider: azure, model: m}]}
`, provider.URL)
	for range 4 {
		n.chat(200, n.DevEnv["GLOBEX_PROD_KEY"], chatBodyFor("azure", "x"))
	}
	if refused.Load() != 1 {
		t.Errorf("the second key was tried %d times", refused.Load())
	}
}
