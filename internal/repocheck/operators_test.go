package repocheck

import (
	"go/ast"
	"go/token"
	"slices"
	"strings"
	"testing"
)

// showKinds are the files outside of topology that may look at the kind of an operator, because they only show it.
var showKinds = []string{
	"internal/plan/describe.go", "internal/plan/draw.go", "stream/internal/console/app_drawing.go",
}

// Cross-cutting features must use the properties in package prop instead of keeping their own lists of operators.
// They may copy or print an operator's kind, but must not branch on the kind or on Detail.
func TestOnlyTopologyDecidesByTheKindOfAnOperator(t *testing.T) {
	t.Chdir(repositoryRoot)
	copies := 0
	for _, f := range sourceFiles(t) {
		if strings.HasPrefix(f.name, "topology/") || slices.Contains(showKinds, f.name) {
			continue
		}
		ast.PreorderStack(f.ast, nil, func(n ast.Node, stack []ast.Node) bool {
			switch {
			case isField(n, "KindLabel") && examinesKind(stack[len(stack)-1]):
				t.Errorf("%s: decides by the kind of an operator: read one of its properties, or add one to package prop", f.set.Position(n.Pos()))
			case isField(n, "KindLabel"):
				copies++
			case isField(n, "Detail") && calls(stack[len(stack)-1], "strings"):
				t.Errorf("%s: searches a text for people: read a property instead", f.set.Position(n.Pos()))
			}
			return true
		})
	}
	if copies == 0 {
		t.Error("no code uses KindLabel: if the field was renamed, update this test")
	}
}

// examinesKind reports whether the expression or statement around a kind can tell one kind from another.
func examinesKind(parent ast.Node) bool {
	switch p := parent.(type) {
	case *ast.KeyValueExpr:
		return !isName(p.Key, "KindLabel")
	case *ast.AssignStmt:
		return !slices.ContainsFunc(p.Lhs, func(e ast.Expr) bool { return isField(e, "KindLabel") })
	case *ast.BinaryExpr: // comparing two kinds doesn't require a list of operators
		return p.Op != token.ADD && (!isField(p.X, "KindLabel") || !isField(p.Y, "KindLabel"))
	case *ast.CallExpr:
		return !calls(p, "fmt") && !calls(p, "cmp") && !isName(p.Fun, "changed") // deploy.Compare uses changed to print both values
	}
	return true
}

func isName(n ast.Node, name string) bool {
	id, ok := n.(*ast.Ident)
	return ok && id.Name == name
}

func isField(n ast.Node, name string) bool {
	s, ok := n.(*ast.SelectorExpr)
	return ok && s.Sel.Name == name
}

// calls reports whether a node calls a function of a package.
func calls(n ast.Node, pkg string) bool {
	if call, ok := n.(*ast.CallExpr); ok {
		s, ok := call.Fun.(*ast.SelectorExpr)
		return ok && isName(s.X, pkg)
	}
	return false
}
