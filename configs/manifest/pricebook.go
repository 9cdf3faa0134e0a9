package manifest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
)

const maxPrices = 100_000

// DefaultPriceBook is the name of the price books that are in force.
const DefaultPriceBook = "default"

// PriceBook prices provider models. The books named "default" are in force: that of the platform,
// and that of a tenant, which prices the tenant's own providers and counts before the other.
type PriceBook struct {
	Currency string  `json:"currency" doc:"ISO 4217 code."`
	Prices   []Price `json:"prices" doc:"One for each model of each provider; several with different terms."`

	Markups []Markup     `json:"markups,omitempty" doc:"What statements add to the cost of usage. Only in the platform's book."`
	Shared  []SharedCost `json:"shared,omitempty" doc:"Costs of the platform's own that tenants share; see bulkhead prices shared. Only in the platform's book."`
}

// Markup is an amount that a tenant's statement has beside the usage of a month.
type Markup struct {
	Name    string         `json:"name" doc:"What statements call it, such as platform-fee."`
	Tier    string         `json:"tier,omitempty" doc:"Only for tenants of this tier: standard or dedicated."`
	Tenants []string       `json:"tenants,omitempty" doc:"Only for these tenants."`
	Percent bulkhead.Money `json:"percent,omitempty" doc:"Decimal: so many hundredths of what each cost centre used, rounded to a hundredth of the currency's unit, halves up."`
	Monthly bulkhead.Money `json:"monthly,omitempty" doc:"Decimal: a flat amount for each month with usage."`
}

// SharedCost is an amount that tenants share by what they used.
type SharedCost struct {
	Name    string         `json:"name" doc:"Such as gpu-servers."`
	Monthly bulkhead.Money `json:"monthly" doc:"Decimal, for a month."`
	By      string         `json:"by" doc:"What counts: held_ms, the time for which slices were held; requests; input_tokens or output_tokens."`
}

// Price is the price of Per tokens of each class, in decimals, and of one of each unit. A
// missing class of tokens falls back to another, see bulkhead.Class.Like. From, Until, Above and
// Tier say for which requests it holds; see PriceBook.terms.
type Price struct {
	Provider   string  `json:"provider" doc:"Name of a provider."`
	Model      string  `json:"model" doc:"The provider's model."`
	Per        int64   `json:"per" doc:"Tokens that the prices are for, such as 1000000."`
	Input      string  `json:"input" doc:"Decimal, for per tokens."`
	Output     string  `json:"output" doc:"Decimal, for per tokens."`
	CacheRead  *string `json:"cache_read,omitempty" doc:"Default: input. Decimal, for per tokens."`
	CacheWrite *string `json:"cache_write,omitempty" doc:"Default: input. Decimal, for per tokens."`
	Reasoning  *string `json:"reasoning,omitempty" doc:"Default: output. Decimal, for per tokens."`

	CacheWriteHour *string `json:"cache_write_hour,omitempty" doc:"Prompt tokens cached for an hour. Default: cache_write. Decimal, for per tokens."`
	AudioInput     *string `json:"audio_input,omitempty" doc:"Prompt tokens of sound. Default: input. Decimal, for per tokens."`
	ImageInput     *string `json:"image_input,omitempty" doc:"Prompt tokens of pictures. Default: input. Decimal, for per tokens."`
	AudioOutput    *string `json:"audio_output,omitempty" doc:"Generated tokens of sound. Default: output. Decimal, for per tokens."`
	ImageOutput    *string `json:"image_output,omitempty" doc:"Generated tokens of pictures. Default: output. Decimal, for per tokens."`
	Images         *string `json:"images,omitempty" doc:"Decimal, for one generated picture."`
	AudioSeconds   *string `json:"audio_seconds,omitempty" doc:"Decimal, for one second of sound."`
	Characters     *string `json:"characters,omitempty" doc:"Decimal, for one character that is spoken."`
	SearchUnits    *string `json:"search_units,omitempty" doc:"Decimal, for one search unit of reranking."`
	WebSearches    *string `json:"web_searches,omitempty" doc:"Decimal, for one search in the web that the provider runs."`

	From  string `json:"from,omitempty" doc:"Day such as 2026-03-01, or time such as 2026-03-01T12:00:00Z, from which the price holds, in UTC. Requests that began before have another."`
	Until string `json:"until,omitempty" doc:"As from: the price holds no longer then."`
	Above int64  `json:"above,omitempty" doc:"The price is that of the whole request if its prompt has more tokens than this, cached ones included."`
	Tier  string `json:"tier,omitempty" doc:"The price if the provider says that it served the request in this service tier: batch, fast, flex, priority, scale, or us (Anthropic's inference_geo). One without prices costs as usual."`
}

