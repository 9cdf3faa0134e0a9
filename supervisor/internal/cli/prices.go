package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/pricing"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

var errNoPriceBook = errors.New("was not found")

func (a *app) pricesCommand() *cobra.Command {
	return newCommandGroup("prices", "Show and set the prices of models",
		a.pricesListCommand(), a.pricesSetCommand(), a.pricesUnsetCommand(),
		a.pricesHistoryCommand(), a.pricesShowCommand(), a.pricesDiffCommand(),
		a.pricesPreviewCommand(), a.pricesSharedCostCommand(), a.pricesImportCommand())
}

func (a *app) pricesListCommand() *cobra.Command {
	var query wire.EffectivePricesQuery
	c := &cobra.Command{
		Use: "list [PROVIDER[/MODEL]]", Short: "List the effective prices and their sources", Args: optionalArg("PROVIDER[/MODEL]"),
		Long: "List the effective prices and their sources: a price book, the catalog, or a provider that is declared free.\n\n" +
			"Token prices are per million tokens. MODEL may end in * to select a prefix. Models without a price are not listed;\n" +
			"bulkhead models shows them.",
		RunE: func(cmd *cobra.Command, args []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			query.Provider, query.Model, _ = strings.Cut(strings.Join(args, ""), "/")
			list, err := api.ListEffectivePrices(cmd.Context(), query)
			if err != nil {
				return err
			}

			t := output.NewTable("tenant", "provider", "model", "conditions",
				"input", "cache_read", "output", "currency", "source", "other")
			for _, p := range list.Prices {
				cacheRead := cmp.Or(p.Amounts["cache_read"], p.Amounts["input"])
				t.Add(p.Tenant, p.Provider, p.Model, formatPriceConditions(&p), p.Amounts["input"], cacheRead, p.Amounts["output"],
					list.Currency, p.Source, formatOtherAmounts(p.Amounts))
			}
			return a.print(t, list)
		},
	}
	c.Flags().StringVar(&query.Tenant, "tenant", "", "only the providers that this tenant owns or can call")
	return c
}

// formatPriceConditions describes the requests to which a price applies, such as "tier flex, until 2027-02-01".
func formatPriceConditions(p *wire.EffectivePrice) string {
	format := func(t time.Time) string {
		if t.IsZero() {
			return ""
		}
		return strings.TrimSuffix(t.UTC().Format(time.RFC3339), "T00:00:00Z")
	}
	conditions := manifest.Price{Tier: p.Tier, Above: p.Above, From: format(p.From), Until: format(p.Until)}
	return conditions.Conditions()
}

// formatOtherAmounts lists the amounts that have no column of their own, such as "cache_write=3.75 web_searches=0.01".
func formatOtherAmounts(amounts map[string]string) string {
	var pairs []string
	for _, class := range slices.Sorted(maps.Keys(amounts)) {
		if class != "input" && class != "cache_read" && class != "output" {
			pairs = append(pairs, class+"="+amounts[class])
		}
	}
	return strings.Join(pairs, " ")
}

func (a *app) pricesHistoryCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "history", Short: "List the current and former versions of the price books", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := a.newClient()
			if err != nil {
				return err
			}
			books, err := api.ListPrices(cmd.Context(), wire.PricesQuery{Tenant: tenant})
			if err != nil {
				return err
			}

			t := output.NewTable("version", "prices", "currency", "from", "until")
			for _, b := range books {
				until := "current"
				if b.Until != 0 {
					until = time.UnixMilli(b.Until).UTC().Format(time.RFC3339)
				}
				t.Add(b.Version, strconv.Itoa(b.Count), b.Currency, time.UnixMilli(b.From).UTC().Format(time.RFC3339), until)
			}
			return a.print(t, books)
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "only this tenant's price books")
	return c
}

func (a *app) pricesShowCommand() *cobra.Command {
	return &cobra.Command{
		Use: "show [VERSION]", Short: "Print a version of a price book, or the catalog, as a manifest", Args: optionalArg("VERSION"),
		Long: "Print a version of a price book, or the catalog, as a manifest.\n\n" +
			"VERSION has the form that receipts use: default@3, acme/default@2 for a tenant's price book, or catalog@2026-12-01.\n" +
			"The suffix #17 selects only the 17th price. Without @, the latest version is shown, and without VERSION, the\n" +
			"platform's price book default. In the catalog, the provider of a price is the name of a preset.",
		RunE: func(cmd *cobra.Command, args []string) error {
			version, position, hasPosition := strings.Cut(strings.Join(args, ""), "#")
			book, err := a.fetchPriceBook(cmd.Context(), version)
			if err != nil {
				return err
			}

			spec := book.Spec.(*manifest.PriceBook)
			if hasPosition {
				n, err := strconv.Atoi(position)
				if err != nil || n < 1 || n > len(spec.Prices) {
					return fmt.Errorf("%s has no price #%s; its prices are numbered from 1 to %d", version, position, len(spec.Prices))
				}
				spec.Prices = spec.Prices[n-1 : n]
			}
			a.outputFlag = cmp.Or(a.outputFlag, output.FormatYAML)
			return a.printObjects([]manifest.Object{book}, true)
		},
	}
}

