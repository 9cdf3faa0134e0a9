package manifest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
)

const maxPricesPerPriceBook = 100_000

// DefaultPriceBook is the name of the price book that overrides the other price books of its owner. The platform's
// also determines the billing currency and holds the markups and shared costs.
const DefaultPriceBook = "default"

// The names by which receipts refer to prices that come from no price book. No price book can have them.
const (
	CatalogPriceBook = "catalog" // the list prices of a provider's preset
	FreePriceBook    = "free"    // the price of 0 of a provider that is declared free
)

// DefaultCurrency is the billing currency while the platform has no price book.
const DefaultCurrency = "USD"

// PriceBook lists the prices of provider models. A tenant's price books cover only the tenant's own providers.
type PriceBook struct {
	Currency string  `json:"currency" doc:"ISO 4217 currency code. The platform's price book default determines the billing currency, and prices in another currency do not apply."`
	Prices   []Price `json:"prices" doc:"One entry for each provider model, or several with different conditions."`

	Markups []Markup     `json:"markups,omitempty" doc:"Charges that statements add to the cost of usage. Allowed only in the platform's price book default."`
	Shared  []SharedCost `json:"shared,omitempty" doc:"Platform costs that are divided among the tenants; see bulkhead prices shared. Allowed only in the platform's price book default."`
}

// Markup is a charge that a monthly statement adds to the cost of a tenant's usage.
type Markup struct {
	Name    string         `json:"name" doc:"Name shown on statements, such as platform-fee."`
	Tier    string         `json:"tier,omitempty" doc:"Limits the markup to tenants of this tier: standard or dedicated."`
	Tenants []string       `json:"tenants,omitempty" doc:"Limits the markup to these tenants."`
	Percent bulkhead.Money `json:"percent,omitempty" doc:"Decimal percentage of each cost center's usage cost. The result is rounded half up to two decimal places."`
	Monthly bulkhead.Money `json:"monthly,omitempty" doc:"Flat decimal amount for each month with usage."`
}

// SharedCost is a monthly platform cost that is divided among tenants in proportion to their usage.
type SharedCost struct {
	Name    string         `json:"name" doc:"Name shown on statements, such as gpu-servers."`
	Monthly bulkhead.Money `json:"monthly" doc:"Decimal amount per month."`
	By      string         `json:"by" doc:"Measure by which the cost is divided: held_ms (the time for which slices were held), requests, input_tokens or output_tokens."`
}

// Price holds the decimal prices of one model. Token classes are priced per Per tokens, and other
// units are priced individually. An omitted token class gets the price of its fallback class (see
// bulkhead.Class.PriceFallback). From, Until, Above and Tier select the requests to which the price
// applies.
type Price struct {
	Provider   string  `json:"provider" doc:"Name of a provider."`
	Model      string  `json:"model" doc:"The provider's name for the model."`
	Per        int64   `json:"per" doc:"Number of tokens that the token prices refer to, such as 1000000."`
	Input      string  `json:"input" doc:"A decimal amount for the number of tokens in per."`
	Output     string  `json:"output" doc:"A decimal amount for the number of tokens in per."`
	CacheRead  *string `json:"cache_read,omitempty" doc:"Default: input. A decimal amount for the number of tokens in per."`
	CacheWrite *string `json:"cache_write,omitempty" doc:"Default: input. A decimal amount for the number of tokens in per."`
	Reasoning  *string `json:"reasoning,omitempty" doc:"Default: output. A decimal amount for the number of tokens in per."`

	CacheWriteHour *string `json:"cache_write_hour,omitempty" doc:"Prompt tokens cached for an hour. Default: cache_write. A decimal amount for the number of tokens in per."`
	AudioInput     *string `json:"audio_input,omitempty" doc:"Prompt tokens of audio. Default: input. A decimal amount for the number of tokens in per."`
	ImageInput     *string `json:"image_input,omitempty" doc:"Prompt tokens of images. Default: input. A decimal amount for the number of tokens in per."`
	AudioOutput    *string `json:"audio_output,omitempty" doc:"Generated tokens of audio. Default: output. A decimal amount for the number of tokens in per."`
	ImageOutput    *string `json:"image_output,omitempty" doc:"Generated tokens of images. Default: output. A decimal amount for the number of tokens in per."`
	Images         *string `json:"images,omitempty" doc:"Decimal amount per generated image."`
	AudioSeconds   *string `json:"audio_seconds,omitempty" doc:"Decimal amount per second of audio."`
	Characters     *string `json:"characters,omitempty" doc:"Decimal amount per character of synthesized speech."`
	SearchUnits    *string `json:"search_units,omitempty" doc:"Decimal amount per search unit of reranking."`
	WebSearches    *string `json:"web_searches,omitempty" doc:"Decimal amount per web search that the provider runs."`

	From  string `json:"from,omitempty" doc:"Start of the price's validity in UTC: a date such as 2026-03-01 or a time such as 2026-03-01T12:00:00Z. The start time of a request determines its price."`
	Until string `json:"until,omitempty" doc:"End of the price's validity (exclusive), in the same format as from."`
	Above int64  `json:"above,omitempty" doc:"The price applies to the whole request if its prompt has more than this number of tokens, including cached tokens."`
	Tier  string `json:"tier,omitempty" doc:"The price applies if the provider reports this service tier: batch, fast, flex, priority, scale, or us (Anthropic's inference_geo). A tier without prices is billed at the standard price."`
}

