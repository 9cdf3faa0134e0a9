package manifest

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
)

// Problem is one thing wrong with a set of objects.
type Problem struct {
	Ref    Ref    `json:"ref"`
	Field  string `json:"field"`  // path below the document, e.g. "spec.limits.burst"
	Reason string `json:"reason"` // what is wrong and what is wanted
}

// String prints REF: FIELD: REASON.
func (p Problem) String() string { return p.Ref.String() + ": " + p.Field + ": " + p.Reason }

// Check looks at a COMPLETE set of objects and answers everything that is wrong
// with it, sorted; nil means that the set may be put in force as a whole. It is
// pure: same set, same answer, whatever the order, machine or time.
//
// Time zones are checked for their form only, because the list of zones is a
// file of the machine; the admin API refuses those that it cannot load.
func Check(objects []Object) []Problem {
	c := set{seen: map[Ref]bool{}}
	for _, o := range objects {
		c.problems = append(c.problems, o.Check()...)
		if c.seen[o.Ref] {
			c.add(o.Ref, "metadata.name", "stands twice in the set")
		}
		c.seen[o.Ref] = true
	}
	c.index(objects)
	for _, o := range objects {
		if !o.fits() {
			continue
		}
		if o.Tenant != "" && !c.seen[Ref{Kind: KindTenant, Name: string(o.Tenant)}] {
			c.add(o.Ref, "metadata.tenant", fmt.Sprintf("tenant %q does not exist", o.Tenant))
		}
		if s, ok := o.Spec.(refers); ok {
			s.refer(&c, o.Ref)
		}
	}
	slices.SortFunc(c.problems, func(a, b Problem) int {
		return cmp.Or(CompareRefs(a.Ref, b.Ref), cmp.Compare(a.Field, b.Field), cmp.Compare(a.Reason, b.Reason))
	})
	return c.problems
}

// set is a complete set under inspection.
type set struct {
	seen      map[Ref]bool
	providers map[string]bool // names in use by any tenant or the platform
	currency  string          // of the platform's price book in force; "" = there is none
	problems  []Problem
}

func (c *set) add(ref Ref, field, reason string) {
	c.problems = append(c.problems, Problem{Ref: ref, Field: field, Reason: reason})
}

func (c *set) index(objects []Object) {
	c.providers = map[string]bool{}
	for _, o := range objects {
		if o.Kind == KindProvider || o.Kind == KindModel {
			c.providers[o.Name] = true
		}
		if b, ok := o.Spec.(*PriceBook); ok && o.Tenant == "" && o.Name == DefaultPriceBook {
			c.currency = b.Currency
		}
		if p, ok := o.Spec.(*Provider); ok {
			for _, m := range p.Models {
				c.seen[Ref{Kind: KindRoute, Tenant: o.Tenant, Name: m}] = true // clients name it without a route
			}
		}
	}
}

// visible reports whether an object of the tenant, or of the platform, exists.
func (c *set) visible(kind Kind, tenant bulkhead.TenantID, name string) bool {
	return c.seen[Ref{Kind: kind, Name: name}] || tenant != "" && c.seen[Ref{Kind: kind, Tenant: tenant, Name: name}]
}

// Check returns what is wrong with the object whatever else exists.
func (o Object) Check() []Problem {
	c := object{ref: o.Ref}
	c.checkRef()
	if !o.fits() {
		c.add("spec", "want exactly one spec, the one of kind "+string(o.Kind))
		return c.problems
	}
	o.Spec.check(&c)
	return c.problems
}

// object is one object under inspection.
type object struct {
	ref      Ref
	problems []Problem
}

func (c *object) add(field, reason string) {
	c.problems = append(c.problems, Problem{Ref: c.ref, Field: field, Reason: reason})
}

// checkRef holds names to their alphabet, and each kind to the metadata that
// identifies it: an object must not have two identities.
func (c *object) checkRef() {
	valid, rule := bulkhead.ValidName, "want a DNS label: 1 to 63 of a-z, 0-9 and inner hyphens"
	if c.ref.Kind == KindRoute {
		valid, rule = bulkhead.ValidModel, "want a model name: 1 to 128 bytes of printable characters, without quotes, backslashes, angle brackets and blanks at its ends"
	}
	if c.ref.Kind == KindWeights {
		valid, rule = ValidWeights, weightsRule
	}
	c.name("metadata.name", c.ref.Name, valid, rule)
	scope := c.ref.Kind.Scope()
	c.owner("metadata.tenant", string(c.ref.Tenant), scope >= TenantScope, scope != PlatformScope)
	c.owner("metadata.project", c.ref.Project, scope == ProjectScope, scope == ProjectScope)
}

func (c *object) name(field, s string, valid func(string) bool, rule string) {
	switch {
	case s == "":
		c.add(field, "is missing")
	case !valid(s):
		c.add(field, fmt.Sprintf("%.80q is no name: %s", s, rule))
	}
}

func (c *object) owner(field, s string, need, may bool) {
	switch {
	case s == "" && need:
		c.add(field, "is missing")
	case s != "" && !may:
		c.add(field, fmt.Sprintf("a %s has none", c.ref.Kind))
	case s != "" && !bulkhead.ValidName(s):
		c.add(field, fmt.Sprintf("%.80q is no name", s))
	}
}
