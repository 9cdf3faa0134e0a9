package tenants

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/cluster/state"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/workload/egress"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// OpenCredential opens the sealed credential of a provider; tenant is empty for
// a provider of the platform.
type OpenCredential func(tenant bulkhead.TenantID, provider string, sealed []byte) ([]byte, error)

// ErrNoTenant means that the cluster's state has no such tenant.
var ErrNoTenant = errors.New("no such tenant")

// BuildTenantConfig returns the policy for the worker of one tenant. It contains the tenant's own
// objects, and of the platform's the routes, the policies, the providers that a route
// of the tenant reaches, and their prices. targets is the allow-list of the worker's
// egress. Equal views give equal policies.
//
// A provider that cannot be used is left out, so that it fails alone: for example, its
// credential does not open or its plugin is not registered. problems names these
// providers and the reasons. err is nil or wraps ErrNoTenant.
func BuildTenantConfig(v *state.View, id bulkhead.TenantID, open OpenCredential) (p control.TenantConfig, targets map[string]egress.Target, problems error, err error) {
	t, ok := v.Tenant(id)
	if !ok {
		return control.TenantConfig{}, nil, nil, fmt.Errorf("policy of %s: %w", id, ErrNoTenant)
	}
	b := builder{view: v, tenant: id, open: open, targets: map[string]egress.Target{}}
	p = control.TenantConfig{Rev: t.Rev, Tenant: t.Spec, Projects: b.projects(), Accounts: b.accounts(), Policies: b.rules(), Instructions: b.instructions()}
	p.Keys = b.keys(p.Projects, p.Policies)
	p.Routes = b.routes()
	p.Providers = b.providers(p.Routes)
	p.Prices = b.prices(p.Providers)
	checkers := b.checkers(p.Policies)
	p.Providers = append(p.Providers, checkers...)
	p.Prices.Entries = append(p.Prices.Entries, b.checkPrices(p.Policies, checkers)...)
	_, p.LegalHold = v.LegalHold(id)
	return p, b.targets, errors.Join(b.problems...), nil
}

// builder collects the parts of one policy.
type builder struct {
	view     *state.View
	tenant   bulkhead.TenantID
	open     OpenCredential
	targets  map[string]egress.Target
	problems []error
}

func (b *builder) problem(format string, args ...any) {
	b.problems = append(b.problems, fmt.Errorf(format, args...))
}

func (b *builder) projects() map[string]manifest.Project {
	out := map[string]manifest.Project{}
	for _, o := range b.view.ObjectsOf(manifest.KindProject, b.tenant) {
		out[o.Name] = *o.Spec.(*manifest.Project)
	}
	return out
}

func (b *builder) accounts() []control.Account {
	var out []control.Account
	for _, o := range b.view.ObjectsOf(manifest.KindServiceAccount, b.tenant) {
		out = append(out, control.Account{Project: o.Project, Name: o.Name, Spec: *o.Spec.(*manifest.ServiceAccount)})
	}
	return out
}

// overlay returns the objects of a kind by name. An object of the tenant replaces one
// of the platform with the same name.
func (b *builder) overlay(kind manifest.Kind) map[string]manifest.Object {
	out := map[string]manifest.Object{}
	for _, o := range b.view.ObjectsOf(kind, "") {
		out[o.Name] = o
	}
	for _, o := range b.view.ObjectsOf(kind, b.tenant) {
		out[o.Name] = o
	}
	return out
}

// routes returns the routes of the models that clients may name. A model that providers
// offer without a route is served by the first of them, by name, but the tenant's own come
// before those of the platform.
func (b *builder) routes() map[string]manifest.Route {
	out, visible := map[string]manifest.Route{}, b.overlay(manifest.KindProvider)
	for _, own := range [...]bool{false, true} {
		for _, name := range slices.Backward(sortedKeys(visible)) {
			if (visible[name].Tenant != "") != own {
				continue
			}
			for _, m := range visible[name].Spec.(*manifest.Provider).Models {
				out[m] = manifest.Route{Targets: []manifest.Target{{Provider: name, Model: m}}}
			}
		}
	}
	for name, o := range b.overlay(manifest.KindRoute) {
		r := *o.Spec.(*manifest.Route)
		r.Targets = slices.Clone(r.Targets)
		out[name] = r
	}
	for _, r := range out {
		for i, t := range r.Targets {
			if o, ok := visible[t.Provider]; ok {
				r.Targets[i] = providers.WithModelDefaults(o.Spec.(*manifest.Provider), t)
			}
		}
	}
	return out
}

