package manifest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"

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

// Object is one document of desired state. Its JSON encoding has the same shape as a manifest:
// {"kind":"Route","metadata":{"name":"fast"},"spec":{...}}.
type Object struct {
	Ref
	// Revision is the generation that the stored object had when it was read. If it is not 0,
	// applying the object fails if the stored object has changed since. It is not stored.
	Revision uint64
	// Spec has the type that belongs to Kind. It is nil if the JSON had no spec or an unknown
	// kind, which Check reports as a problem.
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

// Metadata is the part of a manifest that identifies the object within its kind.
type Metadata struct {
	Name     string `json:"name" doc:"Name of the object."`
	Tenant   string `json:"tenant,omitempty" doc:"Tenant that owns the object. Omit it for an object of the platform."`
	Project  string `json:"project,omitempty" doc:"Project that owns a ServiceAccount or Instructions."`
	Revision string `json:"revision,omitempty" pattern:"^[0-9]{1,19}$" doc:"Version of the stored object, as a decimal string. If it is set, applying the object fails when the stored object has changed since."`
}

// objectJSON is the JSON form of an Object. S is the type of the spec.
type objectJSON[S any] struct {
	Kind     Kind     `json:"kind"`
	Metadata Metadata `json:"metadata"`
	Spec     S        `json:"spec"`
}

// NewObject returns an object without a spec. It fails only if the revision in metadata is not a number.
func NewObject(kind Kind, metadata Metadata) (Object, error) {
	o := Object{Ref: Ref{Kind: kind, Tenant: bulkhead.TenantID(metadata.Tenant), Project: metadata.Project, Name: metadata.Name}}
	revision, err := strconv.ParseUint(cmp.Or(metadata.Revision, "0"), 10, 64)
	if err != nil {
		return o, fmt.Errorf("parse metadata.revision of %s: %w", o.Ref, err)
	}
	o.Revision = revision
	return o, nil
}

// MarshalJSON implements json.Marshaler.
func (o Object) MarshalJSON() ([]byte, error) {
	form := objectJSON[Spec]{Kind: o.Kind, Metadata: Metadata{Name: o.Name, Tenant: string(o.Tenant), Project: o.Project}}
	if o.Revision != 0 {
		form.Metadata.Revision = strconv.FormatUint(o.Revision, 10)
	}
	if o.hasValidSpec() {
		form.Spec = o.Spec
	}
	return json.Marshal(form)
}

// UnmarshalJSON implements json.Unmarshaler. It skips unknown fields; see UnknownFieldError.
func (o *Object) UnmarshalJSON(text []byte) error {
	var form objectJSON[*json.RawMessage]
	unknownField, err := decodeLeniently(text, &form)
	if err != nil {
		return err
	}
	*o, err = NewObject(form.Kind, form.Metadata)
	if err != nil {
		return err
	}

	var unknownSpecField error
	switch {
	case !o.Kind.Known():
		unknownSpecField = fmt.Errorf("unknown kind %.40q", o.Kind)
	case form.Spec != nil:
		o.Spec = o.Kind.NewSpec()
		unknownSpecField, err = decodeLeniently(*form.Spec, o.Spec)
	}
	o.unknownFieldErr = cmp.Or(unknownField, unknownSpecField)
	return err
}

// decodeLeniently decodes JSON into target. unknownField describes a field that it skipped, if there is one.
func decodeLeniently(text []byte, target any) (unknownField, err error) {
	strict := json.NewDecoder(bytes.NewReader(text))
	strict.DisallowUnknownFields()
	unknownField = strict.Decode(target)
	if unknownField == nil {
		return nil, nil
	}
	return unknownField, json.Unmarshal(text, target)
}

// Sort orders objects by CompareRefs.
func Sort(objects []Object) {
	slices.SortFunc(objects, func(a, b Object) int { return CompareRefs(a.Ref, b.Ref) })
}
