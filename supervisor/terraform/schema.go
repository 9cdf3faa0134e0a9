package terraform

import (
	"maps"
	"reflect"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/planmodifier"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/stringplanmodifier"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/hashicorp/terraform-plugin-framework-validators/stringvalidator"
)

// Attributes that are not fields of a spec.
const (
	idAttribute         = "id"
	nameAttribute       = "name"
	tenantAttribute     = "tenant"
	projectAttribute    = "project"
	credentialAttribute = "credential_wo"
	versionAttribute    = "credential_wo_version"
	sealedAttribute     = "has_credential"
)

// costAttribute is a decimal that the server writes in one form.
const costAttribute = "cost"

type attributes = map[string]schema.Attribute

// identity is a part of what an object is called: another one is another object.
func identity(doc string, required bool) schema.StringAttribute {
	return schema.StringAttribute{
		Required: required, Optional: !required, MarkdownDescription: doc,
		PlanModifiers: []planmodifier.String{stringplanmodifier.RequiresReplace()},
	}
}

func identifier(doc string) schema.StringAttribute {
	return schema.StringAttribute{
		Computed: true, MarkdownDescription: doc,
		PlanModifiers: []planmodifier.String{stringplanmodifier.UseStateForUnknown()},
	}
}

// credential are the attributes of a provider's credential, which is in no spec that
// people read.
func credential() attributes {
	return attributes{
		credentialAttribute: schema.StringAttribute{
			Optional: true, WriteOnly: true, Sensitive: true,
			MarkdownDescription: "What the upstream wants as a credential. It is sealed to the cluster on this machine before it is sent, and is in no plan and no state. Needs OpenTofu or Terraform 1.11.",
		},
		versionAttribute: schema.StringAttribute{
			Optional: true, MarkdownDescription: "Any text. Change it when `credential_wo` is another one: a write-only value cannot be compared.",
			Validators: []validator.String{stringvalidator.AlsoRequires(path.MatchRoot(credentialAttribute))},
		},
		sealedAttribute: schema.BoolAttribute{Computed: true, MarkdownDescription: "Whether the cluster holds a credential for it."},
	}
}

// attributesOf are the attributes of a struct of package manifest: one for each field,
// with the field's name in JSON and its doc tag. It panics on a type that no resource
// has had yet.
func attributesOf(t reflect.Type) attributes {
	out := attributes{}
	for _, f := range manifest.FieldsOf(t) {
		if f.Type == reflect.TypeFor[manifest.Credential]() {
			maps.Copy(out, credential())
			continue
		}
		out[f.Name] = attributeOf(f.Type, f.Doc, f.Required)
	}
	return out
}

func attributeOf(t reflect.Type, doc string, required bool) schema.Attribute {
	nested := func(t reflect.Type) schema.NestedAttributeObject {
		return schema.NestedAttributeObject{Attributes: attributesOf(t)}
	}
	switch kind := t.Kind(); {
	case kind == reflect.String || t == reflect.TypeFor[bulkhead.Money]():
		return schema.StringAttribute{Required: required, Optional: !required, MarkdownDescription: doc}
	case kind == reflect.Int || kind == reflect.Int64:
		return schema.Int64Attribute{Required: required, Optional: !required, MarkdownDescription: doc}
	case kind == reflect.Bool:
		return schema.BoolAttribute{Required: required, Optional: !required, MarkdownDescription: doc}
	case kind == reflect.Struct:
		return schema.SingleNestedAttribute{Required: required, Optional: !required, MarkdownDescription: doc, Attributes: attributesOf(t)}
	case t == reflect.TypeFor[manifest.Argv]():
		return schema.ListAttribute{Required: required, Optional: !required, MarkdownDescription: doc, ElementType: types.StringType}
	case kind == reflect.Slice && t.Elem().Kind() == reflect.String:
		return schema.SetAttribute{Required: required, Optional: !required, MarkdownDescription: doc, ElementType: types.StringType}
	case kind == reflect.Slice && t.Elem().Kind() == reflect.Struct:
		return schema.ListNestedAttribute{Required: required, Optional: !required, MarkdownDescription: doc, NestedObject: nested(t.Elem())}
	case kind == reflect.Map && t.Elem().Kind() == reflect.String:
		return schema.MapAttribute{Required: required, Optional: !required, MarkdownDescription: doc, ElementType: types.StringType}
	case kind == reflect.Map && t.Elem().Kind() == reflect.Struct:
		return schema.MapNestedAttribute{Required: required, Optional: !required, MarkdownDescription: doc, NestedObject: nested(t.Elem())}
	}
	panic("internal error: no attribute for " + t.String())
}
