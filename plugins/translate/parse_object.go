package translate

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/bulkhead-ai/bulkhead"
	"github.com/bulkhead-ai/bulkhead/plugins/provider"
	"github.com/bulkhead-ai/bulkhead/plugins/rawjson"
)

// parser parses one client request. It removes each field that it handles from Request.unhandledFields.
// It keeps the first error; once err is set, the parsed request is meaningless.
type parser struct {
	request         *Request
	toolResultsByID map[string][]Part // tool results by call ID; some models reuse an ID later in the conversation
	err             error
}

// rejectField records that field is invalid, unless there is an earlier error. want completes the
// sentence "Field ... must be".
func (p *parser) rejectField(field, want string) {
	if p.err == nil {
		message := fmt.Sprintf("Field %.200q must be %.200s.", field, want)
		p.err = bulkhead.NewError(bulkhead.CodeInvalidValue, message).WithParam(field)
	}
}

// UnsupportedField returns the error for a field of the client's request that the provider does
// not support.
func UnsupportedField(field string) *bulkhead.Error {
	return bulkhead.CodeUnsupportedParameter.Errorf("The model's provider does not support the field %.200q.", field).WithParam(field)
}

// jsonObject is a JSON object of the client's request that is being parsed. Its unread fields are kept in
// Request.unhandledFields. Each take method removes the field that it returns, and returns the zero value
// for an absent field. An object that the client did not send behaves like an empty one.
type jsonObject struct {
	*parser
	path string // such as messages[2]; empty for the request body itself
}

// newRequestParser creates a parser for the request in c and returns the top-level object.
func newRequestParser(c *provider.Call) jsonObject {
	r := &parser{request: &Request{Stream: c.Stream, unhandledFields: map[string]json.RawMessage{}}, toolResultsByID: map[string][]Part{}}
	o := r.openObject("", c.Body)
	o.takeRaw("model")
	o.takeRaw("stream")
	return o
}

// openObject adds the non-null fields of the JSON object raw, located at path, to
// Request.unhandledFields. raw may be nil.
func (p *parser) openObject(path string, raw []byte) jsonObject {
	o := jsonObject{p, path}
	if raw == nil {
		return o
	}
	err := rawjson.EachMember(raw, func(key []byte, start, end int) bool {
		name := string(key)
		if strings.ContainsAny(name, ".[") { // unquoted, it would look like the path of a nested field
			name = strconv.Quote(name)
		}
		if value := raw[start:end:end]; !rawjson.IsNull(value) {
			p.request.unhandledFields[o.fieldPath(name)] = value
		}
		return true
	})
	if err != nil {
		p.rejectField(path, "an object")
	}
	return o
}

// fieldPath returns the path of the named field in the request, such as messages[2].role.
func (o jsonObject) fieldPath(name string) string { return strings.TrimPrefix(o.path+"."+name, ".") }

// takeRaw returns the raw JSON value of the named field.
func (o jsonObject) takeRaw(name string) json.RawMessage {
	return o.request.TakeField(o.fieldPath(name))
}

// takeObject returns the object in the named field.
func (o jsonObject) takeObject(name string) jsonObject {
	return o.openObject(o.fieldPath(name), o.takeRaw(name))
}

// takeBool returns the boolean in the named field.
func (o jsonObject) takeBool(name string) bool { return takeValue[bool](o, name, "true or false") }

// takeNumber returns the number in the named field.
func (o jsonObject) takeNumber(name string) json.Number {
	return takeValue[json.Number](o, name, "a number")
}

// peekFirstByte returns the first byte of the named field's value, which identifies its JSON type,
// without taking the field. It returns "" if the field is absent.
func (o jsonObject) peekFirstByte(name string) string {
	raw := o.request.unhandledFields[o.fieldPath(name)]
	return string(raw[:min(1, len(raw))])
}

// takeValue decodes the named field as a T. want describes T for the error message.
func takeValue[T any](o jsonObject, name, want string) (v T) {
	if raw := o.takeRaw(name); raw != nil && json.Unmarshal(raw, &v) != nil {
		o.rejectField(o.fieldPath(name), want)
	}
	return v
}

// takePositiveInt returns the integer in the named field, which must be at least 1 if present.
func (o jsonObject) takePositiveInt(name string) int64 {
	if first := o.peekFirstByte(name); first == "0" || first == "-" {
		o.rejectField(o.fieldPath(name), "at least 1")
	}
	return takeValue[int64](o, name, "an integer")
}

// takeString returns the string in the named field.
func (o jsonObject) takeString(name string) string {
	raw := o.takeRaw(name)
	s, ok := rawjson.String(raw) // encoding/json is too slow for base64 images
	if !ok && raw != nil {
		o.rejectField(o.fieldPath(name), "a string")
	}
	return s
}

// takeStrings returns the named field, which may be a string or an array of strings.
func (o jsonObject) takeStrings(name string) []string {
	if o.peekFirstByte(name) == `"` {
		return []string{o.takeString(name)}
	}
	return takeValue[[]string](o, name, "a string or a list of strings")
}

// firstNestedObjectOrSelf returns the first of the named fields that holds an object, or o if none does. The
// APIs differ in whether they nest such fields.
func (o jsonObject) firstNestedObjectOrSelf(names ...string) jsonObject {
	for _, name := range names {
		if o.peekFirstByte(name) == "{" {
			return o.takeObject(name)
		}
	}
	return o
}

// forEachObject takes the array in the named field and calls f with each object in it, until
// there is an error.
func (o jsonObject) forEachObject(name string, f func(jsonObject)) {
	raw := o.takeRaw(name)
	if raw == nil {
		return
	}
	i := 0
	err := rawjson.EachElement(raw, func(value []byte) bool {
		f(o.openObject(o.fieldPath(name)+"["+strconv.Itoa(i)+"]", value))
		i++
		return o.err == nil
	})
	if err != nil {
		o.rejectField(o.fieldPath(name), "a list")
	}
}
