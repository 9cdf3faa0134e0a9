package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/big"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

var errNoPriceBook = errors.New("unknown price book")

func (a *app) pricesCommand() *cobra.Command {
	return newCommandGroup("prices", "Inspect, compare and import price books",
		a.pricesListCommand(), a.pricesShowCommand(), a.pricesDiffCommand(),
		a.pricesPreviewCommand(), a.pricesSharedCostCommand(), a.pricesImportCommand())
}

func (a *app) pricesListCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "list", Short: "List all versions of the price books", Args: noArgs,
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
	c.Flags().StringVar(&tenant, "tenant", "", "limit to this tenant's price books")
	return c
}

func (a *app) pricesShowCommand() *cobra.Command {
	return &cobra.Command{
		Use: "show [VERSION]", Short: "Print a price book version as a manifest",
		Long: "Print a price book version as a manifest. VERSION has the form used in receipts: default@3, default@3#17 for\n" +
			"only the 17th price, or fraud/default@2 for a tenant's price book. Without a number, the latest version is shown.",
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			version, line, hasLine := strings.Cut(strings.Join(args, ""), "#")
			book, err := a.fetchPriceBook(cmd, version)
			if err != nil {
				return err
			}
			spec := book.Spec.(*manifest.PriceBook)
			if hasLine {
				n, err := strconv.Atoi(line)
				if err != nil || n < 1 || n > len(spec.Prices) {
					return fmt.Errorf("%s has no price %s", version, line)
				}
				spec.Prices = spec.Prices[n-1 : n]
			}
			a.outputFlag = cmp.Or(a.outputFlag, output.FormatYAML)
			return a.printObjects([]manifest.Object{book}, true)
		},
	}
}

// fetchPriceBook returns a version of a price book. The empty version is the platform's latest.
func (a *app) fetchPriceBook(cmd *cobra.Command, version string) (o manifest.Object, err error) {
	version = cmp.Or(version, manifest.DefaultPriceBook)
	api, err := a.newClient()
	if err != nil {
		return o, err
	}
	found, err := api.ListPrices(cmd.Context(), wire.PricesQuery{Version: version})
	if err != nil {
		return o, err
	}
	if len(found) != 1 {
		return o, fmt.Errorf("%w %s: see bulkhead prices list", errNoPriceBook, version)
	}
	o.Kind, o.Spec = manifest.KindPriceBook, found[0].Spec
	o.Name, _, _ = strings.Cut(found[0].Version, "@")
	if tenant, name, own := strings.Cut(o.Name, "/"); own {
		o.Tenant, o.Name = bulkhead.TenantID(tenant), name
	}
	return o, nil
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
		return o, fmt.Errorf("%s has %d price books; expected one", name, len(found))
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
		Short: "Show the price changes between two versions, or between the current version and a file",
		Args:  cobra.MaximumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if (file == "") == (len(args) == 0) {
				return usageErrorf("%s: expected OLD, OLD NEW or -f FILE", cmd.CommandPath())
			}
			var books [2]manifest.Object
			var err error
			if file != "" {
				if books[1], err = a.readPriceBookFile(cmd.Context(), file); err != nil {
					return err
				}
				args = []string{strings.TrimPrefix(string(books[1].Tenant)+"/", "/") + books[1].Name}
			} else if name, _, _ := strings.Cut(args[0], "@"); len(args) == 1 {
				args = append(args, name)
			}
			for i, version := range args {
				books[i], err = a.fetchPriceBook(cmd, version)
				if file != "" && errors.Is(err, errNoPriceBook) {
					// No price book is stored yet, so compare the file with an empty one.
					books[i].Spec = &manifest.PriceBook{}
				} else if err != nil {
					return err
				}
			}
			return a.printPriceChanges(books[0].Spec.(*manifest.PriceBook), books[1].Spec.(*manifest.PriceBook))
		},
	}
	c.Flags().StringVarP(&file, "file", "f", "", "manifest with the price book that would replace the current version")
	return c
}

func (a *app) printPriceChanges(older, newer *manifest.PriceBook) error {
	t := output.NewTable("provider", "model", "terms", "class", "old", "new", "change", "for")
	if older.Currency != newer.Currency {
		t.Add("", "", "", "currency", older.Currency, newer.Currency, "new", "all prices")
	}
	for _, c := range manifest.ComparePrices(older, newer) {
		per, unit := int64(1), "1"
		if c.Class.Kind() != bulkhead.NonTokenUnits {
			per, unit = 1_000_000, "1M tokens"
		}
		amounts, change := [2]string{}, "new"
		for i, m := range [...]bulkhead.Money{c.Old, c.New} {
			if m != manifest.NoPrice {
				amounts[i] = bulkhead.TotalOf(m).MulRat(big.NewRat(per, 1)).String()
			}
		}
		switch {
		case c.New == manifest.NoPrice:
			change = "removed"
		case c.Old == 0:
			change = "was free"
		case c.Old > 0 && older.Currency != newer.Currency:
			change = ""
		case c.Old > 0:
			change = new(big.Rat).Mul(big.NewRat(int64(c.New-c.Old), int64(c.Old)), big.NewRat(100, 1)).FloatString(1) + " %"
		}
		t.Add(c.Price.Provider, c.Price.Model, c.Price.Conditions(), c.Class.Name(), amounts[0], amounts[1], change, unit)
	}
	return a.print(t, t.Records())
}
