package wire

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/bulkhead-ai/bulkhead/worker/receipt"
)

// leafFields returns the fields of the struct v that are not structs themselves, by their dotted paths.
func leafFields(v reflect.Value) map[string]reflect.Value {
	fields := map[string]reflect.Value{}
	for i := range v.NumField() {
		name, field := v.Type().Field(i).Name, v.Field(i)
		if field.Kind() != reflect.Struct {
			fields[name] = field
			continue
		}
		for path, leaf := range leafFields(field) {
			fields[name+"."+path] = leaf
		}
	}
	return fields
}

func setNonZero(t *testing.T, field reflect.Value) {
	t.Helper()
	switch {
	case field.Kind() == reflect.String:
		field.SetString("x")
	case field.Kind() == reflect.Bool:
		field.SetBool(true)
	case field.CanInt():
		field.SetInt(7)
	case field.CanUint():
		field.SetUint(7)
	case field.Kind() == reflect.Slice:
		field.Set(reflect.MakeSlice(field.Type(), 1, 1))
	case field.Kind() == reflect.Pointer:
		field.Set(reflect.New(field.Type().Elem()))
	default:
		t.Fatalf("cannot set a field of type %s", field.Type())
	}
}

// A field that is added to receipt.Record must either appear in the request log or be listed here.
func TestRequestLogAPIExposesEveryFieldOfTheStoredRecord(t *testing.T) {
	const (
		sliceOnly = "the log lists requests, not the time for which GPU slices were held"
		needsSalt = "the hash is meaningless without the salt"
	)
	omittedBecause := map[string]string{
		"Receipt.Final":        "the log lists only final receipts",
		"Receipt.Salt":         "the salt would allow guessing the Merkle leaf",
		"Receipt.RequestHash":  needsSalt,
		"Receipt.ResponseHash": needsSalt,
		"Receipt.Claim":        sliceOnly,
		"Receipt.Interval":     sliceOnly,
		"Receipt.HeldMS":       sliceOnly,
		"Receipt.Profile":      sliceOnly,
	}

	var record receipt.Record
	encode := func() string {
		line, err := json.Marshal(NewLogLine(&record))
		if err != nil {
			t.Fatal(err)
		}
		return string(line)
	}
	emptyLine := encode()

	fields := leafFields(reflect.ValueOf(&record).Elem())
	if len(fields) < 40 {
		t.Errorf("found only %d fields", len(fields))
	}
	for path, field := range fields {
		setNonZero(t, field)
		isIncluded := encode() != emptyLine
		field.SetZero()

		reason, mustBeOmitted := omittedBecause[path]
		if isIncluded && mustBeOmitted {
			t.Errorf("%s is in the log line, although %s", path, reason)
		}
		if !isIncluded && !mustBeOmitted {
			t.Errorf("%s is missing from the log line", path)
		}
	}
}
