package cli

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/litellm"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

// importedPriceBookName is not the default price book's name, so that applying an import removes no other price.
const importedPriceBookName = "litellm"

func (a *app) pricesImportCommand() *cobra.Command {
	var selection priceListSelection
	c := &cobra.Command{
		Use: "litellm FILE", Short: "Convert LiteLLM's model_prices_and_context_window.json to a price book, without applying it",
		Long: "Convert LiteLLM's model_prices_and_context_window.json to a price book named litellm. Nothing is applied.\n\n" +
			"A surcharge that a price book cannot express is skipped with a warning, and the model keeps its other prices.\n" +
			"A model without a supported input and output price is skipped with a warning, so that it does not count as free.",
		Args: exactArgs("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := requireFlags(cmd, "provider"); err != nil {
				return err
			}
			list, err := readPriceList(args[0])
			if err != nil {
				return err
			}
			if err := list.checkProviders(selection.providers); err != nil {
				return err
			}

			prices, warnings := list.convert(selection)
			for _, warning := range warnings {
				fmt.Fprintln(a.streams.Err, output.Printable(warning))
			}
			if len(prices) == 0 {
				return fmt.Errorf("%s has no usable prices for the selected models", list.path)
			}
			return documents.Write(a.streams.Out, []manifest.Object{{
				Ref:  manifest.Ref{Kind: manifest.KindPriceBook, Name: importedPriceBookName},
				Spec: &manifest.PriceBook{Currency: "USD", Prices: prices},
			}})
		},
	}
	c.Flags().StringToStringVar(&selection.providers, "provider", nil,
		"map a litellm_provider to a Provider name, such as openai=main; may be repeated (required)")
	c.Flags().StringSliceVar(&selection.models, "model", nil, "import only this model, or a prefix such as gpt-5*; may be repeated")
	return newCommandGroup("import", "Create a price book from a published price list", c)
}

// priceListSelection says which entries of a price list to import.
type priceListSelection struct {
	providers map[string]string // Provider names by litellm_provider
	models    []string          // names or patterns; empty selects all
}

// priceList is LiteLLM's published list of models.
type priceList struct {
	path    string
	text    []byte
	entries map[string]map[string]any // by model name, which may have the prefix "litellm_provider/"
}

func readPriceList(path string) (*priceList, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read price list: %w", err)
	}
	list := &priceList{path: path, text: text}
	if err := json.Unmarshal(text, &list.entries); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return list, nil
}

// providerOf returns the litellm_provider of an entry.
func (l *priceList) providerOf(key string) string {
	name, _ := l.entries[key]["litellm_provider"].(string)
	return name
}

// checkProviders returns an error if the list has no model for one of the keys of providers.
func (l *priceList) checkProviders(providers map[string]string) error {
	const maxSuggestions = 12
	modelCounts := map[string]int{}
	for key := range l.entries {
		modelCounts[l.providerOf(key)]++
	}

	for _, wanted := range slices.Sorted(maps.Keys(providers)) {
		if modelCounts[wanted] > 0 {
			continue
		}
		largestFirst := func(a, b string) int { return cmp.Or(modelCounts[b]-modelCounts[a], strings.Compare(a, b)) }
		names := slices.SortedFunc(maps.Keys(modelCounts), largestFirst)
		return fmt.Errorf("%s has no models of provider %s; its providers include %s",
			l.path, wanted, output.Printable(strings.Join(names[:min(len(names), maxSuggestions)], ", ")))
	}
	return nil
}

// convert returns the prices of the selected models, and a warning for each skipped model and each skipped field.
func (l *priceList) convert(selection priceListSelection) (prices []manifest.Price, warnings []string) {
	keysBySkippedField := map[string][]string{}
	priced := map[[2]string]bool{} // by provider and model
	for _, key := range slices.Sorted(maps.Keys(l.entries)) {
		provider := selection.providers[l.providerOf(key)]
		model := strings.TrimPrefix(key, l.providerOf(key)+"/")
		matches := func(pattern string) bool { return manifest.MatchesModel(pattern, model) }
		isSelected := len(selection.models) == 0 || slices.ContainsFunc(selection.models, matches)

		// The list has some models twice, with and without the prefix.
		if provider == "" || !isSelected || !bulkhead.ValidUpstreamModel(model) || priced[[2]string{provider, model}] {
			continue
		}
		converted, skipped, err := litellm.Prices(provider, model, l.entries[key])
		if err != nil {
			warnings = append(warnings, fmt.Sprintf("%s: warning: skipped the model %s: %s", l.position(key, ""), model, err))
			continue
		}
		prices = append(prices, converted...)
		priced[[2]string{provider, model}] = len(converted) > 0
		for _, field := range skipped {
			keysBySkippedField[field] = append(keysBySkippedField[field], key)
		}
	}

	for _, field := range slices.Sorted(maps.Keys(keysBySkippedField)) {
		keys := keysBySkippedField[field]
		models := keys[0]
		if len(keys) > 1 {
			models += fmt.Sprintf(" and %d more", len(keys)-1)
		}
		warnings = append(warnings, fmt.Sprintf("%s: warning: skipped the surcharge %s of %s; it will not be billed",
			l.position(keys[0], field), field, models))
	}
	return prices, warnings
}

// position returns "FILE:LINE" for a field of an entry, or for the entry itself if the field is not found.
func (l *priceList) position(key, field string) string {
	at := max(0, bytes.Index(l.text, []byte(`"`+key+`"`)))
	if field != "" {
		name, _, _ := strings.Cut(field, ".")
		at += max(0, bytes.Index(l.text[at:], []byte(`"`+name+`"`)))
	}
	return fmt.Sprintf("%s:%d", l.path, 1+bytes.Count(l.text[:at], []byte("\n")))
}
