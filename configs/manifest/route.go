package manifest

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

const (
	maxTargets   = 16
	maxWeight    = 1_000_000
	maxSettings  = 32
	maxParameter = 16 << 10 // bytes
)

// The words of Route.Order and Route.Permissions.
const (
	Ordered, Weighted, Fastest = "ordered", "weighted", "fastest"
	Allow, Strip, Refuse       = "allow", "strip", "refuse"
	MediaURLs                  = "media_urls"     // pictures and other media that providers fetch from an address
	ServiceTier                = "service_tier"   // an answer that costs more because it comes sooner
	UnknownFields              = "unknown_fields" // fields of requests that no published API has
)

// Route maps what clients name as the model to provider targets. A name that ends in a star
// stands for every model that begins so and that no longer name fits.
type Route struct {
	Targets     []Target          `json:"targets" doc:"Tried in order."`
	Order       string            `json:"order,omitempty" doc:"ordered, as written; weighted, where each target gets its share of the conversations; or fastest, where the one comes first that began to answer soonest of late. Default ordered."`
	MaxLatency  string            `json:"max_latency,omitempty" doc:"Duration such as 2s from a request's arrival to the end of its answer. A request that takes longer is cut with 504. A target not marked fast gets half of the time if one that is comes after it."`
	MaxTTFT     string            `json:"max_ttft,omitempty" doc:"As max_latency, up to the first event of a stream."`
	Parameters  map[string]string `json:"parameters,omitempty" doc:"Fields for requests that lack them, such as reasoning_effort. What is JSON is sent as such, anything else as text."`
	Permissions map[string]string `json:"permissions,omitempty" doc:"allow, strip or refuse, for the tools that the provider would run, by their type (web_search, mcp), for a service_tier that costs more than usual, which prices must then say, for unknown_fields, which no published API has, and for media_urls, which cannot be stripped. Default: web_search, web_fetch, image_generation and those unknown_fields are stripped that hold an address or speak of models, tools or tiers; other unknown_fields pass, other tools are refused; media_urls are allowed unless the provider has allow_private."`
}

// Target is one provider's model.
type Target struct {
	Provider    string   `json:"provider" doc:"Name of a provider of the tenant or of the platform."`
	Model       string   `json:"model" doc:"The provider's model. In a route whose name ends in a star, a star here is what that one stands for."`
	MaxOutput   int64    `json:"max_output,omitempty" doc:"The most output tokens that the model generates for one answer; default 16384. Under a limit of tokens or money, a request is told to stay below what is left only if that is less."`
	Context     int64    `json:"context,omitempty" doc:"The model's context window in tokens. If the provider reports more, the report is not believed. A longer prompt goes to a target with a larger one; default unknown."`
	Weight      int64    `json:"weight,omitempty" doc:"Share of the conversations if the order is weighted; default 1."`
	Fast        bool     `json:"fast,omitempty" doc:"Answers soon: takes over what another target did not answer within max_latency or max_ttft."`
	Unsupported []string `json:"unsupported,omitempty" doc:"What the model cannot do: tools, vision. Requests that need it go to other targets."`
}

// MatchesModel reports whether a route, or an entry of a list of models, with the given name is
// meant for model.
func MatchesModel(name, model string) bool {
	prefix, pattern := strings.CutSuffix(name, "*")
	return name == model || pattern && strings.HasPrefix(model, prefix)
}

// Summary implements Spec.
func (r *Route) Summary() string {
	var targets []string
	for _, t := range r.Targets {
		targets = append(targets, t.Provider+"/"+t.Model)
	}
	return strings.Join(targets, " ")
}

func (r *Route) check(c *object) {
	if len(r.Targets) == 0 || len(r.Targets) > maxTargets {
		c.add("spec.targets", fmt.Sprintf("want 1 to %d targets", maxTargets))
	}
	if !slices.Contains([]string{"", Ordered, Weighted, Fastest}, r.Order) {
		c.add("spec.order", fmt.Sprintf("%.40q is no order; one of %s, %s, %s", r.Order, Ordered, Weighted, Fastest))
	}
	c.optional("spec.max_latency", r.MaxLatency, time.Millisecond, maxTimeout)
	c.optional("spec.max_ttft", r.MaxTTFT, time.Millisecond, maxTimeout)
	c.settings("spec.parameters", r.Parameters, func(_, v string) bool { return len(v) <= maxParameter }, "want values of at most 16 KiB")
	c.settings("spec.permissions", r.Permissions, func(k, v string) bool { return v == Allow || v == Refuse || v == Strip && k != MediaURLs }, "want allow, strip or refuse; media_urls cannot be stripped")
	for i, t := range r.Targets {
		field := fmt.Sprintf("spec.targets[%d]", i)
		c.name(field+".provider", t.Provider, bulkhead.ValidName, "want the name of a provider")
		c.name(field+".model", t.Model, bulkhead.ValidUpstreamModel, "want the provider's model name")
		c.tokens(field+".max_output", t.MaxOutput)
		c.tokens(field+".context", t.Context)
		c.oneOf(field+".unsupported", t.Unsupported, []string{"tools", "vision"}, "is nothing that a model may lack")
		if t.Weight < 0 || t.Weight > maxWeight {
			c.add(field+".weight", fmt.Sprintf("want 0 to %d", maxWeight))
		}
	}
}

func (c *object) settings(field string, m map[string]string, valid func(k, v string) bool, want string) {
	if len(m) > maxSettings {
		c.add(field, fmt.Sprintf("more than %d entries", maxSettings))
	}
	for k, v := range m {
		if k == "" || len(k) > 64 || !valid(k, v) {
			c.add(field, want+", and names of 1 to 64 bytes")
			return
		}
	}
}

func (c *object) tokens(field string, n int64) {
	if n < 0 || n > bulkhead.MaxTokens {
		c.add(field, fmt.Sprintf("want 0 to %d tokens", int64(bulkhead.MaxTokens)))
	}
}

func (r *Route) refer(c *set, from Ref) {
	for i, t := range r.Targets {
		if !c.visible(KindProvider, from.Tenant, t.Provider) && !c.visible(KindModel, from.Tenant, t.Provider) {
			c.add(from, fmt.Sprintf("spec.targets[%d].provider", i), noProvider(from.Tenant, t.Provider))
		}
	}
}

func noProvider(tenant bulkhead.TenantID, name string) string {
	if tenant == "" {
		return fmt.Sprintf("no provider %q that is offered to all", name)
	}
	return fmt.Sprintf("no provider %q of tenant %q or for all", name, tenant)
}
