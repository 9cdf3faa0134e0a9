package policy

import (
	"slices"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
	"github.com/bulkhead-ai/bulkhead/worker/internal/pii"
)

// View answers the questions of a request under one revision of the tenant's policy. It
// is immutable.
type View struct {
	Config    *control.TenantConfig // must not be changed
	zone      *time.Location
	keys      map[bulkhead.KeyID]*control.Key
	accounts  map[[2]string]*control.Account
	providers map[string]*control.Provider
	prices    map[[2]string]control.PriceSchedule
	envRules  map[[2]string]*envRule // by project and environment
	tags      *pii.Masker
	texts     *pii.Masker // for the log

	accountRules map[[3]string]*envRule // in place of envRules, for the service accounts that a policy names
}

// NewView returns the view of p, which must not change from then on.
func NewView(p *control.TenantConfig) *View {
	v := &View{
		Config:    p,
		zone:      time.UTC,
		keys:      make(map[bulkhead.KeyID]*control.Key, len(p.Keys)),
		accounts:  make(map[[2]string]*control.Account, len(p.Accounts)),
		providers: make(map[string]*control.Provider, len(p.Providers)),
		prices:    make(map[[2]string]control.PriceSchedule, len(p.Prices.Entries)),
		envRules:  make(map[[2]string]*envRule),
		tags:      always("email", "ip"),
		texts:     always(),

		accountRules: map[[3]string]*envRule{},
	}
	for project, spec := range p.Projects {
		for env := range spec.Environments {
			v.envRules[[2]string{project, env}] = newEnvRule(p, project, env, "")
			for _, a := range p.Accounts {
				if a.Project == project && slices.ContainsFunc(p.Policies, func(r control.Policy) bool { return slices.Contains(r.Spec.ServiceAccounts, a.Name) }) {
					v.accountRules[[3]string{project, env, a.Name}] = newEnvRule(p, project, env, a.Name)
				}
			}
		}
	}
	if z, err := time.LoadLocation(p.Tenant.TimeZone); err == nil {
		v.zone = z
	}
	for i := range p.Keys {
		v.keys[p.Keys[i].ID] = &p.Keys[i]
	}
	for i := range p.Accounts {
		v.accounts[[2]string{p.Accounts[i].Project, p.Accounts[i].Name}] = &p.Accounts[i]
	}
	for i := range p.Providers {
		v.providers[p.Providers[i].Name] = &p.Providers[i]
	}
	for _, e := range p.Prices.Entries {
		model := [2]string{e.Provider, e.Model}
		v.prices[model] = append(v.prices[model], e)
	}
	return v
}

// ValidKey returns the key with an id. It fails if the key is unknown, revoked, suspended or
// expired at now.
func (v *View) ValidKey(id bulkhead.KeyID, now time.Time) (*control.Key, error) {
	k := v.keys[id]
	if k == nil || k.Revoked || (!k.ExpiresAt.IsZero() && !now.Before(k.ExpiresAt)) {
		return nil, bulkhead.NewError(bulkhead.CodeInvalidAPIKey, "The API key is not valid.")
	}
	if k.Suspended {
		return nil, bulkhead.NewError(bulkhead.CodeKeySuspended, "This API key is suspended.")
	}
	return k, nil
}

// CheckAccess returns an error if the key, its environment or a policy forbids the endpoint
// or the model.
func (v *View) CheckAccess(k *control.Key, e bulkhead.Endpoint, model string) error {
	if len(k.Endpoints) > 0 && !e.CoveredBy(k.Endpoints) {
		return bulkhead.NewError(bulkhead.CodeEndpointNotAllowed, "This API key may not use this endpoint.")
	}
	g := v.envRule(k)
	if !inScope(k.Models, model) || !inScope(g.models, model) {
		return bulkhead.NewError(bulkhead.CodeModelNotAllowed, "This API key may not use this model.").WithParam("model")
	}
	return g.allows(e, model)
}

// inScope reports whether models contains model. An empty list allows every model.
func inScope(models []string, model string) bool {
	return len(models) == 0 || slices.ContainsFunc(models, func(name string) bool { return manifest.MatchesModel(name, model) })
}

// HasExclusiveProvider reports whether only requests of k's environment can reach provider p, and none
// of another environment or tenant.
func (v *View) HasExclusiveProvider(k *control.Key, p *control.Provider) bool {
	if p.Tenant == "" {
		return false
	}
	toProvider := func(t manifest.Target) bool { return t.Provider == p.Name }
	for place, g := range v.envRules {
		if place == [2]string{k.Project, k.Env} {
			continue
		}
		for model, r := range v.Config.Routes {
			if slices.ContainsFunc(r.Targets, toProvider) && (strings.HasSuffix(model, "*") || g.allowsModel(model)) {
				return false
			}
		}
	}
	return true
}

// Models returns the models that k may call, sorted, without those of names with a star.
func (v *View) Models(k *control.Key) []string {
	var out []string
	g := v.envRule(k)
	for m := range v.Config.Routes {
		if inScope(k.Models, m) && g.allowsModel(m) && !strings.HasSuffix(m, "*") {
			out = append(out, m)
		}
	}
	slices.Sort(out)
	return out
}

// Priority returns the queue priority of k's service account, 0 by default.
func (v *View) Priority(k *control.Key) int {
	if a := v.accounts[[2]string{k.Project, k.Account}]; a != nil {
		return a.Spec.Priority
	}
	return 0
}

// Provider returns the provider with a name, or nil.
func (v *View) Provider(name string) *control.Provider { return v.providers[name] }

// PriceSchedule returns the prices of a provider's model for requests that began at a time.
func (v *View) PriceSchedule(provider, model string, began time.Time) control.PriceSchedule {
	return v.prices[[2]string{provider, model}].At(began)
}

// Day returns the date of t in the tenant's time zone, as 2006-01-02.
func (v *View) Day(t time.Time) string { return t.In(v.zone).Format(time.DateOnly) }
