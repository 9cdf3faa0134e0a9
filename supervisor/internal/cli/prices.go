package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/big"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/documents"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

var errNoBook = errors.New("there is no price book")

func (a *app) pricesCommand() *cobra.Command {
	return group("prices", "Price books: every version that ever was in force, and what a new one would change",
		a.pricesListCommand(), a.pricesShowCommand(), a.pricesDiffCommand(), a.pricesPreviewCommand(), a.pricesSharedCommand(), a.pricesImportCommand())
}

func (a *app) pricesListCommand() *cobra.Command {
	var tenant string
	c := &cobra.Command{
		Use: "list", Short: "List every version of the price books", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var books []wire.PriceBookVersion
			if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/prices", Query: query("tenant", tenant)}, &books); err != nil {
				return err
			}
			t := output.NewTable("version", "prices", "currency", "from", "until")
			for _, b := range books {
				until := "in force"
				if b.Until != 0 {
					until = time.UnixMilli(b.Until).UTC().Format(time.RFC3339)
				}
				t.Add(b.Version, strconv.Itoa(b.Count), b.Currency, time.UnixMilli(b.From).UTC().Format(time.RFC3339), until)
			}
			return a.print(t, books)
		},
	}
	c.Flags().StringVar(&tenant, "tenant", "", "only this tenant's own books")
	return c
}

func (a *app) pricesShowCommand() *cobra.Command {
	return &cobra.Command{
		Use: "show [VERSION]", Short: "Print a version of a price book, as a document that can be applied",
		Long: "Print a version of a price book, as a document that can be applied. VERSION is what receipts name, such as default@3,\n" +
			"default@3#17 for only the 17th price, or fraud/default@2 for a tenant's own. Without a number it is the newest.",
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			version, line, one := strings.Cut(strings.Join(args, ""), "#")
			book, err := a.priceBook(cmd, version)
			if err != nil {
				return err
			}
			spec := book.Spec.(*manifest.PriceBook)
			if n, err := strconv.Atoi(line); one && (err != nil || n < 1 || n > len(spec.Prices)) {
				return fmt.Errorf("%s has no price %s", version, line)
			} else if one {
				spec.Prices = spec.Prices[n-1 : n]
			}
			a.output = cmp.Or(a.output, output.FormatYAML)
			return a.printObjects([]manifest.Object{book}, true)
		},
	}
}

// priceBook asks for a version of a price book; "" = the newest of the platform's.
func (a *app) priceBook(cmd *cobra.Command, version string) (o manifest.Object, err error) {
	version = cmp.Or(version, manifest.DefaultPriceBook)
	var found []wire.PriceBookVersion
	if err := a.do(cmd.Context(), client.Call{Method: http.MethodGet, Path: "/prices", Query: query("version", version)}, &found); err != nil {
		return o, err
	}
	if len(found) != 1 {
		return o, fmt.Errorf("%w %s: see bulkhead prices list", errNoBook, version)
	}
	o.Kind, o.Spec = manifest.KindPriceBook, found[0].Spec
	o.Name, _, _ = strings.Cut(found[0].Version, "@")
	if tenant, name, own := strings.Cut(o.Name, "/"); own {
		o.Tenant, o.Name = bulkhead.TenantID(tenant), name
	}
	return o, nil
}

// bookFile reads the one price book of a file.
func (a *app) bookFile(ctx context.Context, name string) (o manifest.Object, err error) {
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
		return o, fmt.Errorf("%s has %d price books; want one", name, len(found))
	}
	if wrong := found[0].Check(); wrong != nil {
		return o, found[0].At(wrong[0].Field, wrong[0].Reason)
	}
	return found[0].Object, nil
}

func (a *app) pricesDiffCommand() *cobra.Command {
	var file string
	c := &cobra.Command{
		Use: "diff OLD [NEW] | diff -f FILE", Short: "Say what got dearer or cheaper between two versions, or would with a file",
		Args: cobra.MaximumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if (file == "") == (len(args) == 0) {
				return usagef("%s: want OLD, OLD NEW or -f FILE", cmd.CommandPath())
			}
			var books [2]manifest.Object
			var err error
			if file != "" {
				if books[1], err = a.bookFile(cmd.Context(), file); err != nil {
					return err
				}
				args = []string{strings.TrimPrefix(string(books[1].Tenant)+"/", "/") + books[1].Name}
			} else if name, _, _ := strings.Cut(args[0], "@"); len(args) == 1 {
				args = append(args, name)
			}
			for i, version := range args {
				if books[i], err = a.priceBook(cmd, version); file != "" && errors.Is(err, errNoBook) {
					books[i].Spec = &manifest.PriceBook{} // the file has the first one
				} else if err != nil {
					return err
				}
			}
			return a.printPriceChanges(books[0].Spec.(*manifest.PriceBook), books[1].Spec.(*manifest.PriceBook))
		},
	}
	c.Flags().StringVarP(&file, "file", "f", "", "file with the price book that would replace the one in force")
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
			change = "gone"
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
