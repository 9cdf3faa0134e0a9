package manifest

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
)

// Values returns the limits that are set, by their fields, such as daily.cost. Money is in
// pico-units. l may be nil.
func (l *Limits) Values() map[string]int64 {
	out := map[string]int64{}
	if l == nil {
		return out
	}
	put := func(field string, n *int64) {
		if n != nil {
			out[field] = *n
		}
	}
	put("requests_per_minute", l.RequestsPerMinute)
	put("tokens_per_minute", l.TokensPerMinute)
	put("concurrency", l.Concurrency)
	for name, w := range map[string]*Window{"daily": l.Daily, "monthly": l.Monthly} {
		if w != nil {
			put(name+".requests", w.Requests)
			put(name+".tokens", w.Tokens)
			put(name+".cost", (*int64)(w.Cost))
		}
	}
	return out
}

// Warnings returns what is allowed in a complete set of objects and yet likely a mistake: a
// limit above that of the project or tenant, which refuses first, a prod without any, and a
// model without a price in a tenant with a limit of cost, which refuses it; and prices of
// providers that do not exist, or of which the output is strangely cheap. It looks at the objects
// for which about is true.
func Warnings(objects []Object, about func(Ref) bool) []Problem {
	h := hints{of: map[Ref]*Limits{}, priced: map[[3]string]bool{}}
	providers := map[string]bool{}
	ruled := map[bulkhead.TenantID]bool{} // a policy limits prod
	for _, o := range objects {
		providers[o.Name] = providers[o.Name] || o.Kind == KindProvider || o.Kind == KindModel
		switch s := o.Spec.(type) {
		case *Tenant:
			h.of[o.Ref] = s.Limits
		case *Project:
			h.of[o.Ref] = s.Limits
		case *PriceBook:
			if o.Name != DefaultPriceBook {
				continue
			}
			for _, p := range s.Prices {
				h.priced[[...]string{string(o.Tenant), p.Provider, p.Model}] = true
			}
		case *Policy:
			ruled[o.Tenant] = ruled[o.Tenant] || s.Applies("prod") && len(s.Limits.Values()) > 0
		}
	}
	for _, o := range objects {
		if !about(o.Ref) {
			continue
		}
		tenant := Ref{Kind: KindTenant, Name: string(o.Tenant)}
		switch s := o.Spec.(type) {
		case *PriceBook:
			for i := range s.Prices {
				p := &s.Prices[i]
				field := fmt.Sprintf("spec.prices[%d]", i)
				if !providers[p.Provider] {
					h.found = append(h.found, Problem{o.Ref, field, fmt.Sprintf("provider %q does not exist", p.Provider)})
				}
				if r, _ := p.Rates(); r[bulkhead.ClassOutput] > 0 && r[bulkhead.ClassOutput] < r[bulkhead.ClassInput]/cheapOutput {
					h.found = append(h.found, Problem{o.Ref, field, fmt.Sprintf("output costs less than a %dth of input: is it for as many tokens?", cheapOutput)})
				}
			}
		case *Provider:
			for _, m := range s.Models {
				h.price(o.Ref, "spec.models", o.Name, m)
			}
		case *Route:
			for _, t := range s.Targets {
				h.price(o.Ref, "spec.targets", t.Provider, t.Model)
			}
		case *ServiceAccount:
			h.compare(o.Ref, "spec.limits.", s.Limits, tenant, Ref{Kind: KindProject, Tenant: o.Tenant, Name: o.Project})
		case *Project:
			h.compare(o.Ref, "spec.limits.", s.Limits, tenant)
			for name, e := range s.Environments {
				h.compare(o.Ref, "spec.environments."+name+".limits.", e.Limits, tenant, o.Ref)
			}
			prod, ok := s.Environments["prod"]
			if ok && !ruled[""] && !ruled[o.Tenant] && len(prod.Limits.Values())+len(s.Limits.Values())+len(h.of[tenant].Values()) == 0 {
				h.found = append(h.found, Problem{o.Ref, "spec.environments.prod", "has no limit, nor has its project or tenant"})
			}
		}
	}
	slices.SortFunc(h.found, func(a, b Problem) int { return cmp.Or(CompareRefs(a.Ref, b.Ref), cmp.Compare(a.Field, b.Field)) })
	return h.found
}

// cheapOutput is how many times dearer than output input may be without a hint.
const cheapOutput = 20

type hints struct {
	of     map[Ref]*Limits
	priced map[[3]string]bool // by tenant ("" = the platform), provider and model
	found  []Problem
}

// price finds a model that the tenant's limits of cost refuse.
func (h *hints) price(ref Ref, field, provider, model string) {
	most := h.of[Ref{Kind: KindTenant, Name: string(ref.Tenant)}].Values()
	if most["daily.cost"]+most["monthly.cost"] > 0 && model != "*" && !h.priced[[...]string{string(ref.Tenant), provider, model}] && !h.priced[[...]string{"", provider, model}] {
		h.found = append(h.found, Problem{ref, field, provider + "/" + model + " is refused until it has a price: the tenant has a limit of cost"})
	}
}

// compare finds the limits in l that are above those of one of the holders.
func (h *hints) compare(ref Ref, field string, l *Limits, holders ...Ref) {
	for name, n := range l.Values() {
		amount := func(n int64) string { return strconv.FormatInt(n, 10) }
		if strings.HasSuffix(name, ".cost") {
			amount = func(n int64) string { return bulkhead.Money(n).String() }
		}
		for _, holder := range holders {
			if most, ok := h.of[holder].Values()[name]; ok && n > most {
				h.found = append(h.found, Problem{ref, field + name, amount(n) + " cannot count: " + holder.String() + " has " + amount(most)})
				break
			}
		}
	}
}
