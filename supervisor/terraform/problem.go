package terraform

import (
	"errors"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/client"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
)

// httpStatusOf returns the HTTP status of an admin API error, or 0 for any other error.
func httpStatusOf(err error) int {
	var p *client.Problem
	if errors.As(err, &p) && !p.Unrecognized {
		return p.Status
	}
	return 0
}

// errorCodeOf returns the error code of an admin API error, or "" for any other error.
func errorCodeOf(err error) string {
	var p *client.Problem
	if errors.As(err, &p) {
		return p.Code
	}
	return ""
}

// toDiagnostics converts an admin API error to diagnostics. Field errors are attached to the attributes that
// locate returns. Any other error, such as a conflict with another object, applies to the whole resource.
func toDiagnostics(summary string, err error, locate func(location string) (path.Path, bool)) diag.Diagnostics {
	var ds diag.Diagnostics
	var p *client.Problem
	if errors.As(err, &p) && !p.Unrecognized {
		for _, e := range p.Errors {
			if at, ok := locate(e.Location); ok {
				ds.AddAttributeError(at, summary, e.Message)
			}
		}
		if len(ds) > 0 && len(ds) == len(p.Errors) {
			return ds
		}
	}
	ds.AddError(summary, err.Error())
	return ds
}

// attributeLocator returns a function that maps the location of an error in the object ref to an attribute.
func attributeLocator(ref manifest.Ref, schema tftypes.Object) func(string) (path.Path, bool) {
	return func(location string) (path.Path, bool) {
		field, ok := strings.CutPrefix(location, ref.String()+": ")
		if !ok {
			if field, ok = fieldInBody(location); !ok {
				return path.Empty(), false
			}
		}
		field = strings.TrimPrefix(strings.TrimPrefix(field, "spec."), "metadata.")
		if field == "credential" {
			field = credentialAttribute
		}
		return attributeAt(schema, field)
	}
}

// fieldInBody returns the field name from a location in the request body, such as
// body.objects[0].spec.owner. The server reports malformed values with such locations.
func fieldInBody(location string) (string, bool) {
	return strings.CutPrefix(location, "body.objects[0].")
}

// attributeAt returns the path of a field such as targets[0].model, or of its deepest existing ancestor. It
// returns false if not even the first segment is an attribute.
func attributeAt(in tftypes.Type, field string) (path.Path, bool) {
	at, found := path.Empty(), false
	for _, step := range strings.FieldsFunc(field, func(r rune) bool { return r == '.' || r == '[' || r == ']' }) {
		switch t := in.(type) {
		case tftypes.Object:
			next, ok := t.AttributeTypes[step]
			if !ok {
				return at, found
			}
			at, in = at.AtName(step), next
		case tftypes.Map:
			at, in = at.AtMapKey(step), t.ElementType
		case tftypes.List:
			i, err := strconv.Atoi(step)
			if err != nil {
				return at, found
			}
			at, in = at.AtListIndex(i), t.ElementType
		default:
			return at, found
		}
		found = true
	}
	return at, found
}
