package policy

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/pii"
)

// The keys of a View's indexes.
type (
	envID        struct{ project, env string }
	accountID    struct{ project, account string }
	modelID      struct{ provider, model string }
	envAccountID struct {
		env     envID
		account string
	}
)

// View indexes one revision of a tenant's configuration and makes the decisions that depend on it.
// It is immutable.
type View struct {
	Config *control.TenantConfig // must not be modified

	timeZone  *time.Location
	keys      map[bulkhead.KeyID]*control.Key
	accounts  map[accountID]*control.Account
	providers map[string]*control.Provider
	prices    map[modelID]control.PriceSchedule

	envRules map[envID]*ruleSet
	// accountRules overrides envRules for the service accounts that a policy names.
	accountRules map[envAccountID]*ruleSet

	// These maskers apply even without a policy. usageTagMasker leaves email and IP addresses alone,
	// because clients use them as user tags on purpose.
	usageTagMasker    *pii.Masker
	defaultTextMasker *pii.Masker
}

// NewView returns the view of config, which must not be modified afterwards.
func NewView(config *control.TenantConfig) *View {
	v := &View{
		Config:            config,
		timeZone:          time.UTC,
		keys:              make(map[bulkhead.KeyID]*control.Key, len(config.Keys)),
		accounts:          make(map[accountID]*control.Account, len(config.Accounts)),
		providers:         make(map[string]*control.Provider, len(config.Providers)),
		prices:            make(map[modelID]control.PriceSchedule, len(config.Prices.Entries)),
		envRules:          map[envID]*ruleSet{},
		accountRules:      map[envAccountID]*ruleSet{},
		usageTagMasker:    maskerWithoutDetectors("email", "ip"),
		defaultTextMasker: maskerWithoutDetectors(),
	}
	if zone, err := time.LoadLocation(config.Tenant.TimeZone); err == nil {
		v.timeZone = zone
	}

	for i := range config.Keys {
		v.keys[config.Keys[i].ID] = &config.Keys[i]
	}
	for i := range config.Accounts {
		account := &config.Accounts[i]
		v.accounts[accountID{account.Project, account.Name}] = account
	}
	for i := range config.Providers {
		v.providers[config.Providers[i].Name] = &config.Providers[i]
	}
	for _, price := range config.Prices.Entries {
		id := modelID{price.Provider, price.Model}
		v.prices[id] = append(v.prices[id], price)
	}
	for project, spec := range config.Projects {
		for env := range spec.Environments {
			v.buildEnvironmentRules(envID{project, env})
		}
	}
	return v
}

// buildEnvironmentRules builds the rule sets of an environment and of its accounts that a policy names.
func (v *View) buildEnvironmentRules(id envID) {
	config := v.Config
	v.envRules[id] = newRuleSet(config, id.project, id.env, "")
	for _, account := range config.Accounts {
		namesAccount := func(p control.Policy) bool { return slices.Contains(p.Spec.ServiceAccounts, account.Name) }
		if account.Project == id.project && slices.ContainsFunc(config.Policies, namesAccount) {
			v.accountRules[envAccountID{id, account.Name}] = newRuleSet(config, id.project, id.env, account.Name)
		}
	}
}

// HasExclusiveProvider reports whether the environment of key is the only one that can reach the provider p. If so,
// all objects stored at the provider, such as files and conversations, belong to that environment.
func (v *View) HasExclusiveProvider(key *control.Key, p *control.Provider) bool {
	if p.Tenant == "" { // a provider of the platform
		return false
	}
	usesProvider := func(t manifest.Target) bool { return t.Provider == p.Name }
	for id, rules := range v.envRules {
		if id == (envID{key.Project, key.Env}) {
			continue
		}
		for name, route := range v.Config.Routes {
			if slices.ContainsFunc(route.Targets, usesProvider) && (isWildcard(name) || rules.allowsModel(name)) {
				return false
			}
		}
	}
	return true
}

func isWildcard(routeName string) bool { return strings.HasSuffix(routeName, "*") }

// Models returns the sorted model names that key may use. A wildcard route is represented by the known models behind it.
func (v *View) Models(key *control.Key) []string {
	names := slices.Collect(maps.Keys(v.Config.Routes))
	names = slices.AppendSeq(names, maps.Keys(v.Config.WildcardModels))

	rules := v.rulesFor(key)
	names = slices.DeleteFunc(names, func(name string) bool {
		return isWildcard(name) || !allowlistPermitsModel(key.Models, name) || !rules.allowsModel(name)
	})
	slices.Sort(names)
	return names
}

// Priority returns the queue priority of the key's service account. The default is 0.
func (v *View) Priority(key *control.Key) int {
	if account := v.accounts[accountID{key.Project, key.Account}]; account != nil {
		return account.Spec.Priority
	}
	return 0
}

// Provider returns the provider with the given name, or nil.
func (v *View) Provider(name string) *control.Provider { return v.providers[name] }

// PriceSchedule returns the prices of a provider's model for a request that arrived at the given time.
func (v *View) PriceSchedule(provider, model string, arrival time.Time) control.PriceSchedule {
	if schedule := v.prices[modelID{provider, model}].At(arrival); len(schedule) > 0 {
		return schedule
	}
	return v.prices[modelID{provider, control.AnyModel}].At(arrival)
}

// Day returns the date of t in the tenant's time zone, in the format 2006-01-02.
func (v *View) Day(t time.Time) string { return t.In(v.timeZone).Format(time.DateOnly) }
