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

// Ref identifies an object. Tenant is empty for objects of the whole platform;
// Project is set for service accounts only.
type Ref struct {
	Kind    Kind              `json:"kind"`
	Tenant  bulkhead.TenantID `json:"tenant,omitempty"`
	Project string            `json:"project,omitempty"`
	Name    string            `json:"name"`
}

// String prints KIND tenant/project/name, leaving out what is empty.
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

// SecretName names the object among those of its tenant that can have a credential. No other kind
// can open what was sealed for a Provider.
func (r Ref) SecretName() string {
	if r.Kind == KindProvider {
		return r.Name
	}
	return string(r.Kind) + "/" + r.Name
}

// CompareRefs orders by kind (as Kinds does), tenant, project and name.
func CompareRefs(a, b Ref) int {
	return cmp.Or(
		cmp.Compare(a.Kind.index(), b.Kind.index()),
		cmp.Compare(a.Kind, b.Kind),
		cmp.Compare(a.Tenant, b.Tenant),
		cmp.Compare(a.Project, b.Project),
		cmp.Compare(a.Name, b.Name),
	)
}

// Object is one document of desired state. Its JSON is that of the Ref with one
// field more, named for the kind: {"kind":"Route","name":"fast","route_spec":{...}}.
type Object struct {
	Ref
	// Revision is how often the object in force had changed when it was read. An object that
	// is put in force with one is refused if others have changed it since; 0 = it may replace
	// any. It is no part of what is stored.
	Revision uint64 `json:"revision,omitempty"`
	// Spec has the type that the table of kinds gives to the kind. It is nil where
	// JSON did not hold exactly one spec, the one of the kind; Check refuses that.
	Spec Spec

	unknown error // of UnmarshalJSON
}

// UnknownFieldError returns an error where the object was decoded from JSON with a field that
// this build does not know. Who shows objects may ignore it; who puts them in force
// would drop what was meant.
func (o Object) UnknownFieldError() error { return o.unknown }

// fits reports whether the spec is there and of the object's kind.
func (o Object) fits() bool {
	return o.Spec != nil && o.Kind.Known() && reflect.TypeOf(o.Spec) == reflect.TypeOf(table[o.Kind.index()].spec)
}

// MarshalJSON implements json.Marshaler.
func (o Object) MarshalJSON() ([]byte, error) {
	form, ref := reflect.New(jsonForm).Elem(), reflect.ValueOf(o.Ref)
	for i := range ref.NumField() {
		form.Field(i).Set(ref.Field(i))
	}
	if o.fits() {
		form.Field(ref.NumField() + 1 + o.Kind.index()).Set(reflect.ValueOf(o.Spec))
	}
	form.Field(ref.NumField()).SetUint(o.Revision)
	return json.Marshal(form.Interface())
}

// UnmarshalJSON implements json.Unmarshaler. Fields that this build does not know
// are left out; see Unknown.
func (o *Object) UnmarshalJSON(text []byte) error {
	*o = Object{}
	form := reflect.New(jsonForm)
	strict := json.NewDecoder(bytes.NewReader(text))
	strict.DisallowUnknownFields()
	if o.unknown = strict.Decode(form.Interface()); o.unknown != nil {
		form.Elem().SetZero()
		if err := json.Unmarshal(text, form.Interface()); err != nil {
			return err
		}
	}
	ref, specs := reflect.ValueOf(&o.Ref).Elem(), 0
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
	if specs != 1 || !o.fits() {
		o.Spec = nil
	}
	return nil
}

// Sort orders objects by CompareRefs.
func Sort(objects []Object) {
	slices.SortFunc(objects, func(a, b Object) int { return CompareRefs(a.Ref, b.Ref) })
}
