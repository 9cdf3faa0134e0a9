package manifest

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
)

// Values returns the limits that are set, keyed by field path such as "daily.cost". Costs are in
// units of 1e-12 of the currency. l may be nil.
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

// Warnings returns the settings in a complete set of objects that are valid but probably mistakes:
//
//   - a limit that has no effect, because the project or tenant has a lower one;
//   - a prod environment without any limit;
//   - a price for a provider that does not exist, or with an implausibly low output price.
//
// It examines only the objects for which selected returns true.
func Warnings(objects []Object, selected func(Ref) bool) []Problem {
	l := newLinter(objects)
	for _, o := range objects {
		if selected(o.Ref) {
			l.lint(o)
		}
	}
	slices.SortFunc(l.warnings, func(a, b Problem) int {
		return cmp.Or(CompareRefs(a.Ref, b.Ref), cmp.Compare(a.Field, b.Field))
	})
	return l.warnings
}

// maxInputToOutputPriceRatio is the largest ratio of input price to output price that causes no warning.
const maxInputToOutputPriceRatio = 20

// linter holds an index of a set of objects and the warnings found so far.
type linter struct {
	limitsByTenantOrProject map[Ref]*Limits            // limits of tenants and projects
	providerNames           map[string]bool            // names of all providers and hosted models
	hasProdLimit            map[bulkhead.TenantID]bool // by tenant ("" is the platform): a policy limits the prod environment
	warnings                []Problem
}

func newLinter(objects []Object) *linter {
	l := &linter{
		limitsByTenantOrProject: map[Ref]*Limits{},
		providerNames:           map[string]bool{},
		hasProdLimit:            map[bulkhead.TenantID]bool{},
	}
	for _, o := range objects {
		switch s := o.Spec.(type) {
		case *Provider, *Model:
			l.providerNames[o.Name] = true
		case *Tenant:
			l.limitsByTenantOrProject[o.Ref] = s.Limits
		case *Project:
			l.limitsByTenantOrProject[o.Ref] = s.Limits
		case *Policy:
			if s.Applies("prod") && len(s.Limits.Values()) > 0 {
				l.hasProdLimit[o.Tenant] = true
			}
		}
	}
	return l
}

func (l *linter) warn(ref Ref, field, reason string) {
	l.warnings = append(l.warnings, Problem{ref, field, reason})
}

// lint adds the warnings about one object.
func (l *linter) lint(o Object) {
	tenant := Ref{Kind: KindTenant, Name: string(o.Tenant)}
	switch s := o.Spec.(type) {
	case *PriceBook:
		l.lintPrices(o.Ref, s.Prices)
	case *ServiceAccount:
		project := Ref{Kind: KindProject, Tenant: o.Tenant, Name: o.Project}
		l.warnIfLimitExceedsParentLimit(o.Ref, "spec.limits.", s.Limits, tenant, project)
	case *Project:
		l.warnIfLimitExceedsParentLimit(o.Ref, "spec.limits.", s.Limits, tenant)
		for name, e := range s.Environments {
			l.warnIfLimitExceedsParentLimit(o.Ref, "spec.environments."+name+".limits.", e.Limits, tenant, o.Ref)
		}

		prod, hasProd := s.Environments["prod"]
		limitedByPolicy := l.hasProdLimit[""] || l.hasProdLimit[o.Tenant]
		limitCount := len(prod.Limits.Values()) + len(s.Limits.Values()) + len(l.limitsByTenantOrProject[tenant].Values())
		if hasProd && !limitedByPolicy && limitCount == 0 {
			l.warn(o.Ref, "spec.environments.prod", "has no limit, and neither has its project or tenant")
		}
	}
}

func (l *linter) lintPrices(ref Ref, prices []Price) {
	reportedProviders := map[string]bool{}
	for i := range prices {
		p := &prices[i]
		field := PriceField(p.Provider, p.Model)
		if !l.providerNames[p.Provider] && !reportedProviders[p.Provider] {
			reportedProviders[p.Provider] = true
			l.warn(ref, field, fmt.Sprintf("provider %q does not exist", p.Provider))
		}

		rates, _ := p.Rates() // Check reports invalid prices
		input, output := rates[bulkhead.ClassInput], rates[bulkhead.ClassOutput]
		if output > 0 && output < input/maxInputToOutputPriceRatio {
			l.warn(ref, field, fmt.Sprintf("output costs less than 1/%d of input; are both prices for the same number of tokens?",
				maxInputToOutputPriceRatio))
		}
	}
}

// warnIfLimitExceedsParentLimit warns about each limit that has no effect, because one of the parents,
// the enclosing project or tenant, sets the same limit lower.
func (l *linter) warnIfLimitExceedsParentLimit(ref Ref, fieldPrefix string, limits *Limits, parents ...Ref) {
	for name, value := range limits.Values() {
		for _, parent := range parents {
			parentValue, ok := l.limitsByTenantOrProject[parent].Values()[name]
			if ok && value > parentValue {
				l.warn(ref, fieldPrefix+name, fmt.Sprintf("%s has no effect: the limit of %s is %s",
					formatLimit(name, value), parent, formatLimit(name, parentValue)))
				break
			}
		}
	}
}

// formatLimit formats an entry of the map that Limits.Values returns.
func formatLimit(name string, value int64) string {
	if strings.HasSuffix(name, ".cost") {
		return bulkhead.Money(value).String()
	}
	return strconv.FormatInt(value, 10)
}
