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

// reader reads one request. It takes what it understands out of the Turn's rest. Its first
// error stays, and what is read after it does not count.
type reader struct {
	turn    *Request
	results map[string][]Part // by the id of the call, which some models use again later
	err     error
}

// fail says that the field must be something else.
func (r *reader) fail(field, want string) {
	if r.err == nil {
		r.err = &bulkhead.Error{Kind: bulkhead.InvalidRequest, Code: bulkhead.CodeInvalidValue, Param: field, Message: fmt.Sprintf("The field %.200s must be %.200s.", field, want)}
	}
}

// UnsupportedField returns the error for a field of the client's request that the provider cannot
// honour.
func UnsupportedField(field string) *bulkhead.Error {
	message := fmt.Sprintf("The provider of this model cannot do what the field %.200s asks for.", field)
	return &bulkhead.Error{Kind: bulkhead.InvalidRequest, Code: bulkhead.CodeUnsupportedParameter, Param: field, Message: message}
}

// object is a JSON object of the request, whose members are in the Turn's rest. One that the
// client has not sent has none.
type object struct {
	*reader
	path string // such as messages[2]; "" = the request itself
}

// begin opens the request in c.
func begin(c *provider.Call) object {
	r := &reader{turn: &Request{Stream: c.Stream, rest: map[string]json.RawMessage{}}, results: map[string][]Part{}}
	o := r.open("", c.Body)
	o.take("model")
	o.take("stream")
	return o
}

// open puts the members of the object in raw, if there is one, into the Turn's rest, but for nulls.
func (r *reader) open(path string, raw []byte) object {
	o := object{r, path}
	if raw != nil && rawjson.EachMember(raw, func(key []byte, start, end int) bool {
		name := string(key)
		if strings.ContainsAny(name, ".[") { // else it could pass for a field inside another
			name = strconv.Quote(name)
		}
		if value := raw[start:end:end]; !rawjson.IsNull(value) {
			r.turn.rest[o.at(name)] = value
		}
		return true
	}) != nil {
		r.fail(path, "an object")
	}
	return o
}

func (o object) at(name string) string            { return strings.TrimPrefix(o.path+"."+name, ".") }
func (o object) take(name string) json.RawMessage { return o.turn.TakeField(o.at(name)) }
func (o object) object(name string) object        { return o.open(o.at(name), o.take(name)) }
func (o object) is(name string) bool              { return value[bool](o, name, "true or false") }
func (o object) number(name string) json.Number   { return value[json.Number](o, name, "a number") }

// first returns the first byte of a field, which tells its type; "" = there is none.
func (o object) first(name string) string {
	raw := o.turn.rest[o.at(name)]
	return string(raw[:min(1, len(raw))])
}

// value returns a field as a T, which want describes; the zero value if there is none.
func value[T any](o object, name, want string) (v T) {
	if raw := o.take(name); raw != nil && json.Unmarshal(raw, &v) != nil {
		o.fail(o.at(name), want)
	}
	return v
}

func (o object) tokens(name string) int64 {
	if first := o.first(name); first == "0" || first == "-" {
		o.fail(o.at(name), "at least 1")
	}
	return value[int64](o, name, "an integer")
}

func (o object) text(name string) string {
	raw := o.take(name)
	s, ok := rawjson.String(raw) // encoding/json is slow for pictures
	if !ok && raw != nil {
		o.fail(o.at(name), "a string")
	}
	return s
}

// texts returns the string or the strings in a field.
func (o object) texts(name string) []string {
	if o.first(name) == `"` {
		return []string{o.text(name)}
	}
	return value[[]string](o, name, "a string or a list of strings")
}

// inner returns the object in the first of the fields that has one, else o.
func (o object) inner(names ...string) object {
	for _, name := range names {
		if o.first(name) == "{" {
			return o.object(name)
		}
	}
	return o
}

// each calls f with every object of the list in a field.
func (o object) each(name string, f func(object)) {
	i := 0
	if raw := o.take(name); raw != nil && rawjson.EachElement(raw, func(value []byte) bool {
		f(o.open(o.at(name)+"["+strconv.Itoa(i)+"]", value))
		i++
		return o.err == nil
	}) != nil {
		o.fail(o.at(name), "a list")
	}
}
