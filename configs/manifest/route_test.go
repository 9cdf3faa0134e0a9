package manifest_test

import (
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

func TestInvalidRouteSettingsAreRejected(t *testing.T) {
	for want, change := range map[string]func(r *manifest.Route){
		"": func(r *manifest.Route) {
			r.Order = "fastest"
			r.MaxTTFT = "300ms"
			r.Targets[0].Weight = 3
		},
		"spec.order":                     func(r *manifest.Route) { r.Order = "cheapest" },
		"spec.max_latency":               func(r *manifest.Route) { r.MaxLatency = "soon" },
		"spec.max_ttft":                  func(r *manifest.Route) { r.MaxTTFT = "0s" },
		"spec.parameters":                func(r *manifest.Route) { r.Parameters = map[string]string{"stop": strings.Repeat("x", 20_000)} },
		"spec.permissions":               func(r *manifest.Route) { r.Permissions = map[string]string{"media_urls": "strip"} },
		"spec.targets[0].weight":         func(r *manifest.Route) { r.Targets[0].Weight = -1 },
		"spec.targets[0].unsupported[0]": func(r *manifest.Route) { r.Targets[0].Unsupported = []string{"wit"} },
	} {
		r := manifest.Route{Targets: []manifest.Target{{Provider: "p", Model: "m"}}}
		change(&r)
		o := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindRoute, Name: "vendor/*"}, Spec: &r}
		problems := o.Check()
		field := ""
		if len(problems) > 0 {
			field = problems[0].Field
		}
		if field != want {
			t.Errorf("%s: %v", want, problems)
		}
	}
}
