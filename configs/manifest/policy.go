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
	maxEndpointListLength = 64
	maxPolicyListLength   = 1000
	// minAPIKeyLifetime is the smallest allowed max_key_life. It must exceed the clock skew between nodes.
	minAPIKeyLifetime = time.Minute
	maxAPIKeyLifetime = 10 * 365 * 24 * time.Hour
)

// Policy restricts the requests and keys of one tenant or, if it belongs to the platform, of all
// tenants. Every applicable policy must be satisfied, so adding a policy never allows more. An
// empty list imposes no restriction.
type Policy struct {
	Environments []string `json:"environments,omitempty" doc:"Environments to whose requests and keys the policy applies. prod, test and sandbox select every environment of that class. A tenant's policy can also list other environment names. Default: all."`
	RequiredTags []string `json:"required_tags,omitempty" doc:"Tags that every request must have: owner, cost_center, service, feature or user."`
	Models       []string `json:"models,omitempty" doc:"Allowed models. They do not need to have a route."`
	Endpoints    []string `json:"endpoints,omitempty" doc:"Allowed endpoints, such as chat/completions."`
	Limits       *Limits  `json:"limits,omitempty" doc:"Rate limits and budgets. A request must satisfy those of its tenant, project, environment and service account. Omitted values are unlimited."`
	MaxKeyLife   string   `json:"max_key_life,omitempty" doc:"Maximum lifetime of an API key, such as 720h."`
	PersonalKeys *bool    `json:"personal_keys,omitempty" doc:"false forbids personal keys. true has no effect, because a policy cannot allow anything."`
	MaxLatency   string   `json:"max_latency,omitempty" doc:"Maximum time from the arrival of a request to the end of its response, such as 2s. The shortest value of all policies and the route applies."`
	MaxTTFT      string   `json:"max_ttft,omitempty" doc:"Like max_latency, but measured to the first event of a stream."`
	MaxPrompt    *int64   `json:"max_prompt,omitempty" doc:"Maximum prompt length in tokens, as estimated by the gateway. Longer prompts are rejected."`
	Masking      *Masking `json:"masking,omitempty" doc:"Detection and masking of personal data (PII) and secrets in requests and responses."`
	Instructions string   `json:"instructions,omitempty" doc:"System prompt that is put before the client's messages. The platform's instructions come first, then the tenant's, then the project's Instructions."`
	LogContent   string   `json:"log_content,omitempty" doc:"Upper bound for the log_content of environments: none, masked or full."`
	Labels       *Labels  `json:"labels,omitempty" doc:"Marks responses as AI-generated."`

	ServiceAccounts  []string       `json:"service_accounts,omitempty" doc:"Service accounts to whose requests the policy applies. Default: all. Users have the service account that the node configuration assigns to their group. Cannot be combined with fields about keys, limits, tags or the log."`
	Profile          string         `json:"profile,omitempty" doc:"pci, gdpr or kz-data-law: predefined masking, logging and label settings that apply in addition to the other fields; see docs/guides/guardrails.md."`
	Languages        []string       `json:"languages,omitempty" doc:"Allowed languages, such as en, ru or kk. A prompt is rejected if a heuristic detects another language."`
	Check            *ExternalCheck `json:"check,omitempty" doc:"External guardrail service that checks each prompt before it is sent to a model."`
	LogRetention     string         `json:"log_retention,omitempty" doc:"Upper bound for the log_retention of environments, such as 90d."`
	ContentRetention string         `json:"content_retention,omitempty" doc:"Upper bound for the content_retention of environments, such as 7d."`
}

// Summary describes the object in a few words for listings. It implements Spec.
func (p *Policy) Summary() string {
	return "for " + cmp.Or(strings.Join(p.Environments, " "), "all environments")
}

// restrictsAnything reports whether p sets at least one restriction.
func (p *Policy) restrictsAnything() bool {
	restrictsAccess := len(p.Models) > 0 || len(p.Endpoints) > 0
	restrictsCalls := p.MaxLatency != "" || p.MaxTTFT != "" || p.MaxPrompt != nil
	hasGuardrails := p.Masking != nil || p.Check != nil || len(p.Languages) > 0 || p.Instructions != "" || p.Labels != nil
	return restrictsAccess || restrictsCalls || hasGuardrails || p.hasEnvironmentWideRestrictions()
}

