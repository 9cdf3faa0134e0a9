package terraform

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/big"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
)

// Resource schemas mirror the JSON encoding of package manifest, so one conversion between Terraform values
// and JSON works for every kind.

// toJSON converts v to a value for encoding/json. Null attributes are omitted.
func toJSON(v tftypes.Value) (any, error) {
	switch {
	case !v.IsKnown():
		return nil, errors.New("a value is not known")
	case v.IsNull():
		return nil, nil
	}
	switch v.Type().(type) {
	case tftypes.Object, tftypes.Map:
		return fieldsToJSON(v)
	case tftypes.List, tftypes.Set:
		return listToJSON(v)
	}
	switch {
	case v.Type().Is(tftypes.String):
		var s string
		err := v.As(&s)
		return s, err
	case v.Type().Is(tftypes.Bool):
		var b bool
		err := v.As(&b)
		return b, err
	case v.Type().Is(tftypes.Number):
		var f big.Float
		if err := v.As(&f); err != nil {
			return nil, err
		}
		return json.Number(f.Text('f', -1)), nil
	}
	return nil, fmt.Errorf("a value of type %s cannot be converted to JSON", v.Type())
}

func fieldsToJSON(v tftypes.Value) (any, error) {
	var fields map[string]tftypes.Value
	if err := v.As(&fields); err != nil {
		return nil, err
	}
	out := map[string]any{}
	for name, field := range fields {
		got, err := toJSON(field)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		switch {
		case got != nil:
			out[name] = got
		case v.Type().Is(tftypes.Map{}):
			return nil, fmt.Errorf("[%q] must not be null; leave it out", name)
		}
	}
	return out, nil
}

func listToJSON(v tftypes.Value) (any, error) {
	var elements []tftypes.Value
	if err := v.As(&elements); err != nil {
		return nil, err
	}
	out := make([]any, 0, len(elements))
	for i, element := range elements {
		got, err := toJSON(element)
		if err == nil && got == nil {
			err = errors.New("must not be null; leave it out")
		}
		if err != nil {
			return nil, fmt.Errorf("[%d] %w", i, err)
		}
		out = append(out, got)
	}
	return out, nil
}

// fromJSON converts a JSON value from the server to a Terraform value of the wanted type. If it is equivalent
// to prior (absent and an empty list, or 25 and 25.00), prior is returned, to avoid a spurious difference.
func fromJSON(name string, want tftypes.Type, prior tftypes.Value, got any) (tftypes.Value, error) {
	if got == nil {
		if isExplicitZero(prior) {
			return prior, nil
		}
		return tftypes.NewValue(want, nil), nil
	}
	v, err := presentFromJSON(name, want, prior, got)
	if err != nil {
		return v, fmt.Errorf("%s: %w", name, err)
	}
	return v, nil
}

func presentFromJSON(name string, want tftypes.Type, prior tftypes.Value, got any) (tftypes.Value, error) {
	none := tftypes.NewValue(want, nil)
	switch t := want.(type) {
	case tftypes.Object:
		return objectFromJSON(t, prior, got)
	case tftypes.Map:
		return mapFromJSON(t, prior, got)
	case tftypes.List:
		elements, err := elementsFromJSON(t.ElementType, prior, got)
		if err != nil {
			return none, err
		}
		return tftypes.NewValue(want, elements), nil
	case tftypes.Set:
		elements, err := elementsFromJSON(t.ElementType, none, got)
		if err != nil {
			return none, err
		}
		return tftypes.NewValue(want, elements), nil
	}
	switch g := got.(type) {
	case string:
		if want.Is(tftypes.String) {
			if name == costAttribute && sameMoney(prior, g) {
				return prior, nil
			}
			return tftypes.NewValue(want, g), nil
		}
	case bool:
		if want.Is(tftypes.Bool) {
			return tftypes.NewValue(want, g), nil
		}
	case json.Number:
		if n, err := g.Int64(); err == nil && want.Is(tftypes.Number) {
			return tftypes.NewValue(want, n), nil
		}
	}
	return none, fmt.Errorf("the server sent a %T, but the provider expects a %s; their versions differ", got, want)
}

func objectFromJSON(want tftypes.Object, prior tftypes.Value, got any) (tftypes.Value, error) {
	g, ok := got.(map[string]any)
	if !ok {
		return tftypes.NewValue(want, nil), fmt.Errorf("the server sent a %T, but the provider expects an object", got)
	}
	had := fieldsOf(prior)
	fields := map[string]tftypes.Value{}
	for name, t := range want.AttributeTypes {
		v, err := fromJSON(name, t, had[name], g[name])
		if err != nil {
			return v, err
		}
		fields[name] = v
	}
	return tftypes.NewValue(want, fields), nil
}

func mapFromJSON(want tftypes.Map, prior tftypes.Value, got any) (tftypes.Value, error) {
	g, ok := got.(map[string]any)
	if !ok {
		return tftypes.NewValue(want, nil), fmt.Errorf("the server sent a %T, but the provider expects a map", got)
	}
	had := fieldsOf(prior)
	elements := map[string]tftypes.Value{}
	for key, element := range g {
		v, err := fromJSON("["+key+"]", want.ElementType, had[key], element)
		if err != nil {
			return v, err
		}
		elements[key] = v
	}
	return tftypes.NewValue(want, elements), nil
}

func elementsFromJSON(want tftypes.Type, prior tftypes.Value, got any) ([]tftypes.Value, error) {
	g, ok := got.([]any)
	if !ok {
		return nil, fmt.Errorf("the server sent a %T, but the provider expects a list", got)
	}
	var had []tftypes.Value
	if prior.IsFullyKnown() && !prior.IsNull() {
		if err := prior.As(&had); err != nil {
			return nil, err
		}
	}
	out := make([]tftypes.Value, 0, len(g))
	for i, element := range g {
		var before tftypes.Value
		if i < len(had) {
			before = had[i]
		}
		v, err := fromJSON(fmt.Sprintf("[%d]", i), want, before, element)
		if err != nil {
			return nil, err
		}
		out = append(out, v)
	}
	return out, nil
}

// hasValue reports whether v is set, known and not null.
func hasValue(v tftypes.Value) bool { return v.Type() != nil && v.IsKnown() && !v.IsNull() }

// fieldsOf returns the attributes of an object or the elements of a map, and nil for any other value. The
// caller must not modify the result.
func fieldsOf(v tftypes.Value) map[string]tftypes.Value {
	var fields map[string]tftypes.Value
	if !hasValue(v) || v.As(&fields) != nil {
		return nil
	}
	return fields
}

// isExplicitZero reports whether v is a configured zero or empty value, which the server's JSON omits.
func isExplicitZero(v tftypes.Value) bool {
	if !hasValue(v) {
		return false
	}
	var elements []tftypes.Value
	switch got, err := toJSON(v); {
	case err != nil:
		return false
	case got == "" || got == false || got == json.Number("0"):
		return true
	case v.Type().Is(tftypes.List{}) || v.Type().Is(tftypes.Set{}):
		return v.As(&elements) == nil && len(elements) == 0
	case v.Type().Is(tftypes.Map{}):
		return len(fieldsOf(v)) == 0
	}
	return false
}

// sameMoney reports whether two decimals are the same amount.
func sameMoney(prior tftypes.Value, got string) bool {
	var had string
	if !hasValue(prior) || prior.As(&had) != nil {
		return false
	}
	a, errA := bulkhead.ParseMoney(had)
	b, errB := bulkhead.ParseMoney(got)
	return errA == nil && errB == nil && a == b
}
