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

func (a *app) explainManifestFieldsCommand() *cobra.Command {
	return &cobra.Command{
		Use: "explain [KIND[.FIELD...]]", Short: "Describe a manifest kind or field, such as Route.targets",
		Args: optionalArg("KIND.FIELD"),
		RunE: func(_ *cobra.Command, args []string) error {
			var out strings.Builder
			if len(args) == 0 {
				for _, k := range manifest.Kinds() {
					writeHelpEntry(&out, string(k), k.Doc())
				}
				return output.Write(a.streams.Out, []byte(out.String()))
			}
			path := strings.Split(args[0], ".")
			kind, err := parseKind(path[0])
			if err != nil || kind == "" {
				return usageErrorf("unknown kind %q; use one of %s", path[0], kindNames())
			}
			title, doc := string(kind), kind.Doc()
			fieldType := reflect.TypeOf(kind.NewSpec()).Elem()
			for _, name := range path[1:] {
				fields := nestedFields(fieldType)
				at := slices.IndexFunc(fields, func(f manifest.Field) bool { return f.Name == name })
				if at < 0 {
					return usageErrorf("%s has no field %q; its fields are %s", title, name, strings.Join(fieldNames(fields), ", "))
				}
				title += "." + name
				doc, fieldType = fields[at].Doc, fields[at].Type
			}
			writeHelpEntry(&out, title+describeType(fieldType), doc)
			for _, f := range nestedFields(fieldType) {
				out.WriteByte('\n')
				writeHelpEntry(&out, "  "+f.Name+describeType(f.Type)+requiredFieldHelpSuffix(f), f.Doc)
			}
			return output.Write(a.streams.Out, []byte(out.String()))
		},
	}
}

// writeHelpEntry writes a heading, followed by text that is indented and wrapped at 100 columns.
func writeHelpEntry(out *strings.Builder, heading, text string) {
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
func nestedFields(t reflect.Type) []manifest.Field {
	if t.Kind() == reflect.Slice || t.Kind() == reflect.Map {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return nil
	}
	return manifest.FieldsOf(t)
}

// describeType returns the type of a field's value in brackets, or "" for a struct.
func describeType(t reflect.Type) string {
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

func requiredFieldHelpSuffix(f manifest.Field) string {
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
				rules = append(rules, jsonObject{
					"if": jsonObject{"properties": jsonObject{"kind": jsonObject{"const": k}}},
					"then": jsonObject{"description": k.Doc(),
						"properties": jsonObject{"spec": schemaOf(reflect.TypeOf(k.NewSpec()).Elem())}},
				})
			}
			text := jsonObject{"type": "string"}
			return output.WriteJSON(a.streams.Out, jsonObject{
				"$schema": "http://json-schema.org/draft-07/schema#", "title": "Bulkhead manifest",
				"type": "object", "required": []string{"kind", "metadata", "spec"}, "additionalProperties": false, "allOf": rules,
				"properties": jsonObject{
					"kind": jsonObject{"enum": manifest.Kinds()}, "spec": jsonObject{"type": "object"},
					"metadata": jsonObject{"type": "object", "required": []string{"name"}, "additionalProperties": false,
						"properties": jsonObject{"name": text, "tenant": text, "project": text, "revision": text}},
				},
			})
		},
	}
}

type jsonObject = map[string]any

// schemaOf returns the JSON Schema of a field's type. A string field also accepts a YAML number.
func schemaOf(t reflect.Type) jsonObject {
	switch {
	case t.Kind() == reflect.Slice:
		return jsonObject{"type": "array", "items": schemaOf(t.Elem())}
	case t.Kind() == reflect.Map:
		return jsonObject{"type": "object", "additionalProperties": schemaOf(t.Elem())}
	case t.Kind() == reflect.Bool:
		return jsonObject{"type": "boolean"}
	case t.Kind() == reflect.String || t == reflect.TypeFor[bulkhead.Money]():
		return jsonObject{"type": []string{"string", "number"}}
	case t.Kind() != reflect.Struct:
		return jsonObject{"type": "integer"}
	}
	fields, required := jsonObject{}, []string{}
	for _, f := range manifest.FieldsOf(t) {
		s := schemaOf(f.Type)
		s["description"] = f.Doc
		fields[f.Name] = s
		if f.Required && f.Type.Kind() != reflect.Slice { // An empty list may be omitted.
			required = append(required, f.Name)
		}
	}
	return jsonObject{"type": []string{"object", "null"}, "properties": fields, "required": required, "additionalProperties": false}
}
