package main

import (
	"fmt"
	"path/filepath"

	"github.com/bulkhead-ai/bulkhead/scripts/testbed"
)

// priceBook returns the manifest of a price book that charges the given USD amounts for every
// `per` tokens of the model "mock".
func priceBook(per int, input, output string) string {
	return fmt.Sprintf(`kind: PriceBook
metadata: {name: default}
spec:
  currency: USD
  prices:
    - {provider: mock, model: mock, per: %d, input: %q, output: %q}
`, per, input, output)
}

// tenantManifests returns the manifests of a tenant whose route "mock" leads to the mock provider.
// providerSpec is appended to the provider's spec.
func (h *harness) tenantManifests(tenant testbed.Tenant, providerSpec string) string {
	provider := testbed.Provider{
		Tenant: tenant.Name, Name: "mock", URL: h.providerURL, ExtraSpec: providerSpec, Route: "mock", Model: "mock",
	}
	return tenant.Manifests() + "---\n" + provider.Manifests()
}

// createTenant creates a tenant that uses the mock provider, and returns an API key for it.
func (h *harness) createTenant(cli testbed.CLI, tenant testbed.Tenant) (string, error) {
	return applyAndCreateKey(cli, tenant.Name, h.tenantManifests(tenant, ""))
}

func applyAndCreateKey(cli testbed.CLI, tenant, manifests string) (string, error) {
	if err := cli.Apply(manifests); err != nil {
		return "", err
	}
	key, err := cli.CreateKey(tenant, "prod")
	return key.Key, err
}

// providerPluginYAML is the addition to a provider's spec that runs its adapter as a plugin process.
const providerPluginYAML = ", plugin: true"

// addOpenAIPlugin registers the plugin that providerPluginYAML requires.
func (h *harness) addOpenAIPlugin(cli testbed.CLI) error {
	_, err := cli.Run("", "plugin", "add", "openai", filepath.Join(h.binDir, "bulkhead-provider-openai"))
	return err
}

// reachableDailyTokenLimit is a daily token limit that a tenant reaches in the middle of a chaos test.
const reachableDailyTokenLimit = 400_000

// chaosTenant is a tenant of a chaos test.
type chaosTenant struct {
	name               string
	dedicated          bool   // has the tier "dedicated" instead of "standard"
	usesPlugin         bool   // its adapter runs as a plugin process
	tokenLimit         int64  // maximum tokens per day; 0 means no limit
	tokenLimitIncrease int64  // tokens that administrators periodically add to tokenLimit
	apiKey             string // set by createChaosTenants
}

// recordsCallsBeforeSending reports whether the gateway replicates a record of each of the tenant's upstream calls
// before making it, so that no charge is lost with a node.
func (t *chaosTenant) recordsCallsBeforeSending() bool { return t.dedicated || t.tokenLimit > 0 }

func (h *harness) chaosTenantManifests(t *chaosTenant) string {
	tenant := testbed.Tenant{Name: t.name, ExtraSpec: tenantTierYAML(t.dedicated)}
	if t.tokenLimit > 0 {
		tenant.Limits = dailyTokenLimit(t.tokenLimit)
	}
	if t.usesPlugin {
		return h.tenantManifests(tenant, providerPluginYAML)
	}
	return h.tenantManifests(tenant, "")
}

// tenantTierYAML returns the addition to a tenant's spec that selects its tier.
func tenantTierYAML(dedicated bool) string {
	if dedicated {
		return ", tier: dedicated"
	}
	return ", tier: standard"
}

func dailyTokenLimit(tokens int64) string { return fmt.Sprintf("{daily: {tokens: %d}}", tokens) }

// createChaosTenants creates the tenants and their keys. It prices each token at 1 USD, so that
// amounts in the usage report count tokens.
func (h *harness) createChaosTenants(cli testbed.CLI, tenants []*chaosTenant) error {
	if err := h.addOpenAIPlugin(cli); err != nil {
		return err
	}
	for _, t := range tenants {
		var err error
		if t.apiKey, err = applyAndCreateKey(cli, t.name, h.chaosTenantManifests(t)); err != nil {
			return err
		}
	}
	return cli.Apply(priceBook(1, "1", "1"))
}
