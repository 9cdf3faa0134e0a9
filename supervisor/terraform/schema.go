package terraform

import (
	"maps"
	"reflect"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/hashicorp/terraform-plugin-framework-validators/stringvalidator"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/planmodifier"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/stringplanmodifier"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"
)

// Names of the Terraform attributes that do not correspond to a field in the spec of a Bulkhead manifest.
const (
	idAttribute            = "id"
	nameAttribute          = "name"
	tenantAttribute        = "tenant"
	projectAttribute       = "project"
	credentialAttribute    = "credential_wo"
	credentialVersionAttr  = "credential_wo_version"
	hasCredentialAttribute = "has_credential"
)

// costAttribute names the decimal attributes that the server normalizes, such as "25" to "25.00".
const costAttribute = "cost"

type attributes = map[string]schema.Attribute

// immutableString returns an attribute whose change replaces the resource.
func immutableString(doc string, required bool) schema.StringAttribute {
	return schema.StringAttribute{
		Required: required, Optional: !required, MarkdownDescription: doc,
		PlanModifiers: []planmodifier.String{stringplanmodifier.RequiresReplace()},
	}
}

// stableID returns a computed attribute that keeps its value on updates.
func stableID(doc string) schema.StringAttribute {
	return schema.StringAttribute{
		Computed: true, MarkdownDescription: doc,
		PlanModifiers: []planmodifier.String{stringplanmodifier.UseStateForUnknown()},
	}
}

// credentialAttributes returns the attributes that replace the credential field of a spec.
func credentialAttributes() attributes {
	return attributes{
		credentialAttribute: schema.StringAttribute{
			Optional: true, WriteOnly: true, Sensitive: true,
			MarkdownDescription: "The upstream's credential. It is encrypted locally to the cluster's key, " +
				"and is stored in neither plan nor state. Requires OpenTofu or Terraform 1.11.",
		},
		credentialVersionAttr: schema.StringAttribute{
			Optional: true,
			MarkdownDescription: "Arbitrary value. Change it whenever `credential_wo` changes, " +
				"because write-only values cannot be compared.",
			Validators: []validator.String{stringvalidator.AlsoRequires(path.MatchRoot(credentialAttribute))},
		},
		hasCredentialAttribute: schema.BoolAttribute{Computed: true,
			MarkdownDescription: "Whether the cluster stores a credential for this object."},
	}
}

// attributesOf returns one attribute for each field of a manifest struct, with the field's JSON name and doc
// tag. It panics on an unsupported field type.
func attributesOf(t reflect.Type) attributes {
	out := attributes{}
	for _, f := range manifest.FieldsOf(t) {
		if f.Type == reflect.TypeFor[manifest.Credential]() {
			maps.Copy(out, credentialAttributes())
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
