package tenants

import (
	"testing"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// A tenant must not lower the price of the platform's external guardrail service by defining and pricing a provider of
// the same name.
func TestTenantCannotOverridePriceOfPlatformGuardrailService(t *testing.T) {
	var objects []manifest.Object
	for owner, price := range map[bulkhead.TenantID]string{"": "5", "acme": "1"} {
		book := &manifest.PriceBook{Currency: "USD", Prices: []manifest.Price{{Provider: "judge", Model: "m", Per: 1, Input: price, Output: "0"}}}
		policy := &manifest.Policy{Check: &manifest.ExternalCheck{Provider: "judge", Model: "m"}}
		objects = append(objects,
			manifest.Object{Ref: manifest.Ref{Kind: manifest.KindProvider, Tenant: owner, Name: "judge"}, Spec: &manifest.Provider{Adapter: "echo"}},
			manifest.Object{Ref: manifest.Ref{Kind: manifest.KindPriceBook, Tenant: owner, Name: manifest.DefaultPriceBook}, Spec: book},
			manifest.Object{Ref: manifest.Ref{Kind: manifest.KindPolicy, Tenant: owner, Name: "house"}, Spec: policy},
		)
	}

	got := map[string]string{}
	for _, price := range newManagerFixture(t, Config{}, objects...).tenantConfig().Prices.Entries {
		got[price.Provider] = price.Rates[bulkhead.ClassInput].String()
	}
	for owner, want := range map[bulkhead.TenantID]string{"": "5", "acme": "1"} {
		name := control.Policy{Tenant: owner, Name: "house"}.CheckProviderName()
		if money, _ := bulkhead.ParseMoney(want); got[name] != money.String() {
			t.Errorf("%s costs %q per token, want %s", name, got[name], want)
		}
	}
}
