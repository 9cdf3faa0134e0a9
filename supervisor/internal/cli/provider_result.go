package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
)

const (
	// addProviderHint is the command that messages suggest for adding a provider.
	addProviderHint = "bulkhead provider add openai --key-env OPENAI_API_KEY"

	maxModelsInSummary = 8 // number of models that provider add shows
)

// addedProvider is the JSON and YAML output of provider add.
type addedProvider struct {
	Provider string `json:"provider"`
	Tenant   string `json:"tenant,omitempty"`
	Result   string `json:"result"` // created, updated or unchanged
	Free     bool   `json:"free"`
	BaseURL  string `json:"base_url"` // of the inference API, ending in /v1
	wire.AvailableModels
}

// printResult prints the provider and its models. before holds the models that clients could call before the change.
func (p *providerAddition) printResult(ctx context.Context, api *client.Client, applied wire.Applied, before wire.AvailableModels) error {
	after, err := api.ListAvailableModels(ctx, string(p.ref.Tenant))
	if err != nil {
		return fmt.Errorf("provider %s was added, but its models could not be listed: %w", p.ref.Name, err)
	}
	p.printWarnings(append(applied.Warnings, p.routingWarnings(before.Models, after.Models)...))

	after.Models = slices.DeleteFunc(after.Models, func(m wire.AvailableModel) bool { return m.Provider != p.ref.Name })
	added := addedProvider{
		Provider: p.ref.Name, Tenant: string(p.ref.Tenant), Result: "unchanged", Free: p.spec.Free,
		BaseURL: p.inferenceBaseURL(ctx, api), AvailableModels: after,
	}
	switch {
	case slices.Contains(applied.Created, p.ref):
		added.Result = "created"
	case !applied.Empty():
		added.Result = "updated"
	}

	if !p.isTableOutput() {
		return p.print(modelSummaryTable(added.Models), added)
	}
	return p.printf("%s", printableLines(p.describeResult(&added)))
}

// routingWarnings warns about the model names that the provider has taken over from another provider, and about those
// that it offers but does not serve, because another provider takes precedence.
func (p *providerAddition) routingWarnings(before, after []wire.AvailableModel) []string {
	isServed := func(models []wire.AvailableModel, name string, byThisProvider bool) bool {
		return slices.ContainsFunc(models, func(m wire.AvailableModel) bool {
			return m.Model == name && (m.Provider == p.ref.Name) == byThisProvider
		})
	}
	var takenOver, hidden []string
	for _, m := range after {
		if m.Provider == p.ref.Name && isServed(before, m.Model, false) && !isServed(before, m.Model, true) {
			takenOver = append(takenOver, m.Model)
		}
	}
	for _, name := range providers.OfferedModels(&p.spec) {
		if isServed(after, name, false) && !isServed(after, name, true) {
			hidden = append(hidden, name)
		}
	}

	var warnings []string
	if len(takenOver) > 0 {
		warnings = append(warnings, fmt.Sprintf("requests for %s now go to provider %s instead of another; a Route can use both",
			abbreviateList(takenOver), p.ref.Name))
	}
	if len(hidden) > 0 {
		warnings = append(warnings, fmt.Sprintf("requests for %s still go to another provider; add %s to a Route to use it",
			abbreviateList(hidden), p.ref.Name))
	}
	return warnings
}

// describeResult returns the provider's models, the source of their prices, and a request to try.
func (p *providerAddition) describeResult(added *addedProvider) string {
	var text strings.Builder
	audience, tenantFlag := "all tenants", ""
	if added.Tenant != "" {
		audience, tenantFlag = "tenant "+added.Tenant, " --tenant "+added.Tenant
	}
	fmt.Fprintf(&text, "Provider %s %s: %s for %s.\n", added.Provider, added.Result, countOf(len(added.Models), "model"), audience)
	if len(added.Models) == 0 {
		return text.String()
	}

	// The example comes first, so that it is among the models that are shown.
	example := cmp.Or(exampleModel(added.Models), added.Models[0].Model)
	shown := slices.Clone(added.Models)
	i := slices.IndexFunc(shown, func(m wire.AvailableModel) bool { return m.Model == example })
	shown = slices.Delete(shown, i, i+1)
	shown = slices.Insert(shown, 0, added.Models[i])

	table := modelSummaryTable(shown[:min(len(shown), maxModelsInSummary)])
	text.WriteString("\n")
	_ = table.WriteText(&text) // Writing to a strings.Builder cannot fail.
	if more := len(shown) - maxModelsInSummary; more > 0 {
		fmt.Fprintf(&text, "and %d more: bulkhead models --provider %s%s\n", more, added.Provider, tenantFlag)
	}
	fmt.Fprintf(&text, "\n%s\n", p.describePrices(added, tenantFlag))

	apiKey := p.devAPIKey(cmp.Or(added.Tenant, "acme"))
	if apiKey != "" {
		text.WriteString("Try it:\n\n")
	} else {
		apiKey = "$BULKHEAD_API_KEY"
		fmt.Fprintf(&text, "Try it with a key from bulkhead key create --tenant %s:\n\n", cmp.Or(added.Tenant, "TENANT"))
	}
	fmt.Fprintf(&text, "  %s\n", output.ChatCurl(added.BaseURL, apiKey, example)+p.curlTrustFlag(added.BaseURL))
	return text.String()
}