func (p *Policy) check(c *objectChecker) {
	if !p.restrictsAnything() {
		c.addProblem("spec", "restricts nothing; set required_tags, models, endpoints, limits, max_key_life, personal_keys, max_latency, "+
			"max_ttft, max_prompt, masking, instructions, log_content, labels, profile, languages, check or a retention")
	}
	c.checkEnvironmentSelectors(p.Environments)
	c.checkRequiredTagNames("spec.required_tags", p.RequiredTags)
	c.checkModels("spec.models", p.Models)
	c.checkEndpoints("spec.endpoints", p.Endpoints)
	c.checkLimits("spec.limits", p.Limits)
	c.checkOptionalLimitValue("spec.max_prompt", p.MaxPrompt)
	p.Masking.check(c, "spec.masking")
	c.checkInstructions("spec.instructions", p.Instructions)
	c.checkContentLoggingLevel("spec.log_content", p.LogContent)
	c.checkRetention("spec", p.LogRetention, p.ContentRetention)
	p.checkGuardrails(c)
	if p.Labels != nil {
		c.checkText("spec.labels.text", p.Labels.Text, 200)
	}
	c.checkOptionalDuration("spec.max_latency", p.MaxLatency, time.Millisecond, maxConfigurableTimeout)
	c.checkOptionalDuration("spec.max_ttft", p.MaxTTFT, time.Millisecond, maxConfigurableTimeout)
	c.checkOptionalDuration("spec.max_key_life", p.MaxKeyLife, minAPIKeyLifetime, maxAPIKeyLifetime)
}

func (c *objectChecker) checkContentLoggingLevel(field, s string) {
	if s != "" && !slices.Contains(logContentLevels(), s) {
		c.addProblem(field, "must be one of "+strings.Join(logContentLevels(), ", "))
	}
}

func (c *objectChecker) checkModels(field string, models []string) {
	if len(models) > maxPolicyListLength {
		c.addProblem(field, tooManyMessage(len(models), maxPolicyListLength, "models"))
		return
	}
	for i, m := range models {
		at := fmt.Sprintf("%s[%d]", field, i)
		if !bulkhead.ValidModel(m) {
			c.addProblem(at, fmt.Sprintf("%.80q is not a valid model name; %s", m, modelNameHint))
		} else if slices.Contains(models[:i], m) {
			c.addProblem(at, fmt.Sprintf("model %q is listed twice", m))
		}
	}
}

func (c *objectChecker) checkRequiredTagNames(field string, tags []string) {
	c.checkEnumList(field, tags, Tags(), "is not a tag")
}

// checkEnumList validates that every element of list is one of names and occurs only once. complaint
// completes the message about an unknown element.
func (c *objectChecker) checkEnumList(field string, list, names []string, complaint string) {
	if len(list) > maxPolicyListLength {
		c.addProblem(field, tooManyMessage(len(list), maxPolicyListLength, "entries"))
		return
	}
	for i, s := range list {
		at := fmt.Sprintf("%s[%d]", field, i)
		if !slices.Contains(names, s) {
			c.addProblem(at, fmt.Sprintf("%.80q %s; use one of %s", s, complaint, strings.Join(names, ", ")))
		} else if slices.Contains(list[:i], s) {
			c.addProblem(at, fmt.Sprintf("%q is listed twice", s))
		}
	}
}

// checkEndpoints validates only the syntax of endpoint names, because the adapters determine which
// endpoints exist.
func (c *objectChecker) checkEndpoints(field string, list []string) {
	if len(list) > maxEndpointListLength {
		c.addProblem(field, tooManyMessage(len(list), maxEndpointListLength, "endpoints"))
		return
	}
	for i, e := range list {
		at := fmt.Sprintf("%s[%d]", field, i)
		switch {
		case !validEndpointName(e):
			c.addProblem(at, fmt.Sprintf("%.80q is not an endpoint such as chat/completions", e))
		case slices.Contains(list[:i], e):
			c.addProblem(at, fmt.Sprintf("endpoint %q is listed twice", e))
		}
	}
}

// validEndpointName reports whether s consists of names joined by slashes, without a leading /v1/.
func validEndpointName(s string) bool {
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
