package pricing_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/pricing"
)

// planTest says which text a change must produce.
type planTest struct {
	stored, applied []string
	want            string // part of the only message; empty if there must be none
}

// newPlan returns the plan for applying manifests to a view with the stored ones, and a filter that selects the former.
func newPlan(t *testing.T, stored, applied []string) (*pricing.Plan, func(manifest.Ref) bool) {
	t.Helper()
	before := newView(t, stored...)
	after, refs := apply(t, before, applied...)
	return pricing.NewPlan(before, after, refs, testTime()), func(ref manifest.Ref) bool { return slices.Contains(refs, ref) }
}

func (tt *planTest) check(t *testing.T, name string, messages []string) {
	t.Helper()
	isWanted := len(messages) == 1 && strings.Contains(messages[0], tt.want)
	if tt.want == "" {
		isWanted = len(messages) == 0
	}
	if !isWanted {
		t.Errorf("%s: got %q, want %q", name, messages, tt.want)
	}
}

func TestPriceChangesAreKeyedByProviderAndModel(t *testing.T) {
	plan, _ := newPlan(t,
		[]string{provider("cloud", "preset: openai"), book("default", "USD",
			price("cloud/gpt-5", "1"), price("cloud/gone", "2"), price("cloud/same", "3"),
			price("cloud/tiers", "4"), price("cloud/tiers", "5", "tier: flex"))},
		[]string{book("default", "USD",
			price("cloud/tiers", "6", "tier: flex"), price("cloud/tiers", "4"), price("cloud/same", "3.0"), price("cloud/gpt-4o-mini", "7"))},
	)

	got := manifest.Plan{Updated: []manifest.Ref{{Kind: manifest.KindPriceBook, Name: "default"}}, Changes: plan.Changes()}.String()
	want := `~ PriceBook default
    spec.prices[cloud/gone]: input 2.00, output 2.00 -> (none); removed, leaves the model without a price
    spec.prices[cloud/gpt-5]: input 1.00, output 1.00 -> (none); removed, falls back to the catalog
    spec.prices[cloud/gpt-4o-mini]: (none) -> input 7.00, output 7.00; added, overrides the catalog including its discount for cached tokens
    spec.prices[cloud/tiers]: input 5.00, output 5.00 (tier flex) -> input 6.00, output 6.00 (tier flex); changed
`
	if got != want {
		t.Errorf("plan:\n%s\nwant:\n%s", got, want)
	}
}

func TestPlanSaysThatAPriceIsOverridden(t *testing.T) {
	plan, _ := newPlan(t,
		[]string{provider("acme/own", localServer), book("default", "USD", price("own/m", "9"))},
		[]string{book("acme/default", "USD", price("own/m", "1"))},
	)
	if changes := plan.Changes(); len(changes) != 1 || changes[0].Note != `added, but the current price comes from price book "default"` {
		t.Errorf("changes = %+v", changes)
	}
}

