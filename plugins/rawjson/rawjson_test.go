package rawjson

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestTokenCountAcceptsOnlyPlainIntegers(t *testing.T) {
	for in, want := range map[string]int64{
		"0": 0, "7": 7, "1099511627776": 1 << 40,
		"": -1, "-1": -1, "+1": -1, "01": -1, "1.0": -1, "1e3": -1, `"5"`: -1, "1099511627777": -1, "99999999999999999999": -1, "null": -1, "NaN": -1,
	} {
		if n, ok := TokenCount([]byte(in)); ok != (want >= 0) || ok && n != want {
			t.Errorf("%q: %d, %v", in, n, ok)
		}
	}
}

func TestEachMemberReportsByteOffsetsOfJSONObjectValues(t *testing.T) {
	in := ` { "a" : [1,{"b":"]}"}] , "mod\u0065l":"x\"y\\" ,"n":null,"u":{"v":-1.5e3}}`
	var got []string
	if err := EachMember([]byte(in), func(key []byte, start, end int) bool {
		got = append(got, string(key)+"="+in[start:end])
		return true
	}); err != nil {
		t.Fatal(err)
	}
	want := []string{`a=[1,{"b":"]}"}]`, `model="x\"y\\"`, "n=null", `u={"v":-1.5e3}`}
	if !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	for _, bad := range []string{"", "[]", "{", `{"a"`, `{"a":`, `{"a":1`, `{"a":1,`, `{"a":1 "b":2}`, `{"a":"x}`, `{a:1}`, `{"a":[1}`, `{,}`, `{"a":}`, `{"a":1,}`} {
		if EachMember([]byte(bad), func([]byte, int, int) bool { return true }) == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}

// FuzzEachMember checks that EachMember handles every object that encoding/json accepts, and never
// panics.
func FuzzEachMember(f *testing.F) {
	f.Add([]byte(`{"a":[1,{"b":"]}"}],"mod\u0065l":"x\"y\\","n":null}`))
	f.Fuzz(func(t *testing.T, in []byte) {
		got := map[string]string{}
		err := EachMember(in, func(key []byte, start, end int) bool {
			got[string(key)] = string(in[start:end])
			return true
		})
		TextBytes(in, "id")
		var want map[string]json.RawMessage
		if !utf8.Valid(in) || json.Unmarshal(in, &want) != nil || want == nil { // the worker rejects invalid UTF-8 earlier
			return
		}
		if err != nil || len(got) != len(want) {
			t.Fatalf("%q: %v, %v; want %v", in, got, err, want)
		}
		for k, v := range want {
			if got[k] != strings.TrimSpace(string(v)) {
				t.Fatalf("%q: %s is %q, want %q", in, k, got[k], v)
			}
		}
	})
}

func TestTextBytesCountsOnlyStringValues(t *testing.T) {
	file := strings.Repeat("iVBORw0K", 1<<10)
	for in, want := range map[string]int64{
		`{"content":"abcd","images":[{"type":"","image_url":{"url":"` + file + `"}}]}`: 4 + 32,
		`{"audio":{"data":"` + file + `","transcript":"abcd"}}`:                        4 + 32,
		`[{"type":"","result":"` + file + `"}]`:                                        32,
		`{"content":"` + file + `"}`:                                                   8 << 10,
		`"abc"`:                                                                        3,
		`{"content":"abc","role":"assistant"}`:                                         3, `[{"x":["a",1,null,"bc"]}]`: 3, `null`: 0, `""`: 0, `"\n"`: 2, `"\u4f60\u597d"`: 6, `"\\u\\\u4f60"`: 8,
	} {
		if n := TextBytes([]byte(in), "role"); n != want {
			t.Errorf("%s: %d, want %d", in, n, want)
		}
	}
	if n := TextBytes([]byte(strings.Repeat("[", 100) + strings.Repeat("]", 100))); n == 0 {
		t.Error("too deep a value counts nothing")
	}
}

func TestSpliceKeepsBytesOutsideEdits(t *testing.T) {
	body := []byte(` {"model":"a","x":1}`)
	edits := []Edit{{Start: 10, End: 13, Text: Quote(`b"c`)}, InsertMember(body, "n", "2")}
	if got := string(Splice(body, edits)); got != ` {"n":2,"model":"b\"c","x":1}` {
		t.Error(got)
	}
	empty := []byte(`{ }`)
	if got := string(Splice(empty, []Edit{InsertMember(empty, "n", "2")})); got != `{"n":2 }` {
		t.Error(got)
	}
}
