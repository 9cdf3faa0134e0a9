package admin

import (
	"context"
	"crypto/subtle"
	"fmt"
	"net/http"
	"slices"
	"time"
	_ "time/tzdata" // a node without zone files must not refuse what another accepts

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/configs/providers"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/secrets/seal"
)

type selectInput struct {
	Kind    string `query:"kind" json:"kind,omitempty" maxLength:"63" doc:"such as Tenant; default: all"`
	Tenant  string `query:"tenant" json:"tenant,omitempty" maxLength:"63" doc:"only this tenant's objects, and the tenant"`
	Project string `query:"project" json:"project,omitempty" maxLength:"63"`
	Name    string `query:"name" json:"name,omitempty" maxLength:"256"`
}

func (a *API) objectRoutes() {
	guarded(a, operation("list-objects", http.MethodGet, "/objects", "List desired state"),
		func(ctx context.Context, in *selectInput) (subject, error) {
			m := a.ofRows(ctx, "list-objects", in.Tenant)
			m.object, m.after = "desired state", in
			return m, nil
		}, a.listObjects)
	a.applyRoutes()
}

// listObjects returns the selected objects that the caller may see. A tenant's people
// see only that tenant's objects, since objects of the platform reveal addresses and
// prices of others.
func (a *API) listObjects(ctx context.Context, in *selectInput) (*reply[wire.Objects], error) {
	kind, err := parseKind(in.Kind)
	if err != nil {
		return nil, err
	}
	p, rule, v := principalOf(ctx), a.rules["list-objects"], a.cfg.Cluster.State().View()
	out := answer(wire.Objects{Objects: []manifest.Object{}})
	for _, o := range v.AllObjects() {
		if !rule.AllowsRow(p, tenantOf(o.Ref), "", "") {
			continue
		}
		ofTenant := in.Tenant == "" || string(o.Tenant) == in.Tenant || o.Kind == manifest.KindTenant && o.Name == in.Tenant
		if ofTenant && (kind == "" || o.Kind == kind) && (in.Project == "" || o.Project == in.Project) && (in.Name == "" || o.Name == in.Name) {
			_, meta, _ := v.Object(o.Ref)
			o.Revision = meta.Generation
			out.Body.Objects = append(out.Body.Objects, withoutSecrets(o))
		}
	}
	manifest.Sort(out.Body.Objects)
	return out, nil
}

// tenantOf returns the tenant to which an object belongs, empty for objects of the
// platform. A Tenant object belongs to its own tenant.
func tenantOf(ref manifest.Ref) bulkhead.TenantID {
	if ref.Kind == manifest.KindTenant {
		return bulkhead.TenantID(ref.Name)
	}
	return ref.Tenant
}

func parseKind(s string) (manifest.Kind, error) {
	if s == "" {
		return "", nil
	}
	kind, ok := manifest.ParseKind(s)
	if !ok {
		return "", invalid("kind", fmt.Sprintf("%.40q is not known", s))
	}
	return kind, nil
}

// withoutSecrets returns o without the content of its credential. Not even the ciphertext may be
// read.
func withoutSecrets(o manifest.Object) manifest.Object {
	if s, ok := o.Spec.(manifest.CredentialHolder); ok && s.Secret() != nil {
		o.Spec = s.WithSecret(&manifest.Credential{})
	}
	return o
}

// reach returns the URL that an object may send its credential to, and whether that may be a
// private address.
func reach(s manifest.Spec) (url string, private bool) {
	switch s := s.(type) {
	case *manifest.Provider:
		return providers.Effective(s).BaseURL, s.AllowPrivate
	case *manifest.AlertRule:
		return s.URL, s.AllowPrivate
	}
	return "", false
}

// keepCredentials keeps the stored ciphertext of each object in desired whose
// credential has not changed. Sealing the same secret twice gives different bytes, but
// applying a file twice must change nothing.
//
// An object without a credential keeps its stored one, since the output of 'get'
// contains no credentials and must be valid input. It does not if its address changes:
// the credential was not meant for the new one.
func (a *API) keepCredentials(current, desired []manifest.Object) []manifest.Problem {
	var problems []manifest.Problem
	stored := map[manifest.Ref]manifest.CredentialHolder{}
	for _, o := range current {
		if s, ok := o.Spec.(manifest.CredentialHolder); ok && s.Secret() != nil {
			stored[o.Ref] = s
		}
	}
	for i, o := range desired {
		s, ok := o.Spec.(manifest.CredentialHolder)
		old := stored[o.Ref]
		if !ok || s.Secret() == nil && old == nil {
			continue
		}
		was, _ := reach(old)
		is, _ := reach(s)
		same := s.Secret() == nil && is == was
		if s.Secret() != nil {
			var sealed []byte
			if old != nil {
				sealed = old.Secret().Sealed
			}
			var err error
			if same, err = a.sameSecret(o.Ref, sealed, s.Secret().Sealed); err != nil {
				problems = append(problems, manifest.Problem{Ref: o.Ref, Field: "spec.credential", Reason: "does not open with this cluster's key"})
				continue
			}
		}
		if same {
			desired[i].Spec = s.WithSecret(&manifest.Credential{Sealed: old.Secret().Sealed})
		}
	}
	return problems
}

func (a *API) sameSecret(ref manifest.Ref, stored, sent []byte) (bool, error) {
	if len(sent) == 0 {
		return false, nil // manifest.Check reports that it is not sealed
	}
	binding := seal.CredentialContext(ref.Tenant, ref.SecretName())
	b, err := a.cfg.Vault.Open(binding, sent)
	if err != nil {
		return false, fmt.Errorf("open credential of %s: %w", ref, err)
	}
	defer clear(b)
	if len(stored) == 0 {
		return false, nil
	}
	s, err := a.cfg.Vault.Open(binding, stored)
	if err != nil {
		return false, nil // the stored one was sealed to an earlier key: replace it
	}
	defer clear(s)
	return subtle.ConstantTimeCompare(s, b) == 1, nil
}

// checkZones reports time zones that do not exist. manifest.Check cannot, since it must
// not read the time zone database.
func checkZones(objects []manifest.Object) []manifest.Problem {
	var problems []manifest.Problem
	for _, o := range objects {
		if t, ok := o.Spec.(*manifest.Tenant); ok && t.TimeZone != "" {
			if _, err := time.LoadLocation(t.TimeZone); err != nil {
				problems = append(problems, manifest.Problem{Ref: o.Ref, Field: "spec.time_zone", Reason: fmt.Sprintf("there is no time zone %.64q", t.TimeZone)})
			}
		}
	}
	return problems
}

func checkTwice(objects []manifest.Object) []manifest.Problem {
	var problems []manifest.Problem
	seen := map[manifest.Ref]bool{}
	for _, o := range objects {
		if seen[o.Ref] {
			problems = append(problems, manifest.Problem{Ref: o.Ref, Field: "metadata.name", Reason: "stands twice in the set"})
		}
		seen[o.Ref] = true
	}
	return problems
}

// tenantsOf returns the tenants whose workers are affected by a change of the objects.
// If an object belongs to the platform, these are all tenants.
func (a *API) tenantsOf(refs []manifest.Ref) []bulkhead.TenantID {
	var out []bulkhead.TenantID
	for _, ref := range refs {
		switch {
		case ref.Kind == manifest.KindTenant:
			out = append(out, bulkhead.TenantID(ref.Name))
		case ref.Tenant != "":
			out = append(out, ref.Tenant)
		default:
			return a.cfg.Cluster.State().View().Tenants()
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}
