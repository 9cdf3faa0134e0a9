package manifest

import (
	"reflect"
	"testing"
)

// A `since` struct tag gives the feature level that a manifest field requires. No real field has such a
// tag yet, so this test declares its own struct type with one.
func TestNewManifestFieldRaisesFeatureLevelOnlyWhenSet(t *testing.T) {
	type block struct {
		Later int `since:"3"`
	}
	type spec struct {
		First  string
		Second string `since:"2"`
		List   []block
		ByName map[string]*block
	}
	for _, tt := range []struct {
		spec spec
		want uint32
	}{
		{spec{First: "x", List: []block{{}}}, 0},
		{spec{Second: "x"}, 2},
		{spec{Second: "x", List: []block{{Later: 1}}}, 3},
		{spec{ByName: map[string]*block{"a": {Later: 1}}}, 3},
	} {
		if got := featureLevelRequiredByValue(reflect.ValueOf(&tt.spec)); got != tt.want {
			t.Errorf("%+v needs feature level %d, want %d", tt.spec, got, tt.want)
		}
	}
	if got := featureLevelRequiredByType(reflect.TypeFor[*spec]()); got != 3 {
		t.Errorf("the highest tag is %d, want 3", got)
	}
}
