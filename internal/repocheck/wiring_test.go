package repocheck

// These tests keep the calls between packages visible: a reader must be able to follow each one to its code.

import (
	"go/ast"
	"go/token"
	"strings"
	"testing"
)

// An optional package may register itself when it is imported, as broker/s3backup does.
func TestInitFunctionsOnlyRegister(t *testing.T) {
	t.Chdir(repositoryRoot)
	for _, f := range sourceFiles(t) {
		for _, d := range f.ast.Decls {
			function, ok := d.(*ast.FuncDecl)
			if !ok || function.Recv != nil || function.Name.Name != "init" {
				continue
			}
			for _, statement := range function.Body.List {
				if !isRegistration(statement) {
					t.Errorf("%s: init may only call a Register function: export what the other package needs, or use package sealed",
						f.set.Position(statement.Pos()))
				}
			}
		}
	}
}

func isRegistration(s ast.Stmt) bool {
	expression, ok := s.(*ast.ExprStmt)
	if !ok {
		return false
	}
	call, ok := expression.X.(*ast.CallExpr)
	return ok && strings.HasPrefix(typeName(call.Fun), "Register")
}

func TestPackagesSetOnlyTheirOwnVariables(t *testing.T) {
	t.Chdir(repositoryRoot)
	variables := packageVariables(sourceFiles(t))
	for _, f := range sourceFiles(t) {
		for n := range ast.Preorder(f.ast) {
			assignment, ok := n.(*ast.AssignStmt)
			if !ok {
				continue
			}
			for _, target := range assignment.Lhs {
				if name := qualified(f, target); variables[name] && !strings.HasPrefix(name, f.pkg+".") {
					t.Errorf("%s: assigns to %s: pass the value as an argument or a field", f.set.Position(target.Pos()), name)
				}
			}
		}
	}
}

// packageVariables returns the set of package-level variables, with names as [qualified] returns them.
func packageVariables(files []sourceFile) map[string]bool {
	variables := map[string]bool{}
	for _, f := range files {
		for _, d := range f.ast.Decls {
			if d, ok := d.(*ast.GenDecl); ok && d.Tok == token.VAR {
				for _, spec := range d.Specs {
					for _, name := range spec.(*ast.ValueSpec).Names {
						variables[f.pkg+"."+name.Name] = true
					}
				}
			}
		}
	}
	return variables
}
