package tenants

import (
	"cmp"
	"slices"
	"time"

	"github.com/bulkhead-ai/bulkhead/cluster/command"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/worker/control"
)

// maxRevoked is the maximum number of revoked keys in a policy; it contains those that
// were revoked last. A worker refuses the other ones too, but as unknown keys.
const maxRevoked = 256

// rules returns the policies that apply to the tenant: the platform's, then its own.
// All of them apply, even if two have the same name.
func (b *builder) rules() []control.Policy {
	var out []control.Policy
	for _, o := range slices.Concat(b.view.ObjectsOf(manifest.KindPolicy, ""), b.view.ObjectsOf(manifest.KindPolicy, b.tenant)) {
		spec := o.Spec.(*manifest.Policy)
		out = append(out, control.Policy{Name: o.Name, Tenant: o.Tenant, Spec: *spec})
		if bundle := spec.ProfilePolicy(); bundle != nil {
			out = append(out, control.Policy{Name: o.Name, Tenant: o.Tenant, Spec: *bundle})
		}
	}
	for _, a := range b.view.Alerts(b.tenant) {
		if limits := a.LimitsAt(b.view.Time().UnixMilli()); limits != nil {
			out = append(out, control.Policy{Name: "alert " + a.ID, Spec: manifest.Policy{Limits: limits}, Until: time.UnixMilli(a.ExpiresAt), Reason: a.Text})
		}
	}
	return out
}

func (b *builder) instructions() []control.Instructions {
	var out []control.Instructions
	for _, o := range b.view.ObjectsOf(manifest.KindInstructions, b.tenant) {
		out = append(out, control.Instructions{Project: o.Project, Name: o.Name, Spec: *o.Spec.(*manifest.Instructions)})
	}
	return out
}

func (b *builder) keys(projects map[string]manifest.Project, rules []control.Policy) []control.Key {
	var valid, revoked []command.Key
	for _, k := range b.view.Keys(b.tenant) {
		if k.RevokedAt == 0 {
			valid = append(valid, k)
		} else {
			revoked = append(revoked, k)
		}
	}
	slices.SortStableFunc(revoked, func(x, y command.Key) int { return cmp.Compare(y.RevokedAt, x.RevokedAt) })
	lives := lives{projects: projects, rules: rules, known: map[[2]string]manifest.Settings{}}
	var out []control.Key
	for _, k := range append(valid, revoked[:min(len(revoked), maxRevoked)]...) {
		c := control.Key{
			ID: k.ID, Project: k.Project, Env: k.Env, Account: k.Account, Owner: k.Owner, Service: k.Service, Personal: k.Personal,
			Models: k.Models, Endpoints: k.Endpoints, Revoked: k.RevokedAt != 0, Suspended: k.Suspended, Limits: k.Limits,
		}
		if end := lives.end(k); end != 0 {
			c.ExpiresAt = time.UnixMilli(end).UTC()
		}
		out = append(out, c)
	}
	return out
}

// lives limits the lifetimes of keys by the current settings of their project and
// environment. A new limit also applies to existing keys.
type lives struct {
	projects map[string]manifest.Project
	rules    []control.Policy
	known    map[[2]string]manifest.Settings // by project and environment
}

// end returns when a key expires, in Unix milliseconds; 0 means never.
func (l *lives) end(k command.Key) int64 {
	at := [2]string{k.Project, k.Env}
	s, ok := l.known[at]
	if !ok {
		s = l.projects[k.Project].Environments[k.Env].Effective(k.Env)
		for i := range l.rules {
			s = s.WithPolicies(&l.rules[i].Spec)
		}
		l.known[at] = s
	}
	return s.KeyExpiry(k.CreatedAt, k.ExpiresAt, k.Personal)
}
