package manifest_test

import (
	"slices"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

func TestValidButLikelyMistakenManifestSettingsCauseWarnings(t *testing.T) {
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
	house := manifest.Object{Ref: manifest.Ref{Kind: manifest.KindProvider, Tenant: "fraud", Name: "house"}, Spec: &manifest.Provider{Models: []string{"m"}}}
	book := func(tenant bulkhead.TenantID) manifest.Object {
		return manifest.Object{Ref: manifest.Ref{Kind: manifest.KindPriceBook, Tenant: tenant, Name: "default"}, Spec: &manifest.PriceBook{Prices: []manifest.Price{{Provider: "house", Model: "m"}}}}
	}
	empty := manifest.Environment{}
	for name, c := range map[string]struct {
		objects []manifest.Object
		want    int
		one     string // text of a warning that Warnings must return, possibly among others
	}{
		"project above tenant":        {[]manifest.Object{tenant(all(5)), project(all(99), empty)}, 9, "Project fraud/scoring: spec.limits.daily.cost: 99.00 has no effect: the limit of Tenant fraud is 5.00"},
		"environment above it":        {[]manifest.Object{tenant(nil), project(all(5), manifest.Environment{Limits: all(6)})}, 9, ""},
		"account above project":       {[]manifest.Object{tenant(all(9)), project(all(5), empty), account}, 9, ""},
		"equal":                       {[]manifest.Object{tenant(all(5)), project(all(5), empty)}, 0, ""},
		"below":                       {[]manifest.Object{tenant(all(5)), project(all(4), manifest.Environment{Limits: all(3)})}, 0, ""},
		"prod without a limit":        {[]manifest.Object{tenant(nil), project(nil, empty)}, 1, ""},
		"prod under a policy":         {[]manifest.Object{tenant(nil), project(nil, empty), floor}, 0, ""},
		"price of a missing provider": {[]manifest.Object{book("")}, 1, `PriceBook default: spec.prices[house/m]: provider "house" does not exist`},
		"cheap output": {[]manifest.Object{house, {Ref: book("").Ref, Spec: &manifest.PriceBook{Prices: []manifest.Price{
			{Provider: "house", Model: "m", Per: 1, Input: "21", Output: "1"}, {Provider: "house", Model: "n", Per: 1, Input: "20", Output: "1"},
			{Provider: "house", Model: "vectors", Per: 1, Input: "21", Output: "0"},
		}}}}, 1, "PriceBook default: spec.prices[house/m]: output costs less than 1/20 of input; are both prices for the same number of tokens?"},
		"prod with its own limit": {[]manifest.Object{tenant(nil), project(nil, manifest.Environment{Limits: all(1)})}, 0, ""},
	} {
		got := manifest.Warnings(c.objects, func(manifest.Ref) bool { return true })
		found := c.one == "" || slices.ContainsFunc(got, func(p manifest.Problem) bool { return p.String() == c.one })
		if len(got) != c.want || !found {
			t.Errorf("%s: %v", name, got)
		}
		if got := manifest.Warnings(c.objects, func(manifest.Ref) bool { return false }); got != nil {
			t.Errorf("%s: warnings about objects that were not selected: %v", name, got)
		}
	}
}
