package manifest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// Plan describes the effect of applying a set of objects. Its lists of references are sorted by
// CompareRefs.
type Plan struct {
	Created   []Ref    `json:"created"`
	Updated   []Ref    `json:"updated"`
	Unchanged []Ref    `json:"unchanged"`
	Pruned    []Ref    `json:"pruned"`
	Changes   []Change `json:"changes,omitempty"` // changed fields of the objects in Updated, and changed prices
}

// Change describes one changed field of an updated object, or the changed prices of one model in a price book.
// Prices and credentials are described as text instead of JSON.
type Change struct {
	Ref   Ref    `json:"ref"`
	Field string `json:"field"`          // path within the manifest, such as "spec.limits.burst"
	Old   string `json:"old,omitempty"`  // previous value as JSON; empty if the field is added
	New   string `json:"new,omitempty"`  // new value as JSON; empty if the field is removed
	Note  string `json:"note,omitempty"` // consequence of the change, such as "falls back to the catalog"
}

// maxListedChangesPerObject is the maximum number of changes listed per object. A price book can have thousands.
const maxListedChangesPerObject = 50

// TruncateChanges limits the changes of one object to the number that a plan lists. The last element then counts the rest.
func TruncateChanges(changes []Change) []Change {
	more := len(changes) - maxListedChangesPerObject
	if more <= 0 {
		return changes
	}
	return append(changes[:maxListedChangesPerObject], Change{Ref: changes[0].Ref, Field: fmt.Sprintf("and %d more", more)})
}

// Empty reports whether applying would change nothing.
func (p Plan) Empty() bool { return len(p.Created)+len(p.Updated)+len(p.Pruned) == 0 }

// Diff compares the desired objects with the current ones. With prune, current objects that are
// not desired are listed for deletion. Plugins and weights are never pruned, because they are
// registered by commands and not by manifests.
//
// The plan's Changes leave out the prices of price books, whose effect depends on other objects and on the
// catalog. The admin API adds them, keyed by provider and model.
func Diff(current, desired []Object, prune bool) Plan {
	p := Plan{Created: []Ref{}, Updated: []Ref{}, Unchanged: []Ref{}, Pruned: []Ref{}}
	have, want := indexByRef(current), map[Ref]bool{}
	for _, o := range desired {
		want[o.Ref] = true
		old, ok := have[o.Ref]
		switch {
		case !ok:
			p.Created = append(p.Created, o.Ref)
		case Equal(old, o):
			p.Unchanged = append(p.Unchanged, o.Ref)
		default:
			p.Updated = append(p.Updated, o.Ref)
			p.Changes = append(p.Changes, diffObjects(old, o)...)
		}
	}
	for _, o := range current {
		if prune && !want[o.Ref] && o.Kind != KindPlugin && o.Kind != KindWeights {
			p.Pruned = append(p.Pruned, o.Ref)
		}
	}
	for _, refs := range [][]Ref{p.Created, p.Updated, p.Unchanged, p.Pruned} {
		slices.SortFunc(refs, CompareRefs)
	}
	return p
}

// Overlay returns the sorted set of objects that results from applying upsert and remove to current.
func Overlay(current, upsert []Object, remove []Ref) []Object {
	all := indexByRef(current)
	for _, ref := range remove {
		delete(all, ref)
	}
	for _, o := range upsert {
		all[o.Ref] = o
	}
	out := make([]Object, 0, len(all))
	for _, o := range all {
		out = append(out, o)
	}
	Sort(out)
	return out
}

// Equal reports whether a and b have the same JSON encoding, ignoring their revisions. JSON is the
// form in which objects are replicated.
func Equal(a, b Object) bool {
	a.Revision, b.Revision = 0, 0
	x, errX := json.Marshal(a)
	y, errY := json.Marshal(b)
	return errX == nil && errY == nil && string(x) == string(y)
}