// Summary describes the object in a few words for listings. It implements Spec.
func (b *PriceBook) Summary() string {
	return b.Currency + ", " + strconv.Itoa(len(b.Prices)) + " prices"
}

// PriceBooksByPrecedence returns the price books among objects, sorted so that the one named default comes first and
// the others follow by name.
func PriceBooksByPrecedence(objects []Object) []Object {
	var defaults, others []Object
	for _, object := range objects {
		if _, ok := object.Spec.(*PriceBook); !ok {
			continue
		}
		if object.Name == DefaultPriceBook {
			defaults = append(defaults, object)
		} else {
			others = append(others, object)
		}
	}
	Sort(others)
	return append(defaults, others...)
}

// BillingCurrency returns the currency of all charges and budgets: that of the first platform price book among objects
// in order of precedence, or DefaultCurrency if there is none. A tenant's price book has no influence on it, because
// the tenant could otherwise switch off the catalog's prices for the platform's providers.
func BillingCurrency(objects []Object) string {
	for _, object := range PriceBooksByPrecedence(objects) {
		if object.Tenant == "" {
			return object.Spec.(*PriceBook).Currency
		}
	}
	return DefaultCurrency
}

func (b *PriceBook) check(c *objectChecker) {
	if c.ref.Name == CatalogPriceBook || c.ref.Name == FreePriceBook {
		c.addProblem("metadata.name", fmt.Sprintf("%q is reserved for built-in prices; use another name", c.ref.Name))
	}
	if len(b.Currency) != 3 || strings.Trim(b.Currency, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") != "" {
		c.addProblem("spec.currency", fmt.Sprintf("%.40q is not an ISO 4217 code such as USD", b.Currency))
	}
	if len(b.Prices) > maxPricesPerPriceBook {
		c.addProblem("spec.prices", fmt.Sprintf("more than %d prices", maxPricesPerPriceBook))
		return
	}
	for i, p := range b.Prices {
		field := fmt.Sprintf("spec.prices[%d]", i)
		c.checkName(field+".provider", p.Provider, bulkhead.ValidName, "use the name of a provider")
		c.checkName(field+".model", p.Model, bulkhead.ValidUpstreamModel, "use the provider's model name")
		_, bad := p.parseRates()
		for _, e := range bad {
			c.addProblem(field+"."+e.usageClassName, e.reason)
		}
	}
	b.checkPriceOverlapsAndGaps(c)
	b.checkSurcharges(c)
}

