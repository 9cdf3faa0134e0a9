package policy

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/pii"
)

// envRule holds the rules for all requests of one environment of a project. It is
// immutable.
type envRule struct {
	models     []string // empty = all
	costCenter string
	settings   manifest.Settings
	rules      []*control.Policy // the policies that apply

	latency, ttft time.Duration // the shortest of these; see Route

	guard        *pii.Masker // nil = nothing is looked for
	platform     *pii.Masker // guard without the tenant's policies
	labels       manifest.Labels
	instructions []string // with variables
	voices       string   // the instructions, as receipt.Receipt has them
}

func newEnvRule(p *control.TenantConfig, project, env, account string) *envRule {
	spec := p.Projects[project]
	e := spec.Environments[env]
	g := &envRule{models: e.Models, costCenter: cmp.Or(spec.CostCenter, p.Tenant.CostCenter), settings: e.Effective(env)}
	for i := range p.Policies {
		if r := &p.Policies[i]; r.Spec.AppliesTo(env, account) {
			g.rules = append(g.rules, r)
			g.settings = g.settings.WithPolicies(&r.Spec)
			g.latency, g.ttft = shorter(g.latency, r.Spec.MaxLatency), shorter(g.ttft, r.Spec.MaxTTFT)
		}
	}
	g.speak(p, project, env)
	return g
}

// envRule returns the rules for requests with key k.
func (v *View) envRule(k *control.Key) *envRule {
	if g := v.accountRules[[3]string{k.Project, k.Env, k.Account}]; g != nil {
		return g
	}
	if g := v.envRules[[2]string{k.Project, k.Env}]; g != nil {
		return g
	}
	return newEnvRule(v.Config, k.Project, k.Env, k.Account) // the environment was removed: defaults and policies still apply
}

// allowsModel reports whether the environment and the policies allow requests for
// model.
func (g *envRule) allowsModel(model string) bool {
	return inScope(g.models, model) && g.against(model) == nil
}

// against returns the first policy that forbids model, or nil.
func (g *envRule) against(model string) *control.Policy {
	for _, r := range g.rules {
		if !r.Spec.AllowsModel(model) {
			return r
		}
	}
	return nil
}

// allows returns an error if a policy forbids the endpoint or the model.
func (g *envRule) allows(e bulkhead.Endpoint, model string) error {
	for _, r := range g.rules {
		if !r.Spec.AllowsEndpoint(string(e)) {
			return bulkhead.NewError(bulkhead.CodeEndpointNotAllowed, "The policy "+r.ID()+" does not allow this endpoint.")
		}
	}
	if r := g.against(model); r != nil {
		return bulkhead.NewError(bulkhead.CodeModelNotAllowed, "The policy "+r.ID()+" does not allow this model.").WithParam("model")
	}
	return nil
}

// Policies returns the policies that apply to requests with key k, those of the platform first.
// They must not be changed.
func (v *View) Policies(k *control.Key) []*control.Policy { return v.envRule(k).rules }

// CheckPromptSize returns an error if a policy forbids prompts of so many tokens to key k.
func (v *View) CheckPromptSize(k *control.Key, tokens int64) error {
	for _, r := range v.envRule(k).rules {
		if r.Spec.MaxPrompt != nil && tokens > *r.Spec.MaxPrompt {
			return bulkhead.NewError(bulkhead.CodeContextLengthExceeded, fmt.Sprintf(
				"Prompt is too long: it has about %d tokens, and the policy %s allows %d. Please reduce the length of the messages.", tokens, r.ID(), *r.Spec.MaxPrompt))
		}
	}
	return nil
}

// CheckSender makes the checks that do not need the request body. It fails if the environment
// of k does not allow personal keys, or if a required tag is missing. feature and user
// are the tags that the client sent.
func (v *View) CheckSender(k *control.Key, feature, user string) error {
	r := requester{owner: k.Owner, service: k.Service, personal: k.Personal, feature: strings.TrimSpace(feature), user: strings.TrimSpace(user)}
	if a := v.accounts[[2]string{k.Project, k.Account}]; a != nil && r.service == "" {
		r.service = a.Spec.ServiceName(a.Name)
	}
	return v.envRule(k).admits(r)
}

// LogsUsageOnly reports whether an environment keeps the receipts of its requests
// without tags and the client's address, and no answers for retries.
func (v *View) LogsUsageOnly(project, env string) bool {
	return v.envRule(&control.Key{Project: project, Env: env}).settings.Log == manifest.LogUsage
}

// requester describes the sender of a request, as far as required tags and personal
// keys are concerned.
type requester struct {
	owner, service string
	feature, user  string // tags that the client sent
	personal       bool
}

// admits fails if the environment does not allow personal keys and r has one, or if r
// lacks a required tag.
func (g *envRule) admits(r requester) error {
	if r.personal && !g.settings.PersonalKeys {
		return bulkhead.NewError(bulkhead.CodePersonalKeyNotAllowed,
			"The environment "+g.settings.Env+" takes keys of services only, not those of people.")
	}
	for _, tag := range g.settings.RequiredTags {
		if g.tag(r, tag) == "" {
			return bulkhead.NewError(bulkhead.CodeMissingTag, "The request lacks the required tag "+tag+": "+tagSource(tag)).WithParam(tag)
		}
	}
	return nil
}

func (g *envRule) tag(r requester, tag string) string {
	switch tag {
	case manifest.TagOwner:
		return r.owner
	case manifest.TagCostCenter:
		return g.costCenter
	case manifest.TagService:
		return r.service
	case manifest.TagFeature:
		return r.feature
	case manifest.TagUser:
		return r.user
	}
	return "" // this build does not know the tag, so no request has it
}

// tagSource returns a hint for the error message: how to set tag.
func tagSource(tag string) string {
	switch tag {
	case manifest.TagFeature:
		return "send the header " + control.HeaderFeature + "."
	case manifest.TagUser:
		return "send the header " + control.HeaderUser + "."
	case manifest.TagCostCenter:
		return "the tenant or the project must name one."
	}
	return "the API key must name one."
}
