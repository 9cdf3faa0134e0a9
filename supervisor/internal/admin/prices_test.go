package admin_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

// mainPriceBook returns a price book that prices one model of the provider main. metadata is the content of that field.
func mainPriceBook(metadata, model string) string {
	return fmt.Sprintf("kind: PriceBook\nmetadata: {%s}\n"+
		"spec: {currency: USD, prices: [{provider: main, model: %s, per: 1000000, input: \"1\", output: \"2\"}]}\n", metadata, model)
}

func TestOwnerCannotRepriceProviderThatThePlatformPrices(t *testing.T) {
	const provider = "kind: Provider\nmetadata: {name: main, tenant: acme}\nspec: {adapter: openai, base_url: \"https://upstream.example/v1\", %s}\n"
	f := newMultiTenantFixture(t)
	owner := f.withToken(acmeOwner)
	dryRun := func(manifest string) wire.Apply { return wire.Apply{Objects: f.parseManifest(manifest), DryRun: true} }
	changes := []string{
		mainPriceBook("name: default, tenant: acme", "tiny-alias"),
		mainPriceBook("name: other, tenant: acme", "tiny"),
		fmt.Sprintf(provider, "free: true"),
		fmt.Sprintf(provider, "preset: openai"),
	}
	for _, change := range changes {
		owner.expect(200, "POST", "/apply", dryRun(change))
	}

	f.apply(mainPriceBook("name: default", "tiny"))
	for _, change := range changes {
		owner.expect(403, "POST", "/apply", dryRun(change)).mustContain("the platform sets the prices")
		f.expect(200, "POST", "/apply", dryRun(change))
	}
	owner.expect(200, "POST", "/apply", dryRun(fmt.Sprintf(provider, "timeout: 1m")))
}

func TestTenantPriceBookDoesNotBlockChangesOfOthers(t *testing.T) {
	f := newMultiTenantFixture(t)
	f.apply(strings.Replace(mainPriceBook("name: default, tenant: globex", "m"), "main", "future", 1))

	f.apply("kind: Provider\nmetadata: {name: future}\nspec: {adapter: echo}\n")
	f.apply("kind: PriceBook\nmetadata: {name: default}\nspec: {currency: EUR}\n")
}

func TestDeletingPriceBookInUseNeedsConfirmationOfTheSamePlan(t *testing.T) {
	const path = "/objects?kind=PriceBook&name=default"
	f := newMultiTenantFixture(t)
	f.apply(strings.Replace(mainPriceBook("name: default", "tiny"), "}]", `}, {provider: main, model: big, per: 1, input: "1", output: "1"}]`, 1))
	f.clearRecordedEventsAndCalls()

	var plan wire.Applied
	f.expect(200, "DELETE", path+"&dry_run_if_destructive=true", nil).decode(&plan)
	if !plan.DryRun || len(plan.Effects) != 1 || !strings.Contains(plan.Effects[0], "Provider acme/main (tiny)") {
		t.Fatalf("plan = %+v", plan)
	}
	for _, event := range f.AuditRecorder.TakeEvents() {
		if event.Object != "dry run" {
			t.Errorf("the unconfirmed deletion is audited as a change of %s", event.Object)
		}
	}

	// The price book is unchanged, but another of its prices is now in use.
	f.apply("kind: Route\nmetadata: {name: smart, tenant: acme}\nspec: {targets: [{provider: main, model: big}]}\n")
	f.expect(409, "DELETE", path+"&plan_digest="+plan.PlanDigest, nil).mustContain("plan_changed")

	f.expect(200, "DELETE", path+"&dry_run=true", nil).decode(&plan)
	confirmed := f.withHeader("Idempotency-Key", "delete-the-book")
	confirmed.expect(200, "DELETE", path+"&plan_digest="+plan.PlanDigest, nil)
	f.expect(404, "DELETE", path, nil)
}

func TestEffectivePricesContainOnlyVisibleTenants(t *testing.T) {
	f := newMultiTenantFixture(t)
	f.apply(mainPriceBook("name: default, tenant: acme", "tiny"))

	f.withToken(acmeUser).get("/prices/effective").mustContain(`"source":"acme/default@1"`)
	for _, path := range []string{"/prices/effective", "/prices/effective?tenant=globex"} {
		if resp := f.withToken(globexOwner).get(path); strings.Contains(resp.body, "acme") {
			t.Errorf("the owner of globex gets %s from %s", resp, path)
		}
	}
}

func TestTenantCannotMultiplyTheCatalogWithoutLimit(t *testing.T) {
	f := newMultiTenantFixture(t)
	addProviders := func(count int) wire.Apply {
		var manifests []string
		for i := range count {
			manifests = append(manifests, fmt.Sprintf("kind: Provider\nmetadata: {name: p%d, tenant: acme}\nspec: {preset: groq}\n", i))
		}
		return wire.Apply{Objects: f.parseManifest(strings.Join(manifests, "---\n")), DryRun: true}
	}

	// The tenant already has one provider.
	owner := f.withToken(acmeOwner)
	owner.expect(200, "POST", "/apply", addProviders(63))
	owner.expect(422, "POST", "/apply", addProviders(64)).mustContain("would have 65 providers, and the limit is 64")
}
