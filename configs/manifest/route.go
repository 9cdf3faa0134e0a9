package manifest

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

const (
	maxTargetsPerRoute            = 16
	maxTargetWeight               = 1_000_000
	maxEntriesPerRouteMapField    = 32
	maxRequestParameterValueBytes = 16 << 10 // size of the value of one request parameter that a route sets
)

// The values of Route.Order.
const (
	Ordered  = "ordered"
	Weighted = "weighted"
	Fastest  = "fastest"
)

// The values of Route.Permissions.
const (
	Allow  = "allow"
	Strip  = "strip"
	Refuse = "refuse"
)

// The keys of Route.Permissions other than tool types.
const (
	MediaURLs     = "media_urls"     // images and other media that the provider fetches from a URL
	ServiceTier   = "service_tier"   // faster service at a higher price
	UnknownFields = "unknown_fields" // request fields that are not part of any published API
)

// Route maps a model name that clients use to provider models. A route whose name ends in "*"
// matches every model name with that prefix, unless a route with a longer name matches.
type Route struct {
	Targets     []Target          `json:"targets" doc:"Provider models to which requests are sent. If one fails, the next is tried."`
	Order       string            `json:"order,omitempty" doc:"ordered tries the targets as listed. weighted distributes conversations by weight. fastest prefers the target with the lowest recent time to first byte. Default: ordered."`
	MaxLatency  string            `json:"max_latency,omitempty" doc:"Maximum time from the arrival of a request to the end of its response, such as 2s. Slower requests fail with 504. A target gets only half of the time if it is not marked fast and a later target is."`
	MaxTTFT     string            `json:"max_ttft,omitempty" doc:"Like max_latency, but measured to the first event of a stream."`
	Parameters  map[string]string `json:"parameters,omitempty" doc:"Default values for request fields, such as reasoning_effort. Valid JSON is sent as JSON, and anything else as a string."`
	Permissions map[string]string `json:"permissions,omitempty" doc:"Maps a feature to allow, strip or refuse. Features are provider-hosted tools by type (such as web_search or mcp), service_tier for tiers with a surcharge (which the price book must list), unknown_fields for fields that no published API has, and media_urls, which cannot be stripped. Defaults: web_search, web_fetch and image_generation are stripped, and other hosted tools are refused. Unknown fields are stripped if they contain a URL or refer to models, tools or tiers, and passed otherwise. media_urls are allowed unless the provider has allow_private."`
}

// Target is a provider's model to which a route sends requests.
type Target struct {
	Provider    string   `json:"provider" doc:"Name of a provider of the tenant or of the platform."`
	Model       string   `json:"model" doc:"The provider's name for the model. If the route's name ends in *, a * here is replaced with the part that the wildcard matched."`
	MaxOutput   int64    `json:"max_output,omitempty" doc:"Maximum number of output tokens that the model generates per response. A token limit or budget lowers a request's max output tokens only if less than this remains. Default: 16384."`
	Context     int64    `json:"context,omitempty" doc:"The model's context window in tokens. Reported usage above it is treated as implausible, and longer prompts go to a target with a larger window. Default: unknown."`
	Weight      int64    `json:"weight,omitempty" doc:"Relative share of the conversations if the order is weighted. Default: 1."`
	Fast        bool     `json:"fast,omitempty" doc:"Marks a low-latency target, which takes over if another target does not respond in time for max_latency or max_ttft."`
	Unsupported []string `json:"unsupported,omitempty" doc:"Capabilities that the model does not have: tools or vision. Requests that need them go to other targets."`
}

// MatchesModel reports whether name matches model. name is a route name or an entry of a model list
// and may end in the wildcard "*".
func MatchesModel(name, model string) bool {
	if prefix, wildcard := strings.CutSuffix(name, "*"); wildcard {
		return strings.HasPrefix(model, prefix)
	}
	return name == model
}

// ContextWindow returns the smallest context window of the route's targets in tokens, or 0 if any is unknown.
func (r *Route) ContextWindow() (tokens int64) {
	for i, t := range r.Targets {
		if i == 0 || t.Context < tokens {
			tokens = t.Context
		}
	}
	return tokens
}