// curlTrustFlag returns the flag, with a leading space, that makes curl trust the same CA as the CLI for a request to baseURL.
// It returns "" if none is needed.
func (a *app) curlTrustFlag(baseURL string) string {
	file := a.caFilePath()
	if file == "" || !strings.HasPrefix(baseURL, "https://") {
		return ""
	}
	return " --cacert " + output.ShellQuote(file)
}

// describePrices returns lines that say where the prices come from, and how to add those that are missing.
func (p *providerAddition) describePrices(added *addedProvider, tenantFlag string) string {
	var text strings.Builder
	var unpriced []string
	usesCatalog := false
	for _, m := range added.Models {
		if isUnpriced(m) {
			unpriced = append(unpriced, m.UpstreamModel)
		}
		usesCatalog = usesCatalog || strings.HasPrefix(m.PriceSource, manifest.CatalogPriceBook+"@")
	}

	switch {
	case added.Free && p.spec.SelfHosted():
		text.WriteString("The provider is declared free and self-hosted; --free=false opts out.\n")
	case added.Free:
		text.WriteString("The provider is declared free.\n")
	case usesCatalog:
		fmt.Fprintf(&text, "Prices are in %s per million tokens, from the list prices of %s.\n", added.Currency, providers.CatalogDate())
	case len(unpriced) < len(added.Models):
		fmt.Fprintf(&text, "Prices are in %s per million tokens, from your price books.\n", added.Currency)
	}
	if len(unpriced) > 0 {
		fmt.Fprintf(&text, "Warning: tenants with a budget cannot use %s without a price. To set one per million tokens:\n\n",
			abbreviateList(unpriced))
		fmt.Fprintf(&text, "  bulkhead prices set %s --input PRICE --output PRICE%s\n",
			output.ShellQuote(added.Provider+"/"+unpriced[0]), tenantFlag)
	}
	return text.String()
}

func modelSummaryTable(models []wire.AvailableModel) output.Table {
	t := output.NewTable("model", "context", "input", "output")
	for _, m := range models {
		t.Add(m.Model, formatTokenLimit(m.Context), formatOptionalPrice(m.Input), formatOptionalPrice(m.Output))
	}
	return t
}

func isUnpriced(m wire.AvailableModel) bool { return m.PriceSource == wire.PriceUnpriced }

// exampleModel returns the model to use in a chat request that should work at once, or "" if there is none. It prefers a
// preset's default model, and then one that has a price.
func exampleModel(models []wire.AvailableModel) string {
	candidates := slices.DeleteFunc(slices.Clone(models), func(m wire.AvailableModel) bool {
		return strings.HasSuffix(m.Model, "*") || cmp.Or(m.Type, providers.TypeChat) != providers.TypeChat
	})
	if len(candidates) == 0 {
		return ""
	}

	isDefault := map[string]bool{}
	for _, preset := range providers.Presets() {
		isDefault[preset.DefaultModel] = true
	}
	rank := func(m wire.AvailableModel) int {
		switch {
		case isUnpriced(m):
			return 3
		case isDefault[m.Model]:
			return 0
		case !strings.HasSuffix(m.Model, ".gguf"): // A model that is named by its file also has a shorter name.
			return 1
		}
		return 2
	}
	return slices.MinFunc(candidates, func(a, b wire.AvailableModel) int { return cmp.Compare(rank(a), rank(b)) }).Model
}

// abbreviateList joins names, which must not be empty. It shortens a long list, as in "a, b, c, d, e and 7 more".
func abbreviateList(names []string) string {
	const maxNames = 5
	if len(names) > maxNames+1 {
		names = append(slices.Clone(names[:maxNames]), fmt.Sprintf("%d more", len(names)-maxNames))
	}
	return joinWords(names, "and")
}

// countOf returns a number followed by a noun whose plural ends in s, as in "1 model" and "2 models".
func countOf(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