// providers returns the providers that a route reaches. It leaves out all others, so
// that the worker gets no credential that it cannot use.
func (b *builder) providers(routes map[string]manifest.Route) []control.Provider {
	reached := map[string]bool{}
	for _, r := range routes {
		for _, t := range r.Targets {
			reached[t.Provider] = true
		}
	}
	visible, hosted := b.overlay(manifest.KindProvider), b.overlay(manifest.KindModel)
	var out []control.Provider
	for _, name := range sortedKeys(reached) {
		if m, ok := hosted[name]; ok {
			out = append(out, hostedModel(m))
			b.targets[name] = egress.Target{Hosted: true}
			continue
		}
		o, ok := visible[name]
		if !ok {
			b.problem("provider %s: is in a route but does not exist", name)
			continue
		}
		out = b.reach(out, name, o)
	}
	return out
}

// checkers returns the providers of the rules' external checks. A rule of the platform gets the platform's.
func (b *builder) checkers(rules []control.Policy) (out []control.Provider) {
	for _, r := range rules {
		if r.Spec.Check == nil {
			continue
		}
		owner := builder{view: b.view, tenant: r.Tenant}
		if o, ok := owner.overlay(manifest.KindProvider)[r.Spec.Check.Provider]; ok {
			out = b.reach(out, r.CheckProviderName(), o)
		}
	}
	return out
}

// checkPrices returns the prices of the policies' external checks, under the names that their
// providers have in checkers. A provider of the platform is priced only by the platform's book, even
// if the tenant has a provider of the same name.
func (b *builder) checkPrices(policies []control.Policy, checkers []control.Provider) (prices []control.Price) {
	for _, policy := range policies {
		if policy.Spec.Check == nil {
			continue
		}
		i := slices.IndexFunc(checkers, func(p control.Provider) bool { return p.Name == policy.CheckProviderName() })
		if i < 0 {
			continue
		}
		original := control.Provider{Name: policy.Spec.Check.Provider, Tenant: checkers[i].Tenant}
		for _, price := range b.prices([]control.Provider{original}).Entries {
			if price.Model == policy.Spec.Check.ModelName() {
				price.Provider = checkers[i].Name
				prices = append(prices, price)
			}
		}
	}
	return prices
}

// reach appends the provider o to out under a name, and adds its hosts to the allow-list.
func (b *builder) reach(out []control.Provider, name string, o manifest.Object) []control.Provider {
	p, target, err := b.provider(o)
	if err != nil {
		b.problem("provider %s: %w", name, err)
		return out
	}
	p.Name, b.targets[name] = name, target
	for i, c := range p.Credentials {
		// At a private address it must be the provider's own host: an administrator has allowed no other.
		if t, err := egress.ParseTarget(c.TokenURL); err == nil && c.TokenURL != "" {
			t.Proxy = target.Proxy
			t.AllowPrivate = target.AllowPrivate && t.Host == target.Host && t.Port == target.Port
			b.targets[control.TokenHost(name, i)] = t
		}
	}
	return append(out, p)
}

