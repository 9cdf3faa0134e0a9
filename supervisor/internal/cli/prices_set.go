package cli

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/pricing"
	"github.com/spf13/cobra"
)

// revisionOfNewObject is a revision that no stored object has. With it, apply creates a missing object, but fails
// instead of replacing one that another user has created meanwhile.
const revisionOfNewObject = math.MaxInt32

// priceEdit holds the state that prices set and prices unset share.
type priceEdit struct {
	*app
	tenant string
	flags  planFlags

	// These fields are set by parseModel and load.
	provider, model string
	api             *client.Client
	books           []manifest.Object // the price books of the tenant, or of the platform
}

func (e *priceEdit) addFlags(c *cobra.Command) {
	c.Flags().StringVar(&e.tenant, "tenant", "", "change this tenant's price book, which covers the tenant's own providers")
	e.flags.add(c)
	c.Flags().Lookup("dry-run").Usage += "; with -o yaml, print the resulting manifest"
}

// parseModel parses the argument PROVIDER/MODEL. The model's name may contain further slashes.
func (e *priceEdit) parseModel(cmd *cobra.Command, arg string) error {
	e.provider, e.model, _ = strings.Cut(arg, "/")
	if !bulkhead.ValidName(e.provider) || !bulkhead.ValidUpstreamModel(e.model) {
		return commandErrorf(cmd, "%q is not of the form PROVIDER/MODEL, such as openai/gpt-5", arg)
	}
	if strings.Contains(e.model, "*") {
		return commandErrorf(cmd, `a price applies to one model, so MODEL cannot contain *; to make all models cost 0, set "free: true"`)
	}
	return nil
}

// load reads the price books with their revisions.
func (e *priceEdit) load(ctx context.Context) (err error) {
	e.api, err = e.newClient()
	if err != nil {
		return err
	}
	list, err := e.api.ListObjects(ctx, wire.ObjectsQuery{Kind: string(manifest.KindPriceBook), Tenant: e.tenant})
	if err != nil {
		return err
	}
	e.books = slices.DeleteFunc(list.Objects, func(book manifest.Object) bool { return string(book.Tenant) != e.tenant })
	return nil
}

// isForEditedModel reports whether price belongs to the provider and model that are being edited.
func (e *priceEdit) isForEditedModel(price manifest.Price) bool {
	return price.Provider == e.provider && price.Model == e.model
}

// save applies the edited price books. It fails if one of them has changed since load.
func (e *priceEdit) save(ctx context.Context, books []manifest.Object) error {
	if e.printsManifestsOnly(e.flags.dryRun) {
		return e.printManifests(books)
	}
	for i := range books {
		if books[i].Revision == 0 {
			books[i].Revision = revisionOfNewObject
		}
	}

	result, err := e.applyWithConfirmation(ctx, e.api, wire.Apply{Objects: books}, e.flags)
	if err != nil {
		return err
	}
	return e.printApplyResult(result)
}

func (a *app) pricesSetCommand() *cobra.Command {
	edit := &priceEdit{app: a}
	var conditions manifest.Price
	c := &cobra.Command{
		Use: "set PROVIDER/MODEL --input AMOUNT --output AMOUNT", Args: exactArgs("PROVIDER/MODEL"),
		Short: "Set the price of one model and keep all other prices", SuggestFor: []string{"add", "create", "update"},
		Long: "Set the price of one model in the price book default, and keep all other prices.\n\n" +
			"Amounts are in the billing currency. A new price needs --input and --output; an existing one keeps the amounts that\n" +
			"you omit. The price replaces all of the catalog's prices for the model, so add --cache-read if the provider discounts\n" +
			"cached tokens. To schedule a price for a later date, use bulkhead apply.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := edit.parseModel(cmd, args[0]); err != nil {
				return err
			}
			return edit.set(cmd, conditions)
		},
	}

	for class := range bulkhead.Class(bulkhead.NumClasses) {
		c.Flags().String(priceFlagName(class), "", priceFlagHelp(class))
	}
	// The price flag --output hides the global flag of that name, so -o needs another long name here.
	c.Flags().VarP(&a.outputFlag, "format", "o", "output format: table, json, yaml or csv")
	c.Flags().StringVar(&conditions.Tier, "tier", "", "set the price of this service tier, such as flex or priority")
	c.Flags().Int64Var(&conditions.Above, "above", 0, "set the price of requests whose prompt has more than this number of tokens")
	edit.addFlags(c)
	return c
}

func priceFlagName(class bulkhead.Class) string { return strings.ReplaceAll(class.Name(), "_", "-") }

func priceFlagHelp(class bulkhead.Class) string {
	name := strings.ReplaceAll(class.Name(), "_", " ")
	switch fallback := class.PriceFallback(); {
	case class.Kind() == bulkhead.NonTokenUnits:
		return "price per unit of " + name
	case fallback == class:
		return "price per million " + name + " tokens"
	default:
		return "price per million " + name + " tokens (default: --" + priceFlagName(fallback) + ")"
	}
}

