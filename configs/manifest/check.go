package manifest

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
)

// Hints that tell users which names are accepted.
const (
	// NameHint describes the names that bulkhead.ValidName accepts.
	NameHint      = "use 1 to 63 lowercase letters, digits and hyphens, without a hyphen at either end, such as data-science"
	modelNameHint = "use 1 to 128 bytes of printable characters, without quotes, backslashes, angle brackets or surrounding spaces"
)

// Problem is a validation error or warning about one field of an object.
type Problem struct {
	Ref    Ref    `json:"ref"`
	Field  string `json:"field"`  // path within the document, such as "spec.limits.burst"
	Reason string `json:"reason"` // describes the fault and the accepted values
}

// String formats the problem as "REF: FIELD: REASON".
func (p Problem) String() string { return p.Ref.String() + ": " + p.Field + ": " + p.Reason }

// Check validates a complete set of objects, including the references between them, and returns
// all problems in sorted order. A nil result means that the set can be applied. The result does
// not depend on the order of the objects, the machine or the time.
//
// Time zones are checked for their syntax only, because the zone database differs between
// machines. The admin API rejects zones that it cannot load.
func Check(objects []Object) []Problem {
	c := referenceChecker{knownRefs: map[Ref]bool{}}
	for _, o := range objects {
		c.problems = append(c.problems, o.Check()...)
		if c.knownRefs[o.Ref] {
			c.addProblem(o.Ref, "metadata.name", "is defined more than once")
		}
		c.knownRefs[o.Ref] = true
	}
	c.buildIndex(objects)
	for _, o := range objects {
		if !o.hasValidSpec() {
			continue
		}
		if o.Tenant != "" && !c.knownRefs[Ref{Kind: KindTenant, Name: string(o.Tenant)}] {
			c.addProblem(o.Ref, "metadata.tenant", fmt.Sprintf("tenant %q does not exist", o.Tenant))
		}
		if s, ok := o.Spec.(specWithReferences); ok {
			s.checkReferences(&c, o.Ref)
		}
	}
	slices.SortFunc(c.problems, func(a, b Problem) int {
		return cmp.Or(CompareRefs(a.Ref, b.Ref), cmp.Compare(a.Field, b.Field), cmp.Compare(a.Reason, b.Reason))
	})
	return c.problems
}

// referenceChecker collects the problems found while the references within a set of objects are checked.
type referenceChecker struct {
	knownRefs         map[Ref]bool            // objects that may be referred to; a provider's models count as Routes
	providerNames     map[string]bool         // names of the providers and hosted models of all tenants and the platform
	currency          string                  // the billing currency
	priceBooksByModel map[ownedModel][]string // see indexPricedModels
	problems          []Problem

	// offersPresetModels holds the tenants ("" is the platform) with a provider that offers the models of its preset.
	offersPresetModels map[bulkhead.TenantID]bool
}

func (c *referenceChecker) addProblem(ref Ref, field, reason string) {
	c.problems = append(c.problems, Problem{Ref: ref, Field: field, Reason: reason})
}

// buildIndex fills the checker's lookup tables from objects: the provider names, the currency of the
// platform's prices, and the models that clients can request without a Route because a provider lists
// them.
func (c *referenceChecker) buildIndex(objects []Object) {
	c.currency = BillingCurrency(objects)
	c.priceBooksByModel = indexPricedModels(objects)
	c.providerNames = map[string]bool{}
	c.offersPresetModels = map[bulkhead.TenantID]bool{}
	for _, o := range objects {
		if o.Kind == KindProvider || o.Kind == KindModel {
			c.providerNames[o.Name] = true
		}
		if p, ok := o.Spec.(*Provider); ok {
			if p.OffersPresetModels() {
				c.offersPresetModels[o.Tenant] = true
			}
			for _, m := range p.Models {
				c.knownRefs[Ref{Kind: KindRoute, Tenant: o.Tenant, Name: m}] = true // clients can use this model without a route
			}
		}
	}
}

// existsForTenantOrPlatform reports whether the tenant can use an object of this kind and name, because either the
// tenant or the platform has one.
func (c *referenceChecker) existsForTenantOrPlatform(kind Kind, tenant bulkhead.TenantID, name string) bool {
	return c.knownRefs[Ref{Kind: kind, Name: name}] || c.knownRefs[Ref{Kind: kind, Tenant: tenant, Name: name}]
}

// Check validates the object's own fields. It does not check references to other objects.
func (o Object) Check() []Problem {
	c := objectChecker{ref: o.Ref}
	c.checkNameTenantAndProject()
	if !o.hasValidSpec() {
		c.addProblem("spec", "is missing or does not belong to kind "+string(o.Kind))
		return c.problems
	}
	o.Spec.check(&c)
	return c.problems
}

// objectChecker collects the problems found while the fields of one object are validated.
type objectChecker struct {
	ref      Ref
	problems []Problem
}

func (c *objectChecker) addProblem(field, reason string) {
	c.problems = append(c.problems, Problem{Ref: c.ref, Field: field, Reason: reason})
}

// checkNameTenantAndProject validates the object's name and verifies that it names a tenant and a project only as its
// kind requires, so that no object can be addressed in two ways.
func (c *objectChecker) checkNameTenantAndProject() {
	switch c.ref.Kind {
	case KindRoute:
		c.checkName("metadata.name", c.ref.Name, bulkhead.ValidModel, modelNameHint)
	case KindWeights:
		c.checkName("metadata.name", c.ref.Name, ValidWeights, weightsNameHint)
	default:
		c.checkName("metadata.name", c.ref.Name, bulkhead.ValidName, NameHint)
	}

	scope := c.ref.Kind.Scope()
	c.checkTenantOrProjectName("metadata.tenant", string(c.ref.Tenant), scope >= TenantScope, scope != PlatformScope)
	c.checkTenantOrProjectName("metadata.project", c.ref.Project, scope == ProjectScope, scope == ProjectScope)
}

// checkName validates a required name. hint tells the user which names are accepted.
func (c *objectChecker) checkName(field, s string, valid func(string) bool, hint string) {
	switch {
	case s == "":
		c.addProblem(field, "is missing")
	case !valid(s):
		c.addProblem(field, fmt.Sprintf("%.80q is not a valid name; %s", s, hint))
	}
}

// checkTenantOrProjectName validates the tenant or project in an object's metadata.
func (c *objectChecker) checkTenantOrProjectName(field, s string, required, allowed bool) {
	switch {
	case s == "" && required:
		c.addProblem(field, "is missing")
	case s != "" && !allowed:
		c.addProblem(field, fmt.Sprintf("is not allowed for kind %s; remove it", c.ref.Kind))
	case s != "" && !bulkhead.ValidName(s):
		c.addProblem(field, fmt.Sprintf("%.80q is not a valid name; %s", s, NameHint))
	}
}
