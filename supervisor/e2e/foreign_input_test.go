package e2e_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// Requests that name an API object by ID, on paths that the gateway does not serve, get the same error, whether
// the ID belongs to the caller, to another tenant or to no tenant. None of them reaches a provider.
func TestLookupByIDGetsSameErrorWhetherOrNotAnotherTenantOwnsTheID(t *testing.T) {
	longParallelTest(t)
	n, upstream := startDevNode(t), startUpstream(t)
	a, b := n.createTenant("bank", "{}", upstream), n.createTenant("shop", "{}", upstream)
	mine := n.chat(200, a.Key, minimalChatBody).RequestID()
	calls, _, _ := upstream.Charged()
	ask := func(key, method, path string) string {
		r, err := http.NewRequest(method, n.URL+"/v1/"+path, http.NoBody)
		requireNoError(t, err)
		r.Header.Set("Authorization", "Bearer "+key)
		resp, err := testbed.HTTPClient.Do(r)
		requireNoError(t, err)
		defer resp.Body.Close()
		text := make([]byte, 4096)
		got, _ := resp.Body.Read(text)
		if resp.StatusCode == http.StatusOK {
			t.Errorf("%s %s: %s", method, path, resp.Status)
		}
		return resp.Status + strings.ReplaceAll(string(text[:got]), resp.Header.Get("X-Request-Id"), "ID")
	}
	for _, pattern := range []string{
		"files/%s", "files/%s/content", "batches/%s", "responses/%s", "vector_stores/%s", "assistants/%s", "fine_tuning/jobs/%s", "videos/%s",
	} {
		for _, method := range []string{http.MethodGet, http.MethodDelete, http.MethodPost} {
			var responses []string
			for _, id := range []string{mine, "file-abc123", "resp_abc123", "never"} {
				for _, key := range []string{a.Key, b.Key} {
					response := ask(key, method, fmt.Sprintf(pattern, id))
					responses = append(responses, strings.ReplaceAll(response, id, "OBJECT")) // An error may quote the path.
				}
			}
			for _, other := range responses[1:] {
				if other != responses[0] {
					t.Errorf("%s %s: %q and %q", method, pattern, responses[0], other)
				}
			}
		}
	}
	if after, _, _ := upstream.Charged(); after != calls {
		t.Errorf("%d requests reached the provider", after-calls)
	}
}

// The admin API's headers prevent a browser from executing text that a tenant supplied.
func TestAdminResponsesCannotRunScripts(t *testing.T) {
	t.Parallel()
	n, tenant := sharedDevNode(t)
	n.apply(`kind: Tenant
metadata: {name: %s}
spec: {owner: o@odd.example, cost_center: CC-1, display_name: "<script>alert(1)</script> javascript:alert(2)"}
`, tenant)
	resp := n.adminGet("/admin/v1/objects?kind=Tenant&name="+tenant, n.Token)
	for name, want := range map[string]string{
		"Content-Type":            "application/json",
		"X-Content-Type-Options":  "nosniff",
		"Content-Security-Policy": "default-src 'none'; frame-ancestors 'none'",
	} {
		if got := resp.Header.Get(name); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
	if resp.Status != 200 || !strings.Contains(resp.Body, "script") {
		t.Errorf("the tenant: %s", resp)
	}
}
