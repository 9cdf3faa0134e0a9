package cli

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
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

func (a *app) pricesImportCommand() *cobra.Command {
	var providers map[string]string
	var ignored, models []string
	c := &cobra.Command{
		Use: "litellm FILE", Short: "Convert LiteLLM's model_prices_and_context_window.json to a price book, without applying it",
		Long: "Convert LiteLLM's model_prices_and_context_window.json to a price book. Nothing is applied.\n\n" +
			"A model with an unknown field that might be a price is skipped and reported with its line number, so that it stays\n" +
			"unpriced. Use --ignore for such a field if you do not use the feature that it prices.",
		Args: exactArgs("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(providers) == 0 {
				return usageErrorf("%s: --provider is required", cmd.CommandPath())
			}
			raw, err := os.ReadFile(args[0])
			if err != nil {
				return fmt.Errorf("read price list: %w", err)
			}
			var list map[string]map[string]any
			if err := json.Unmarshal(raw, &list); err != nil {
				return fmt.Errorf("read %s: %w", args[0], err)
			}
			book, modelCounts := &manifest.PriceBook{Currency: "USD"}, map[string]int{}
			for _, key := range slices.Sorted(maps.Keys(list)) {
				from, _ := list[key]["litellm_provider"].(string)
				modelCounts[from]++
				name := strings.TrimPrefix(key, from+"/")
				wanted := len(models) == 0 || slices.ContainsFunc(models, func(m string) bool { return manifest.MatchesModel(m, name) })
				if providers[from] == "" || !wanted || !bulkhead.ValidUpstreamModel(name) {
					continue
				}
				prices, err := litellm.Prices(providers[from], name, list[key],
					func(field string) bool { return slices.Contains(ignored, field) })
				if unknown, ok := errors.AsType[*litellm.UnknownPriceError](err); ok {
					a.exitStatus = ExitFailure
					fmt.Fprintf(a.streams.Err, "%s:%d: skipped %s: %s\n",
						args[0], lineNumberOfModelField(raw, key, unknown.Field), output.Printable(name), output.Printable(err.Error()))
				} else if err != nil {
					return err
				}
				book.Prices = append(book.Prices, prices...)
			}
			for from := range providers {
				if modelCounts[from] == 0 {
					names := slices.SortedFunc(maps.Keys(modelCounts),
						func(a, b string) int { return cmp.Or(modelCounts[b]-modelCounts[a], strings.Compare(a, b)) })
					return fmt.Errorf("%s has no models of provider %s; its providers include %s", args[0],
						from, output.Printable(strings.Join(names[:min(len(names), 12)], ", ")))
				}
			}
			if book.Prices == nil {
				return fmt.Errorf("%s has no usable prices for the selected models", args[0])
			}
			return documents.Write(a.streams.Out,
				[]manifest.Object{{Ref: manifest.Ref{Kind: manifest.KindPriceBook, Name: manifest.DefaultPriceBook}, Spec: book}})
		},
	}
	c.Flags().StringToStringVar(&providers, "provider", nil,
		"maps a litellm_provider to a Provider name, such as openai=main; may be repeated (required)")
	c.Flags().StringSliceVar(&ignored, "ignore", nil, "price field to ignore because you do not use that feature; may be repeated")
	c.Flags().StringSliceVar(&models, "model", nil, "only this model, or a prefix such as gpt-5*; may be repeated")
	return newCommandGroup("import", "Create a price book from a published price list", c)
}

// lineNumberOfModelField returns the line number of a model's field in the JSON text raw. If the field does not occur after the
// model's name, it returns the line of that name.
func lineNumberOfModelField(raw []byte, model, field string) int {
	at := max(0, bytes.Index(raw, []byte(`"`+model+`"`)))
	at += max(0, bytes.Index(raw[at:], []byte(`"`+field+`"`)))
	return 1 + bytes.Count(raw[:at], []byte("\n"))
}
