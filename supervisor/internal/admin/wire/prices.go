package wire

import "time"

// EffectivePricesQuery selects effective prices.
type EffectivePricesQuery struct {
	Tenant   string `query:"tenant" maxLength:"63" doc:"Only the providers that this tenant owns or can call."`
	Provider string `query:"provider" maxLength:"63" doc:"Only providers of this name."`
	Model    string `query:"model" maxLength:"256" doc:"Only this model of the provider, or a prefix followed by *."`
}

// EffectivePrices lists the prices that apply now or later, after price books and the catalog have been merged.
type EffectivePrices struct {
	Currency string           `json:"currency" doc:"The billing currency."`
	Prices   []EffectivePrice `json:"prices"`
}

// EffectivePrice is the price of a provider's model under certain conditions.
type EffectivePrice struct {
	Tenant   string            `json:"tenant,omitempty" doc:"Owner of the provider. Omitted for the platform."`
	Provider string            `json:"provider"`
	Model    string            `json:"model" doc:"The provider's name for the model, or * for all other models of a free provider."`
	Tier     string            `json:"tier,omitempty" doc:"Service tier. Omitted for the standard tier."`
	Above    int64             `json:"above,omitempty" doc:"The price applies to prompts with more tokens than this."`
	From     time.Time         `json:"from,omitzero" doc:"Start of the price's validity."`
	Until    time.Time         `json:"until,omitzero" doc:"End of the price's validity (exclusive)."`
	Amounts  map[string]string `json:"amounts" doc:"Decimal amounts by usage class, per million tokens or per other unit. Omitted classes have the defaults of a PriceBook."`
	Source   string            `json:"source" doc:"The price version that receipts name, such as default@3, catalog@2026-12-01 or free."`
}
