package manifest

import (
	"cmp"
	"fmt"
	"time"

	"github.com/bulkhead-ai/bulkhead"
)

// ExternalCheck names a service that judges prompts. It speaks OpenAI's moderations API.
type ExternalCheck struct {
	Provider  string `json:"provider" doc:"Provider that gets POST /moderations with the masked text as input. If one of its results is flagged, the request is refused."`
	Model     string `json:"model,omitempty" doc:"Model that is sent to the provider and priced. Default: omni-moderation-latest."`
	Timeout   string `json:"timeout,omitempty" doc:"Duration of the whole check. Default: 2s."`
	OnFailure string `json:"on_failure,omitempty" doc:"Without a verdict in time, closed refuses the request with 503, and open lets it pass. Default: closed."`
}

// FailOpen is the ExternalCheck.OnFailure that lets requests pass without a verdict.
const FailOpen = "open"

// Deadline returns how long the check may take.
func (e *ExternalCheck) Deadline() time.Duration {
	d, _ := time.ParseDuration(e.Timeout)
	return cmp.Or(d, 2*time.Second)
}

// ModelName returns the model that performs the check. The default is that of OpenAI's API.
func (e *ExternalCheck) ModelName() string { return cmp.Or(e.Model, "omni-moderation-latest") }

// Languages returns the ISO 639-1 codes that Policy.Languages may hold.
func Languages() []string {
	return []string{"ar", "de", "el", "en", "es", "fr", "he", "hi", "it", "ja", "kk", "ko", "pl", "pt", "ru", "th", "tr", "uk", "zh"}
}

// ProfilePolicy returns the policy that p.Profile stands for, in the environments of p. It returns nil if
// there is no such profile.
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

func (p *Policy) checkGuardrails(c *object) {
	if p.Profile != "" && p.ProfilePolicy() == nil {
		c.add("spec.profile", "want gdpr, kz-data-law, pci")
	}
	c.oneOf("spec.languages", p.Languages, Languages(), "is no known language")
	for i, name := range p.ServiceAccounts {
		if !bulkhead.ValidName(name) {
			c.add(fmt.Sprintf("spec.service_accounts[%d]", i), fmt.Sprintf("%.80q is no name", name))
		}
	}
	if len(p.ServiceAccounts) > 0 && (p.Limits != nil || p.PersonalKeys != nil || len(p.RequiredTags) > 0 || p.MaxKeyLife+p.LogContent+p.LogRetention+p.ContentRetention+p.Profile != "") {
		c.add("spec.service_accounts", "limits, personal_keys, required_tags, max_key_life, log_content, retentions and profile hold for whole environments; put them into another policy")
	}
	if e := p.Check; e != nil {
		c.text("spec.check.model", e.Model, 128)
		c.optional("spec.check.timeout", e.Timeout, time.Millisecond, time.Minute)
		if e.OnFailure != "" && e.OnFailure != FailOpen && e.OnFailure != "closed" {
			c.add("spec.check.on_failure", "want open or closed")
		}
	}
}

func (p *Policy) refer(c *set, from Ref) {
	if p.Check != nil && !c.visible(KindProvider, from.Tenant, p.Check.Provider) {
		c.add(from, "spec.check.provider", noProvider(from.Tenant, p.Check.Provider))
	}
}