// Summary describes the object in a few words for listings. It implements Spec.
func (r *Route) Summary() string {
	var targets []string
	for _, t := range r.Targets {
		targets = append(targets, t.Provider+"/"+t.Model)
	}
	return strings.Join(targets, " ")
}

func (r *Route) check(c *objectChecker) {
	if len(r.Targets) == 0 || len(r.Targets) > maxTargetsPerRoute {
		c.addProblem("spec.targets", fmt.Sprintf("must have 1 to %d targets", maxTargetsPerRoute))
	}
	if !slices.Contains([]string{"", Ordered, Weighted, Fastest}, r.Order) {
		c.addProblem("spec.order", fmt.Sprintf("%.40q is not an order; use %s, %s or %s", r.Order, Ordered, Weighted, Fastest))
	}
	c.checkOptionalDuration("spec.max_latency", r.MaxLatency, time.Millisecond, maxConfigurableTimeout)
	c.checkOptionalDuration("spec.max_ttft", r.MaxTTFT, time.Millisecond, maxConfigurableTimeout)
	c.checkRouteMapField("spec.parameters", r.Parameters, validRequestParameterSize, "values must have at most 16 KiB")
	c.checkRouteMapField("spec.permissions", r.Permissions, validRoutePermission,
		"values must be allow, strip or refuse (media_urls cannot be stripped)")
	for i, t := range r.Targets {
		field := fmt.Sprintf("spec.targets[%d]", i)
		c.checkName(field+".provider", t.Provider, bulkhead.ValidName, "use the name of a provider")
		c.checkName(field+".model", t.Model, bulkhead.ValidUpstreamModel, "use the provider's model name")
		c.checkTokenCount(field+".max_output", t.MaxOutput)
		c.checkTokenCount(field+".context", t.Context)
		c.checkEnumList(field+".unsupported", t.Unsupported, []string{"tools", "vision"}, "is not a capability")
		if t.Weight < 0 || t.Weight > maxTargetWeight {
			c.addProblem(field+".weight", fmt.Sprintf("must be between 0 and %d", maxTargetWeight))
		}
	}
}

func validRequestParameterSize(_, value string) bool {
	return len(value) <= maxRequestParameterValueBytes
}

func validRoutePermission(name, value string) bool {
	if value == Strip {
		return name != MediaURLs
	}
	return value == Allow || value == Refuse
}

// checkRouteMapField validates a map-valued field of a Route, such as its permissions: the map must not be
// too large, and valid must accept each entry. requirement describes a valid entry for the error
// message.
func (c *objectChecker) checkRouteMapField(field string, m map[string]string, valid func(k, v string) bool, requirement string) {
	if len(m) > maxEntriesPerRouteMapField {
		c.addProblem(field, tooManyMessage(len(m), maxEntriesPerRouteMapField, "entries"))
	}
	for k, v := range m {
		if k == "" || len(k) > 64 || !valid(k, v) {
			c.addProblem(field, requirement+", and names must have 1 to 64 bytes")
			return
		}
	}
}

func (c *objectChecker) checkTokenCount(field string, n int64) {
	if n < 0 || n > bulkhead.MaxTokens {
		c.addProblem(field, fmt.Sprintf("must be between 0 and %d tokens", int64(bulkhead.MaxTokens)))
	}
}

func (r *Route) checkReferences(c *referenceChecker, from Ref) {
	for i, t := range r.Targets {
		if !c.existsForTenantOrPlatform(KindProvider, from.Tenant, t.Provider) &&
			!c.existsForTenantOrPlatform(KindModel, from.Tenant, t.Provider) {
			c.addProblem(from, fmt.Sprintf("spec.targets[%d].provider", i), missingReferenceMessage("provider", from.Tenant, t.Provider))
		}
	}
}

// missingReferenceMessage returns the message for a reference to an object that neither the tenant nor the
// platform has.
func missingReferenceMessage(kind string, tenant bulkhead.TenantID, name string) string {
	if tenant == "" {
		return fmt.Sprintf("the platform has no %s %q", kind, name)
	}
	return fmt.Sprintf("no %s %q belongs to tenant %q or to the platform", kind, name, tenant)
}
