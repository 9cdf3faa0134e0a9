package pricing

import (
	"fmt"
	"math/big"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// TokensPerQuote is the number of tokens to which a quoted price refers.
const TokensPerQuote = 1_000_000

// maxModelsPerMessage is the number of models that a message names before it only counts the rest.
const maxModelsPerMessage = 5

// Quote converts the rate of a usage class to the decimal amount that price lists show: per million tokens, or per
// image, second or other unit.
func Quote(class bulkhead.Class, rate bulkhead.Money) string {
	if class.Kind() == bulkhead.NonTokenUnits {
		return rate.String()
	}
	return bulkhead.TotalOf(rate).MulRat(big.NewRat(TokensPerQuote, 1)).String()
}

// StatedClasses returns the usage classes that a description of rates must list: input, output, and those whose rate
// differs from the one that they would have by default.
func StatedClasses(rates *bulkhead.Rates) []bulkhead.Class {
	var classes []bulkhead.Class
	for class := range bulkhead.Class(bulkhead.NumClasses) {
		var defaultRate bulkhead.Money
		if fallback := class.PriceFallback(); fallback != class {
			defaultRate = rates[fallback]
		}
		if class == bulkhead.ClassInput || class == bulkhead.ClassOutput || rates[class] != defaultRate {
			classes = append(classes, class)
		}
	}
	return classes
}

// describePrice returns a valid entry of a price book as text, such as "input 1.25, output 10.00 (tier flex)".
func describePrice(price *manifest.Price) string {
	rates, _ := price.Rates() // Apply has validated the price.
	var amounts []string
	for _, class := range StatedClasses(&rates) {
		amounts = append(amounts, class.Name()+" "+Quote(class, rates[class]))
	}

	text := strings.Join(amounts, ", ")
	if conditions := price.Conditions(); conditions != "" {
		text += " (" + conditions + ")"
	}
	return text
}

// sourceName returns the name of the price book that a price comes from, without its version: NAME, TENANT/NAME,
// manifest.CatalogPriceBook or manifest.FreePriceBook.
func sourceName(price *control.Price) string {
	name, _, _ := strings.Cut(price.PriceBook, "@")
	return name
}

// describeSource names the source of a price for use in a sentence.
func describeSource(price *control.Price) string {
	switch name := sourceName(price); name {
	case manifest.CatalogPriceBook:
		return "the catalog"
	case manifest.FreePriceBook:
		return `the provider's "free: true"`
	default:
		return fmt.Sprintf("price book %q", name)
	}
}

// listModels joins model names for a message, such as "a, b, c, d, e and 7 more".
func listModels(models []string) string {
	if more := len(models) - maxModelsPerMessage; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(models[:maxModelsPerMessage], ", "), more)
	}
	return strings.Join(models, ", ")
}