func TestRemovingThePriceOfACallableModelIsDestructive(t *testing.T) {
	local := provider("local", localServer)
	priced, empty := book("default", "USD", price("local/m", "1")), book("default", "USD")
	guardrail := object(manifest.KindPolicy, "house", "check: {provider: local, model: m}")
	for name, tt := range map[string]planTest{
		"listed model":      {[]string{provider("local", localServer+", models: [m]"), priced}, []string{empty}, "Provider local (m)"},
		"tenant's route":    {[]string{local, route("acme/fast", "local", "m"), priced}, []string{empty}, "Provider local (m)"},
		"wildcard route":    {[]string{local, route("local-*", "local", "*"), priced}, []string{empty}, "Provider local (m)"},
		"guardrail service": {[]string{local, guardrail, priced}, []string{empty}, "Provider local (m)"},
		"end date": {
			[]string{local, route("fast", "local", "m"), priced},
			[]string{book("default", "USD", price("local/m", "1", "until: 2041-01-01"))}, "Provider local (m)",
		},
		"currency": {[]string{provider("cloud", "preset: openai")}, []string{book("default", "EUR")}, " more): requests under a budget"},
		"free":     {[]string{provider("local", localServer+", free: true"), route("local-*", "local", "*")}, []string{local}, "Provider local (*)"},
		"preset":   {[]string{provider("local", "preset: openai"), route("fast", "local", "gpt-5")}, []string{local}, "Provider local (gpt-5)"},
		"platform provider with the name of a tenant's": {
			[]string{provider("acme/local", localServer+", models: [m]"), priced}, []string{local}, "Provider acme/local (m)",
		},

		"model that nobody can call": {[]string{local, route("fast", "local", "other"), priced}, []string{empty}, ""},
		"other wildcard":             {[]string{local, route("x-*", "local", "x-*"), priced}, []string{empty}, ""},
		"fallback to the catalog": {
			[]string{provider("cloud", "preset: openai"), book("default", "USD", price("cloud/gpt-5", "1"))}, []string{empty}, "",
		},
		"fallback to free": {[]string{provider("local", localServer+", models: [m], free: true"), priced}, []string{empty}, ""},
		"expired price": {
			[]string{local, route("fast", "local", "m"), book("default", "USD", price("local/m", "1", "until: 2030-01-01"))}, []string{empty}, "",
		},
	} {
		plan, _ := newPlan(t, tt.stored, tt.applied)
		tt.check(t, name, plan.Effects())
		if len(plan.LostPrices()) != len(plan.Effects()) {
			t.Errorf("%s: lost prices = %q", name, plan.LostPrices())
		}
	}
}

func TestUnpricedModelsCauseOneWarningPerProvider(t *testing.T) {
	listing := localServer + ", models: [a, b]"
	for name, tt := range map[string]planTest{
		"shared provider":   {nil, []string{provider("local", listing)}, "Provider local: no price for a, b, so requests under a budget"},
		"tenant's provider": {nil, []string{provider("acme/local", listing)}, "Provider acme/local: no price for a, b,"},
		"route":             {[]string{provider("local", listing)}, []string{route("acme/fast", "local", "c")}, "no price for c,"},
		"removed price": {
			[]string{provider("local", listing), book("default", "USD", price("local/a", "1"))}, []string{book("default", "USD")}, "no price for a,",
		},
		"catalog in another currency": {
			[]string{book("default", "EUR")}, []string{provider("globex/cloud", "preset: openai")},
			"more, because the catalog is in USD and the billing currency is EUR",
		},
		"price book in another currency": {
			[]string{book("old", "USD")}, []string{book("default", "EUR")}, "PriceBook old: has no effect",
		},

		"no budget":        {nil, []string{provider("globex/local", listing)}, ""},
		"free provider":    {nil, []string{provider("local", listing+", free: true")}, ""},
		"preset":           {nil, []string{provider("a", "preset: openai"), provider("b", "preset: gemini"), provider("c", "preset: mistral")}, ""},
		"unrelated change": {[]string{provider("local", listing)}, []string{provider("other", localServer)}, ""},
	} {
		plan, selected := newPlan(t, tt.stored, tt.applied)
		tt.check(t, name, plan.Warnings(selected))
	}
}

func TestPlanComparesTheScheduleOfAModelOnceForAllItsRoutes(t *testing.T) {
	var prices []string
	for year := 2041; year < 2073; year++ {
		prices = append(prices, price("own/m", "1", fmt.Sprintf("from: %d-01-01, until: %d-01-01", year, year+1)))
	}
	allocations := func(routes int) float64 {
		stored := []string{provider("acme/own", localServer), book("acme/default", "USD", prices...)}
		for i := range routes {
			stored = append(stored, route(fmt.Sprintf("acme/r%d", i), "own", "m"))
		}
		before := newView(t, stored...)
		after, changed := apply(t, before, provider("acme/other", localServer))
		return testing.AllocsPerRun(1, func() { pricing.NewPlan(before, after, changed, testTime()) })
	}

	if one, many := allocations(1), allocations(32); many > 2*one {
		t.Errorf("a plan makes %.0f allocations with one route and %.0f with 32", one, many)
	}
}