// set changes or adds the current price of the model that has the tier and prompt size of conditions.
func (e *priceEdit) set(cmd *cobra.Command, conditions manifest.Price) error {
	if err := e.load(cmd.Context()); err != nil {
		return err
	}
	object, err := e.defaultBook(cmd.Context())
	if err != nil {
		return err
	}
	book := object.Spec.(*manifest.PriceBook)

	now := time.Now().UnixMilli()
	i := slices.IndexFunc(book.Prices, func(price manifest.Price) bool {
		from, until, _ := price.Validity() // Stored prices are valid.
		isCurrent := from <= now && now < until
		return e.isForEditedModel(price) && price.Tier == conditions.Tier && price.Above == conditions.Above && isCurrent
	})
	if i < 0 {
		if err := requireFlags(cmd, "input", "output"); err != nil {
			return err
		}
		conditions.Provider, conditions.Model = e.provider, e.model
		conditions.Per = pricing.TokensPerQuote
		i = len(book.Prices)
		book.Prices = append(book.Prices, conditions)
	}

	if err := setAmountsFromFlags(cmd, &book.Prices[i]); err != nil {
		return err
	}
	if problems := object.Check(); len(problems) > 0 {
		return commandErrorf(cmd, "%s", problems[0].Reason)
	}
	return e.save(cmd.Context(), []manifest.Object{object})
}

// defaultBook returns the price book default, or an empty one in the billing currency if it does not exist.
func (e *priceEdit) defaultBook(ctx context.Context) (manifest.Object, error) {
	ref := manifest.Ref{Kind: manifest.KindPriceBook, Tenant: bulkhead.TenantID(e.tenant), Name: manifest.DefaultPriceBook}
	if i := slices.IndexFunc(e.books, func(book manifest.Object) bool { return book.Ref == ref }); i >= 0 {
		return e.books[i], nil
	}
	current, err := e.api.ListEffectivePrices(ctx, wire.EffectivePricesQuery{Tenant: e.tenant, Provider: e.provider, Model: e.model})
	return manifest.Object{Ref: ref, Spec: &manifest.PriceBook{Currency: current.Currency}}, err
}

// setAmountsFromFlags copies the amounts that cmd was given to price. It converts token prices from a million tokens to
// price.Per tokens.
func setAmountsFromFlags(cmd *cobra.Command, price *manifest.Price) error {
	for class := range bulkhead.Class(bulkhead.NumClasses) {
		flag := cmd.Flags().Lookup(priceFlagName(class))
		if !flag.Changed {
			continue
		}

		amount, err := bulkhead.ParseMoney(flag.Value.String())
		if err != nil || amount < 0 {
			return usageErrorf("--%s %s: expected an amount without a currency, such as 1.25", flag.Name, flag.Value)
		}
		if class.Kind() != bulkhead.NonTokenUnits {
			if amount%pricing.TokensPerQuote != 0 {
				return usageErrorf("--%s %s: a price per million tokens can have at most 6 decimal places", flag.Name, flag.Value)
			}
			amount = (amount / pricing.TokensPerQuote).Times(price.Per)
		}
		price.SetAmount(class, amount.String())
	}
	return nil
}

func (a *app) pricesUnsetCommand() *cobra.Command {
	edit := &priceEdit{app: a}
	c := &cobra.Command{
		Use: "unset PROVIDER/MODEL", Short: "Remove the prices of one model from the price books", Args: exactArgs("PROVIDER/MODEL"),
		SuggestFor: []string{"delete", "remove", "rm"},
		Long: "Remove the prices of one model from the platform's price books, or with --tenant from a tenant's.\n\n" +
			"The model then falls back to the catalog. If it can be called and would be left without a price, the command asks\n" +
			"for confirmation.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := edit.parseModel(cmd, args[0]); err != nil {
				return err
			}
			return edit.unset(cmd.Context())
		},
	}
	edit.addFlags(c)
	return c
}

// unset removes all prices of the model.
func (e *priceEdit) unset(ctx context.Context) error {
	if err := e.load(ctx); err != nil {
		return err
	}

	var changed []manifest.Object
	for _, object := range e.books {
		if book := object.Spec.(*manifest.PriceBook); slices.ContainsFunc(book.Prices, e.isForEditedModel) {
			book.Prices = slices.DeleteFunc(book.Prices, e.isForEditedModel)
			changed = append(changed, object)
		}
	}
	if len(changed) > 0 {
		return e.save(ctx, changed)
	}

	owner := "the platform"
	if e.tenant != "" {
		owner = fmt.Sprintf("tenant %q", e.tenant)
	}
	return fmt.Errorf("no price book of %s has a price for %s/%s; bulkhead prices list shows where each price comes from",
		owner, e.provider, e.model)
}
