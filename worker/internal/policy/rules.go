package policy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/pii"
)

// ruleSet combines the settings of an environment with the policies that apply to it, or to one of
// its service accounts. It is immutable.
type ruleSet struct {
	allowedModels []string // the environment's allowed models; empty allows all
	costCenter    string
	settings      manifest.Settings
	policies      []*control.Policy

	maxLatency, maxTTFT time.Duration // the shortest limits of all policies; 0 means none

	masker               *pii.Masker // nil if no policy masks values
	platformPolicyMasker *pii.Masker // like masker, but without the tenant's own policies
	aiGeneratedLabels    manifest.Labels

	systemPromptAdditions []string // texts whose variables have not been expanded
	instructionVersions   string   // NAME@VERSION of each added system prompt, for receipt.Receipt.Instructions
}

// newRuleSet returns the rules of an environment. account may be empty, which leaves out the
// policies that name service accounts.
func newRuleSet(config *control.TenantConfig, project, env, account string) *ruleSet {
	projectSpec := config.Projects[project]
	envSpec, exists := projectSpec.Environments[env]
	if !exists {
		envSpec.Class = config.EnvironmentClasses.Of(env)
	}
	rules := &ruleSet{
		allowedModels: envSpec.Models,
		costCenter:    cmp.Or(projectSpec.CostCenter, config.Tenant.CostCenter),
		settings:      envSpec.Effective(env),
	}
	for i := range config.Policies {
		p := &config.Policies[i]
		if !p.Spec.AppliesTo(env, rules.settings.Class, account) {
			continue
		}
		rules.policies = append(rules.policies, p)
		rules.settings = rules.settings.WithPolicies(&p.Spec)
		rules.maxLatency = shorterTimeLimit(rules.maxLatency, p.Spec.MaxLatency)
		rules.maxTTFT = shorterTimeLimit(rules.maxTTFT, p.Spec.MaxTTFT)
	}
	rules.buildPIIMaskersAndAILabels()
	rules.collectInstructions(config.Instructions, project, env)
	return rules
}

// rulesFor returns the rules for requests with the given key.
func (v *View) rulesFor(key *control.Key) *ruleSet {
	env := envID{key.Project, key.Env}
	if rules := v.accountRules[envAccountID{env, key.Account}]; rules != nil {
		return rules
	}
	if rules := v.envRules[env]; rules != nil {
		return rules
	}
	// The environment has been deleted, but the defaults and the policies still apply.
	return newRuleSet(v.Config, key.Project, key.Env, key.Account)
}

// Policies returns the policies that apply to requests with the given key, starting with those of
// the platform. The caller must not modify them.
func (v *View) Policies(key *control.Key) []*control.Policy { return v.rulesFor(key).policies }

// CheckAccess returns an error if the key, its environment or a policy forbids the endpoint or the
// model.
func (v *View) CheckAccess(key *control.Key, endpoint bulkhead.Endpoint, model string) error {
	if len(key.Endpoints) > 0 && !endpoint.CoveredBy(key.Endpoints) {
		return bulkhead.CodeEndpointNotAllowed.Errorf("API key %q may not use the endpoint /v1/%s, only %s.",
			key.ID, endpoint, strings.Join(key.Endpoints, ", "))
	}
	if !allowlistPermitsModel(key.Models, model) {
		return errModelNotAllowed("API key", string(key.ID), model)
	}
	rules := v.rulesFor(key)
	if !allowlistPermitsModel(rules.allowedModels, model) {
		return errModelNotAllowed("Environment", key.Project+"/"+key.Env, model)
	}

	for _, p := range rules.policies {
		if !p.Spec.AllowsEndpoint(string(endpoint)) {
			return bulkhead.CodeEndpointNotAllowed.Errorf("Policy %q does not allow the endpoint /v1/%s.", p.ID(), endpoint)
		}
	}
	if p := rules.policyForbidding(model); p != nil {
		return errModelNotAllowed("Policy", p.ID(), model)
	}
	return nil
}

// errModelNotAllowed returns the error for a model that the object with the given kind and name forbids.
func errModelNotAllowed(kind, name, model string) error {
	return bulkhead.CodeModelNotAllowed.Errorf("%s %q does not allow model %.128q.", kind, name, model).WithParam("model")
}

// allowlistPermitsModel reports whether model matches one of the patterns. An empty list allows every model.
func allowlistPermitsModel(patterns []string, model string) bool {
	return len(patterns) == 0 || slices.ContainsFunc(patterns, func(pattern string) bool { return manifest.MatchesModel(pattern, model) })
}

// allowsModel reports whether the environment and its policies allow model.
func (r *ruleSet) allowsModel(model string) bool {
	return allowlistPermitsModel(r.allowedModels, model) && r.policyForbidding(model) == nil
}

// policyForbidding returns the first policy that forbids model, or nil.
func (r *ruleSet) policyForbidding(model string) *control.Policy {
	for _, p := range r.policies {
		if !p.Spec.AllowsModel(model) {
			return p
		}
	}
	return nil
}

// CheckPromptSize returns an error if a prompt with that many tokens exceeds a policy's limit.
func (v *View) CheckPromptSize(key *control.Key, tokens int64) error {
	for _, p := range v.rulesFor(key).policies {
		if limit := p.Spec.MaxPrompt; limit != nil && tokens > *limit {
			// Coding agents recognize these phrases and compact their conversation.
			return bulkhead.CodeContextLengthExceeded.Errorf("Prompt is too long: it has about %d tokens, and policy %q allows %d.",
				tokens, p.ID(), *limit)
		}
	}
	return nil
}

// CheckSender performs the checks that do not need the request body. It returns an error if key is
// a personal key in an environment that forbids them, or if a required tag is missing. feature and
// user are the tags that the client sent.
func (v *View) CheckSender(key *control.Key, feature, user string) error {
	rules := v.rulesFor(key)
	if key.Personal && !rules.settings.PersonalKeys {
		return bulkhead.CodePersonalKeyNotAllowed.Errorf("Environment %q does not accept personal keys.", key.Project+"/"+key.Env)
	}

	for _, tag := range rules.settings.RequiredTags {
		// A required tag with an unrecognized name always counts as missing.
		value, hint := "", "set it on the API key."
		switch tag {
		case manifest.TagOwner:
			value = key.Owner
		case manifest.TagService:
			value = v.serviceName(key)
		case manifest.TagCostCenter:
			value, hint = rules.costCenter, "set it on the tenant or the project."
		case manifest.TagFeature:
			value, hint = strings.TrimSpace(feature), "send the header "+control.HeaderFeature+"."
		case manifest.TagUser:
			value, hint = strings.TrimSpace(user), "send the header "+control.HeaderUser+"."
		}
		if value == "" {
			message := fmt.Sprintf("The request lacks the required tag %q: %s", tag, hint)
			return bulkhead.NewError(bulkhead.CodeMissingTag, message).WithParam(tag)
		}
	}
	return nil
}

// LogsUsageOnly reports whether an environment is configured to log only the usage of requests. Its receipts then
// have no tags and no client address, and its responses are not stored for idempotent replay.
func (v *View) LogsUsageOnly(project, env string) bool {
	return v.rulesFor(&control.Key{Project: project, Env: env}).settings.Log == manifest.LogUsage
}