// fetchPriceBook returns a version of a price book or of the catalog. The empty version is the latest of the platform's
// price book default. If there is no such version, the error wraps errNoPriceBook.
func (a *app) fetchPriceBook(ctx context.Context, version string) (o manifest.Object, err error) {
	version = cmp.Or(version, manifest.DefaultPriceBook)
	api, err := a.newClient()
	if err != nil {
		return o, err
	}
	found, err := api.ListPrices(ctx, wire.PricesQuery{Version: version})
	if err != nil {
		return o, err
	}
	if len(found) != 1 {
		return o, priceBookNotFoundError(version)
	}

	o.Kind, o.Spec = manifest.KindPriceBook, found[0].Spec
	o.Name, _, _ = strings.Cut(found[0].Version, "@")
	if tenant, name, hasTenant := strings.Cut(o.Name, "/"); hasTenant {
		o.Tenant, o.Name = bulkhead.TenantID(tenant), name
	}
	return o, nil
}

// priceBookNotFoundError returns an error that wraps errNoPriceBook and says where to look instead.
func priceBookNotFoundError(version string) error {
	advice := "list the versions with bulkhead prices history, or the effective prices with bulkhead prices list"
	switch name, _, _ := strings.Cut(version, "@"); name {
	case manifest.CatalogPriceBook:
		advice = "a node has only the catalog of its own release, which bulkhead prices show catalog prints"
	case manifest.FreePriceBook:
		advice = "in a receipt, this name means that the provider was declared free and the price was 0"
	}
	return fmt.Errorf("price book %q %w; %s", version, errNoPriceBook, advice)
}

// readPriceBookFile reads and validates the only price book in a manifest file.
func (a *app) readPriceBookFile(ctx context.Context, name string) (o manifest.Object, err error) {
	docs, err := a.readManifests(ctx, []string{name})
	if err != nil {
		return o, err
	}
	var found []documents.Document
	for _, d := range docs {
		if d.Kind == manifest.KindPriceBook {
			found = append(found, d)
		}
	}
	if len(found) != 1 {
		return o, fmt.Errorf("%s must contain exactly one PriceBook, but contains %d", name, len(found))
	}
	if problems := found[0].Check(); problems != nil {
		return o, found[0].At(problems[0].Field, problems[0].Reason)
	}
	return found[0].Object, nil
}

func (a *app) pricesDiffCommand() *cobra.Command {
	var file string
	c := &cobra.Command{
		Use:   "diff OLD [NEW] | diff -f FILE",
		Short: "Compare two versions of a price book, or the current version with a file",
		Long: "Compare two versions of a price book, or the current version with a file. NEW defaults to the latest version.\n\n" +
			"Only the two price books are compared. To see which prices fall back to the catalog, use bulkhead apply --dry-run.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if (file == "") == (len(args) == 0) || len(args) > 2 {
				return commandErrorf(cmd, "expected OLD, OLD NEW or -f FILE")
			}
			if file != "" {
				return a.diffPriceBookWithFile(cmd.Context(), file)
			}

			older, err := a.fetchPriceBook(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			newVersion, _, _ := strings.Cut(args[0], "@")
			if len(args) == 2 {
				newVersion = args[1]
			}
			newer, err := a.fetchPriceBook(cmd.Context(), newVersion)
			if err != nil {
				return err
			}
			return a.printPriceChanges(older.Spec.(*manifest.PriceBook), newer.Spec.(*manifest.PriceBook))
		},
	}
	c.Flags().StringVarP(&file, "file", "f", "", "manifest with the price book that would replace the current version")
	return c
}

// diffPriceBookWithFile prints how the price book in a file differs from the stored one of the same name, or from an empty
// one if none is stored.
func (a *app) diffPriceBookWithFile(ctx context.Context, file string) error {
	newer, err := a.readPriceBookFile(ctx, file)
	if err != nil {
		return err
	}
	older, err := a.fetchPriceBook(ctx, path.Join(string(newer.Tenant), newer.Name))
	if errors.Is(err, errNoPriceBook) {
		older.Spec = &manifest.PriceBook{}
	} else if err != nil {
		return err
	}
	return a.printPriceChanges(older.Spec.(*manifest.PriceBook), newer.Spec.(*manifest.PriceBook))
}

func (a *app) printPriceChanges(older, newer *manifest.PriceBook) error {
	t := output.NewTable("provider", "model", "conditions", "class", "old", "new", "change", "per")
	if older.Currency != newer.Currency {
		t.Add("", "", "", "currency", older.Currency, newer.Currency, "changed", "")
	}

	for _, c := range manifest.ComparePrices(older, newer) {
		quote := func(rate bulkhead.Money) string {
			if rate == manifest.NoPrice {
				return ""
			}
			return pricing.Quote(c.Class, rate)
		}
		unit := "1M tokens"
		if c.Class.Kind() == bulkhead.NonTokenUnits {
			unit = "unit"
		}

		var change string
		switch {
		case c.New == manifest.NoPrice:
			change = "removed"
		case c.Old == manifest.NoPrice:
			change = "added"
		case c.Old == 0:
			change = "was free"
		case older.Currency == newer.Currency:
			change = new(big.Rat).Mul(big.NewRat(int64(c.New-c.Old), int64(c.Old)), big.NewRat(100, 1)).FloatString(1) + " %"
		}
		t.Add(c.Price.Provider, c.Price.Model, c.Price.Conditions(), c.Class.Name(), quote(c.Old), quote(c.New), change, unit)
	}
	return a.print(t, t.Records())
}
