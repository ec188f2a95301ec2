package repocheck

import (
	"go/ast"
	"go/types"
	"strings"
	"testing"
)

// A package needs one call to httpguard for each HTTP server that it creates, so a new listener can't forget the protection.
func TestEveryHTTPServerIsGuarded(t *testing.T) {
	t.Chdir(repositoryRoot)
	servers := map[string]int{}
	guards := map[string]int{
		"stream/program": 1, // the console's server, whose handler package stream/console guards
	}
	for _, f := range sourceFiles(t) {
		if strings.HasPrefix(f.pkg, "benchmarks") {
			continue
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			var used ast.Expr
			switch n := n.(type) {
			case *ast.CompositeLit:
				used = n.Type
			case *ast.ValueSpec:
				used = n.Type
			case *ast.CallExpr:
				used = n.Fun
			}
			if name, ok := used.(*ast.SelectorExpr); ok {
				switch types.ExprString(name) {
				case "http.Server", "http.Serve", "http.ServeTLS", "http.ListenAndServe", "http.ListenAndServeTLS":
					servers[f.pkg]++
				case "httpguard.Protect", "httpguard.ProtectService", "httpguard.ProtectEndpoint":
					guards[f.pkg]++
				}
			}
			return true
		})
	}
	if servers["broker"] == 0 {
		t.Error("the test has missed the broker's admin port")
	}
	for pkg, n := range servers {
		if guards[pkg] < n {
			t.Errorf("%s creates %d HTTP servers but guards only %d: wrap each handler with package httpguard", pkg, n, guards[pkg])
		}
	}
}
