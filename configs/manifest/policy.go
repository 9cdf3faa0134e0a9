package manifest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

const (
	maxEndpoints = 64
	maxModels    = 1000
	// leastKeyLife keeps a bound from being shorter than the clocks of a cluster
	// may differ.
	leastKeyLife = time.Minute
	maxKeyLife   = 10 * 365 * 24 * time.Hour
)

// Policy narrows what a tenant may do: one of the platform (without a tenant)
// every tenant, one of a tenant that tenant. All policies that apply must hold,
// so another policy never allows more. A list that is empty narrows nothing.
type Policy struct {
	Environments []string `json:"environments,omitempty" doc:"To whose requests and keys it applies; default: all."`
	RequiredTags []string `json:"required_tags,omitempty" doc:"Without which no request passes: owner, cost_center, service, feature, user."`
	Models       []string `json:"models,omitempty" doc:"No others may be named; they need not be routed."`
	Endpoints    []string `json:"endpoints,omitempty" doc:"No others may be used, such as chat/completions."`
	Limits       *Limits  `json:"limits,omitempty" doc:"Ceilings. Those of tenant, project, environment and service account must all hold; what is not written is not limited."`
	MaxKeyLife   string   `json:"max_key_life,omitempty" doc:"Duration such as 720h from a key's creation to its end."`
	PersonalKeys *bool    `json:"personal_keys,omitempty" doc:"false forbids them; true allows nothing."`
	MaxLatency   string   `json:"max_latency,omitempty" doc:"Duration such as 2s from a request's arrival to the end of its answer, as in a Route. The shortest of all holds."`
	MaxTTFT      string   `json:"max_ttft,omitempty" doc:"As max_latency, up to the first event of a stream."`
	MaxPrompt    *int64   `json:"max_prompt,omitempty" doc:"Tokens of one prompt, as the gateway estimates them before a provider counts. A longer one is refused."`
	Masking      *Masking `json:"masking,omitempty" doc:"Personal data and secrets in requests and answers."`
	Instructions string   `json:"instructions,omitempty" doc:"What models are told first. Those of the platform come before those of a tenant, and these before the Instructions of a project."`
	LogContent   string   `json:"log_content,omitempty" doc:"The most that environments may log of texts: none, masked or full."`
	Labels       *Labels  `json:"labels,omitempty" doc:"Say that answers are generated."`

	ServiceAccounts  []string       `json:"service_accounts,omitempty" doc:"To whose requests it applies; default: all. People have the account that the node's configuration gives their group. Not with fields about keys, limits, tags or the log."`
	Profile          string         `json:"profile,omitempty" doc:"pci, gdpr or kz-data-law: a bundle of masking, logging and labels that holds beside the other fields; see docs/policies.md."`
	Languages        []string       `json:"languages,omitempty" doc:"Codes such as en, ru, kk. A prompt that a heuristic finds to be in another language is refused."`
	Check            *ExternalCheck `json:"check,omitempty" doc:"A service that judges each prompt before a model gets it."`
	LogRetention     string         `json:"log_retention,omitempty" doc:"The longest log_retention of environments, such as 90d."`
	ContentRetention string         `json:"content_retention,omitempty" doc:"The longest content_retention of environments, such as 7d."`
}

// Summary implements Spec.
func (p *Policy) Summary() string {
	return "for " + cmp.Or(strings.Join(p.Environments, " "), "all environments")
}

func (p *Policy) check(c *object) {
	if len(p.RequiredTags)+len(p.Models)+len(p.Endpoints)+len(p.Languages) == 0 && p.Limits == nil && p.MaxKeyLife+p.MaxLatency+p.MaxTTFT == "" && p.PersonalKeys == nil && p.MaxPrompt == nil &&
		p.Masking == nil && p.Check == nil && p.Instructions+p.LogContent+p.LogRetention+p.ContentRetention+p.Profile == "" && p.Labels == nil {
		c.add("spec", "narrows nothing; want required_tags, models, endpoints, limits, max_key_life, personal_keys, max_latency, max_ttft, max_prompt, masking, instructions, log_content, labels, profile, languages, check or a retention")
	}
	c.oneOf("spec.environments", p.Environments, environments(), "is no environment")
	c.tags("spec.required_tags", p.RequiredTags)
	c.models("spec.models", p.Models)
	c.endpoints("spec.endpoints", p.Endpoints)
	c.limits("spec.limits", p.Limits)
	c.count("spec.max_prompt", p.MaxPrompt)
	p.Masking.check(c, "spec.masking")
	c.instructions("spec.instructions", p.Instructions)
	c.content("spec.log_content", p.LogContent)
	c.retention("spec", p.LogRetention, p.ContentRetention)
	p.checkGuardrails(c)
	if p.Labels != nil {
		c.text("spec.labels.text", p.Labels.Text, 200)
	}
	c.optional("spec.max_latency", p.MaxLatency, time.Millisecond, maxTimeout)
	c.optional("spec.max_ttft", p.MaxTTFT, time.Millisecond, maxTimeout)
	c.optional("spec.max_key_life", p.MaxKeyLife, leastKeyLife, maxKeyLife)
}

