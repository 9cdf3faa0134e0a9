package bulkhead_test

import (
	"bytes"
	"flag"
	"fmt"
	"go/format"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
)

var update = flag.Bool("update", false, "rewrite codes_gen.go")

// Code.Kind and Code.Message use binary search, so the table must be sorted.
func TestErrorCodeTableIsSortedAndComplete(t *testing.T) {
	snakeCase := regexp.MustCompile(`^[a-z][a-z0-9_]+$`)
	var previous bulkhead.Code
	for _, spec := range bulkhead.Codes() {
		if spec.Code <= previous || !snakeCase.MatchString(string(spec.Code)) {
			t.Errorf("code %q is not in snake_case or does not sort after %q", spec.Code, previous)
		}
		if spec.Code.Kind() != spec.Kind {
			t.Errorf("%s: Kind() = %d, want %d", spec.Code, spec.Code.Kind(), spec.Kind)
		}
		if !strings.HasSuffix(spec.Message, ".") {
			t.Errorf("%s: message %q is not a sentence", spec.Code, spec.Message)
		}
		previous = spec.Code
	}
}

func TestUnknownErrorCodeCountsAsInternalError(t *testing.T) {
	if kind := bulkhead.Code("made_up").Kind(); kind != bulkhead.Internal {
		t.Errorf("Kind() = %d, want Internal", kind)
	}
}

func TestGeneratedErrorCodeConstantsMatchErrorCodeTable(t *testing.T) {
	var source bytes.Buffer
	source.WriteString("// Code generated from the table in codes.go by \"go generate\"; DO NOT EDIT.\n\npackage bulkhead\n\n")
	source.WriteString("// The error codes. Code.Message describes each of them.\nconst (\n")
	for _, spec := range bulkhead.Codes() {
		fmt.Fprintf(&source, "%s Code = %q\n", constantName(spec.Code), spec.Code)
	}
	source.WriteString(")\n")
	want, err := format.Source(source.Bytes())
	if err != nil {
		t.Fatal(err)
	}

	if *update {
		if err := os.WriteFile("codes_gen.go", want, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile("codes_gen.go")
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Error("codes_gen.go is out of date; run `go generate .`")
	}
}

// constantName returns the name of the Go constant for code, such as CodeInvalidAPIKey.
func constantName(code bulkhead.Code) string {
	name := "Code"
	for word := range strings.SplitSeq(string(code), "_") {
		switch word {
		case "api", "csr", "id", "json", "url", "utf8":
			name += strings.ToUpper(word)
		default:
			name += strings.ToUpper(word[:1]) + word[1:]
		}
	}
	return name
}
