package pricing_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/pricing"
)

// sourceTest says which source must price each PROVIDER/MODEL for the tenant acme.
type sourceTest struct {
	manifests []string
	want      map[string]string
}

func runSourceTests(t *testing.T, tests map[string]sourceTest) {
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			view := newView(t, tt.manifests...)
			for model, want := range tt.want {
				if got := sourceOf(view, model, testTime()); got != want {
					t.Errorf("%s is priced by %s, want %s", model, got, want)
				}
			}
		})
	}
}

func TestPriceBooksOverrideFreeAndCatalogPricesModelByModel(t *testing.T) {
	cloud := provider("cloud", `preset: openai, base_url: "https://proxy.example/v1"`)
	runSourceTests(t, map[string]sourceTest{
		"no price book": {
			[]string{cloud},
			map[string]string{"cloud/gpt-5": "catalog", "cloud/unknown": "unpriced"},
		},
		"one entry": {
			[]string{cloud, book("default", "USD", price("cloud/gpt-5", "1"))},
			map[string]string{"cloud/gpt-5": "default", "cloud/gpt-4o-mini": "catalog"},
		},
		"default overrides other books": {
			[]string{cloud, book("default", "USD", price("cloud/a", "1")), book("aaa", "USD", price("cloud/a", "2"), price("cloud/b", "2"))},
			map[string]string{"cloud/a": "default", "cloud/b": "aaa"},
		},
		"free provider": {
			[]string{provider("cloud", "preset: openai, free: true"), book("default", "USD", price("cloud/a", "1"))},
			map[string]string{"cloud/a": "default", "cloud/gpt-5": "free", "cloud/unknown": "free"},
		},
		"free hosted model": {
			[]string{
				object(manifest.KindSliceClaim, "acme/cpu", "cpu: 1"),
				object(manifest.KindModel, "acme/hosted", "claim: cpu, engine: command, command: [/bin/server], port: 80, free: true"),
			},
			map[string]string{"hosted/any": "free"},
		},
		"tenant's provider": {
			[]string{provider("acme/own", "preset: openai"), book("acme/default", "USD", price("own/gpt-5", "1"))},
			map[string]string{"own/gpt-5": "acme/default", "own/gpt-4o-mini": "catalog"},
		},
		"other currency": {
			[]string{
				cloud, provider("local", localServer+", free: true"),
				book("default", "EUR", price("cloud/a", "1")), book("old", "USD", price("cloud/b", "1")),
			},
			map[string]string{"cloud/a": "default", "cloud/b": "unpriced", "cloud/gpt-5": "unpriced", "local/m": "free"},
		},
	})
}

func TestTenantCannotChangePricesThatThePlatformSets(t *testing.T) {
	shared := provider("shared", "preset: openai")
	runSourceTests(t, map[string]sourceTest{
		"own price for a platform provider": {
			[]string{shared, book("acme/default", "USD", price("shared/gpt-5", "0"), price("shared/unknown", "0"))},
			map[string]string{"shared/gpt-5": "catalog", "shared/unknown": "unpriced"},
		},
		"own currency": {
			[]string{shared, book("acme/default", "EUR")},
			map[string]string{"shared/gpt-5": "catalog"},
		},
		"own price, preset and free for a provider that the platform prices": {
			[]string{
				provider("acme/own", "preset: openai, free: true"),
				book("default", "USD", price("own/gpt-5", "9")), book("acme/default", "USD", price("own/gpt-5", "0")),
			},
			map[string]string{"own/gpt-5": "default"},
		},
		"another tenant's price": {
			[]string{provider("acme/own", localServer), provider("globex/own", localServer), book("globex/default", "USD", price("own/m", "0"))},
			map[string]string{"own/m": "unpriced"},
		},
	})
}

func TestTenantProviderWithNameOfPlatformProviderHasSeparatePrices(t *testing.T) {
	resolver := pricing.NewResolver(newView(t,
		provider("main", localServer), book("default", "USD", price("main/m", "9")),
		provider("acme/main", localServer+", free: true"),
	))
	if got := resolver.Prices(resolver.FindProvider("acme", "main")).Standard("m", testTime()); got.PriceBook != "free" {
		t.Errorf("the tenant's provider is priced by %s", got.PriceBook)
	}
	if got := resolver.Prices(resolver.FindProvider("globex", "main")).Standard("m", testTime()); got.PriceBook != "default@1" {
		t.Errorf("the platform's provider is priced by %s", got.PriceBook)
	}
}

