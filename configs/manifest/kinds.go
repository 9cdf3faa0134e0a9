package manifest

import (
	"math"
	"reflect"
	"slices"
	"strings"
	"unicode"
)

// Kind names a kind of document.
type Kind string

// The kinds that this build knows.
const (
	KindTenant         Kind = "Tenant"
	KindPlugin         Kind = "Plugin"
	KindProvider       Kind = "Provider"
	KindRoute          Kind = "Route"
	KindProject        Kind = "Project"
	KindServiceAccount Kind = "ServiceAccount"
	KindPriceBook      Kind = "PriceBook"
	KindPolicy         Kind = "Policy"
	KindSliceClaim     Kind = "SliceClaim"
	KindWeights        Kind = "Weights"
	KindModel          Kind = "Model"
	KindInstructions   Kind = "Instructions"
	KindAlertRule      Kind = "AlertRule"
)

// Scope says to whom the objects of a kind belong.
type Scope int

const (
	PlatformScope         Scope = iota // to the platform
	PlatformOrTenantScope              // to a tenant, or to the platform, whose objects every tenant has
	TenantScope                        // to a tenant
	ProjectScope                       // to a project of a tenant
)

// Spec is what the objects of a kind hold: a pointer to a struct whose fields have
// the names of documents in their json tags and say in their doc tags what they
// mean. A Spec that refers to other objects also has the method of refers.
type Spec interface {
	// Summary tells the object from others of its kind in a few words.
	Summary() string
	// check adds what is wrong with the fields whatever else exists.
	check(c *object)
}

// refers is a Spec that adds its references that lead nowhere.
type refers interface {
	refer(c *set, from Ref)
}

// table has one row for each kind, in the order in which they depend on each
// other: nothing refers to a kind after its own. A row is all that documents, the
// admin API, the command line, Terraform and the state machine need. It is never
// written.
var table = []struct {
	kind  Kind
	scope Scope
	since uint32 // feature level: every member's build must know it before there is an object
	spec  Spec   // its type only
	doc   string
}{
	{KindTenant, PlatformScope, 1, (*Tenant)(nil), "A team: the unit of isolation, access and accounting. One that has data is not deleted with its document but by `bulkhead tenant delete`, which says who wanted it and proves that it was done."},
	{KindPlugin, PlatformScope, 1, (*Plugin)(nil), "An adapter, registered by `bulkhead plugin add`."},
	{KindProvider, PlatformOrTenantScope, 1, (*Provider)(nil), "An upstream service; without `tenant` it is offered to all."},
	{KindWeights, PlatformOrTenantScope, 1, (*Weights)(nil), "Files of a language model, registered by `bulkhead weights add`; without `tenant` for all."},
	{KindSliceClaim, TenantScope, 1, (*SliceClaim)(nil), "A claim to a share of a node, with or without a GPU, for one model server of the tenant."},
	{KindModel, TenantScope, 1, (*Model)(nil), "A hosted model: a server of the tenant's own on its slice. It is a provider to routes and prices."},
	{KindRoute, PlatformOrTenantScope, 1, (*Route)(nil), "Maps what clients name as the model to providers; without `tenant` for all."},
	{KindProject, TenantScope, 1, (*Project)(nil), "A product of a tenant, with its environments."},
	{KindServiceAccount, ProjectScope, 1, (*ServiceAccount)(nil), "A bot, pipeline or integration; keys belong to it."},
	{KindPriceBook, PlatformOrTenantScope, 1, (*PriceBook)(nil), "Prices of models. The books named `default` are in force: that of the platform, and that of a `tenant` for its own providers."},
	{KindPolicy, PlatformOrTenantScope, 1, (*Policy)(nil), "Narrows what a tenant may do, or, without `tenant`, every tenant. All that apply must hold."},
	{KindInstructions, ProjectScope, 1, (*Instructions)(nil), "What models are told above everything that clients of a project send. A Policy has `instructions` for a tenant, or for all."},
	{KindAlertRule, PlatformOrTenantScope, 1, (*AlertRule)(nil), "Sends alerts about unusual usage and near limits; without `tenant` those of every tenant."},
}

// Kinds returns the kinds of this build in the order of their dependence.
func Kinds() []Kind {
	out := make([]Kind, len(table))
	for i, row := range table {
		out[i] = row.kind
	}
	return out
}

// index is the place of the kind in the table; that of an unknown one is behind it.
func (k Kind) index() int {
	for i := range table {
		if table[i].kind == k {
			return i
		}
	}
	return len(table)
}

// Known reports whether this build has the kind.
func (k Kind) Known() bool { return k.index() < len(table) }

// Scope says to whom objects of the kind belong; PlatformScope for an unknown kind.
func (k Kind) Scope() Scope {
	if !k.Known() {
		return PlatformScope
	}
	return table[k.index()].scope
}

// Since is the feature level of the cluster that objects of the kind need; see package
// state. An unknown kind needs one that no build of this age has.
func (k Kind) Since() uint32 {
	if !k.Known() {
		return math.MaxUint32
	}
	return table[k.index()].since
}

// Doc describes the kind in Markdown; "" for an unknown one.
func (k Kind) Doc() string {
	if !k.Known() {
		return ""
	}
	return table[k.index()].doc
}

// NewSpec returns an empty spec of the kind, nil for an unknown one.
func (k Kind) NewSpec() Spec {
	if !k.Known() {
		return nil
	}
	return reflect.New(reflect.TypeOf(table[k.index()].spec).Elem()).Interface().(Spec)
}

// SnakeCase is the kind as JSON and Terraform name it, such as price_book.
func (k Kind) SnakeCase() string {
	var b strings.Builder
	for i, r := range k {
		if unicode.IsUpper(r) && i > 0 {
			b.WriteByte('_')
		}
		b.WriteRune(unicode.ToLower(r))
	}
	return b.String()
}

// ParseKind reads a kind as people type it: any case, singular or plural.
func ParseKind(s string) (Kind, bool) {
	s = strings.ToLower(s)
	for _, k := range Kinds() {
		name := strings.ToLower(string(k))
		stem, y := strings.CutSuffix(name, "y")
		if s == name || s == name+"s" || y && s == stem+"ies" {
			return k, true
		}
	}
	return "", false
}

// jsonForm is a struct type with a field for each field of a Ref, then the revision, then one
// for the spec of each kind.
var jsonForm = func() reflect.Type {
	revision, _ := reflect.TypeFor[Object]().FieldByName("Revision")
	fields := append(slices.Collect(reflect.TypeFor[Ref]().Fields()), revision)
	for _, row := range table {
		fields = append(fields, reflect.StructField{
			Name: string(row.kind) + "Spec", Type: reflect.TypeOf(row.spec), Tag: reflect.StructTag(`json:"` + row.kind.SnakeCase() + `_spec,omitempty"`),
		})
	}
	return reflect.StructOf(fields)
}()

// JSONForm returns a struct type that has the JSON of Object, for those who derive
// a schema from a type.
func JSONForm() reflect.Type { return jsonForm }
