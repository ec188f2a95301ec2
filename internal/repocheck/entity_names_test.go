package repocheck

import (
	"go/ast"
	"go/token"
	"path"
	"regexp"
	"strings"
	"testing"
)

// entityName matches a quoted string that appends the suffix of an entity's topic or store to a name.
var entityName = regexp.MustCompile(`(^"|%[sv])-(commands|replies|events|catalog|outcomes|decided|pending|history|states)\b`)

func TestOnlyEntityinfoSpellsTheNamesOfAnEntity(t *testing.T) {
	t.Chdir(repositoryRoot)
	found := 0
	for _, f := range sourceFiles(t) {
		if strings.HasPrefix(f.pkg, "benchmarks") {
			continue
		}
		for n := range ast.Preorder(f.ast) {
			literal, ok := n.(*ast.BasicLit)
			switch {
			case !ok || literal.Kind != token.STRING || !entityName.MatchString(literal.Value):
			case path.Base(f.pkg) == "entityinfo":
				found++
			default:
				t.Errorf("%s: %s spells out a name that belongs to an entity: use an entityinfo.Part", f.set.Position(n.Pos()), literal.Value)
			}
		}
	}
	if found == 0 {
		t.Error("the test has missed the names in package entityinfo")
	}
}
