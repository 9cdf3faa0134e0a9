package manifest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"

	"github.com/bulkhead-ai/bulkhead"
)

// Ref identifies an object. Tenant is empty for platform objects, and Project is set only for
// kinds with ProjectScope.
type Ref struct {
	Kind    Kind              `json:"kind"`
	Tenant  bulkhead.TenantID `json:"tenant,omitempty"`
	Project string            `json:"project,omitempty"`
	Name    string            `json:"name"`
}

// String formats r as "KIND tenant/project/name", omitting empty parts.
func (r Ref) String() string {
	s := r.Name
	if r.Project != "" {
		s = r.Project + "/" + s
	}
	if r.Tenant != "" {
		s = string(r.Tenant) + "/" + s
	}
	return fmt.Sprintf("%s %s", r.Kind, s)
}

// SecretName returns the name under which the object's credential is encrypted (sealed) within its tenant.
// The names of different kinds never collide, so a credential that was sealed for a Provider cannot
// be opened for an AlertRule.
func (r Ref) SecretName() string {
	if r.Kind == KindProvider {
		return r.Name
	}
	return string(r.Kind) + "/" + r.Name
}

// CompareRefs orders references by kind (in the order of Kinds), tenant, project and name.
func CompareRefs(a, b Ref) int {
	return cmp.Or(
		cmp.Compare(a.Kind.index(), b.Kind.index()),
		cmp.Compare(a.Kind, b.Kind),
		cmp.Compare(a.Tenant, b.Tenant),
		cmp.Compare(a.Project, b.Project),
		cmp.Compare(a.Name, b.Name),
	)
}

// Object is one document of desired state. Its JSON encoding has the fields of Ref plus a spec
// field named after the kind: {"kind":"Route","name":"fast","route_spec":{...}}.
type Object struct {
	Ref
	// Revision is the generation that the stored object had when it was read. If it is not 0,
	// applying the object fails if the stored object has changed since. It is not stored.
	Revision uint64 `json:"revision,omitempty"`
	// Spec has the type that belongs to Kind. It is nil if the JSON did not contain exactly one
	// spec of that kind, which Check reports as a problem.
	Spec Spec

	unknownFieldErr error // set by UnmarshalJSON if it found an unknown field
}

// UnknownFieldError returns an error if the object was decoded from JSON that has a field unknown
// to this build. Code that only displays objects can ignore it. Code that applies objects must
// not, because the field would be dropped silently.
func (o Object) UnknownFieldError() error { return o.unknownFieldErr }

// hasValidSpec reports whether the object has a spec of the type that belongs to its kind.
func (o Object) hasValidSpec() bool {
	return o.Spec != nil && o.Kind.Known() && reflect.TypeOf(o.Spec) == reflect.TypeOf(kindTable[o.Kind.index()].spec)
}

// MarshalJSON implements json.Marshaler.
func (o Object) MarshalJSON() ([]byte, error) {
	form, ref := reflect.New(objectJSONType).Elem(), reflect.ValueOf(o.Ref)
	for i := range ref.NumField() {
		form.Field(i).Set(ref.Field(i))
	}
	if o.hasValidSpec() {
		form.Field(ref.NumField() + 1 + o.Kind.index()).Set(reflect.ValueOf(o.Spec))
	}
	form.Field(ref.NumField()).SetUint(o.Revision)
	return json.Marshal(form.Interface())
}

// UnmarshalJSON implements json.Unmarshaler. It skips unknown fields; see UnknownFieldError.
func (o *Object) UnmarshalJSON(text []byte) error {
	*o = Object{}
	form := reflect.New(objectJSONType)
	strict := json.NewDecoder(bytes.NewReader(text))
	strict.DisallowUnknownFields()
	o.unknownFieldErr = strict.Decode(form.Interface())
	if o.unknownFieldErr != nil {
		form.Elem().SetZero()
		if err := json.Unmarshal(text, form.Interface()); err != nil {
			return err
		}
	}
	ref := reflect.ValueOf(&o.Ref).Elem()
	specs := 0
	for i := range form.Elem().NumField() {
		field := form.Elem().Field(i)
		switch {
		case i < ref.NumField():
			ref.Field(i).Set(field)
		case i == ref.NumField():
			o.Revision = field.Uint()
		case !field.IsNil():
			o.Spec = field.Interface().(Spec)
			specs++
		}
	}
	if specs != 1 || !o.hasValidSpec() {
		o.Spec = nil
	}
	return nil
}

// Sort orders objects by CompareRefs.
func Sort(objects []Object) {
	slices.SortFunc(objects, func(a, b Object) int { return CompareRefs(a.Ref, b.Ref) })
}