// environment looks at what narrows the requests and keys of an environment.
func (c *object) environment(field string, e Environment) {
	c.models(field+".models", e.Models)
	c.limits(field+".limits", e.Limits)
	c.tags(field+".required_tags", e.RequiredTags)
	if e.Log != "" && e.Log != LogFull && e.Log != LogUsage {
		c.add(field+".log", fmt.Sprintf("%.40q is no way to log; one of %s, %s", e.Log, LogFull, LogUsage))
	}
	c.content(field+".log_content", e.LogContent)
	c.retention(field, e.LogRetention, e.ContentRetention)
	if e.Launch != "" && e.Launch != LaunchRequired {
		c.add(field+".launch", "want "+LaunchRequired)
	}
	c.optional(field+".max_key_life", e.MaxKeyLife, leastKeyLife, maxKeyLife)
}

func (c *object) content(field, s string) {
	if s != "" && !slices.Contains(contents(), s) {
		c.add(field, "want "+strings.Join(contents(), ", "))
	}
}

func (c *object) models(field string, models []string) {
	if len(models) > maxModels {
		c.add(field, fmt.Sprintf("more than %d models", maxModels))
		return
	}
	for i, m := range models {
		at := fmt.Sprintf("%s[%d]", field, i)
		if !bulkhead.ValidModel(m) {
			c.add(at, fmt.Sprintf("%.80q is no model name", m))
		} else if slices.Contains(models[:i], m) {
			c.add(at, fmt.Sprintf("model %q stands twice", m))
		}
	}
}

// environments are the names that an environment may have.
func environments() []string { return []string{"prod", "test", "sandbox"} }

// aliases are other names of environments, as people write them.
var aliases = map[string]string{"dev": "sandbox", "staging": "test"}

// ParseEnvironment returns the environment that people call s.
func ParseEnvironment(s string) (string, error) {
	s = cmp.Or(aliases[s], s)
	if !slices.Contains(environments(), s) {
		return "", fmt.Errorf("%.40q is no environment; one of prod, test (or staging), sandbox (or dev)", s)
	}
	return s, nil
}

// NormalizeEnvironments gives the environments in a document that was just read their own names. One that
// stands there under both stays, for Check to refuse.
func NormalizeEnvironments(s Spec) {
	switch s := s.(type) {
	case *Project:
		for alias, name := range aliases {
			e, ok := s.Environments[alias]
			if _, twice := s.Environments[name]; ok && !twice {
				s.Environments[name] = e
				delete(s.Environments, alias)
			}
		}
	case *Policy:
		for i, name := range s.Environments {
			s.Environments[i] = cmp.Or(aliases[name], name)
		}
	}
}

func (c *object) tags(field string, tags []string) {
	c.oneOf(field, tags, Tags(), "is no tag")
}

// oneOf refuses what is not among the names, and what stands twice.
func (c *object) oneOf(field string, list, names []string, what string) {
	if len(list) > maxModels {
		c.add(field, fmt.Sprintf("more than %d entries", maxModels))
		return
	}
	for i, s := range list {
		at := fmt.Sprintf("%s[%d]", field, i)
		if !slices.Contains(names, s) {
			c.add(at, fmt.Sprintf("%.80q %s; one of %s", s, what, strings.Join(names, ", ")))
		} else if slices.Contains(list[:i], s) {
			c.add(at, fmt.Sprintf("%q stands twice", s))
		}
	}
}

// endpoints looks at the form only: which ones there are is the business of the
// adapters.
func (c *object) endpoints(field string, list []string) {
	if len(list) > maxEndpoints {
		c.add(field, fmt.Sprintf("more than %d endpoints", maxEndpoints))
		return
	}
	for i, e := range list {
		at := fmt.Sprintf("%s[%d]", field, i)
		switch {
		case !endpointForm(e):
			c.add(at, fmt.Sprintf("%.80q is no endpoint such as chat/completions", e))
		case slices.Contains(list[:i], e):
			c.add(at, fmt.Sprintf("endpoint %q stands twice", e))
		}
	}
}

// endpointForm accepts names joined by slashes, without the leading /v1/.
func endpointForm(s string) bool {
	if len(s) > 64 || s == "v1" || strings.HasPrefix(s, "v1/") {
		return false
	}
	for part := range strings.SplitSeq(s, "/") {
		if !bulkhead.ValidName(strings.ReplaceAll(part, "_", "-")) {
			return false
		}
	}
	return true
}
