package tenants

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/pricing"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/egress"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// platformTenantID is the tenant ID of objects that belong to the platform instead of a tenant.
const platformTenantID bulkhead.TenantID = ""

// maxRevokedKeysInConfig is the number of most recently revoked keys that a configuration includes. The worker
// also refuses older ones, but as unknown keys.
const maxRevokedKeysInConfig = 256

// OpenCredential decrypts the credential of a provider. tenant is empty for a platform provider.
type OpenCredential func(tenant bulkhead.TenantID, provider string, sealed []byte) ([]byte, error)

// BuildTenantConfig returns the configuration for one tenant's worker. It contains the tenant's own
// objects and, from the platform, the routes, the policies, the providers that a route reaches, and their
// prices. targets is the worker's egress allowlist. Equal views give equal results.
//
// A provider that cannot be used, for example because its credential does not decrypt, is left out so
// that it affects no other provider. problems lists such providers with the reasons. err is nil or wraps
// ErrNoTenant.
func BuildTenantConfig(
	view *state.View, id bulkhead.TenantID, open OpenCredential,
) (config control.TenantConfig, targets map[string]egress.Target, problems, err error) {
	tenant, ok := view.Tenant(id)
	if !ok {
		return control.TenantConfig{}, nil, nil, fmt.Errorf("configuration of %s: %w", id, ErrNoTenant)
	}

	b := configBuilder{
		view:            view,
		tenant:          id,
		openCredential:  open,
		pricing:         pricing.NewResolver(view),
		egressAllowlist: map[string]egress.Target{},
	}
	routing := providers.RoutingOf(view, id)
	config = control.TenantConfig{
		Rev:          tenant.Rev,
		Tenant:       tenant.Spec,
		Projects:     b.projects(),
		Accounts:     b.accounts(),
		Policies:     b.policies(),
		Instructions: b.instructions(),
		Routes:       routing.Routes,

		EnvironmentClasses: tenant.EnvironmentClasses,
		WildcardModels:     wildcardModels(routing),
	}
	config.Keys = b.keys(config.Projects, config.Policies)
	config.Providers = b.routedProviders(config.Routes)
	checkProviders := b.guardrailProviders(config.Policies)
	config.Prices = b.prices(config.Providers, checkProviders, config.Policies)
	config.Providers = append(config.Providers, checkProviders...)
	config.UntrustedContext = b.routesWithUntrustedContext(routing)
	_, config.LegalHold = view.LegalHold(id)
	return config, b.egressAllowlist, errors.Join(b.problems...), nil
}

// configBuilder builds the parts of one tenant's configuration.
type configBuilder struct {
	view           *state.View
	tenant         bulkhead.TenantID
	openCredential OpenCredential
	pricing        *pricing.Resolver

	egressAllowlist map[string]egress.Target // the egress allowlist so far
	problems        []error                  // reasons why providers were left out
}

func (b *configBuilder) addProblem(format string, args ...any) {
	b.problems = append(b.problems, fmt.Errorf(format, args...))
}

// visibleObjects returns the objects of a kind that a tenant can use, by name. An object of the tenant
// hides a platform object with the same name.
func visibleObjects(view *state.View, kind manifest.Kind, tenant bulkhead.TenantID) map[string]manifest.Object {
	objects := map[string]manifest.Object{}
	for _, object := range slices.Concat(view.ObjectsOf(kind, platformTenantID), view.ObjectsOf(kind, tenant)) {
		objects[object.Name] = object
	}
	return objects
}

func (b *configBuilder) projects() map[string]manifest.Project {
	projects := map[string]manifest.Project{}
	for _, object := range b.view.ObjectsOf(manifest.KindProject, b.tenant) {
		projects[object.Name] = *object.Spec.(*manifest.Project)
	}
	return projects
}

func (b *configBuilder) accounts() []control.Account {
	var accounts []control.Account
	for _, object := range b.view.ObjectsOf(manifest.KindServiceAccount, b.tenant) {
		accounts = append(accounts, control.Account{
			Project: object.Project,
			Name:    object.Name,
			Spec:    *object.Spec.(*manifest.ServiceAccount),
		})
	}
	return accounts
}

