package documents

import (
	"cmp"
	"encoding"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"

	"go.yaml.in/yaml/v4"
)

// maxErrorsPerDocument is the maximum number of errors reported for one document.
const maxErrorsPerDocument = 100

// Decode decodes the document into the struct that into points to and returns all errors, or nil.
// A field's name comes from its yaml tag, or else its json tag; untagged fields cannot be set.
// Fields that the document omits keep their value.
func (d *Doc) Decode(into any) Errors {
	c := decoder{doc: d}
	c.decodeValue(d.body, reflect.ValueOf(into).Elem(), "")
	return c.sortedErrors()
}

// Part decodes only the named top-level field. It is for fields whose type depends on the rest of
// the document. A missing field is not an error.
func (d *Doc) Part(field string, into any) Errors {
	c := decoder{doc: d}
	for _, e := range mappingEntries(d.body) {
		if key, ok := keyText(e.key); ok && key == field {
			c.doc.positionsByPath[field] = positionOf(e.key)
			c.decodeValue(e.value, reflect.ValueOf(into).Elem(), field)
			break
		}
	}
	return c.sortedErrors()
}

// Raw is a placeholder type for a struct field. Doc.Decode skips the field's value, so that Doc.Part can
// decode it later, once its real type is known.
type Raw struct{ Present bool }

// decoder holds the state of one call of Decode or Part.
type decoder struct {
	doc  *Doc
	errs Errors
}

func (c *decoder) sortedErrors() Errors {
	sort.SliceStable(c.errs, func(i, j int) bool { return c.errs[i].Line < c.errs[j].Line })
	return c.errs
}

// addError records an error at the position of n. After maxErrorsPerDocument errors it records one final notice.
func (c *decoder) addError(n *yaml.Node, path, reason string) {
	switch len(c.errs) {
	case maxErrorsPerDocument + 1:
		return
	case maxErrorsPerDocument:
		path, reason = "", "further errors are not shown"
	}
	c.errs = append(c.errs, c.doc.file.errorAt(positionOf(n), path, reason))
}

// decodeValue decodes n into v. The depth of the recursion is limited by the Go type, not by the document.
func (c *decoder) decodeValue(n *yaml.Node, v reflect.Value, path string) {
	if raw, ok := v.Addr().Interface().(*Raw); ok {
		raw.Present = n.Tag != nullTag
		return
	}
	if n.Tag == nullTag {
		c.decodeNull(n, v, path)
		return
	}
	if v.Kind() == reflect.Pointer {
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		c.decodeValue(n, v.Elem(), path)
		return
	}
	if u, ok := v.Addr().Interface().(encoding.TextUnmarshaler); ok {
		c.decodeText(n, u, path)
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		c.decodeStruct(n, v, path)
	case reflect.Map:
		c.decodeMap(n, v, path)
	case reflect.Slice:
		c.decodeSlice(n, v, path)
	default:
		c.decodeScalar(n, v, path)
	}
}

// decodeNull handles a field without a value. It accepts an empty block or list, such as "limits:". It
// rejects an empty scalar, so that "cost:" cannot silently mean "no limit".
func (c *decoder) decodeNull(n *yaml.Node, v reflect.Value, path string) {
	t := v.Type()
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	_, isText := reflect.New(t).Interface().(encoding.TextUnmarshaler)
	switch t.Kind() {
	case reflect.Struct, reflect.Map, reflect.Slice:
		if !isText {
			return
		}
	}
	c.addError(n, path, "has no value; give it a value or remove the field")
}

func (c *decoder) decodeStruct(n *yaml.Node, v reflect.Value, path string) {
	switch {
	case n.Kind == yaml.MappingNode:
	case v.Type() == reflect.TypeFor[manifest.Credential]():
		c.addError(n, path, "must be {env: NAME} or {file: PATH}; do not put the secret itself in a manifest")
		return
	default:
		c.addError(n, path, "must be a block of fields, got "+describeNode(n))
		return
	}
	fields := fieldIndexesByName(v.Type())
	c.eachEntry(n, path, func(e mappingEntry, key, at string) {
		index, ok := fields[key]
		if !ok {
			c.addError(e.key, at, "unknown field"+Suggest(key, slices.Collect(maps.Keys(fields))))
			return
		}
		c.decodeValue(e.value, v.Field(index), at)
	})
}

