package manifest

import (
	"reflect"
	"strconv"
)

// Since is the feature level that every member's build must know before the object is put in
// force: that of its kind, and of the fields that it sets. A field of a later level than its
// kind says so in its `since` tag.
func (o Object) Since() uint32 {
	newest := o.Kind.Since()
	if o.Spec != nil {
		newest = max(newest, sinceOf(reflect.ValueOf(o.Spec)))
	}
	return newest
}

// sinceOf returns the highest tag of the fields that are set in v, at any depth.
func sinceOf(v reflect.Value) (newest uint32) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if !v.IsNil() {
			return sinceOf(v.Elem())
		}
	case reflect.Slice:
		for i := range v.Len() {
			newest = max(newest, sinceOf(v.Index(i)))
		}
	case reflect.Map:
		for _, value := range v.Seq2() {
			newest = max(newest, sinceOf(value))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() && !v.Field(i).IsZero() {
				newest = max(newest, tagged(f), sinceOf(v.Field(i)))
			}
		}
	}
	return newest
}

// tagged is the feature level in a field's tag, 0 if it has none.
func tagged(f reflect.StructField) uint32 {
	n, _ := strconv.ParseUint(f.Tag.Get("since"), 10, 32)
	return uint32(n)
}

// MaxLevel is the highest feature level that a kind or a field of one has.
func MaxLevel() (newest uint32) {
	for _, row := range table {
		newest = max(newest, row.since, newestIn(reflect.TypeOf(row.spec)))
	}
	return newest
}

func newestIn(t reflect.Type) (newest uint32) {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map:
		return newestIn(t.Elem())
	case reflect.Struct:
		for i := range t.NumField() {
			if f := t.Field(i); f.IsExported() {
				newest = max(newest, tagged(f), newestIn(f.Type))
			}
		}
	}
	return newest
}
