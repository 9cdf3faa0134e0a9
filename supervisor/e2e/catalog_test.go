package e2e_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
)

func TestPresetModelsAreCallablePricedAndListedForAllowedKeys(t *testing.T) {
	t.Parallel()
	n, tenant := sharedDevNode(t)
	upstream := startUpstream(t)
	key := n.createTenant(tenant, `{daily: {cost: "25.00"}}`, nil).Key
	n.apply(`
kind: Provider
metadata: {name: vendor, tenant: %[1]s}
spec: {preset: openai, base_url: "%[2]s/v1", allow_private: true}
---
kind: Route
metadata: {name: "oai/*", tenant: %[1]s}
spec: {targets: [{provider: vendor, model: "*"}]}
`, tenant, upstream.URL)

	// gpt-5.5-pro is the most expensive model. Its whole output limit would cost nearly all of the budget.
	for _, model := range []string{"gpt-4o-mini", "gpt-5.5-pro", "oai/gpt-5.5-pro"} {
		resp := n.chat(http.StatusOK, key, chatBodyFor(model, "hi"))
		cost, clamped := resp.Header.Get("X-Bulkhead-Cost"), resp.Header.Get("X-Bulkhead-Clamped")
		if strings.Trim(cost, "0.") == "" || clamped != "" {
			t.Errorf("%s: cost %q, clamped %q", model, cost, clamped)
		}
	}

	restricted := n.createKey(tenant, "prod", "--model", "gpt-4o-mini", "--model", "oai/gpt-5-pro*").Key
	n.chat(http.StatusForbidden, restricted, chatBodyFor("gpt-5", "hi"))
	for _, header := range [][]string{nil, {"Anthropic-Version", "2023-06-01"}} {
		var listed []string
		for _, model := range decode[struct{ Data []struct{ ID string } }](t, n.post(restricted, "models", "", header...).Body).Data {
			listed = append(listed, model.ID)
		}
		if !slices.Equal(listed, []string{"gpt-4o-mini", "oai/gpt-5-pro", "oai/gpt-5-pro-2025-10-06"}) {
			t.Errorf("with the header %v, the key sees %v", header, listed)
		}

		for model, want := range map[string]int{"oai/gpt-5-pro": http.StatusOK, "oai/gpt-5": http.StatusNotFound} {
			if resp := n.post(restricted, "models/"+model, "", header...); resp.Status != want {
				t.Errorf("with the header %v, GET %s returns %s, want %d", header, model, resp, want)
			}
		}
	}
}
