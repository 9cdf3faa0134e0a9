package pricing_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/pricing"
)

const (
	tenantWithBudget    = `{kind: Tenant, metadata: {name: acme}, spec: {owner: o@acme.example, cost_center: CC-1, limits: {daily: {cost: "1"}}}}`
	tenantWithoutBudget = `{kind: Tenant, metadata: {name: globex}, spec: {owner: o@globex.example, cost_center: CC-2}}`

	localServer = `adapter: openai, base_url: "http://llm.example/v1"`
)

// testTime returns the time at which the tests look up prices. It is later than every start date in the catalog.
func testTime() time.Time { return time.Date(2040, 6, 1, 0, 0, 0, 0, time.UTC) }

// object returns a manifest. id is NAME or TENANT/NAME.
func object(kind manifest.Kind, id, spec string) string {
	metadata := fmt.Sprintf("name: %q", id)
	if tenant, name, ok := strings.Cut(id, "/"); ok {
		metadata = fmt.Sprintf("name: %q, tenant: %s", name, tenant)
	}
	return fmt.Sprintf("{kind: %s, metadata: {%s}, spec: {%s}}", kind, metadata, spec)
}

func provider(id, spec string) string { return object(manifest.KindProvider, id, spec) }

func route(id, provider, model string) string {
	return object(manifest.KindRoute, id, fmt.Sprintf("targets: [{provider: %s, model: %q}]", provider, model))
}

func book(id, currency string, prices ...string) string {
	return object(manifest.KindPriceBook, id, fmt.Sprintf("currency: %s, prices: [%s]", currency, strings.Join(prices, ", ")))
}

// price returns an entry for PROVIDER/MODEL with the same amount for input and output, and optional further fields.
func price(model, amount string, fields ...string) string {
	provider, model, _ := strings.Cut(model, "/")
	base := fmt.Sprintf("provider: %s, model: %s, per: 1000000, input: %q, output: %[3]q", provider, model, amount)
	return "{" + strings.Join(append([]string{base}, fields...), ", ") + "}"
}

func parse(t *testing.T, manifests ...string) []manifest.Object {
	t.Helper()
	docs, err := documents.Read("test.yaml", strings.NewReader(strings.Join(manifests, "\n---\n")))
	if err != nil {
		t.Fatal(err)
	}
	var objects []manifest.Object
	for _, doc := range docs {
		objects = append(objects, doc.Object)
	}
	return objects
}

// apply returns the view that results from applying manifests, and the objects that they name.
func apply(t *testing.T, view *state.View, manifests ...string) (*state.View, []manifest.Ref) {
	t.Helper()
	objects := parse(t, manifests...)
	next, err := view.DryRun(&command.Apply{Upsert: objects})
	if err != nil {
		t.Fatal(err)
	}
	var refs []manifest.Ref
	for _, o := range objects {
		refs = append(refs, o.Ref)
	}
	return next, refs
}

// newView returns a view with the tenants acme and globex and the given manifests.
func newView(t *testing.T, manifests ...string) *state.View {
	t.Helper()
	view, _ := apply(t, state.New().View(), append([]string{tenantWithBudget, tenantWithoutBudget}, manifests...)...)
	return view
}

// sourceOf returns the name of the source that prices PROVIDER/MODEL for acme at the given time, or "unpriced".
func sourceOf(view *state.View, model string, at time.Time) string {
	const tenant = bulkhead.TenantID("acme")
	provider, model, _ := strings.Cut(model, "/")
	resolver := pricing.NewResolver(view)
	price := resolver.Prices(resolver.FindProvider(tenant, provider)).Standard(model, at)
	if price == nil {
		return "unpriced"
	}
	name, _, _ := strings.Cut(price.PriceBook, "@")
	return name
}
