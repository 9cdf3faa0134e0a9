package bulkhead_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
)

// TestCodes: the table is in order, so that Kind finds a row, and says something of
// each code.
func TestCodes(t *testing.T) {
	last := bulkhead.Code("")
	for _, c := range bulkhead.Codes() {
		if c.Code <= last || !regexp.MustCompile(`^[a-z][a-z0-9_]+$`).MatchString(string(c.Code)) {
			t.Errorf("%s after %s", c.Code, last)
		}
		if c.Code.Kind() != c.Kind || !strings.HasSuffix(c.Message, ".") {
			t.Errorf("%+v: kind %d", c, c.Code.Kind())
		}
		last = c.Code
	}
	if bulkhead.Code("made_up").Kind() != bulkhead.Internal {
		t.Error("an unknown code has a kind")
	}
}

// TestCodesAreNamed: no program text makes or compares an error's code as a string:
// it would have no row, and a misspelt one would be found by nobody.
func TestCodesAreNamed(t *testing.T) {
	known := map[string]bool{}
	for _, c := range bulkhead.Codes() {
		known[string(c.Code)] = true
	}
	text := func(e ast.Expr) string {
		if l, ok := e.(*ast.BasicLit); ok && l.Kind == token.STRING {
			return strings.Trim(l.Value, `"`)
		}
		return ""
	}
	err := filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || path == "codes.go" || strings.HasPrefix(path, "scripts/") {
			return err
		}
		set := token.NewFileSet()
		file, err := parser.ParseFile(set, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		ast.Inspect(file, func(n ast.Node) bool {
			found := ""
			switch n := n.(type) {
			case *ast.CallExpr:
				if f, ok := n.Fun.(*ast.SelectorExpr); ok && f.Sel.Name == "E" && len(n.Args) > 0 {
					found = text(n.Args[0])
				}
			case *ast.KeyValueExpr:
				if k, ok := n.Key.(*ast.Ident); ok && k.Name == "Code" && known[text(n.Value)] {
					found = text(n.Value)
				}
			case *ast.BinaryExpr:
				if s, ok := n.X.(*ast.SelectorExpr); ok && s.Sel.Name == "Code" && known[text(n.Y)] {
					found = text(n.Y)
				}
			}
			if found != "" {
				t.Errorf("%s: the code %q is a string", set.Position(n.Pos()), found)
			}
			return true
		})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
