package admin

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// leaves calls fn for every field of the struct v that is no struct itself.
func leaves(v reflect.Value, path string, fn func(path string, field reflect.Value)) {
	for i := range v.NumField() {
		name := path + v.Type().Field(i).Name
		if f := v.Field(i); f.Kind() == reflect.Struct {
			leaves(f, name+".", fn)
		} else {
			fn(name, f)
		}
	}
}

// fill sets a field to a value that is not zero.
func fill(f reflect.Value) {
	switch {
	case f.Kind() == reflect.String:
		f.SetString("x")
	case f.Kind() == reflect.Bool:
		f.SetBool(true)
	case f.CanInt():
		f.SetInt(7)
	case f.CanUint():
		f.SetUint(7)
	case f.Kind() == reflect.Slice:
		f.Set(reflect.MakeSlice(f.Type(), 1, 1))
	case f.Kind() == reflect.Pointer:
		f.Set(reflect.New(f.Type().Elem()))
	default:
		panic("a kind of field that this test does not know: " + f.Type().String())
	}
}

// TestAllThatIsRecordedIsShown: each field of a receipt and of its details changes the
// line of the log, but for those that say nothing about a request.
func TestAllThatIsRecordedIsShown(t *testing.T) {
	t.Parallel()
	const held = "the log has requests only, and no time of slices"
	const bodies = "they say something only beside the salt, in the receipt itself"
	hidden := map[string]string{
		"Receipt.Final":       "the log has final receipts only",
		"Receipt.Salt":        "who knows it can guess the leaf of the tree",
		"Receipt.RequestHash": bodies, "Receipt.ResponseHash": bodies,
		"Receipt.Claim": held, "Receipt.Interval": held, "Receipt.HeldMS": held, "Receipt.Profile": held,
	}
	text := func(r *receipt.Record) string {
		b, err := json.Marshal(toLogLine(r))
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	empty := text(new(receipt.Record))
	n := 0
	leaves(reflect.ValueOf(new(receipt.Record)).Elem(), "", func(path string, _ reflect.Value) {
		var r receipt.Record
		leaves(reflect.ValueOf(&r).Elem(), "", func(at string, f reflect.Value) {
			if at == path {
				fill(f)
			}
		})
		if shown := text(&r) != empty; shown != (hidden[path] == "") {
			t.Errorf("%s: shown %v (%s)", path, shown, hidden[path])
		}
		n++
	})
	if n < 40 {
		t.Errorf("only %d fields were found", n)
	}
}
