package terraform

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
)

// resourceKind converts between the objects of a manifest kind and Terraform values.
type resourceKind struct{ manifest.Kind }

// resourceKinds returns the kinds that have a resource. Plugins have none, because they are binaries that
// bulkhead plugin add uploads.
func resourceKinds() (all []resourceKind) {
	for _, k := range manifest.Kinds() {
		if k != manifest.KindPlugin {
			all = append(all, resourceKind{k})
		}
	}
	return all
}

func (k resourceKind) schema() schema.Schema {
	out := schema.Schema{MarkdownDescription: k.Doc(), Attributes: attributesOf(reflect.TypeOf(k.NewSpec()).Elem())}
	out.Attributes[idAttribute] = stableID(
		"ID for `import`: the names of the tenant, project and object, as applicable, joined by slashes.")
	out.Attributes[nameAttribute] = immutableString("Name of the object.", true)
	if scope := k.Scope(); scope != manifest.PlatformScope {
		out.Attributes[tenantAttribute] = immutableString("Name of the tenant that it belongs to.", scope >= manifest.TenantScope)
	}
	if k.Scope() == manifest.ProjectScope {
		out.Attributes[projectAttribute] = immutableString("Name of the project that it belongs to.", true)
	}
	return out
}

// specAttributesOnly returns fields without the attributes that are not part of the spec.
func specAttributesOnly(fields map[string]tftypes.Value) map[string]tftypes.Value {
	out := maps.Clone(fields)
	for _, name := range []string{idAttribute, nameAttribute, tenantAttribute, projectAttribute,
		credentialAttribute, credentialVersionAttr, hasCredentialAttribute} {
		delete(out, name)
	}
	return out
}

// objectRef returns the identity of the object in a configuration, plan or state.
func (k resourceKind) objectRef(v tftypes.Value) (manifest.Ref, error) {
	fields := fieldsOf(v)
	ref := manifest.Ref{Kind: k.Kind}
	var err error
	read := func(name string) (s string) {
		f, ok := fields[name]
		if !ok || err != nil || f.IsNull() {
			return ""
		}
		if err = f.As(&s); err != nil {
			err = fmt.Errorf("%s: %w", name, err)
		}
		return s
	}
	ref.Name = read(nameAttribute)
	ref.Tenant = bulkhead.TenantID(read(tenantAttribute))
	ref.Project = read(projectAttribute)
	return ref, err
}

// toObject converts a planned value to a manifest object.
func (k resourceKind) toObject(plan tftypes.Value) (manifest.Object, error) {
	ref, err := k.objectRef(plan)
	if err != nil {
		return manifest.Object{}, err
	}
	spec := map[string]any{}
	for name, field := range specAttributesOnly(fieldsOf(plan)) {
		got, err := toJSON(field)
		if err != nil {
			return manifest.Object{}, fmt.Errorf("%s: %w", name, err)
		}
		if got != nil {
			spec[name] = got
		}
	}
	raw, err := json.Marshal(spec)
	if err != nil {
		return manifest.Object{}, fmt.Errorf("encode %s: %w", ref, err)
	}
	o := manifest.Object{Ref: ref, Spec: ref.Kind.NewSpec()}
	dec := json.NewDecoder(bytes.NewReader(raw))
	dec.DisallowUnknownFields()
	if err := dec.Decode(o.Spec); err != nil {
		return o, fmt.Errorf("%s: %w", ref, err)
	}
	return o, nil
}

// toState converts an object from the server to a Terraform state value. A value that is equivalent to the one
// in prior, such as "25.00" and "25", is taken from prior, so that the plan shows no change.
func (k resourceKind) toState(o manifest.Object, want tftypes.Object, prior tftypes.Value) (tftypes.Value, error) {
	raw, err := json.Marshal(o.Spec)
	if err != nil {
		return prior, fmt.Errorf("read %s: %w", o.Ref, err)
	}
	dec := json.NewDecoder(bytes.NewReader(raw))
	dec.UseNumber()
	spec := map[string]any{}
	if err := dec.Decode(&spec); err != nil {
		return prior, fmt.Errorf("read %s: %w", o.Ref, err)
	}
	spec[idAttribute], spec[nameAttribute] = formatID(o.Ref), o.Name
	if o.Tenant != "" {
		spec[tenantAttribute] = string(o.Tenant)
	}
	if o.Project != "" {
		spec[projectAttribute] = o.Project
	}
	if s, ok := o.Spec.(manifest.CredentialHolder); ok {
		spec[hasCredentialAttribute] = s.Secret() != nil
		if version := fieldsOf(prior)[credentialVersionAttr]; version.Type() != nil {
			v, err := toJSON(version)
			if err != nil {
				return prior, err
			}
			spec[credentialVersionAttr] = v // Keep the prior value, because the server does not store this attribute.
		}
	}
	v, err := objectFromJSON(want, prior, spec)
	if err != nil {
		return v, fmt.Errorf("read %s: %w", o.Ref, err)
	}
	return v, nil
}

// formatID returns the resource ID of an object. A route's name may contain slashes; the ID of such a platform
// route starts with a slash, so that its first segment is not taken for a tenant.
func formatID(ref manifest.Ref) string {
	parts := []string{string(ref.Tenant), ref.Project, ref.Name}
	if ref.Tenant == "" && strings.Contains(ref.Name, "/") {
		return "/" + ref.Name
	}
	return strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), "/")
}

// parseID is the inverse of formatID.
func (k resourceKind) parseID(s string) (manifest.Ref, error) {
	ref := manifest.Ref{Kind: k.Kind}
	want, ok := "NAME", true
	var tenant string
	switch {
	case k.Scope() == manifest.ProjectScope:
		want, ok = "TENANT/PROJECT/NAME", strings.Count(s, "/") == 2
		tenant, s, _ = strings.Cut(s, "/")
		ref.Project, ref.Name, _ = strings.Cut(s, "/")
		ok = ok && ref.Project != ""
	case k.Scope() >= manifest.TenantScope:
		want = "TENANT/NAME"
		tenant, ref.Name, ok = strings.Cut(s, "/")
	case k.Scope() == manifest.PlatformOrTenantScope:
		want = "TENANT/NAME, or NAME for a platform object"
		if tenant, ref.Name, ok = strings.Cut(s, "/"); !ok {
			tenant, ref.Name = "", s
			ok = true
		}
	default:
		ref.Name, ok = s, !strings.Contains(s, "/")
	}
	ref.Tenant = bulkhead.TenantID(tenant)
	lacksTenant := k.Scope() >= manifest.TenantScope && tenant == ""
	if !ok || ref.Name == "" || lacksTenant {
		return ref, fmt.Errorf("%q is not a valid ID for a %s: expected %s", s, k.Kind, want)
	}
	return ref, nil
}
