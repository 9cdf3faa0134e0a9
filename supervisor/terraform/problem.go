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

// statusOf is the status that a refusal came with, or 0.
func statusOf(err error) int {
	var p *client.Problem
	if errors.As(err, &p) && !p.Unrecognized {
		return p.Status
	}
	return 0
}

// codeOf is the code that a refusal came with, or "".
func codeOf(err error) string {
	var p *client.Problem
	if errors.As(err, &p) {
		return p.Code
	}
	return ""
}

// diagnose says what was wrong, at the attributes that the server named. What it
// said of anything else, such as another object that a change would break, is an
// error of the whole resource.
func diagnose(summary string, err error, locate func(location string) (path.Path, bool)) diag.Diagnostics {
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

// locator finds the attribute of an object's field.
func locator(ref manifest.Ref, schema tftypes.Object) func(string) (path.Path, bool) {
	return func(location string) (path.Path, bool) {
		field, ok := strings.CutPrefix(location, ref.String()+": ")
		if !ok {
			if field, ok = inBody(location); !ok {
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

// inBody returns the field of a location in the request, such as
// body.objects[0].tenant_spec.owner, which is where a value of a wrong form is.
func inBody(location string) (string, bool) {
	field, ok := strings.CutPrefix(location, "body.objects[0].")
	if before, after, found := strings.Cut(field, "_spec."); found && !strings.Contains(before, ".") {
		field = after
	}
	return field, ok
}

// attributeAt is the path of a field such as targets[0].model, as deep as there
// are attributes; false when there is none at all.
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
