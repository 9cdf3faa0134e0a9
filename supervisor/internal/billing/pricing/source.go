package pricing

import (
	"strconv"
	"sync"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// CatalogCurrency is the currency of the catalog's prices.
const CatalogCurrency = manifest.DefaultCurrency

// CatalogVersion returns the name by which receipts refer to the catalog of this build, such as catalog@2026-12-01.
func CatalogVersion() string { return manifest.CatalogPriceBook + "@" + providers.CatalogDate() }

// Catalog returns the catalog's prices as a price book in which the provider of each price is the name of a preset.
// Receipts refer to its entries by position, as they do for other price books.
func Catalog() *manifest.PriceBook {
	book := &manifest.PriceBook{Currency: CatalogCurrency}
	for _, preset := range providers.Presets() {
		for _, model := range providers.KnownModels(preset.Name) {
			for _, price := range model.Prices {
				price.Provider = preset.Name
				book.Prices = append(book.Prices, price)
			}
		}
	}
	return book
}

// catalogSource returns the catalog, which it indexes on first use.
var catalogSource = sync.OnceValue(func() *source { return newSource(CatalogVersion(), Catalog()) })

// source is one version of a price book, indexed by provider. It is immutable.
type source struct {
	version   string
	book      *manifest.PriceBook
	positions map[string][]int // indexes into book.Prices, by provider name
}

func newSource(version string, book *manifest.PriceBook) *source {
	s := &source{version: version, book: book, positions: map[string][]int{}}
	for i := range book.Prices {
		provider := book.Prices[i].Provider
		s.positions[provider] = append(s.positions[provider], i)
	}
	return s
}

// table returns the prices that s has for a provider.
func (s *source) table(provider string) Table {
	entriesPerModel := map[string]int{}
	for _, i := range s.positions[provider] {
		entriesPerModel[s.book.Prices[i].Model]++
	}

	table := Table{}
	for _, i := range s.positions[provider] {
		price, err := control.NewPrice(&s.book.Prices[i])
		if err != nil {
			continue // This cannot happen, because apply rejects invalid prices and a test validates the catalog.
		}
		price.PriceBook = s.version
		if entriesPerModel[price.Model] > 1 {
			// With the entry's position, a receipt identifies the exact price.
			price.PriceBook += "#" + strconv.Itoa(i+1)
		}
		table[price.Model] = append(table[price.Model], price)
	}
	return table
}
