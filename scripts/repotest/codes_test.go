package repotest

import (
	"go/ast"
	"go/token"
	"strings"
	"testing"

	"github.com/bulkhead-ai/bulkhead"
)

// The compiler cannot detect a misspelled code in a string literal.
func TestErrorCodesAreNotStringLiterals(t *testing.T) {
	positions, files := parseSources(t)
	for name, file := range files {
		if isWithin(name, "scripts") {
			continue
		}
		ast.Inspect(file, func(node ast.Node) bool {
			if code := literalErrorCode(node); code != "" {
				t.Errorf("%s: use a constant for the error code %q", positions.Position(node.Pos()), code)
			}
			return true
		})
	}
}

// literalErrorCode returns the error code that node creates or compares as a string literal, or ""
// if there is none.
func literalErrorCode(node ast.Node) string {
	var field, value ast.Expr
	switch node := node.(type) {
	case *ast.CallExpr:
		if function, ok := node.Fun.(*ast.SelectorExpr); ok && function.Sel.Name == "NewError" && len(node.Args) > 0 {
			return stringLiteral(node.Args[0])
		}
	case *ast.KeyValueExpr:
		field, value = node.Key, node.Value
	case *ast.BinaryExpr:
		if selector, ok := node.X.(*ast.SelectorExpr); ok {
			field, value = selector.Sel, node.Y
		}
	}

	name, ok := field.(*ast.Ident)
	if !ok || name.Name != "Code" || !bulkhead.Code(stringLiteral(value)).IsDefined() {
		return ""
	}
	return stringLiteral(value)
}

// stringLiteral returns the content of expr if it is a string literal, and "" otherwise.
func stringLiteral(expr ast.Expr) string {
	if literal, ok := expr.(*ast.BasicLit); ok && literal.Kind == token.STRING {
		return strings.Trim(literal.Value, `"`)
	}
	return ""
}
