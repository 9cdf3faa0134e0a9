package manifest

import (
	"math"
	"reflect"
	"strings"
	"unicode"
)

// Kind is the type of a manifest object, such as Tenant or Route.
type Kind string

// The kinds that this build supports.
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

// Scope describes who can own the objects of a kind.
type Scope int

// The scopes, from the widest to the narrowest.
const (
	PlatformScope         Scope = iota // owned by the platform
	PlatformOrTenantScope              // owned by a tenant, or by the platform for use by all tenants
	TenantScope                        // owned by a tenant
	ProjectScope                       // owned by a project of a tenant
)

// Spec is the kind-specific content of an object. It is a pointer to a struct whose json tags
// give the manifest's field names and whose doc tags give their documentation. A Spec that refers
// to other objects also implements specWithReferences.
type Spec interface {
	// Summary describes the object in a few words, for listings.
	Summary() string
	// check validates the fields without looking at other objects.
	check(c *objectChecker)
}

// specWithReferences is implemented by specs that refer to other objects.
type specWithReferences interface {
	// checkReferences adds a problem to c for each object that this spec refers to but that does not exist.
	// from identifies the object that has this spec.
	checkReferences(c *referenceChecker, from Ref)
}

// kindTable lists the kinds in dependency order: a kind refers only to kinds above it. The YAML
// decoder, the admin API, the CLI, Terraform and the state machine all derive their support for a
// kind from its row. The table is read-only.
var kindTable = []struct {
	kind  Kind
	scope Scope
	since uint32 // feature level that introduced this kind
	spec  Spec   // a nil pointer of the spec's type
	doc   string // description for the manifest reference, in Markdown
}{
	{KindTenant, PlatformScope, 1, (*Tenant)(nil), "The unit of isolation, access and accounting, usually one team. " +
		"A tenant that has data can only be deleted with `bulkhead tenant delete`, which records the requester and certifies the erasure."},
	{KindPlugin, PlatformScope, 1, (*Plugin)(nil), "A provider adapter that runs as a plugin, registered with `bulkhead plugin add`."},
	{KindProvider, PlatformOrTenantScope, 1, (*Provider)(nil), "An upstream service. Without `tenant`, it is available to all tenants."},
	{KindWeights, PlatformOrTenantScope, 1, (*Weights)(nil), "The files of a language model, registered with `bulkhead weights add`. " +
		"Without `tenant`, they are available to all tenants."},
	{KindSliceClaim, TenantScope, 1, (*SliceClaim)(nil), "A request for a share of a node, with or without a GPU, " +
		"for one of the tenant's model servers."},
	{KindModel, TenantScope, 1, (*Model)(nil), "A hosted model: a model server that runs on one of the tenant's slices. " +
		"Routes and prices refer to it like a provider."},
	{KindRoute, PlatformOrTenantScope, 1, (*Route)(nil), "Maps a model name that clients use to provider models. " +
		"Without `tenant`, it is available to all tenants."},
	{KindProject, TenantScope, 1, (*Project)(nil), "An application or product of a tenant, with its environments."},
	{KindServiceAccount, ProjectScope, 1, (*ServiceAccount)(nil), "A bot, pipeline or integration. API keys belong to service accounts."},
	{KindPriceBook, PlatformOrTenantScope, 1, (*PriceBook)(nil), "Prices of models, which override the catalog model by model. " +
		"All price books take effect, and the one named `default` overrides the others. A tenant's cover only its own providers."},
	{KindPolicy, PlatformOrTenantScope, 1, (*Policy)(nil), "Restricts the requests and keys of a tenant or, without `tenant`, " +
		"of all tenants. A request must satisfy every policy that applies to it."},
	{KindInstructions, ProjectScope, 1, (*Instructions)(nil), "A system prompt that is put before the messages of a project's requests. " +
		"For a whole tenant or the platform, use `instructions` in a Policy."},
	{KindAlertRule, PlatformOrTenantScope, 1, (*AlertRule)(nil), "Sends alerts about unusual usage and nearly exhausted limits. " +
		"Without `tenant`, it covers all tenants."},
}

// Kinds returns all kinds in dependency order: a kind refers only to kinds before it.
func Kinds() []Kind {
	out := make([]Kind, len(kindTable))
	for i, row := range kindTable {
		out[i] = row.kind
	}
	return out
}

// index returns the position of k in kindTable, or len(kindTable) if k is unknown.
func (k Kind) index() int {
	for i := range kindTable {
		if kindTable[i].kind == k {
			return i
		}
	}
	return len(kindTable)
}

// Known reports whether this build supports the kind.
func (k Kind) Known() bool { return k.index() < len(kindTable) }

// Scope returns the scope of the kind. It returns PlatformScope for an unknown kind.
func (k Kind) Scope() Scope {
	if !k.Known() {
		return PlatformScope
	}
	return kindTable[k.index()].scope
}

// Since returns the minimum feature level for objects of the kind (see package
// state). For an unknown kind it returns a level that no build supports.
func (k Kind) Since() uint32 {
	if !k.Known() {
		return math.MaxUint32
	}
	return kindTable[k.index()].since
}

// Doc returns a description of the kind in Markdown, or "" if the kind is unknown.
func (k Kind) Doc() string {
	if !k.Known() {
		return ""
	}
	return kindTable[k.index()].doc
}

// NewSpec returns an empty spec of the kind, or nil if the kind is unknown.
func (k Kind) NewSpec() Spec {
	if !k.Known() {
		return nil
	}
	return reflect.New(reflect.TypeOf(kindTable[k.index()].spec).Elem()).Interface().(Spec)
}

// SnakeCase returns the name of the kind as used in Terraform, such as price_book.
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

// ParseKind parses the name of a kind. It ignores case and accepts the plural.
func ParseKind(s string) (Kind, bool) {
	s = strings.ToLower(s)
	for _, k := range Kinds() {
		name := strings.ToLower(string(k))
		stem, endsInY := strings.CutSuffix(name, "y")
		isPlural := s == name+"s" || (endsInY && s == stem+"ies")
		if s == name || isPlural {
			return k, true
		}
	}
	return "", false
}
