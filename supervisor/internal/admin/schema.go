package admin

import (
	"reflect"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/danielgtaylor/huma/v2"
)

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
