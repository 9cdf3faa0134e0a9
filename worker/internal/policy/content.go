package policy

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/pii"
)

// buildPIIMaskersAndAILabels derives from r.policies the maskers that hide sensitive values, and the labels that mark
// responses as AI-generated.
func (r *ruleSet) buildPIIMaskersAndAILabels() {
	var all, platform []pii.Rule
	for _, p := range r.policies {
		if p.Spec.Masking != nil {
			rule := pii.Rule{ID: p.ID(), Masking: p.Spec.Masking}
			all = append(all, rule)
			if p.Tenant == "" {
				platform = append(platform, rule)
			}
		}
		if labels := p.Spec.Labels; labels != nil {
			r.aiGeneratedLabels.Header = r.aiGeneratedLabels.Header || labels.Header
			r.aiGeneratedLabels.Text = cmp.Or(r.aiGeneratedLabels.Text, labels.Text)
		}
	}
	r.masker, r.platformPolicyMasker = pii.New(all), pii.New(platform)
}

// collectInstructions gathers the texts that the gateway adds to the system prompt: first those of r.policies,
// then those of the project. A policy has no version number, so a prefix of its text's hash serves as one.
func (r *ruleSet) collectInstructions(candidates []control.Instructions, project, env string) {
	var versions []string
	for _, p := range r.policies {
		if text := p.Spec.Instructions; text != "" {
			r.systemPromptAdditions = append(r.systemPromptAdditions, text)
			versions = append(versions, fmt.Sprintf("%s@%.4x", p.ID(), sha256.Sum256([]byte(text))))
		}
	}
	for _, c := range candidates {
		if c.Project == project && manifest.SelectsEnvironment(c.Spec.Environments, env, r.settings.Class) {
			r.systemPromptAdditions = append(r.systemPromptAdditions, c.Spec.FullText())
			versions = append(versions, c.Name+"@"+strconv.Itoa(c.Spec.Version))
		}
	}
	r.instructionVersions = strings.Join(versions, " ")
}

// maskerWithoutDetectors returns a masker with all built-in detectors of sensitive values except the named ones.
func maskerWithoutDetectors(excluded ...string) *pii.Masker {
	detectors := slices.DeleteFunc(manifest.Detectors(), func(name string) bool { return slices.Contains(excluded, name) })
	return pii.New([]pii.Rule{{Masking: &manifest.Masking{Detectors: detectors}}})
}

// Masker returns the masker for requests with the given key, or nil if no policy masks values.
func (v *View) Masker(key *control.Key) *pii.Masker { return v.rulesFor(key).masker }

// RedactTag returns a usage tag that the client sent, such as its feature or user name, in the form in which it
// may be logged. It applies the policies of the service account, and always redacts secrets and card, account, ID
// and phone numbers.
func (v *View) RedactTag(project, env, account, text string) string {
	if text == "" {
		return ""
	}
	masker := v.Masker(&control.Key{Project: project, Env: env, Account: account})
	return masker.Redact(v.usageTagMasker.Redact(text, ""), "")
}

// RedactForLog returns a prompt or response, which may be JSON, with all values redacted that a
// built-in detector or one of the key's policies finds.
func (v *View) RedactForLog(key *control.Key, text []byte) string {
	return string(v.Masker(key).RedactJSON(v.defaultTextMasker.RedactJSON(text)))
}

// RedactForCheck returns text from a request in the form in which it may be sent to the external content check
// (guardrail service) of the policy p. It redacts every value that a built-in detector or a policy's patterns and
// words find, whatever the configured action. If p belongs to the platform, it ignores the tenant's policies, so that
// a tenant cannot hide text from the check. field is the name of the JSON member that holds the text.
func (v *View) RedactForCheck(key *control.Key, p *control.Policy, text, field string) string {
	rules := v.rulesFor(key)
	masker := rules.masker
	if p.Tenant == "" {
		masker = rules.platformPolicyMasker
	}
	return v.defaultTextMasker.Redact(masker.Redact(text, field), field)
}

// LogContent returns how the prompts and responses of key are logged: manifest.ContentNone,
// ContentMasked or ContentFull.
func (v *View) LogContent(key *control.Key) string { return v.rulesFor(key).settings.Content }

// TracesContent reports whether traces include the logged prompts and responses of requests with the API key.
// Unmasked texts are never included.
func (v *View) TracesContent(key *control.Key) bool {
	return v.LogContent(key) == manifest.ContentMasked && v.Config.Projects[key.Project].Environments[key.Env].TraceContent
}

// Labels returns how responses to key are marked as AI-generated.
func (v *View) Labels(key *control.Key) manifest.Labels { return v.rulesFor(key).aiGeneratedLabels }

// Instructions returns the text that is placed above the system prompt of the key's requests, and
// the names and versions of its parts. Both are empty if there are no instructions. Variables are
// expanded only from the configuration, never from the request.
func (v *View) Instructions(tenant bulkhead.TenantID, key *control.Key) (text, versions string) {
	rules := v.rulesFor(key)
	if len(rules.systemPromptAdditions) == 0 {
		return "", ""
	}
	variables := map[string]string{
		"tenant":      cmp.Or(v.Config.Tenant.DisplayName, string(tenant)),
		"project":     key.Project,
		"environment": key.Env,
		"service":     v.serviceName(key),
		"owner":       key.Owner,
	}
	return manifest.ExpandVariables(strings.Join(rules.systemPromptAdditions, "\n\n"), variables), rules.instructionVersions
}
