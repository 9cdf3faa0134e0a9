package manifest

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// The tags that a request can be required to have. The owner, cost center and service come from
// the API key. The feature and user come from the headers X-Bulkhead-Feature and X-Bulkhead-User.
const (
	TagOwner      = "owner"
	TagCostCenter = "cost_center"
	TagService    = "service"
	TagFeature    = "feature"
	TagUser       = "user"
)

// Tags returns the names of the cost attribution tags that a request can be required to have, in the order
// in which their presence is checked.
func Tags() []string { return []string{TagOwner, TagCostCenter, TagService, TagFeature, TagUser} }

// The values of Environment.Log.
const (
	LogFull  = "full"
	LogUsage = "usage" // the request log omits the user and feature tags and the client's IP address
)

// The values of Environment.LogContent, from the least to the most revealing.
const (
	ContentNone   = "none"
	ContentMasked = "masked"
	ContentFull   = "full"
)

// logContentLevels returns the values of Environment.LogContent, from the least to the most revealing.
func logContentLevels() []string { return []string{ContentNone, ContentMasked, ContentFull} }

// DefaultPersonalLife is the maximum lifetime of a personal key, an API key that belongs to a user,
// unless a shorter lifetime is configured.
const DefaultPersonalLife = 30 * 24 * time.Hour

// Settings holds the effective settings of an environment, with defaults applied.
type Settings struct {
	Env             string
	Class           Class
	Log             string        // how much metadata the request log keeps: LogFull or LogUsage
	PersonalKeys    bool          // whether users may create API keys for their own use
	MaxKeyLife      time.Duration // maximum lifetime of any key; 0 means unlimited
	MaxPersonalLife time.Duration // maximum lifetime of a personal key; always positive
	RequiredTags    []string      // cost attribution tags that every request must have, ordered like Tags()
	Content         string        // logging of prompts and responses: ContentNone, ContentMasked or ContentFull
}

// Effective returns the settings of the environment with the given name, using the defaults of its
// class for omitted fields. prod logs everything and forbids personal keys. test allows personal keys.
// sandbox also logs less and requires only the owner tag. Configured tags add to the default tags.
//
// Invalid input, which Check rejects, gets the strictest treatment: a missing class is treated as
// prod, and an invalid duration as the shortest possible one.
func (e Environment) Effective(name string) Settings {
	class := e.ClassFor(name)
	s := Settings{
		Env: name, Class: class, Log: LogFull, Content: cmp.Or(e.LogContent, ContentNone), PersonalKeys: class != ClassProd,
		MaxPersonalLife: DefaultPersonalLife, RequiredTags: []string{TagOwner},
	}
	if class == ClassSandbox {
		s.Log = LogUsage
	} else {
		s.RequiredTags = append(s.RequiredTags, TagCostCenter, TagService)
	}
	s.Log = cmp.Or(e.Log, s.Log)
	if e.PersonalKeys != nil {
		s.PersonalKeys = *e.PersonalKeys
	}
	s.capKeyLifetime(e.MaxKeyLife)
	s.requireTags(e.RequiredTags)
	return s
}

// WithPolicies returns s tightened by each of the given policies that applies to the environment of s.
func (s Settings) WithPolicies(policies ...*Policy) Settings {
	s.RequiredTags = slices.Clone(s.RequiredTags)
	for _, p := range policies {
		if !p.Applies(s.Env, s.Class) {
			continue
		}
		s.PersonalKeys = s.PersonalKeys && (p.PersonalKeys == nil || *p.PersonalKeys)
		if p.LogContent != "" && slices.Index(logContentLevels(), p.LogContent) < slices.Index(logContentLevels(), s.Content) {
			s.Content = p.LogContent
		}
		s.capKeyLifetime(p.MaxKeyLife)
		s.requireTags(p.RequiredTags)
	}
	return s
}

// KeyLife returns the maximum lifetime of a key. Zero means unlimited.
func (s Settings) KeyLife(personal bool) time.Duration {
	if personal {
		return s.MaxPersonalLife
	}
	return s.MaxKeyLife
}

// KeyExpiry returns the effective expiry of a key with the given creation and expiry times. The
// current maximum lifetime also applies to keys that were created before it was configured. All
// times are Unix milliseconds, and an expiry of 0 means never.
func (s Settings) KeyExpiry(created, expires int64, personal bool) int64 {
	life := s.KeyLife(personal)
	if life == 0 || created >= math.MaxInt64-life.Milliseconds() {
		return expires
	}
	latest := created + life.Milliseconds()
	if expires != 0 && expires <= latest {
		return expires
	}
	return latest
}

// capKeyLifetime lowers the maximum key lifetimes to the duration life, unless life is empty.
func (s *Settings) capKeyLifetime(life string) {
	if life == "" {
		return
	}
	d, err := time.ParseDuration(life)
	if err != nil || d <= 0 {
		d = 1
	}
	if s.MaxKeyLife == 0 || d < s.MaxKeyLife {
		s.MaxKeyLife = d
	}
	s.MaxPersonalLife = min(s.MaxPersonalLife, d)
}

// requireTags adds tags to RequiredTags and keeps the list in the order of Tags.
func (s *Settings) requireTags(tags []string) {
	if len(tags) == 0 {
		return
	}
	have := s.RequiredTags
	s.RequiredTags = nil
	for _, tag := range Tags() {
		if slices.Contains(have, tag) || slices.Contains(tags, tag) {
			s.RequiredTags = append(s.RequiredTags, tag)
		}
	}
}

// Applies reports whether the policy applies to all requests and keys of an environment. It returns
// false for a policy that is limited to service accounts.
func (p *Policy) Applies(env string, class Class) bool { return p.AppliesTo(env, class, "") }

// AppliesTo reports whether the policy applies to a service account's requests in an environment.
func (p *Policy) AppliesTo(env string, class Class, account string) bool {
	matchesAccount := len(p.ServiceAccounts) == 0 || slices.Contains(p.ServiceAccounts, account)
	return matchesAccount && SelectsEnvironment(p.Environments, env, class)
}

// AllowsModel reports whether the policy allows requests for the model.
func (p *Policy) AllowsModel(model string) bool {
	return len(p.Models) == 0 || slices.ContainsFunc(p.Models, func(name string) bool { return MatchesModel(name, model) })
}

// AllowsEndpoint reports whether the policy allows requests to the endpoint.
func (p *Policy) AllowsEndpoint(endpoint string) bool {
	return len(p.Endpoints) == 0 || bulkhead.Endpoint(endpoint).CoveredBy(p.Endpoints)
}

// ServiceName returns the service to which usage reports attribute the account's requests. It defaults
// to name, the account's own name.
func (a ServiceAccount) ServiceName(name string) string { return cmp.Or(a.Service, name) }
