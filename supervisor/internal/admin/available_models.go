package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/authz"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/pricing"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// availableModelHandlers serves the list of the models that clients can call.
type availableModelHandlers struct{ *handlerBase }

func (h *availableModelHandlers) register(api *API) {
	registerOperation(api, get("list-available-models", "/available-models"),
		h.authzResourceForModels, h.listAvailableModels)
}

type availableModelsInput struct {
	Tenant string `query:"tenant" maxLength:"63" doc:"Default: only the models that the platform offers to all tenants."`
}

func (h *availableModelHandlers) authzResourceForModels(ctx context.Context, in *availableModelsInput) (authz.Resource, error) {
	return h.authzResourceForListOrNotFound(ctx, in.Tenant, "available models")
}

func (h *availableModelHandlers) listAvailableModels(_ context.Context, in *availableModelsInput) (*response[wire.AvailableModels], error) {
	view := h.stateSnapshot()
	tenant := bulkhead.TenantID(in.Tenant)
	routing := providers.RoutingOf(view, tenant)
	routes := routing.WildcardModels()
	maps.Copy(routes, routing.Routes)

	access := modelAccessOf(view, tenant)
	resolver := pricing.NewResolver(view)
	now := time.Now()
	list := wire.AvailableModels{Currency: resolver.Currency(), Models: []wire.AvailableModel{}}
	for _, name := range slices.Sorted(maps.Keys(routes)) {
		if !access.allows(name) {
			continue
		}
		for _, target := range routes[name].Targets {
			model := describeTarget(name, target, routing)
			prices := resolver.Prices(resolver.FindProvider(tenant, target.Provider))
			setModelPrice(&model, prices.Standard(target.Model, now))
			list.Models = append(list.Models, model)
		}
	}
	return respond(list), nil
}

// describeTarget returns what a route and the catalog know about one target of the model name.
func describeTarget(name string, target manifest.Target, routing providers.Routing) wire.AvailableModel {
	var known providers.Model
	if provider, ok := routing.Providers[target.Provider].Spec.(*manifest.Provider); ok {
		known, _ = providers.FindModel(provider.Preset, target.Model)
	}
	return wire.AvailableModel{
		Model:         name,
		Provider:      target.Provider,
		UpstreamModel: target.Model,
		Type:          known.Type,
		Context:       cmp.Or(target.Context, known.Context),
		MaxOutput:     cmp.Or(target.MaxOutput, known.MaxOutput),
		Capabilities:  known.CapabilitiesAt(target),
		Note:          known.Note,
	}
}

// setModelPrice fills in the price fields of model. price is nil if the model has no price.
func setModelPrice(model *wire.AvailableModel, price *control.Price) {
	if price == nil {
		model.PriceSource = wire.PriceUnpriced
		if strings.HasSuffix(model.Model, "*") && strings.Contains(model.UpstreamModel, "*") {
			model.PriceSource = wire.PriceByModel
		}
		return
	}

	model.PriceSource, _, _ = strings.Cut(price.PriceBook, "#")
	if model.PriceSource != pricing.CatalogVersion() {
		model.Note = ""
	}
	model.UnitPrices = map[string]bulkhead.Money{}
	for class := range bulkhead.Class(bulkhead.NumClasses) {
		if class.Kind() == bulkhead.NonTokenUnits && price.Rates[class] > 0 {
			model.UnitPrices[class.Name()] = price.Rates[class]
		}
	}

	// A token price of 0 would make a model that is priced per second or per image look free.
	hasTokenPrices := price.Rates.MaxRate(bulkhead.PromptTokens) > 0 || price.Rates.MaxRate(bulkhead.GeneratedTokens) > 0
	if hasTokenPrices || len(model.UnitPrices) == 0 {
		model.Input = new(price.Rates[bulkhead.ClassInput].Times(pricing.TokensPerQuote))
		model.Output = new(price.Rates[bulkhead.ClassOutput].Times(pricing.TokensPerQuote))
		model.CacheRead = new(price.Rates[bulkhead.ClassCacheRead].Times(pricing.TokensPerQuote))
	}
}

// modelAccess holds, for each environment of a tenant, the model allowlists that apply to all of its keys.
type modelAccess [][][]string

// modelAccessOf returns the allowlists of a tenant's environments and of the policies that apply to them.
func modelAccessOf(view *state.View, tenant bulkhead.TenantID) modelAccess {
	if tenant == "" {
		return nil
	}
	policies := slices.Concat(view.ObjectsOf(manifest.KindPolicy, ""), view.ObjectsOf(manifest.KindPolicy, tenant))
	var access modelAccess
	for _, project := range view.ObjectsOf(manifest.KindProject, tenant) {
		for name, env := range project.Spec.(*manifest.Project).Environments {
			allowlists := [][]string{env.Models}
			for _, object := range policies {
				if policy := object.Spec.(*manifest.Policy); len(policy.Models) > 0 && policy.Applies(name, env.ClassFor(name)) {
					allowlists = append(allowlists, policy.Models)
				}
			}
			access = append(access, allowlists)
		}
	}
	return access
}

// allows reports whether any environment may use the model, or some model that matches it if it is a pattern. Without
// environments, nothing restricts the models.
func (a modelAccess) allows(model string) bool {
	overlaps := func(entry string) bool {
		return manifest.MatchesModel(entry, model) || manifest.MatchesModel(model, entry)
	}
	forbids := func(allowlist []string) bool { return len(allowlist) > 0 && !slices.ContainsFunc(allowlist, overlaps) }
	environmentAllows := func(allowlists [][]string) bool { return !slices.ContainsFunc(allowlists, forbids) }
	return len(a) == 0 || slices.ContainsFunc(a, environmentAllows)
}
