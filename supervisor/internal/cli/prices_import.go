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
		Use: "litellm FILE", Short: "Print a price book out of LiteLLM's model_prices_and_context_window.json; nothing is applied",
		Long: "Print a price book out of LiteLLM's model_prices_and_context_window.json. Nothing is applied.\n\n" +
			"A model is left out, with its line in the file, if it has anything that could be money and is not understood: it then stays\n" +
			"unpriced. --ignore says that you do not use what such a field is for.",
		Args: exactArgs("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(providers) == 0 {
				return usagef("%s: --provider is missing", cmd.CommandPath())
			}
			raw, err := os.ReadFile(args[0])
			if err != nil {
				return fmt.Errorf("read price list: %w", err)
			}
			var list map[string]map[string]any
			if err := json.Unmarshal(raw, &list); err != nil {
				return fmt.Errorf("read %s: %w", args[0], err)
			}
			book, there := &manifest.PriceBook{Currency: "USD"}, map[string]int{}
			for _, key := range slices.Sorted(maps.Keys(list)) {
				from, _ := list[key]["litellm_provider"].(string)
				there[from]++
				name := strings.TrimPrefix(key, from+"/")
				wanted := len(models) == 0 || slices.ContainsFunc(models, func(m string) bool { return manifest.MatchesModel(m, name) })
				if providers[from] == "" || !wanted || !bulkhead.ValidUpstreamModel(name) {
					continue
				}
				prices, err := litellm.Prices(providers[from], name, list[key], func(field string) bool { return slices.Contains(ignored, field) })
				if unknown := (*litellm.UnknownPriceError)(nil); errors.As(err, &unknown) {
					a.status = ExitFailure
					fmt.Fprintf(a.streams.Err, "%s:%d: %s is left out: %s\n", args[0], lineOf(raw, key, unknown.Field), output.Printable(name), output.Printable(err.Error()))
				} else if err != nil {
					return err
				}
				book.Prices = append(book.Prices, prices...)
			}
			for from := range providers {
				if there[from] == 0 {
					names := slices.SortedFunc(maps.Keys(there), func(a, b string) int { return cmp.Or(there[b]-there[a], strings.Compare(a, b)) })
					return fmt.Errorf("nothing in %s is of %s; it has: %s", args[0], from, output.Printable(strings.Join(names[:min(len(names), 12)], ", ")))
				}
			}
			if book.Prices == nil {
				return fmt.Errorf("%s has no price that is wanted and understood", args[0])
			}
			return documents.Write(a.streams.Out, []manifest.Object{{Ref: manifest.Ref{Kind: manifest.KindPriceBook, Name: manifest.DefaultPriceBook}, Spec: book}})
		},
	}
	c.Flags().StringToStringVar(&providers, "provider", nil, "litellm_provider in the list, and the name of the provider here, such as openai=main; may be repeated (required)")
	c.Flags().StringSliceVar(&ignored, "ignore", nil, "field with a price for something that you do not use; may be repeated")
	c.Flags().StringSliceVar(&models, "model", nil, "only this model, or gpt-5* for all that begin so; may be repeated")
	return group("import", "Make a price book out of a list that others publish", c)
}

// lineOf returns the line of a field of a model in a file of JSON; that of the model if the field is not behind it.
func lineOf(raw []byte, model, field string) int {
	at := max(0, bytes.Index(raw, []byte(`"`+model+`"`)))
	at += max(0, bytes.Index(raw[at:], []byte(`"`+field+`"`)))
	return 1 + bytes.Count(raw[:at], []byte("\n"))
}
