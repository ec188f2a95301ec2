package mutant_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Only .ci/proof runs the mutants. This test notices at once if a change of the code has removed one, or if nothing runs it.
func TestEachBugIsPlantedAndHunted(t *testing.T) {
	planted, hunted := map[string]bool{}, map[string]bool{}
	uses := regexp.MustCompile(`(mutant\.Is\()?mutant\.(?:Set\(mutant\.)?(\w+)`)
	err := filepath.WalkDir("../..", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") {
			return err
		}
		source, err := os.ReadFile(path)
		if text := string(source); strings.Contains(text, `/internal/mutant"`) {
			for _, use := range uses.FindAllStringSubmatch(text, -1) {
				name := use[2]
				planted[name] = planted[name] || (use[1] != "" && !strings.HasSuffix(path, "_test.go"))
				hunted[name] = hunted[name] || strings.HasPrefix(text, "//go:build mutant")
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	source, err := os.ReadFile("mutant.go")
	bugs := regexp.MustCompile(`(\w+) +Name = "`).FindAllStringSubmatch(string(source), -1)
	if len(bugs) == 0 {
		t.Fatalf("found no bugs in mutant.go: %v", err)
	}
	for _, bug := range bugs {
		if !planted[bug[1]] {
			t.Errorf("no code has the bug %s: put it behind mutant.Is where it would be made now", bug[1])
		}
		if !hunted[bug[1]] {
			t.Errorf("nothing runs the bug %s: add it to a list in broker/internal/sim/mutants", bug[1])
		}
	}
}