// checkSurcharges validates the charges that monthly statements add to the cost of usage: markups, and
// platform costs that are divided among tenants.
func (b *PriceBook) checkSurcharges(c *objectChecker) {
	isPlatformDefault := c.ref.Tenant == "" && c.ref.Name == DefaultPriceBook
	if !isPlatformDefault && len(b.Markups)+len(b.Shared) > 0 {
		c.addProblem("spec", `only the platform's price book "default" can have markups and shared costs`)
	}
	for i, m := range b.Markups {
		field := fmt.Sprintf("spec.markups[%d]", i)
		c.checkName(field+".name", m.Name, bulkhead.ValidName, "use letters, digits and hyphens")
		if m.Tier != "" && m.Tier != "standard" && m.Tier != "dedicated" {
			c.addProblem(field+".tier", "must be standard or dedicated")
		}
		if m.Percent < 0 || m.Monthly < 0 || (m.Percent == 0) == (m.Monthly == 0) {
			c.addProblem(field, "must have either percent or monthly, greater than 0")
		}
	}
	for i, s := range b.Shared {
		field := fmt.Sprintf("spec.shared[%d]", i)
		c.checkName(field+".name", s.Name, bulkhead.ValidName, "use letters, digits and hyphens")
		if s.Monthly <= 0 {
			c.addProblem(field+".monthly", "must be greater than 0")
		}
		if !slices.Contains([]string{"held_ms", "requests", "input_tokens", "output_tokens"}, s.By) {
			c.addProblem(field+".by", "must be held_ms, requests, input_tokens or output_tokens")
		}
	}
}

func (b *PriceBook) checkReferences(c *referenceChecker, from Ref) {
	b.checkConflicts(c, from)
	if from.Tenant == "" {
		return
	}
	if b.Currency != c.currency {
		c.addProblem(from, "spec.currency", "must be "+c.currency+`, the billing currency, which the platform's price book "default" sets`)
	}
	for i, p := range b.Prices {
		ownProvider := c.knownRefs[Ref{Kind: KindProvider, Tenant: from.Tenant, Name: p.Provider}]
		ownModel := c.knownRefs[Ref{Kind: KindModel, Tenant: from.Tenant, Name: p.Provider}]
		// Prices of a provider that does not exist are allowed; Warnings reports them.
		if !ownProvider && !ownModel && c.providerNames[p.Provider] {
			c.addProblem(from, fmt.Sprintf("spec.prices[%d].provider", i), fmt.Sprintf("provider %q is not the tenant's own", p.Provider))
		}
	}
}

// checkConflicts reports the models that another price book of the same owner prices too. The price book named default
// is exempt, because its purpose is to override the others.
func (b *PriceBook) checkConflicts(c *referenceChecker, from Ref) {
	if from.Name == DefaultPriceBook {
		return
	}
	for i, p := range b.Prices {
		books := c.priceBooksByModel[ownedModel{from.Tenant, p.Provider, p.Model}]
		if other := slices.IndexFunc(books, func(name string) bool { return name != from.Name }); other >= 0 {
			c.addProblem(from, fmt.Sprintf("spec.prices[%d]", i), fmt.Sprintf(
				`%s/%s is also priced by price book %q; remove one of the prices, or override it in the price book "default"`,
				p.Provider, p.Model, books[other]))
		}
	}
}

// ownedModel identifies a model in the price books of a tenant, or of the platform if owner is empty.
type ownedModel struct {
	owner           bulkhead.TenantID
	provider, model string
}

// indexPricedModels returns, for each model, the sorted names of the price books that price it, except for default.
func indexPricedModels(objects []Object) map[ownedModel][]string {
	books := map[ownedModel][]string{}
	for _, object := range PriceBooksByPrecedence(objects) {
		if object.Name == DefaultPriceBook {
			continue
		}
		for _, p := range object.Spec.(*PriceBook).Prices {
			model := ownedModel{object.Tenant, p.Provider, p.Model}
			books[model] = append(books[model], object.Name)
		}
	}
	return books
}
