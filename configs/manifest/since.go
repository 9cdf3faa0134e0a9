package manifest

import (
	"reflect"
	"strconv"
)

// Since returns the feature level that the cluster needs
// before the object is applied. It is the highest level of the object's kind and of the fields that the
// object sets. A field that was added after its kind declares its level in a struct tag such as
// `since:"2"`.
func (o Object) Since() uint32 {
	level := o.Kind.Since()
	if o.Spec != nil {
		level = max(level, featureLevelRequiredByValue(reflect.ValueOf(o.Spec)))
	}
	return level
}

// featureLevelRequiredByValue returns the feature level that v requires: the highest number in
// the `since` struct tags of the fields that are set in v, at any depth.
func featureLevelRequiredByValue(v reflect.Value) (level uint32) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if !v.IsNil() {
			return featureLevelRequiredByValue(v.Elem())
		}
	case reflect.Slice:
		for i := range v.Len() {
			level = max(level, featureLevelRequiredByValue(v.Index(i)))
		}
	case reflect.Map:
		for _, value := range v.Seq2() {
			level = max(level, featureLevelRequiredByValue(value))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() && !v.Field(i).IsZero() {
				level = max(level, featureLevelRequiredByField(f), featureLevelRequiredByValue(v.Field(i)))
			}
		}
	}
	return level
}

// featureLevelRequiredByField returns the feature level in a field's `since` tag, or 0 if it has none.
func featureLevelRequiredByField(f reflect.StructField) uint32 {
	n, _ := strconv.ParseUint(f.Tag.Get("since"), 10, 32)
	return uint32(n)
}

// MaxLevel returns the highest feature level that any manifest kind or field requires.
func MaxLevel() (level uint32) {
	for _, row := range kindTable {
		level = max(level, row.since, featureLevelRequiredByType(reflect.TypeOf(row.spec)))
	}
	return level
}

// featureLevelRequiredByType returns the highest feature level in the `since` struct tags of
// the fields of t, at any depth.
func featureLevelRequiredByType(t reflect.Type) (level uint32) {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map:
		return featureLevelRequiredByType(t.Elem())
	case reflect.Struct:
		for i := range t.NumField() {
			if f := t.Field(i); f.IsExported() {
				level = max(level, featureLevelRequiredByField(f), featureLevelRequiredByType(f.Type))
			}
		}
	}
	return level
}
