package call_test

import (
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// Which request fields can hold IDs of provider-stored content is tested in package scan.
func TestIDsOfProviderStoredContentAreNotSentToProvidersSharedWithOtherEnvironments(t *testing.T) {
	body := func(field string) string { return `{"model":"fast",` + field + `}` }
	fields := map[string]string{ // a field that references stored content, by endpoint
		"responses":        `"input":"hi","conversation":"conv_1"`,
		"chat/completions": `"messages":[{"role":"user","content":[{"type":"file","file":{"file_id":"file-1"}}]}]`,
		"completions":      `"prompt":"hi","conversation":"conv_1"`,
		"embeddings":       `"input":[{"type":"item_reference","id":"msg_1"}]`,
		"messages":         `"max_tokens":5,"messages":[],"container":"container_1"`,
	}
	own := func(cfg *control.TenantConfig) { cfg.Providers[0].Tenant, cfg.Providers[1].Tenant = "acme", "acme" }
	for name, tc := range map[string]struct {
		policy func(*control.TenantConfig)
		asked  int // expected number of providers that are called; each of them fails
	}{
		"platform's providers": {nil, 0},
		"own providers":        {func(cfg *control.TenantConfig) { own(cfg); delete(cfg.Routes, "solo"); delete(cfg.Routes, "unpriced") }, 2},
		"own providers, one of them open to another environment": {own, 1},
		"own providers, open to another project": {func(cfg *control.TenantConfig) {
			own(cfg)
			cfg.Projects["other"] = manifest.Project{Environments: map[string]manifest.Environment{"prod": {}}}
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			var asked requestRecorder
			f := newFixture(t, fixtureOptions{main: asked.wrap(providerReplying(500, `{}`)), spare: asked.wrap(providerReplying(500, `{}`)), editTenant: tc.policy})
			n := 0
			for endpoint, field := range fields {
				before := asked.count()
				resp := f.do(testRequest{endpoint: endpoint, body: body(field)})
				n++
				switch r := f.lastReceipt(n); {
				case tc.asked == 0:
					if resp.status != 403 || !strings.Contains(resp.body, "parameter_not_allowed") || r.Outcome != bulkhead.RefusedPolicy {
						t.Errorf("%s: %d %s, receipt %s", endpoint, resp.status, resp.body, describeReceipt(r))
					}
					if (endpoint == "messages") != strings.HasPrefix(resp.body, `{"type":"error"`) {
						t.Errorf("%s: not in the client's format: %s", endpoint, resp.body)
					}
				case endpoint != "messages" && resp.status != 502: // the adapter does not support the Messages API
					t.Errorf("%s: %d %s", endpoint, resp.status, resp.body)
				}
				if got := asked.count() - before; got != tc.asked && endpoint != "messages" {
					t.Errorf("%s: %d providers were called, want %d", endpoint, got, tc.asked)
				}
			}
			if tc.asked == 0 && asked.count() != 0 {
				t.Errorf("providers received %q", asked.bodies)
			}
		})
	}
}