func indexByRef(objects []Object) map[Ref]Object {
	m := make(map[Ref]Object, len(objects))
	for _, o := range objects {
		m[o.Ref] = o
	}
	return m
}

// diffObjects returns the fields in which two versions of an object differ. It reports that a
// credential changed without revealing its value.
func diffObjects(before, after Object) []Change {
	var out []Change
	add := func(field string, x, y any) {
		c := Change{Ref: after.Ref, Field: field, Old: jsonText(x), New: jsonText(y)}
		if strings.HasPrefix(field, "spec.credential") {
			c = Change{Ref: after.Ref, Field: "spec.credential", Old: "sealed", New: "replaced"}
		}
		out = append(out, c)
	}
	diffJSON("spec", toJSONValue(withoutPrices(before.Spec)), toJSONValue(withoutPrices(after.Spec)), add)
	return TruncateChanges(out)
}

// withoutPrices returns spec, or a copy without prices if it is a price book.
func withoutPrices(spec Spec) Spec {
	book, ok := spec.(*PriceBook)
	if !ok {
		return spec
	}
	stripped := *book
	stripped.Prices = nil
	return &stripped
}

// diffJSON calls add for each of the innermost fields in which two decoded JSON values differ.
func diffJSON(path string, before, after any, add func(field string, before, after any)) {
	if reflect.DeepEqual(before, after) {
		return
	}

	oldFields, wasObject := before.(map[string]any)
	newFields, isObject := after.(map[string]any)
	if wasObject && isObject {
		names := maps.Clone(oldFields)
		maps.Copy(names, newFields)
		for _, name := range slices.Sorted(maps.Keys(names)) {
			diffJSON(path+"."+name, oldFields[name], newFields[name], add)
		}
		return
	}

	a, wasList := before.([]any)
	b, isList := after.([]any)
	if !wasList || !isList {
		add(path, before, after)
		return
	}

	// Skip the common prefix and suffix, so that an insertion does not mark later elements as changed.
	first := 0
	for first < min(len(a), len(b)) && reflect.DeepEqual(a[first], b[first]) {
		first++
	}
	for len(a) > first && len(b) > first && reflect.DeepEqual(a[len(a)-1], b[len(b)-1]) {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	for i := first; i < max(len(a), len(b)); i++ {
		var x, y any
		if i < len(a) {
			x = a[i]
		}
		if i < len(b) {
			y = b[i]
		}
		diffJSON(fmt.Sprintf("%s[%d]", path, i), x, y, add)
	}
}

// toJSONValue converts a spec to the maps, slices and scalars of its JSON encoding.
func toJSONValue(s Spec) (v any) {
	raw, err := json.Marshal(s)
	if err != nil {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	if err := d.Decode(&v); err != nil {
		return nil
	}
	return v
}

func jsonText(v any) string {
	if v == nil {
		return ""
	}
	raw, err := json.Marshal(v)
	if err != nil {
		return "?"
	}
	return string(raw)
}

// String formats the plan with one line per created, updated or pruned object, such as
// "+ Tenant acme". The changed fields are listed below each updated object.
func (p Plan) String() string {
	var b strings.Builder
	fields := map[Ref]string{}
	for _, c := range p.Changes {
		fields[c.Ref] += "    " + c.Field
		if c.Old != "" || c.New != "" {
			fields[c.Ref] += ": " + cmp.Or(c.Old, "(none)") + " -> " + cmp.Or(c.New, "(none)")
		}
		if c.Note != "" {
			fields[c.Ref] += "; " + c.Note
		}
		fields[c.Ref] += "\n"
	}
	for _, part := range []struct {
		mark string
		refs []Ref
	}{{"+ ", p.Created}, {"~ ", p.Updated}, {"- ", p.Pruned}} {
		for _, ref := range part.refs {
			b.WriteString(part.mark + ref.String() + "\n")
			b.WriteString(fields[ref])
		}
	}
	return b.String()
}
