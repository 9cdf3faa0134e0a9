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
//   - an environment of the class prod without any limit;
//   - a policy or system prompt for an environment name that does not exist;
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
	limitsByTenantOrProject map[Ref]*Limits                 // limits of tenants and projects
	providerNames           map[string]bool                 // names of all providers and hosted models
	policiesWithLimits      map[bulkhead.TenantID][]*Policy // by tenant; "" is the platform
	environmentNames        map[bulkhead.TenantID][]string  // names of the environments of all projects of a tenant
	warnings                []Problem
}

func newLinter(objects []Object) *linter {
	l := &linter{
		limitsByTenantOrProject: map[Ref]*Limits{},
		providerNames:           map[string]bool{},
		policiesWithLimits:      map[bulkhead.TenantID][]*Policy{},
		environmentNames:        map[bulkhead.TenantID][]string{},
	}
	for _, o := range objects {
		switch s := o.Spec.(type) {
		case *Provider, *Model:
			l.providerNames[o.Name] = true
		case *Tenant:
			l.limitsByTenantOrProject[o.Ref] = s.Limits
		case *Project:
			l.limitsByTenantOrProject[o.Ref] = s.Limits
			l.environmentNames[o.Tenant] = append(l.environmentNames[o.Tenant], s.EnvironmentNames()...)
		case *Policy:
			if len(s.Limits.Values()) > 0 {
				l.policiesWithLimits[o.Tenant] = append(l.policiesWithLimits[o.Tenant], s)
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
			l.warnIfProdHasNoLimit(o.Ref, tenant, name, e)
		}
	case *Policy:
		l.warnIfEnvironmentIsUnknown(o.Ref, s.Environments)
	case *Instructions:
		l.warnIfEnvironmentIsUnknown(o.Ref, s.Environments)
	}
}

// warnIfProdHasNoLimit warns if an environment of the class prod has no limit at any level.
func (l *linter) warnIfProdHasNoLimit(project, tenant Ref, name string, e Environment) {
	policies := slices.Concat(l.policiesWithLimits[""], l.policiesWithLimits[project.Tenant])
	isLimitedByPolicy := slices.ContainsFunc(policies, func(p *Policy) bool { return p.Applies(name, ClassProd) })
	projectLimits, tenantLimits := l.limitsByTenantOrProject[project], l.limitsByTenantOrProject[tenant]
	limitCount := len(e.Limits.Values()) + len(projectLimits.Values()) + len(tenantLimits.Values())
	if e.ClassFor(name) == ClassProd && !isLimitedByPolicy && limitCount == 0 {
		l.warn(project, "spec.environments."+name, "has no limit, and neither has its project or tenant")
	}
}

// warnIfEnvironmentIsUnknown warns about each selector that is neither a class nor an environment of the tenant.
func (l *linter) warnIfEnvironmentIsUnknown(ref Ref, selectors []string) {
	for i, name := range selectors {
		if !Class(name).Known() && !slices.Contains(l.environmentNames[ref.Tenant], name) {
			field := fmt.Sprintf("spec.environments[%d]", i)
			l.warn(ref, field, fmt.Sprintf("has no effect: tenant %q has no environment %q", ref.Tenant, name))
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
