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

// speak sets what the policies and the project say about texts: masking, labels and instructions.
func (g *envRule) speak(p *control.TenantConfig, project, env string) {
	var rules, platform []pii.Rule
	var voices []string
	for _, r := range g.rules {
		if r.Spec.Masking != nil {
			rules = append(rules, pii.Rule{ID: r.ID(), Masking: r.Spec.Masking})
			if r.Tenant == "" {
				platform = append(platform, rules[len(rules)-1])
			}
		}
		if l := r.Spec.Labels; l != nil {
			g.labels = manifest.Labels{Header: g.labels.Header || l.Header, Text: cmp.Or(g.labels.Text, l.Text)}
		}
		if r.Spec.Instructions != "" {
			g.instructions = append(g.instructions, r.Spec.Instructions)
			voices = append(voices, fmt.Sprintf("%s@%.4x", r.ID(), sha256.Sum256([]byte(r.Spec.Instructions))))
		}
	}
	for _, i := range p.Instructions {
		if i.Project == project && (len(i.Spec.Environments) == 0 || slices.Contains(i.Spec.Environments, env)) {
			g.instructions = append(g.instructions, i.Spec.FullText())
			voices = append(voices, i.Name+"@"+strconv.Itoa(i.Spec.Version))
		}
	}
	g.guard, g.platform, g.voices = pii.New(rules), pii.New(platform), strings.Join(voices, " ")
}

// Masker returns the masking for requests with key k, nil if there is none.
func (v *View) Masker(k *control.Key) *pii.Masker { return v.envRule(k).guard }

// RedactTag returns a tag that a service account of an environment has sent as the log may have it. Numbers of
// cards, accounts, people and telephones, and secrets, are masked also without a policy.
func (v *View) RedactTag(project, env, account, text string) string {
	if text == "" {
		return ""
	}
	return v.envRule(&control.Key{Project: project, Env: env, Account: account}).guard.Redact(v.tags.Redact(text, ""), "")
}

// LogContent says what the log has of the texts of requests with key k: manifest.ContentNone,
// ContentMasked or ContentFull.
func (v *View) LogContent(k *control.Key) string { return v.envRule(k).settings.Content }

// TracesContent reports whether traces have the logged texts of requests with key k. They never have unmasked ones.
func (v *View) TracesContent(k *control.Key) bool {
	return v.LogContent(k) == manifest.ContentMasked && v.Config.Projects[k.Project].Environments[k.Env].TraceContent
}

// RedactForLog returns a text of a request with key k or of its answer, in JSON or not, as a log without personal data has it.
func (v *View) RedactForLog(k *control.Key, text []byte) string {
	return string(v.Masker(k).RedactJSON(v.texts.RedactJSON(text)))
}

// RedactForCheck returns a text of a request with key k with masks for the values of all detectors and of the
// policies' own patterns and words, whatever their action. field is the name of its JSON member.
// The text is for the check of policy r: if that is the platform's, the tenant's policies hide nothing.
func (v *View) RedactForCheck(k *control.Key, r *control.Policy, text, field string) string {
	g := v.Masker(k)
	if r.Tenant == "" {
		g = v.envRule(k).platform
	}
	return v.texts.Redact(g.Redact(text, field), field)
}

// always is the masking that needs no policy: that of tags, where a user's e-mail address is what many
// send on purpose, and that of logged texts.
func always(except ...string) *pii.Masker {
	names := slices.DeleteFunc(manifest.Detectors(), func(name string) bool { return slices.Contains(except, name) })
	return pii.New([]pii.Rule{{Masking: &manifest.Masking{Detectors: names}}})
}

// Labels returns how answers to requests with key k say that they are generated.
func (v *View) Labels(k *control.Key) manifest.Labels { return v.envRule(k).labels }

// Instructions returns what models are told above the requests with key k, "" for nothing, and the
// names and versions of that. Its variables come from the key alone.
func (v *View) Instructions(t bulkhead.TenantID, k *control.Key) (text, versions string) {
	g := v.envRule(k)
	if len(g.instructions) == 0 {
		return "", ""
	}
	service := k.Service
	if a := v.accounts[[2]string{k.Project, k.Account}]; a != nil && service == "" {
		service = a.Spec.ServiceName(a.Name)
	}
	return manifest.ExpandVariables(strings.Join(g.instructions, "\n\n"), map[string]string{
		"tenant": cmp.Or(v.Config.Tenant.DisplayName, string(t)), "project": k.Project, "environment": k.Env, "service": service, "owner": k.Owner,
	}), g.voices
}
