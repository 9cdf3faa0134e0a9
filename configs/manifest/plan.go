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

// Plan says what applying a set would do. All lists are sorted by CompareRefs.
type Plan struct {
	Created   []Ref    `json:"created"`
	Updated   []Ref    `json:"updated"`
	Unchanged []Ref    `json:"unchanged"`
	Pruned    []Ref    `json:"pruned"`
	Changes   []Change `json:"changes,omitempty"` // of the updated objects
}

// Change is a field of an object that is updated.
type Change struct {
	Ref   Ref    `json:"ref"`
	Field string `json:"field"`         // path below the document, as in Problem
	Old   string `json:"was,omitempty"` // JSON; empty = there was none
	New   string `json:"is,omitempty"`  // JSON; empty = there is none any more
}

// maxChanges bounds the fields that are told of one object. Books of prices have thousands.
const maxChanges = 50

// Empty reports whether applying would change nothing.
func (p Plan) Empty() bool { return len(p.Created)+len(p.Updated)+len(p.Pruned) == 0 }

// Diff compares the desired objects with those in force. With prune, every
// object in force that is not desired is to go, except plugins and
// weights: they are registered by bulkhead plugin add and weights add, not by a file.
func Diff(current, desired []Object, prune bool) Plan {
	p := Plan{Created: []Ref{}, Updated: []Ref{}, Unchanged: []Ref{}, Pruned: []Ref{}}
	have, want := byRef(current), map[Ref]bool{}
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
			p.Changes = append(p.Changes, differences(old, o)...)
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

// Overlay returns the complete set after the upserts and deletions, sorted.
func Overlay(current, upsert []Object, remove []Ref) []Object {
	all := byRef(current)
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

// Equal compares two objects by their JSON form, the one that is replicated, whatever their revisions.
func Equal(a, b Object) bool {
	a.Revision, b.Revision = 0, 0
	x, errX := json.Marshal(a)
	y, errY := json.Marshal(b)
	return errX == nil && errY == nil && string(x) == string(y)
}

func byRef(objects []Object) map[Ref]Object {
	m := make(map[Ref]Object, len(objects))
	for _, o := range objects {
		m[o.Ref] = o
	}
	return m
}

// differences returns the fields in which two versions of an object differ. Of a credential it
// tells only that it is another one.
func differences(was, is Object) []Change {
	var out []Change
	add := func(field string, x, y any) {
		c := Change{Ref: is.Ref, Field: field, Old: jsonText(x), New: jsonText(y)}
		if strings.HasPrefix(field, "spec.credential") {
			c = Change{Ref: is.Ref, Field: "spec.credential", Old: "sealed", New: "another"}
		}
		out = append(out, c)
	}
	compare("spec", plain(was.Spec), plain(is.Spec), add)
	if more := len(out) - maxChanges; more > 0 {
		out = append(out[:maxChanges], Change{Ref: is.Ref, Field: fmt.Sprintf("and %d more", more)})
	}
	return out
}

// compare tells add where two JSON values differ, as deep as it can.
func compare(path string, was, is any, add func(field string, was, is any)) {
	if reflect.DeepEqual(was, is) {
		return
	}
	x, fields := was.(map[string]any)
	y, too := is.(map[string]any)
	if fields && too {
		names := maps.Clone(x)
		maps.Copy(names, y)
		for _, name := range slices.Sorted(maps.Keys(names)) {
			compare(path+"."+name, x[name], y[name], add)
		}
		return
	}
	a, list := was.([]any)
	b, too := is.([]any)
	if !list || !too {
		add(path, was, is)
		return
	}
	first := 0 // what the lists begin and end with alike has only moved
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
		compare(fmt.Sprintf("%s[%d]", path, i), x, y, add)
	}
}

// plain is the JSON of a spec as maps, lists and scalars.
func plain(s Spec) (v any) {
	raw, err := json.Marshal(s)
	if err != nil {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	d.Decode(&v) // what was just encoded decodes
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

// String lists what would change, a line each: "+ Tenant acme". Unchanged
// objects are left out. Below an updated object stand its fields.
func (p Plan) String() string {
	var b strings.Builder
	fields := map[Ref]string{}
	for _, c := range p.Changes {
		fields[c.Ref] += "    " + c.Field
		if c.Old != "" || c.New != "" {
			fields[c.Ref] += ": " + cmp.Or(c.Old, "(none)") + " -> " + cmp.Or(c.New, "(none)")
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
