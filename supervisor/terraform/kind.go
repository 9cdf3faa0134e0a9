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

// kind is a kind of object as a resource.
type kind struct{ manifest.Kind }

// kinds are all that have a resource. Plugins have none: they are files, which
// bulkhead plugin add registers.
func kinds() (all []kind) {
	for _, k := range manifest.Kinds() {
		if k != manifest.KindPlugin {
			all = append(all, kind{k})
		}
	}
	return all
}

func (k kind) schema() schema.Schema {
	out := schema.Schema{MarkdownDescription: k.Doc(), Attributes: attributesOf(reflect.TypeOf(k.NewSpec()).Elem())}
	out.Attributes[idAttribute] = identifier("What `import` takes: the names of tenant, project and object that it has, joined by slashes.")
	out.Attributes[nameAttribute] = identity("Its name.", true)
	if scope := k.Scope(); scope != manifest.PlatformScope {
		out.Attributes[tenantAttribute] = identity("Name of the tenant that it belongs to.", scope >= manifest.TenantScope)
	}
	if k.Scope() == manifest.ProjectScope {
		out.Attributes[projectAttribute] = identity("Name of the project that it belongs to.", true)
	}
	return out
}

// specOnly leaves out what is no field of the spec.
func specOnly(fields map[string]tftypes.Value) map[string]tftypes.Value {
	out := maps.Clone(fields)
	for _, name := range []string{idAttribute, nameAttribute, tenantAttribute, projectAttribute, credentialAttribute, versionAttribute, sealedAttribute} {
		delete(out, name)
	}
	return out
}

// ref reads which object a configuration, plan or state is of.
func (k kind) ref(v tftypes.Value) (manifest.Ref, error) {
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
	ref.Name, ref.Tenant, ref.Project = read(nameAttribute), bulkhead.TenantID(read(tenantAttribute)), read(projectAttribute)
	return ref, err
}

// desired makes the object that a plan wants.
func (k kind) desired(plan tftypes.Value) (manifest.Object, error) {
	ref, err := k.ref(plan)
	if err != nil {
		return manifest.Object{}, err
	}
	spec := map[string]any{}
	for name, field := range specOnly(fieldsOf(plan)) {
		got, err := encode(field)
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

// state is what the server has, as a value; prior says how it was written.
func (k kind) state(o manifest.Object, want tftypes.Object, prior tftypes.Value) (tftypes.Value, error) {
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
	spec[idAttribute], spec[nameAttribute] = id(o.Ref), o.Name
	if o.Tenant != "" {
		spec[tenantAttribute] = string(o.Tenant)
	}
	if o.Project != "" {
		spec[projectAttribute] = o.Project
	}
	if s, ok := o.Spec.(manifest.CredentialHolder); ok {
		spec[sealedAttribute] = s.Secret() != nil
		if version := fieldsOf(prior)[versionAttribute]; version.Type() != nil {
			v, err := encode(version)
			if err != nil {
				return prior, err
			}
			spec[versionAttribute] = v // it is only here
		}
	}
	v, err := decodeObject(want, prior, spec)
	if err != nil {
		return v, fmt.Errorf("read %s: %w", o.Ref, err)
	}
	return v, nil
}

// id names an object within its kind. A route's name may hold slashes, so one of
// the platform then begins with one.
func id(ref manifest.Ref) string {
	parts := []string{string(ref.Tenant), ref.Project, ref.Name}
	if ref.Tenant == "" && strings.Contains(ref.Name, "/") {
		return "/" + ref.Name
	}
	return strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), "/")
}

// parseID is the inverse of id.
func (k kind) parseID(s string) (manifest.Ref, error) {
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
		want = "TENANT/NAME, or NAME for one of the platform"
		if tenant, ref.Name, ok = strings.Cut(s, "/"); !ok {
			tenant, ref.Name, ok = "", s, true
		}
	default:
		ref.Name, ok = s, !strings.Contains(s, "/")
	}
	ref.Tenant = bulkhead.TenantID(tenant)
	if !ok || ref.Name == "" || k.Scope() >= manifest.TenantScope && tenant == "" {
		return ref, fmt.Errorf("%q is no id of a %s: want %s", s, k.Kind, want)
	}
	return ref, nil
}
