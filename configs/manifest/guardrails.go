package manifest

import (
	"cmp"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// ExternalCheck configures an external guardrail service that implements OpenAI's moderations API.
type ExternalCheck struct {
	Provider  string `json:"provider" doc:"Provider that receives POST /moderations with the masked text as input. The request is rejected if any result is flagged."`
	Model     string `json:"model,omitempty" doc:"Model that is sent to the provider and priced. Default: omni-moderation-latest."`
	Timeout   string `json:"timeout,omitempty" doc:"Timeout of the whole check. Default: 2s."`
	OnFailure string `json:"on_failure,omitempty" doc:"Behavior if the check fails or times out: closed rejects the request with 503, and open admits it. Default: closed."`
}

// FailOpen is the value of ExternalCheck.OnFailure that admits requests when the check fails.
const FailOpen = "open"

// Deadline returns the timeout of the check.
func (e *ExternalCheck) Deadline() time.Duration {
	d, _ := time.ParseDuration(e.Timeout)
	return cmp.Or(d, 2*time.Second)
}

// ModelName returns the model that performs the check. The default is that of OpenAI's API.
func (e *ExternalCheck) ModelName() string { return cmp.Or(e.Model, "omni-moderation-latest") }

// Languages returns the ISO 639-1 codes of the natural languages that a Policy can list in Languages.
func Languages() []string {
	return []string{"ar", "de", "el", "en", "es", "fr", "he", "hi", "it", "ja", "kk", "ko", "pl", "pt", "ru", "th", "tr", "uk", "zh"}
}

// ProfilePolicy returns the predefined set of restrictions that p.Profile names, as a Policy that
// applies to the same environments as p. It returns nil if the profile is unknown.
func (p *Policy) ProfilePolicy() *Policy {
	b := &Policy{Environments: p.Environments, Masking: &Masking{Profile: p.Profile}, LogContent: ContentMasked}
	switch p.Profile {
	case "pci":
		b.Masking.Responses = MaskValues
	case "gdpr":
		b.ContentRetention, b.Labels = "30d", &Labels{Header: true}
	case "kz-data-law":
		b.Masking.Action, b.Labels = RouteValues, &Labels{Header: true}
	default:
		return nil
	}
	return b
}

func (p *Policy) checkGuardrails(c *objectChecker) {
	if p.Profile != "" && p.ProfilePolicy() == nil {
		c.addProblem("spec.profile", "must be gdpr, kz-data-law or pci")
	}
	c.checkEnumList("spec.languages", p.Languages, Languages(), "is not a supported language")
	for i, name := range p.ServiceAccounts {
		if !bulkhead.ValidName(name) {
			c.addProblem(fmt.Sprintf("spec.service_accounts[%d]", i), fmt.Sprintf("%.80q is not a valid name; %s", name, NameHint))
		}
	}
	if len(p.ServiceAccounts) > 0 && p.hasEnvironmentWideRestrictions() {
		c.addProblem("spec.service_accounts", "cannot be combined with limits, personal_keys, required_tags, max_key_life, log_content, "+
			"log_retention, content_retention or profile, which apply to whole environments; move them to another policy")
	}
	if e := p.Check; e != nil {
		c.checkText("spec.check.model", e.Model, 128)
		c.checkOptionalDuration("spec.check.timeout", e.Timeout, time.Millisecond, time.Minute)
		if e.OnFailure != "" && e.OnFailure != FailOpen && e.OnFailure != "closed" {
			c.addProblem("spec.check.on_failure", "must be open or closed")
		}
	}
}

// hasEnvironmentWideRestrictions reports whether p sets a restriction that always applies to a whole environment,
// and so is invalid in a policy that selects individual service accounts.
func (p *Policy) hasEnvironmentWideRestrictions() bool {
	restrictsKeys := p.PersonalKeys != nil || p.MaxKeyLife != ""
	restrictsLog := p.LogContent != "" || p.LogRetention != "" || p.ContentRetention != ""
	return restrictsKeys || restrictsLog || p.Limits != nil || len(p.RequiredTags) > 0 || p.Profile != ""
}

func (p *Policy) checkReferences(c *referenceChecker, from Ref) {
	if p.Check != nil && !c.existsForTenantOrPlatform(KindProvider, from.Tenant, p.Check.Provider) {
		c.addProblem(from, "spec.check.provider", missingReferenceMessage("provider", from.Tenant, p.Check.Provider))
	}
}
