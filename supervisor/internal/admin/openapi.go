package admin

import (
	"reflect"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/iam/access"
	"github.com/danielgtaylor/huma/v2"
)

// apiDescription introduces the OpenAPI document.
const apiDescription = "Manages the tenants, providers, API keys, usage and cluster of a Bulkhead gateway. " +
	"Authenticate with the admin token or an SSO token. Errors are problem documents (RFC 9457)."

// openAPITags returns the tags of the OpenAPI document.
func openAPITags() []*huma.Tag {
	tags := make([]*huma.Tag, len(operationGroups))
	for i, group := range operationGroups {
		tags[i] = &huma.Tag{Name: group.tag, Description: group.description}
	}
	return tags
}

// documentOperation sets the tag, summary and description of op from operationGroups, and adds the roles that may
// call it. The extension x-order is the position of op within its tag.
func documentOperation(op *huma.Operation) {
	rule, _ := access.Find(op.OperationID) // Guard.CheckRules reports a missing rule.
	for _, group := range operationGroups {
		for i, doc := range group.operations {
			if doc.id == op.OperationID {
				op.Tags = []string{group.tag}
				op.Summary = doc.summary
				op.Description = doc.description + "\n\nRequired role: " + rule.AllowedRoles() + "."
				op.Extensions = map[string]any{"x-order": i}
			}
		}
	}
}

// documentErrorCode adds the field that package problem adds to huma's errors to their schema.
func documentErrorCode(registry huma.Registry) {
	schema := registry.Schema(reflect.TypeFor[huma.ErrorModel](), false, "")
	schema.Properties["code"] = &huma.Schema{Type: huma.TypeString, Description: "Machine-readable error code, if there is one."}
}

// manifestSchema describes the JSON form of a manifest.Object to huma.
type manifestSchema struct{}

var _ huma.SchemaProvider = manifestSchema{}

// Schema implements huma.SchemaProvider. It registers one schema for each kind, named like TenantManifest, and
// returns their union. The field "kind" selects the schema, so that a validation error names the invalid field.
func (manifestSchema) Schema(registry huma.Registry) *huma.Schema {
	kindSchema := &huma.Schema{Type: huma.TypeString}
	union := &huma.Schema{Discriminator: &huma.Discriminator{PropertyName: "kind", Mapping: map[string]string{}}}
	for _, kind := range manifest.Kinds() {
		schema := &huma.Schema{
			Type:        huma.TypeObject,
			Description: kind.Doc(),
			Properties: map[string]*huma.Schema{
				"kind":     {Type: huma.TypeString, Enum: []any{string(kind)}},
				"metadata": registry.Schema(reflect.TypeFor[manifest.Metadata](), true, ""),
				"spec":     registry.Schema(reflect.TypeOf(kind.NewSpec()), true, ""),
			},
			Required:             []string{"kind", "metadata", "spec"},
			AdditionalProperties: false,
		}
		schema.PrecomputeMessages()

		name := string(kind) + "Manifest"
		registry.Map()[name] = schema
		ref := "#/components/schemas/" + name
		union.OneOf = append(union.OneOf, &huma.Schema{Ref: ref})
		union.Discriminator.Mapping[string(kind)] = ref
		kindSchema.Enum = append(kindSchema.Enum, string(kind))
	}

	// The error for an unknown kind lists the known ones.
	union.Type = huma.TypeObject
	union.Properties = map[string]*huma.Schema{"kind": kindSchema}
	union.PrecomputeMessages()
	return union
}
