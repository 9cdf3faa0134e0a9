package cli

import (
	"reflect"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/cli/output"
	"github.com/spf13/cobra"
)

func (a *app) explainCommand() *cobra.Command {
	return &cobra.Command{
		Use: "explain [KIND[.FIELD...]]", Short: "Describe a manifest kind or field, such as Route.targets",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 {
				return usagef("%s: expected one KIND.FIELD", cmd.CommandPath())
			}
			return nil
		},
		RunE: func(_ *cobra.Command, args []string) error {
			var out strings.Builder
			if len(args) == 0 {
				for _, k := range manifest.Kinds() {
					entry(&out, string(k), k.Doc())
				}
				return output.Write(a.streams.Out, []byte(out.String()))
			}
			path := strings.Split(args[0], ".")
			kind, err := parseKind(path[0])
			if err != nil || kind == "" {
				return usagef("unknown kind %q; use one of %s", path[0], kindNames())
			}
			title, doc := string(kind), kind.Doc()
			of := reflect.TypeOf(kind.NewSpec()).Elem()
			for _, name := range path[1:] {
				fields := blockFields(of)
				at := slices.IndexFunc(fields, func(f manifest.Field) bool { return f.Name == name })
				if at < 0 {
					return usagef("%s has no field %q; its fields are %s", title, name, strings.Join(fieldNames(fields), ", "))
				}
				title += "." + name
				doc, of = fields[at].Doc, fields[at].Type
			}
			entry(&out, title+typeText(of), doc)
			for _, f := range blockFields(of) {
				out.WriteByte('\n')
				entry(&out, "  "+f.Name+typeText(f.Type)+mark(f), f.Doc)
			}
			return output.Write(a.streams.Out, []byte(out.String()))
		},
	}
}

// writeEntry writes a heading, followed by text that is indented and wrapped at 100 columns.
func entry(out *strings.Builder, heading, text string) {
	indent := strings.Repeat(" ", 4+len(heading)-len(strings.TrimLeft(heading, " ")))
	out.WriteString(heading + "\n")
	for _, line := range output.WrapText(text, 100-len(indent)) {
		out.WriteString(indent + line + "\n")
	}
}

func fieldNames(fields []manifest.Field) (names []string) {
	for _, f := range fields {
		names = append(names, f.Name)
	}
	return names
}

// nestedFields returns the fields of t if it is a struct, or a list or map of structs.
func blockFields(t reflect.Type) []manifest.Field {
	if t.Kind() == reflect.Slice || t.Kind() == reflect.Map {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return nil
	}
	return manifest.FieldsOf(t)
}

// describeType returns the type of a field's value in brackets, or "" for a struct.
func typeText(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Slice:
		return " [list]"
	case reflect.Map:
		return " [NAME: value]"
	case reflect.Struct:
		return ""
	case reflect.Bool:
		return " [true or false]"
	case reflect.Int, reflect.Int64:
		if t != reflect.TypeFor[bulkhead.Money]() {
			return " [number]"
		}
	}
	return " [text]"
}

func mark(f manifest.Field) string {
	if f.Required {
		return " (required)"
	}
	return ""
}

func (a *app) schemaCommand() *cobra.Command {
	return &cobra.Command{
		Use: "schema", Short: "Print the JSON Schema of manifests, for completion and validation in editors", Args: noArgs,
		RunE: func(*cobra.Command, []string) error {
			var rules []any
			for _, k := range manifest.Kinds() {
				rules = append(rules, object{
					"if":   object{"properties": object{"kind": object{"const": k}}},
					"then": object{"description": k.Doc(), "properties": object{"spec": schemaOf(reflect.TypeOf(k.NewSpec()).Elem())}},
				})
			}
			text := object{"type": "string"}
			return output.WriteJSON(a.streams.Out, object{
				"$schema": "http://json-schema.org/draft-07/schema#", "title": "Bulkhead manifest",
				"type": "object", "required": []string{"kind", "metadata", "spec"}, "additionalProperties": false, "allOf": rules,
				"properties": object{
					"kind": object{"enum": manifest.Kinds()}, "spec": object{"type": "object"},
					"metadata": object{"type": "object", "required": []string{"name"}, "additionalProperties": false, "properties": object{"name": text, "tenant": text, "project": text, "revision": text}},
				},
			})
		},
	}
}

type object = map[string]any

// schemaOf returns the JSON Schema of a field's type. A string field also accepts a YAML number.
func schemaOf(t reflect.Type) object {
	switch {
	case t.Kind() == reflect.Slice:
		return object{"type": "array", "items": schemaOf(t.Elem())}
	case t.Kind() == reflect.Map:
		return object{"type": "object", "additionalProperties": schemaOf(t.Elem())}
	case t.Kind() == reflect.Bool:
		return object{"type": "boolean"}
	case t.Kind() == reflect.String || t == reflect.TypeFor[bulkhead.Money]():
		return object{"type": []string{"string", "number"}}
	case t.Kind() != reflect.Struct:
		return object{"type": "integer"}
	}
	fields, needed := object{}, []string{}
	for _, f := range manifest.FieldsOf(t) {
		s := schemaOf(f.Type)
		s["description"] = f.Doc
		fields[f.Name] = s
		if f.Required && f.Type.Kind() != reflect.Slice { // An empty list may be omitted.
			needed = append(needed, f.Name)
		}
	}
	return object{"type": []string{"object", "null"}, "properties": fields, "required": needed, "additionalProperties": false}
}