func (c *decoder) decodeMap(n *yaml.Node, v reflect.Value, path string) {
	if n.Kind != yaml.MappingNode {
		c.addError(n, path, "must be a block of names and values, got "+describeNode(n))
		return
	}
	v.Set(reflect.MakeMap(v.Type()))
	c.eachEntry(n, path, func(e mappingEntry, key, at string) {
		elem := reflect.New(v.Type().Elem()).Elem()
		c.decodeValue(e.value, elem, at)
		v.SetMapIndex(reflect.ValueOf(key).Convert(v.Type().Key()), elem)
	})
}

// eachEntry calls visit for each entry of a mapping. It reports duplicate keys and keys that are not
// plain text as errors.
func (c *decoder) eachEntry(n *yaml.Node, path string, visit func(e mappingEntry, key, at string)) {
	seen := map[string]bool{}
	for _, e := range mappingEntries(n) {
		key, ok := keyText(e.key)
		if !ok {
			c.addError(e.key, path, "keys must be plain names")
			continue
		}
		at := joinPath(path, key)
		if seen[key] {
			c.addError(e.key, at, "is set twice; remove one")
			continue
		}
		seen[key] = true
		c.doc.positionsByPath[at] = positionOf(e.key)
		visit(e, key, at)
	}
}

func (c *decoder) decodeSlice(n *yaml.Node, v reflect.Value, path string) {
	if n.Kind != yaml.SequenceNode {
		c.addError(n, path, "must be a list, got "+describeNode(n))
		return
	}
	out := reflect.MakeSlice(v.Type(), len(n.Content), len(n.Content))
	for i, item := range n.Content {
		at := fmt.Sprintf("%s[%d]", path, i)
		c.doc.positionsByPath[at] = positionOf(item)
		c.decodeValue(item, out.Index(i), at)
	}
	v.Set(out)
}

func (c *decoder) decodeText(n *yaml.Node, u encoding.TextUnmarshaler, path string) {
	s, ok := scalarText(n)
	if !ok {
		c.addError(n, path, "must be a single value, got "+describeNode(n))
		return
	}
	if err := u.UnmarshalText([]byte(s)); err != nil {
		c.addError(n, path, sanitizeForTerminal(err.Error(), 200))
	}
}

func (c *decoder) decodeScalar(n *yaml.Node, v reflect.Value, path string) {
	switch {
	case v.Type() == reflect.TypeFor[time.Duration]():
		s, ok := scalarText(n)
		d, err := time.ParseDuration(s)
		if !ok || err != nil {
			c.addError(n, path, `must be a duration such as "30s" or "5m", got `+describeNode(n))
			return
		}
		v.SetInt(int64(d))
	case v.Kind() == reflect.String:
		s, ok := scalarText(n)
		if !ok {
			c.addError(n, path, "must be text, got "+describeNode(n)+" (quote it if it is text)")
			return
		}
		v.SetString(s)
	case v.Kind() == reflect.Bool:
		if n.Tag != "!!bool" {
			c.addError(n, path, "must be true or false, got "+describeNode(n))
			return
		}
		v.SetBool(strings.EqualFold(n.Value, "true"))
	case v.CanInt():
		c.decodeInt(n, v, path)
	default:
		panic("internal error: documents cannot decode " + v.Type().String())
	}
}

// decodeInt decodes a plain decimal integer. It rejects forms such as 0x10, 010 and 1e3, which YAML
// parsers interpret differently.
func (c *decoder) decodeInt(n *yaml.Node, v reflect.Value, path string) {
	if n.Tag != "!!int" {
		c.addError(n, path, "must be a whole number, got "+describeNode(n))
		return
	}
	i, err := strconv.ParseInt(n.Value, 10, v.Type().Bits())
	if err != nil || strconv.FormatInt(i, 10) != n.Value {
		c.addError(n, path, "must be a plain decimal number in range, got "+describeNode(n))
		return
	}
	v.SetInt(i)
}

// fieldIndexesByName maps the YAML names of the fields of the struct type t to their indexes.
func fieldIndexesByName(t reflect.Type) map[string]int {
	out := map[string]int{}
	for i := range t.NumField() {
		name, _, _ := strings.Cut(cmp.Or(t.Field(i).Tag.Get("yaml"), t.Field(i).Tag.Get("json")), ",")
		if name != "" && name != "-" {
			out[name] = i
		}
	}
	return out
}

// joinPath appends key to a dotted field path, sanitized for use in error messages.
func joinPath(path, key string) string {
	key = sanitizeForTerminal(key, 80)
	if path == "" {
		return key
	}
	return path + "." + key
}
