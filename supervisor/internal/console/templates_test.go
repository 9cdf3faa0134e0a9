package console

import (
	"encoding/json"
	"io/fs"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/admintest"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/admin/wire"
	"github.com/bulkhead-ai/bulkhead/supervisor/internal/billing/archive"
)

var (
	templateActionPattern    = regexp.MustCompile(`\{\{.*?\}\}`)
	stringLiteralPattern     = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)
	jsonFieldPattern         = regexp.MustCompile(`\.([a-z][a-z0-9_]*)`)
	templateWhereCallPattern = regexp.MustCompile(`where "(\w+)"`)
)

// A template renders a JSON field that does not exist as empty, so renaming a field would otherwise go unnoticed.
func TestTemplatesUseOnlyJSONFieldsThatTheAPIReturns(t *testing.T) {
	known := apiFieldNames(t)
	addJSONFieldNames(known, reflect.TypeFor[archive.Statement]())
	addJSONFieldNames(known, reflect.TypeFor[wire.AuditVerifySummary]())
	// These fields come from valueOrErrorMessage and Config.Launch.
	for _, name := range []string{"items", "check", "why"} {
		known[name] = true
	}

	files, err := fs.Glob(embeddedFiles, "pages/*.html")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		source, err := embeddedFiles.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, action := range templateActionPattern.FindAllString(string(source), -1) {
			uses := jsonFieldPattern.FindAllStringSubmatch(stringLiteralPattern.ReplaceAllString(action, ""), -1)
			for _, use := range append(uses, templateWhereCallPattern.FindAllStringSubmatch(action, -1)...) {
				if !known[use[1]] {
					t.Errorf("%s: %s uses the unknown field %s", file, action, use[1])
				}
			}
		}
	}
}

// apiFieldNames returns the names of all properties in the API's OpenAPI document.
func apiFieldNames(t *testing.T) map[string]bool {
	t.Helper()
	raw, err := admintest.New(t, nil).API.OpenAPI()
	if err != nil {
		t.Fatal(err)
	}
	var doc any
	if err := json.Unmarshal(raw, &doc); err != nil {
		t.Fatal(err)
	}

	names := map[string]bool{}
	var visit func(node any)
	visit = func(node any) {
		object, _ := node.(jsonObject)
		properties, _ := object["properties"].(jsonObject)
		for name := range properties {
			names[name] = true
		}
		for _, child := range object {
			visit(child)
		}
	}
	visit(doc)
	return names
}

// addJSONFieldNames adds the JSON names of the fields of typ, and of the types within it, to names.
func addJSONFieldNames(names map[string]bool, typ reflect.Type) {
	if typ.Kind() == reflect.Slice || typ.Kind() == reflect.Pointer {
		addJSONFieldNames(names, typ.Elem())
	}
	if typ.Kind() != reflect.Struct {
		return
	}
	for field := range typ.Fields() {
		if field.IsExported() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			names[name] = true
			addJSONFieldNames(names, field.Type)
		}
	}
}
