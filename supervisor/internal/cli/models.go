package cli

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) modelsCommand() *cobra.Command {
	var tenant, provider string
	c := &cobra.Command{
		Use: "models", Short: "List the models that clients can call, with context windows and prices", Args: noArgsOrList,
		Long: "List the models that clients can call, with context windows and prices.\n\n" +
			"Prices are per million tokens, for short prompts in the standard service tier. A route with several targets has\n" +
			"one row for each. With --tenant, the list has the models that at least one environment of the tenant may use.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			list, err := api.ListAvailableModels(cmd.Context(), tenant)
			if err != nil {
				return err
			}
			if provider != "" {
				list.Models = slices.DeleteFunc(list.Models, func(m wire.AvailableModel) bool { return m.Provider != provider })
			}
			return a.printModels(list)
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "tenant name (default: the models that the platform offers to all tenants)")
	c.Flags().StringVar(&provider, "provider", "", "list only the models of this provider")
	return c
}

func (a *app) printModels(list wire.AvailableModels) error {
	t := output.NewTable("model", "provider", "upstream_model", "type", "context", "max_output", "capabilities",
		"input", "output", "cache_read", "unit_prices", "currency", "price_source", "note")
	isShort := a.isTableOutput() && !a.showAllColumns
	for _, m := range list.Models {
		capabilities := strings.Join(m.Capabilities, ",")
		if isShort && m.Type != providers.TypeChat {
			capabilities = cmp.Or(capabilities, m.Type)
		}
		t.Add(m.Model, m.Provider, m.UpstreamModel, m.Type, formatTokenLimit(m.Context), formatTokenLimit(m.MaxOutput), capabilities,
			formatOptionalPrice(m.Input), formatOptionalPrice(m.Output), formatOptionalPrice(m.CacheRead), formatUnitPrices(m.UnitPrices),
			list.Currency, m.PriceSource, m.Note)
	}
	if isShort {
		t = t.Select("model", "provider", "context", "capabilities", "input", "output", "price_source")
	}

	if err := a.print(t, list); err != nil {
		return err
	}
	if a.isTableOutput() && len(list.Models) > 0 {
		fmt.Fprintf(a.streams.Err, "Prices are in %s per million tokens.\n", output.Printable(list.Currency))
	}
	return nil
}

// formatTokenLimit formats a number of tokens, and returns "" for 0, which means unknown.
func formatTokenLimit(tokens int64) string {
	if tokens == 0 {
		return ""
	}
	return strconv.FormatInt(tokens, 10)
}

func formatOptionalPrice(price *bulkhead.Money) string {
	if price == nil {
		return ""
	}
	return price.String()
}

// formatUnitPrices formats prices by usage class, as in "audio_seconds=0.0001".
func formatUnitPrices(prices map[string]bulkhead.Money) string {
	var pairs []string
	for _, class := range slices.Sorted(maps.Keys(prices)) {
		pairs = append(pairs, class+"="+prices[class].String())
	}
	return strings.Join(pairs, ",")
}