func (b *builder) provider(o manifest.Object) (control.Provider, egress.Target, error) {
	spec := providers.Effective(o.Spec.(*manifest.Provider))
	target, err := egress.ParseTarget(spec.BaseURL)
	if err != nil {
		return control.Provider{}, target, err
	}
	p := control.Provider{
		Name: o.Name, Tenant: o.Tenant, Adapter: spec.Adapter, Plugin: spec.Plugin, BaseURL: spec.BaseURL,
		Private: spec.AllowPrivate, SelfHosted: spec.SelfHosted(), Options: spec.Options, CA: spec.CA, ServerName: spec.ServerName,
	}
	if spec.Timeout != "" {
		if p.Timeout, err = time.ParseDuration(spec.Timeout); err != nil {
			return p, target, fmt.Errorf("timeout: %w", err)
		}
	}
	if err := b.plugin(&p); err != nil {
		return p, target, err
	}
	if spec.Credential != nil {
		secret, err := b.open(o.Tenant, o.Name, spec.Credential.Sealed)
		if err != nil {
			return p, target, err
		}
		if p.Credentials, err = control.ParseCredentials(spec.Auth, string(secret)); err != nil {
			return p, target, err
		}
	}
	target.AllowPrivate, target.Plugin, target.Proxy = spec.AllowPrivate, p.Plugin, spec.Proxy
	target.Adapter, target.Digest = p.Adapter, p.Digest
	return p, target, nil
}

// hostedModel returns the provider that a hosted model is. Its adapter asks for nothing but
// completions and embeddings: servers have other routes, which control them.
func hostedModel(o manifest.Object) control.Provider {
	return control.Provider{
		Name: o.Name, Tenant: o.Tenant, Adapter: "openai", BaseURL: "http://model.internal/v1",
		Private: true, SelfHosted: true, Hosted: true, ColdStart: o.Spec.(*manifest.Model).ColdStart(), Options: map[string]string{"responses": "off"},
	}
}

// plugin decides whether the provider's adapter runs as a plugin process, and sets the
// digest of the plugin's binary.
func (b *builder) plugin(p *control.Provider) error {
	if !p.Plugin && manifest.LinkedIn(p.Adapter) {
		return nil
	}
	o, _, ok := b.view.Object(manifest.Ref{Kind: manifest.KindPlugin, Name: p.Adapter})
	if !ok {
		return fmt.Errorf("no plugin %s is registered", p.Adapter)
	}
	p.Plugin, p.Digest = true, o.Spec.(*manifest.Plugin).SHA256
	return nil
}

// prices returns the prices of the visible providers. The tenant's own book prices the tenant's own
// providers. The platform's book prices the platform's providers, and those of the tenant that have a
// name which no provider of the platform has, unless the tenant's book prices the model. A price
// that does not parse is left out, so its model counts as unpriced, never as free.
func (b *builder) prices(visible []control.Provider) (out control.Prices) {
	priced := map[[2]string]bulkhead.TenantID{} // whose book it was
	for _, tenant := range []bulkhead.TenantID{b.tenant, ""} {
		o, meta, ok := b.view.Object(manifest.Ref{Kind: manifest.KindPriceBook, Tenant: tenant, Name: manifest.DefaultPriceBook})
		if !ok {
			continue
		}
		book := o.Spec.(*manifest.PriceBook)
		out.Version, out.Currency = state.PriceBookLabel(o.Ref, meta.Generation), book.Currency
		lines := map[[2]string]int{}
		for _, price := range book.Prices {
			lines[[2]string{price.Provider, price.Model}]++
		}
		for i, price := range book.Prices {
			model := [2]string{price.Provider, price.Model}
			if whose, ok := priced[model]; ok && whose != tenant || !slices.ContainsFunc(visible, func(p control.Provider) bool {
				return p.Name == price.Provider && (p.Tenant == tenant || tenant == "" && !b.shared(p.Name))
			}) {
				continue
			}
			priced[model] = tenant
			entry, err := control.NewPrice(&price)
			if err != nil {
				b.problem("price book %s: %w", o.Ref, err)
				continue
			}
			if entry.PriceBook = out.Version; lines[model] > 1 {
				entry.PriceBook += "#" + strconv.Itoa(i+1)
			}
			out.Entries = append(out.Entries, entry)
		}
	}
	return out
}

// shared reports whether the platform has a provider of this name.
func (b *builder) shared(name string) bool {
	_, _, ok := b.view.Object(manifest.Ref{Kind: manifest.KindProvider, Name: name})
	return ok
}

func sortedKeys[V any](m map[string]V) []string {
	out := make([]string, 0, len(m))
	for k := range m {
		out = append(out, k)
	}
	slices.Sort(out)
	return out
}