// Summary implements Spec.
func (b *PriceBook) Summary() string {
	return b.Currency + ", " + strconv.Itoa(len(b.Prices)) + " prices"
}

func (b *PriceBook) check(c *object) {
	if len(b.Currency) != 3 || strings.Trim(b.Currency, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") != "" {
		c.add("spec.currency", fmt.Sprintf("%.40q is no ISO 4217 code such as USD", b.Currency))
	}
	if len(b.Prices) > maxPrices {
		c.add("spec.prices", fmt.Sprintf("more than %d prices", maxPrices))
		return
	}
	for i, p := range b.Prices {
		field := fmt.Sprintf("spec.prices[%d]", i)
		c.name(field+".provider", p.Provider, bulkhead.ValidName, "want the name of a provider")
		c.name(field+".model", p.Model, bulkhead.ValidUpstreamModel, "want the provider's model name")
		if _, bad := p.rates(); bad != nil {
			for _, e := range bad {
				c.add(field+"."+e.class, e.reason)
			}
		}
	}
	b.terms(c)
	if c.ref.Tenant != "" && len(b.Markups)+len(b.Shared) > 0 {
		c.add("spec", "only the platform's book has markups and shared costs")
	}
	for i, m := range b.Markups {
		field := fmt.Sprintf("spec.markups[%d]", i)
		c.name(field+".name", m.Name, bulkhead.ValidName, "want letters, digits and hyphens")
		if m.Tier != "" && m.Tier != "standard" && m.Tier != "dedicated" {
			c.add(field+".tier", "want standard or dedicated")
		}
		if m.Percent < 0 || m.Monthly < 0 || (m.Percent == 0) == (m.Monthly == 0) {
			c.add(field, "want either percent or monthly, above 0")
		}
	}
	for i, s := range b.Shared {
		field := fmt.Sprintf("spec.shared[%d]", i)
		c.name(field+".name", s.Name, bulkhead.ValidName, "want letters, digits and hyphens")
		if s.Monthly <= 0 {
			c.add(field+".monthly", "want an amount above 0")
		}
		if !slices.Contains([]string{"held_ms", "requests", "input_tokens", "output_tokens"}, s.By) {
			c.add(field+".by", "want held_ms, requests, input_tokens or output_tokens")
		}
	}
}

func (b *PriceBook) refer(c *set, from Ref) {
	if from.Tenant != "" && c.currency != "" && b.Currency != c.currency {
		c.add(from, "spec.currency", "want "+c.currency+", as in the platform's book")
	}
	for i, p := range b.Prices {
		own := c.seen[Ref{Kind: KindProvider, Tenant: from.Tenant, Name: p.Provider}] || c.seen[Ref{Kind: KindModel, Tenant: from.Tenant, Name: p.Provider}]
		if from.Tenant != "" && !own && c.providers[p.Provider] { // one that is gone may have prices: see Hints
			c.add(from, fmt.Sprintf("spec.prices[%d].provider", i), fmt.Sprintf("provider %q is not the tenant's own", p.Provider))
		}
	}
}
