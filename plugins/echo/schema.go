package echo

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
	"github.com/bulkhead-ai/bulkhead/plugins/translate"
)

// applyResponseFormat wraps text in JSON that matches f. It returns text unchanged if f is nil.
func applyResponseFormat(f *translate.Format, text string) string {
	switch {
	case f == nil:
		return text
	case f.Schema == nil:
		return `{"text":` + rawjson.Quote(text) + `}`
	}
	e := schemaExampleBuilder{rootSchema: f.Schema, nextStringValue: rawjson.Quote(text), valuesLeft: maxExampleValues}
	return e.buildValue(f.Schema, 0)
}

// schemaExampleBuilder builds a JSON value that satisfies the types, properties and alternatives of a
// JSON Schema. The first string in the value is the echoed text.
type schemaExampleBuilder struct {
	rootSchema      json.RawMessage // the whole schema, for resolving $ref
	nextStringValue string          // JSON text to use for the next string that the schema requires
	valuesLeft      int             // number of values that may still be generated
}

const (
	maxExampleValues           = 1000 // maximum number of JSON values in one generated example
	maxDepthForOptionalContent = 8    // depth from which optional content is omitted, because schemas can be recursive
)

// schema holds the JSON Schema keywords that schemaExampleBuilder supports.
type schema struct {
	Ref        string            `json:"$ref"`
	Const      json.RawMessage   `json:"const"`
	Enum       []json.RawMessage `json:"enum"`
	AnyOf      []json.RawMessage `json:"anyOf"`
	OneOf      []json.RawMessage `json:"oneOf"`
	Type       any               `json:"type"`
	Properties json.RawMessage   `json:"properties"`
	Items      json.RawMessage   `json:"items"`
	MinItems   int               `json:"minItems"`
	Minimum    json.RawMessage   `json:"minimum"`
}

// buildValue returns a JSON value for the schema raw, which is at the given nesting depth.
func (e *schemaExampleBuilder) buildValue(raw json.RawMessage, depth int) string {
	var s schema
	e.valuesLeft--
	if e.valuesLeft < 0 || json.Unmarshal(raw, &s) != nil {
		return "null"
	}
	choices := slices.Concat(s.AnyOf, s.OneOf)
	if len(choices) > 0 && depth >= maxDepthForOptionalContent {
		slices.Reverse(choices) // the last alternative is usually null, which ends the recursion
	}
	if several, ok := s.Type.([]any); ok && len(several) > 0 {
		s.Type = several[0]
	}
	if s.Type == nil && s.Properties != nil {
		s.Type = "object"
	}

	switch {
	case s.Ref != "":
		return e.buildValue(e.resolveRef(s.Ref), depth+1)
	case s.Const != nil:
		return string(s.Const)
	case len(s.Enum) > 0:
		return string(s.Enum[0])
	case len(choices) > 0:
		return e.buildValue(choices[0], depth+1)
	case s.Type == "object":
		var members []string
		// A schema without properties gives an empty object.
		_ = rawjson.EachMember(s.Properties, func(key []byte, start, end int) bool {
			members = append(members, rawjson.Quote(string(key))+":"+e.buildValue(s.Properties[start:end], depth+1))
			return true
		})
		return "{" + strings.Join(members, ",") + "}"
	case s.Type == "array":
		if s.MinItems == 0 && s.Items != nil && depth < maxDepthForOptionalContent {
			s.MinItems = 1
		}
		var items []string
		for range min(s.MinItems, max(e.valuesLeft, 0)) {
			items = append(items, e.buildValue(s.Items, depth+1))
		}
		return "[" + strings.Join(items, ",") + "]"
	case s.Type == "boolean":
		return "true"
	case s.Type == "null":
		return "null"
	case s.Type == "integer" || s.Type == "number":
		return cmp.Or(string(s.Minimum), "1")
	}
	text := e.nextStringValue
	e.nextStringValue = `"echo"`
	return text
}

// resolveRef returns the subschema that a reference such as #/$defs/name points to.
func (e *schemaExampleBuilder) resolveRef(ref string) json.RawMessage {
	at := []byte(e.rootSchema)
	for _, name := range strings.Split(ref, "/")[1:] {
		at = rawjson.Find(at, name)
	}
	return at
}
