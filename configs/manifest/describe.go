package manifest

import (
	"reflect"
	"strings"
)

// Field describes a manifest field, for generating documentation and the Terraform schema.
type Field struct {
	Name     string
	Type     reflect.Type // the field's type, or its element type if the field is a pointer
	Required bool
	Doc      string // Markdown
}

// FieldsOf returns the manifest fields of t in declaration order. t must be a struct type of this
// package.
func FieldsOf(t reflect.Type) (out []Field) {
	for f := range t.Fields() {
		name, optional := strings.CutSuffix(f.Tag.Get("json"), ",omitempty")
		if name == "-" {
			name, optional = f.Tag.Get("yaml"), true
		}
		if f.Tag.Get("yaml") == "-" {
			continue // computed by the CLI, never written in a manifest
		}
		fieldType := f.Type
		if fieldType.Kind() == reflect.Pointer {
			fieldType = fieldType.Elem()
		}
		out = append(out, Field{name, fieldType, !optional, f.Tag.Get("doc")})
	}
	return out
}
