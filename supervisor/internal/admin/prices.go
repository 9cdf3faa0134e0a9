package admin

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
)

type pricesInput struct {
	Tenant  string `query:"tenant" json:"tenant,omitempty" maxLength:"63" doc:"only this tenant's own books"`
	Version string `query:"version" json:"version,omitempty" maxLength:"256" doc:"only this one, as receipts name it, with its prices; without @ and number the newest"`
}

func (a *API) priceRoutes() {
	guarded(a, operation("list-prices", http.MethodGet, "/prices", "Every version of the price books, the newest first"),
		func(ctx context.Context, in *pricesInput) (subject, error) {
			if tenant, _, own := strings.Cut(in.Version, "/"); own {
				in.Tenant = tenant
			}
			m := a.ofRows(ctx, "list-prices", in.Tenant)
			m.object, m.after = "price books", in
			return m, nil
		}, a.prices)
}

func (a *API) prices(ctx context.Context, in *pricesInput) (*reply[[]wire.PriceBookVersion], error) {
	p, rule := principalOf(ctx), a.rules["list-prices"]
	out := answer([]wire.PriceBookVersion{})
	a.cfg.Cluster.State().View().RangePriceBooks(func(b state.PriceBookVersion) bool {
		version := state.PriceBookLabel(b.Ref, b.Generation)
		name, _, _ := strings.Cut(version, "@")
		named := in.Version == version || in.Version == name
		if !rule.AllowsRow(p, b.Tenant, "", "") || in.Tenant != "" && string(b.Tenant) != in.Tenant || in.Version != "" && !named {
			return true
		}
		row := wire.PriceBookVersion{Version: version, Currency: b.Spec.Currency, Count: len(b.Spec.Prices), From: b.From, Until: b.Until}
		if named {
			row.Spec = b.Spec
		}
		out.Body = append(out.Body, row)
		return !named
	})
	return out, nil
}

// jumps returns a warning for each price that becomes more than ten times or less than a tenth of what it was.
func jumps(current, desired []manifest.Object) (warnings []string) {
	books := map[manifest.Ref]*manifest.PriceBook{}
	for _, o := range current {
		if b, ok := o.Spec.(*manifest.PriceBook); ok {
			books[o.Ref] = b
		}
	}
	for _, o := range desired {
		b, ok := o.Spec.(*manifest.PriceBook)
		if !ok || books[o.Ref] == nil {
			continue
		}
		for _, c := range manifest.ComparePrices(books[o.Ref], b) {
			if c.IsTenfold() {
				warnings = append(warnings, fmt.Sprintf("%s: %s of %s/%s goes from %s to %s: is it for as many tokens?", o.Ref, c.Class.Name(), c.Price.Provider, c.Price.Model, c.Old, c.New))
			}
		}
	}
	return warnings
}
