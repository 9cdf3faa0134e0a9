package repotest

import (
	"go/ast"
	"go/token"
	"go/types"
	"testing"
)

// golangci-lint checks line length and complexity. This test checks the remaining rules of the
// section "Code style" in CONTRIBUTING.md.
func TestSourceCodeDoesNotPackSeveralStatementsIntoOneLine(t *testing.T) {
	positions, files := parseSources(t)
	for _, file := range files {
		ast.Inspect(file, func(node ast.Node) bool {
			if advice := styleViolation(node); advice != "" {
				t.Errorf("%s: %s", positions.Position(node.Pos()), advice)
			}
			return true
		})
	}
}

// styleViolation says how to rewrite node, or returns "" if node follows the rules.
func styleViolation(node ast.Node) string {
	switch node := node.(type) {
	case *ast.IfStmt:
		if hasInitStatementUnrelatedToCondition(node) {
			return "move the statement out of the if header"
		}
	case *ast.AssignStmt:
		if len(node.Rhs) > 2 {
			return "assign at most two values in one statement"
		}
	case *ast.BinaryExpr:
		hasAndOperand := isLogicalAnd(node.X) || isLogicalAnd(node.Y)
		if node.Op == token.LOR && hasAndOperand {
			return "name the parts of a condition that mixes && and ||"
		}
	}
	return ""
}

// hasInitStatementUnrelatedToCondition reports whether the header of stmt has a statement whose result the condition
// does not use.
func hasInitStatementUnrelatedToCondition(stmt *ast.IfStmt) bool {
	if stmt.Init == nil {
		return false
	}
	assignment, ok := stmt.Init.(*ast.AssignStmt)
	if !ok {
		return true
	}
	if assignment.Tok == token.DEFINE {
		return false
	}

	for node := range ast.Preorder(stmt.Cond) {
		for _, target := range assignment.Lhs {
			if expr, ok := node.(ast.Expr); ok && types.ExprString(expr) == types.ExprString(target) {
				return false
			}
		}
	}
	return true
}

func isLogicalAnd(expr ast.Expr) bool {
	binary, ok := expr.(*ast.BinaryExpr)
	return ok && binary.Op == token.LAND
}
