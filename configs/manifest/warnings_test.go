package manifest_test

import (
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

// TestHints: every kind of limit that is above that of its holder is named, and a prod
// without any; what is in order is not.
func TestHints(t *testing.T) {
	n := func(v int64) *int64 { return &v }
	all := func(v int64) *manifest.Limits {
		w := func() *manifest.Window {
			return &manifest.Window{Requests: n(v), Tokens: n(v), Cost: new(bulkhead.Money(v * 1e12))}
		}
		return &manifest.Limits{RequestsPerMinute: n(v), TokensPerMinute: n(v), Concurrency: n(v), Daily: w(), Monthly: w()}
	}
	project := func(l *manifest.Limits, prod manifest.Environment) manifest.Object {
		return manifest.Object{Ref: manifest.Ref{Kind: manifest.KindProject, Tenant: "fraud", Name: "scoring"},
			Spec: &manifest.Project{Limits: l, Environments: map[string]manifest.Environment{"prod": prod}}}
	}
	tenant := func(l *manifest.Limits) manifest.Object {
		return manifest.Object{Ref: manifest.Ref{Kind: manifest.KindTenant, Name: "fraud"}, Spec: &manifest.Tenant{Limits: l}}
	}
	account := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindServiceAccount, Tenant: "fraud", Project: "scoring", Name: "bot"}, Spec: &manifest.ServiceAccount{Limits: all(7)}}
	floor := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindPolicy, Name: "floor"}, Spec: &manifest.Policy{Limits: all(1)}}
	route := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindRoute, Tenant: "fraud", Name: "fast"}, Spec: &manifest.Route{Targets: []manifest.Target{{Provider: "house", Model: "m"}}}}
	house := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindProvider, Tenant: "fraud", Name: "house"}, Spec: &manifest.Provider{Models: []string{"m"}}}
	book := func(tenant bulkhead.TenantID) manifest.Object {
		return manifest.Object{Ref: manifest.Ref{Kind: manifest.KindPriceBook, Tenant: tenant, Name: "default"}, Spec: &manifest.PriceBook{Prices: []manifest.Price{{Provider: "house", Model: "m"}}}}
	}
	empty := manifest.Environment{}
	for name, c := range map[string]struct {
		objects []manifest.Object
		want    int
		one     string // among them
	}{
		"project above tenant":  {[]manifest.Object{tenant(all(5)), project(all(99), empty)}, 9, "Project fraud/scoring: spec.limits.daily.cost: 99.00 cannot count: Tenant fraud has 5.00"},
		"environment above it":  {[]manifest.Object{tenant(nil), project(all(5), manifest.Environment{Limits: all(6)})}, 9, ""},
		"account above project": {[]manifest.Object{tenant(all(9)), project(all(5), empty), account}, 9, ""},
		"equal":                 {[]manifest.Object{tenant(all(5)), project(all(5), empty)}, 0, ""},
		"below":                 {[]manifest.Object{tenant(all(5)), project(all(4), manifest.Environment{Limits: all(3)})}, 0, ""},
		"prod without a limit":  {[]manifest.Object{tenant(nil), project(nil, empty)}, 1, ""},
		"prod under a policy":   {[]manifest.Object{tenant(nil), project(nil, empty), floor}, 0, ""},
		"no price":              {[]manifest.Object{tenant(all(5)), house, route, book("other")}, 2, "Route fraud/fast: spec.targets: house/m is refused until it has a price: the tenant has a limit of cost"},
		"no price, no limit":    {[]manifest.Object{tenant(nil), house, route}, 0, ""},
		"its own price":         {[]manifest.Object{tenant(all(5)), house, route, book("fraud")}, 0, ""},
		"the platform's price":  {[]manifest.Object{tenant(all(5)), house, route, book("")}, 0, ""},
		"a price for nobody":    {[]manifest.Object{book("")}, 1, `PriceBook default: spec.prices[0]: provider "house" does not exist`},
		"cheap output": {[]manifest.Object{house, {Ref: book("").Ref, Spec: &manifest.PriceBook{Prices: []manifest.Price{
			{Provider: "house", Model: "m", Per: 1, Input: "21", Output: "1"}, {Provider: "house", Model: "n", Per: 1, Input: "20", Output: "1"},
			{Provider: "house", Model: "vectors", Per: 1, Input: "21", Output: "0"},
		}}}}, 1, "PriceBook default: spec.prices[0]: output costs less than a 20th of input: is it for as many tokens?"},
		"prod with its own limit": {[]manifest.Object{tenant(nil), project(nil, manifest.Environment{Limits: all(1)})}, 0, ""},
	} {
		got := manifest.Warnings(c.objects, func(manifest.Ref) bool { return true })
		if len(got) != c.want || c.one != "" && !slices.ContainsFunc(got, func(p manifest.Problem) bool { return p.String() == c.one }) {
			t.Errorf("%s: %v", name, got)
		}
		if got := manifest.Warnings(c.objects, func(manifest.Ref) bool { return false }); got != nil {
			t.Errorf("%s: hints about nothing: %v", name, got)
		}
	}
}
