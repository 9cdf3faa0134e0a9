package call_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

func TestModelNamesMayContainAnyCharacters(t *testing.T) {
	t.Parallel()
	const name, upstream = "Local LLM 通义", `C:\models\Qwen "2.5" 千问.gguf`
	asked := new(requestRecorder)
	f := newFixture(t, fixtureOptions{main: asked.wrap(providerReplying(200, chatCompletionJSON(validUsageJSON))), editTenant: func(cfg *control.TenantConfig) {
		cfg.Routes[name] = manifest.Route{Targets: []manifest.Target{{Provider: cfg.Providers[0].Name, Model: upstream}}}
	}})
	resp := f.do(testRequest{body: strings.Replace(chatBody, "solo", name, 1)})
	if resp.status != 200 || asked.count() != 1 || !strings.Contains(asked.bodies[0], `"model":"C:\\models\\Qwen \"2.5\" 千问.gguf"`) {
		t.Fatalf("%d %s, the provider received %q", resp.status, resp.body, asked.bodies)
	}
	if route, err := url.PathUnescape(resp.header.Get("X-Bulkhead-Route")); err != nil || !strings.HasSuffix(route, "/"+upstream) {
		t.Errorf("route %q %v", resp.header.Get("X-Bulkhead-Route"), err)
	}
	if r := f.lastReceipt(1); r.Model != name || r.UpstreamModel != upstream {
		t.Errorf("receipt of %q at %q", r.Model, r.UpstreamModel)
	}
	if resp := f.do(testRequest{endpoint: "models/" + url.PathEscape(name)}); resp.status != 200 || !strings.Contains(resp.body, name) {
		t.Errorf("%d %s", resp.status, resp.body)
	}
}
