package bulkhead_test

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"go/format"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
)

var update = flag.Bool("update", false, "rewrite the generated files")

// Code.Kind and Code.Message use binary search, so the tables must be sorted.
func TestErrorCodeTablesAreSortedAndComplete(t *testing.T) {
	snakeCase := regexp.MustCompile(`^[a-z][a-z0-9_]+$`)
	for _, table := range [][]bulkhead.CodeSpec{bulkhead.InferenceCodes(), bulkhead.AdminCodes()} {
		var previous bulkhead.Code
		for _, spec := range table {
			if spec.Code <= previous || !snakeCase.MatchString(string(spec.Code)) {
				t.Errorf("code %q is not in snake_case or does not sort after %q", spec.Code, previous)
			}
			if spec.Code.Kind() != spec.Kind || spec.Message() != spec.Meaning+" "+spec.Remedy {
				t.Errorf("%s: the lookup finds another row", spec.Code)
			}
			if !strings.HasSuffix(spec.Meaning, ".") || !strings.HasSuffix(spec.Remedy, ".") {
				t.Errorf("%s: meaning %q or remedy %q is not a sentence", spec.Code, spec.Meaning, spec.Remedy)
			}
			previous = spec.Code
		}
	}
}

func TestFormattedErrorEndsWithRemedyOfItsCode(t *testing.T) {
	const want = `Model "gpt-5" was not found. List the available models with GET /v1/models.`
	if got := bulkhead.CodeModelNotFound.Errorf("Model %q was not found.", "gpt-5"); got.Message != want || got.Status() != 404 {
		t.Errorf("got %d %q, want 404 %q", got.Status(), got.Message, want)
	}
}

func TestUnknownErrorCodeCountsAsInternalError(t *testing.T) {
	if kind := bulkhead.Code("made_up").Kind(); kind != bulkhead.Internal {
		t.Errorf("Kind() = %d, want Internal", kind)
	}
}

func TestGeneratedErrorCodeConstantsMatchErrorCodeTable(t *testing.T) {
	var source bytes.Buffer
	source.WriteString("// Code generated from the tables of error codes by \"go generate\"; DO NOT EDIT.\n\npackage bulkhead\n\n")
	source.WriteString("// The error codes. Code.Message describes each of them.\nconst (\n")
	specs := bulkhead.Codes()
	slices.SortFunc(specs, func(a, b bulkhead.CodeSpec) int { return cmp.Compare(a.Code, b.Code) })
	for _, spec := range specs {
		fmt.Fprintf(&source, "%s Code = %q\n", constantName(spec.Code), spec.Code)
	}
	source.WriteString(")\n")
	want, err := format.Source(source.Bytes())
	if err != nil {
		t.Fatal(err)
	}

	checkGeneratedFile(t, "codes_gen.go", want)
}

// checkGeneratedFile requires the named file to have the content want. With -update, it writes the file first.
func checkGeneratedFile(t *testing.T, name string, want []byte) {
	t.Helper()
	if *update {
		if err := os.WriteFile(name, want, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s is out of date; run `go generate .`", name)
	}
}

// constantName returns the name of the Go constant for code, such as CodeInvalidAPIKey.
func constantName(code bulkhead.Code) string {
	name := "Code"
	for word := range strings.SplitSeq(string(code), "_") {
		switch word {
		case "api", "csr", "id", "json", "tls", "url", "utf8":
			name += strings.ToUpper(word)
		default:
			name += strings.ToUpper(word[:1]) + word[1:]
		}
	}
	return name
}