func TestNextSourceAppliesOutsideAnEntrysPeriodButNotForItsMissingTiers(t *testing.T) {
	view := newView(t,
		provider("cloud", "preset: openai"),
		book("default", "USD", price("cloud/gpt-5", "1", "from: 2040-03-01", "until: 2040-04-01")),
	)
	march := time.Date(2040, 3, 1, 0, 0, 0, 0, time.UTC)
	april := march.AddDate(0, 1, 0)
	for at, want := range map[time.Time]string{
		march.Add(-time.Millisecond): "catalog", march: "default", april.Add(-time.Millisecond): "default", april: "catalog",
	} {
		if got := sourceOf(view, "cloud/gpt-5", at); got != want {
			t.Errorf("at %s, the price comes from %s, want %s", at, got, want)
		}
	}

	table := pricing.NewResolver(view).Prices(manifest.Ref{Kind: manifest.KindProvider, Name: "cloud"})
	if got := table.At("gpt-5", march).Lookup("priority", 0); got.PriceBook != "default@1" {
		t.Errorf("the priority tier is priced by %s", got.PriceBook)
	}
}

func TestCatalogPriceNamesTheCatalogEntryThatItComesFrom(t *testing.T) {
	catalog := pricing.Catalog()
	table := pricing.NewResolver(newView(t, provider("cloud", "preset: openai"))).Prices(manifest.Ref{Kind: manifest.KindProvider, Name: "cloud"})

	got := table.At("gpt-5", testTime()).Lookup("priority", 0)
	position, _ := strings.CutPrefix(got.PriceBook, pricing.CatalogVersion()+"#")
	n, err := strconv.Atoi(position)
	if err != nil {
		t.Fatalf("the price version is %s", got.PriceBook)
	}
	entry := catalog.Prices[n-1]
	if rates, _ := entry.Rates(); entry.Provider != "openai" || entry.Model != "gpt-5" || entry.Tier != "priority" || rates != got.Rates {
		t.Errorf("%s is %+v", got.PriceBook, entry)
	}
}

func TestTenantSeesItsOwnProvidersAndThePlatformProvidersThatItCanCall(t *testing.T) {
	resolver := pricing.NewResolver(newView(t,
		provider("offered", "preset: openai"), provider("hidden", localServer+", models: [m]"), provider("acme/hidden", localServer),
		provider("reserved", localServer), route("globex/private", "reserved", "m"), provider("globex/own", localServer),
	))
	var got []string
	for _, ref := range resolver.Providers("acme") {
		got = append(got, ref.String())
	}
	if want := []string{"Provider offered", "Provider acme/hidden"}; !slices.Equal(got, want) {
		t.Errorf("providers = %q, want %q", got, want)
	}
}

func TestAmbiguousPriceBooksAreRejected(t *testing.T) {
	for want, manifests := range map[string][]string{
		`p/m is also priced by price book "b"`: {book("a", "USD", price("p/m", "1")), book("b", "USD", price("p/m", "2"))},
		"must be USD, the billing currency":    {tenantWithBudget, book("acme/default", "EUR")},
	} {
		problems := manifest.Check(parse(t, manifests...))
		if len(problems) == 0 || !strings.Contains(problems[0].Reason, want) {
			t.Errorf("problems = %v, want %q", problems, want)
		}
	}

	fee := []manifest.Markup{{Name: "fee", Percent: 1}}
	for name, spec := range map[string]*manifest.PriceBook{
		"catalog": {Currency: "USD"}, "free": {Currency: "USD"}, "other": {Currency: "USD", Markups: fee},
	} {
		if (manifest.Object{Ref: manifest.Ref{Kind: manifest.KindPriceBook, Name: name}, Spec: spec}).Check() == nil {
			t.Errorf("price book %s is accepted: %+v", name, spec)
		}
	}
}