func (b *configBuilder) instructions() []control.Instructions {
	var list []control.Instructions
	for _, object := range b.view.ObjectsOf(manifest.KindInstructions, b.tenant) {
		list = append(list, control.Instructions{Project: object.Project, Name: object.Name, Spec: *object.Spec.(*manifest.Instructions)})
	}
	return list
}

// policies returns the policies that apply to the tenant: the platform's, its own, and the temporary
// limits that alerts have imposed. Unlike other objects, policies with the same name all apply.
func (b *configBuilder) policies() []control.Policy {
	var policies []control.Policy
	objects := slices.Concat(b.view.ObjectsOf(manifest.KindPolicy, platformTenantID), b.view.ObjectsOf(manifest.KindPolicy, b.tenant))
	for _, object := range objects {
		spec := object.Spec.(*manifest.Policy)
		policies = append(policies, control.Policy{Name: object.Name, Tenant: object.Tenant, Spec: *spec})
		if profile := spec.ProfilePolicy(); profile != nil {
			policies = append(policies, control.Policy{Name: object.Name, Tenant: object.Tenant, Spec: *profile})
		}
	}

	for _, alert := range b.view.Alerts(b.tenant) {
		if limits := alert.LimitsAt(b.view.Time().UnixMilli()); limits != nil {
			policies = append(policies, control.Policy{
				Name:   "alert " + alert.ID,
				Spec:   manifest.Policy{Limits: limits},
				Until:  time.UnixMilli(alert.ExpiresAt),
				Reason: alert.Text,
			})
		}
	}
	return policies
}

// keys returns the tenant's valid API keys, followed by the most recently revoked ones. Their expiry
// follows the current settings and policies, so a new maximum lifetime also applies to existing keys.
func (b *configBuilder) keys(projects map[string]manifest.Project, policies []control.Policy) []control.Key {
	var valid, revoked []command.Key
	for _, key := range b.view.Keys(b.tenant) {
		if key.RevokedAt == 0 {
			valid = append(valid, key)
		} else {
			revoked = append(revoked, key)
		}
	}
	slices.SortStableFunc(revoked, func(x, y command.Key) int { return cmp.Compare(y.RevokedAt, x.RevokedAt) })
	revoked = revoked[:min(len(revoked), maxRevokedKeysInConfig)]

	settings := settingsCache{projects: projects, policies: policies, cached: map[projectEnv]manifest.Settings{}}
	var keys []control.Key
	for _, stored := range slices.Concat(valid, revoked) {
		key := control.Key{
			ID:        stored.ID,
			Project:   stored.Project,
			Env:       stored.Env,
			Account:   stored.Account,
			Owner:     stored.Owner,
			Service:   stored.Service,
			Personal:  stored.Personal,
			Models:    stored.Models,
			Endpoints: stored.Endpoints,
			Revoked:   stored.RevokedAt != 0,
			Suspended: stored.Suspended,
			Limits:    stored.Limits,
		}
		effective := settings.get(projectEnv{stored.Project, stored.Env})
		if expiry := effective.KeyExpiry(stored.CreatedAt, stored.ExpiresAt, stored.Personal); expiry != 0 {
			key.ExpiresAt = time.UnixMilli(expiry).UTC()
		}
		keys = append(keys, key)
	}
	return keys
}

// projectEnv identifies an environment of a project.
type projectEnv struct{ project, env string }

// settingsCache computes the effective settings of each environment once.
type settingsCache struct {
	projects map[string]manifest.Project
	policies []control.Policy
	cached   map[projectEnv]manifest.Settings
}

// get returns the settings of an environment after all policies are applied.
func (c *settingsCache) get(id projectEnv) manifest.Settings {
	if settings, ok := c.cached[id]; ok {
		return settings
	}
	settings := c.projects[id.project].Environments[id.env].Effective(id.env)
	for i := range c.policies {
		settings = settings.WithPolicies(&c.policies[i].Spec)
	}
	c.cached[id] = settings
	return settings
}
